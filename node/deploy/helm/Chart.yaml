apiVersion: v2
name: conclave
description: A replicated server for secrets and machine identity
type: application
version: 0.3.0
appVersion: 0.3.0
