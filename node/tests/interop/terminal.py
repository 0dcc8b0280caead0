"""Runs a command on a pseudo terminal: waits for each prompt with echo turned off, and types the next line of
standard input. Prints the terminal output and returns the command's exit code. Its
arguments are the command."""

import os
import pty
import select
import sys
import termios
import time

PATIENCE_S = 60

lines = sys.stdin.read().splitlines()
child, screen = pty.fork()
if child == 0:
    os.execvp(sys.argv[1], sys.argv[1:])
shown = b""


def read():
    """Reads new terminal output; returns False when the command has closed the terminal."""
    global shown
    if select.select([screen], [], [], 0.05)[0]:
        try:
            shown += os.read(screen, 4096)
        except OSError:
            return False
    return True


def echoes():
    return termios.tcgetattr(screen)[3] & termios.ECHO != 0


seen = 0
for line in lines:
    end = time.monotonic() + PATIENCE_S
    while len(shown) == seen or not shown.endswith(b": ") or echoes():
        assert read() and time.monotonic() < end, f"no prompt: {shown!r}"
    seen = len(shown)
    os.write(screen, line.encode() + b"\n")
while read():
    pass
sys.stdout.write(shown.decode())
sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
