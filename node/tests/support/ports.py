"""Reserves ports for servers that bind them later. `node/src/dev/ports.rs` explains the method."""

import errno
import random
import socket

PORTS = range(20_000, 30_000)

_claims: list[socket.socket] = []


def free_port() -> int:
    """A loopback port that is free for TCP and UDP, and that no other test gets until this process exits."""
    for port in random.SystemRandom().sample(PORTS, len(PORTS)):
        claim = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        try:
            claim.bind(f"\0conclave-port-{port}")
            for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                with socket.socket(type=kind) as probe:
                    probe.bind(("127.0.0.1", port))
        except OSError as error:
            claim.close()
            if error.errno != errno.EADDRINUSE:
                raise
        else:
            _claims.append(claim)
            return port
    raise OSError(errno.EADDRINUSE, f"all ports from {PORTS[0]} to {PORTS[-1]} are in use")
