#!/bin/sh
# Starts and restarts nothing: a node is set up before its first start, and drained before a restart.
set -e
systemd-sysusers conclave.conf
systemd-tmpfiles --create conclave.conf
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
fi
