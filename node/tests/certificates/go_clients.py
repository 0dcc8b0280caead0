"""Starts the installed Go programs, whose directory is the first argument of each script."""

import contextlib
import os
import subprocess
import sys


def start(name, *arguments, **more):
    return subprocess.Popen([os.path.join(sys.argv[1], name), *arguments], **more)


def run(name, *arguments, env=None, **more):
    """Runs a program to its end, which must be a success."""
    command = [os.path.join(sys.argv[1], name), *arguments]
    return subprocess.run(command, env={**os.environ, **(env or {})}, check=True, text=True, **more)


@contextlib.contextmanager
def running(name, *arguments, **more):
    """A program that runs as long as the block."""
    process = start(name, *arguments, **more)
    try:
        yield process
    finally:
        process.terminate()
        process.wait()
