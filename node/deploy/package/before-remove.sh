#!/bin/sh
# The user, the configuration, the master key and the data stay.
set -e
# For a removal that is no upgrade, dpkg passes "remove" and rpm passes 0.
if [ "$1" = remove ] || [ "$1" = 0 ]; then
  if [ -d /run/systemd/system ]; then
    systemctl stop conclave.service
  fi
  systemctl disable conclave.service
fi
