"""`conclave run` on a pseudo-terminal: its command receives each signal once."""

import contextlib
import os
import pty
import signal
import sys

from run_support import CONCLAVE, DEADLINE_S, Application

# isort: split
from around import until
from cases import run_all

# Reads a line from the terminal, and then logs each signal.
COMMAND = """
import os, signal, sys
signals = {signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGALRM, signal.SIGTERM}
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
line, log = input(), open("log", "a", buffering=1)
if line == "detach":
    os.setpgid(0, 0)
print(os.getppid(), os.getpid(), line, file=log)
while True:
    info = signal.sigwaitinfo(signals)
    print(signal.Signals(info.si_signo).name, "forwarded" if info.si_pid == os.getppid() else "direct", file=log)
"""


class Terminal:
    """Runs `conclave run` in the foreground, as the session leader unless there is a wrapper."""

    def __init__(self, line="hello", wrapper=()):
        self.app, self.expected = Application("NAME: value"), []
        (self.app.home / "log").touch()
        self.leader, descriptor = pty.fork()
        if self.leader == 0:
            os.chdir(self.app.home)
            arguments = [*wrapper, CONCLAVE, "run", "--", sys.executable, "-c", COMMAND]
            os.execvpe(arguments[0], arguments, self.app.env)
        self.device = os.fdopen(descriptor, "wb", buffering=0)
        self.device.write(f"{line}\n".encode())
        until("the command has not read its input", lambda: self.app.log().endswith(f" {line}\n"), DEADLINE_S)
        self.conclave, self.command = map(int, self.app.log().split()[:2])
        self.expect_nothing_else()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in [self.command, self.conclave]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)
        os.waitpid(self.leader, 0)
        self.device.close()

    def expect(self, line):
        self.expected.append(line)
        until(f"no {line}", lambda: self.app.log().count("\n") > len(self.expected), DEADLINE_S)
        assert self.app.log().splitlines()[1:] == self.expected, self.app.log()

    def kill(self, number):
        os.kill(self.conclave, number)
        self.expect(f"{number.name} forwarded")

    def expect_nothing_else(self):
        # A duplicate may be forwarded together with the first of these, but not after the second.
        for _ in range(2):
            self.kill(signal.SIGALRM)


def signals_are_forwarded_unless_the_whole_group_received_them():
    with Terminal() as terminal:
        for number, cause in [
            (signal.SIGINT, lambda: terminal.device.write(b"\x03")),
            (signal.SIGQUIT, lambda: terminal.device.write(b"\x1c")),
            (signal.SIGTERM, lambda: os.killpg(terminal.conclave, signal.SIGTERM)),
            (signal.SIGHUP, lambda: os.killpg(terminal.conclave, signal.SIGHUP)),
        ]:
            # The kernel would merge a duplicate with a signal that the command has not taken yet.
            os.kill(terminal.conclave, signal.SIGSTOP)
            os.waitpid(terminal.conclave, os.WUNTRACED)
            cause()
            terminal.expect(f"{number.name} direct")
            os.kill(terminal.conclave, signal.SIGCONT)
            terminal.expect_nothing_else()
            terminal.kill(number)


def hangup_arrives_once_whoever_leads_the_session():
    for wrapper, route in [((), "forwarded"), (("sh", "-c", '"$@"; exit', "sh"), "direct")]:
        with Terminal(wrapper=wrapper) as terminal:
            terminal.device.close()
            terminal.expect(f"SIGHUP {route}")
            terminal.expect_nothing_else()


def command_in_another_process_group_receives_ctrl_c():
    with Terminal("detach") as terminal:
        terminal.device.write(b"\x03")
        terminal.expect("SIGINT forwarded")
        terminal.expect_nothing_else()


run_all([
    signals_are_forwarded_unless_the_whole_group_received_them,
    hangup_arrives_once_whoever_leads_the_session,
    command_in_another_process_group_receives_ctrl_c,
])
