"""Starts `conclave run` in a directory of its own, inside `conclave dev --run`."""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent / name) for name in ("support", "dev", "certificates")]
from around import FOLDER, until

CONCLAVE = os.environ["CONCLAVE"]
DEADLINE_S = 120


class Application:
    def __init__(self, manifest, **variables):
        self.home = Path(tempfile.mkdtemp(dir=FOLDER))
        (self.home / "secrets.yml").write_text(manifest)
        (self.home / "conclave").symlink_to(CONCLAVE)
        self.env = {name: value for name, value in os.environ.items() if name.startswith("CONJUR_")}
        self.env |= {"HOME": str(self.home), "PATH": f"{self.home}:{os.environ['PATH']}", **variables}
        self.process = None

    def run(self, *command):
        return subprocess.check_output(command, cwd=self.home, env=self.env, text=True, timeout=DEADLINE_S)

    @contextlib.contextmanager
    def running(self, *arguments):
        with (self.home / "log").open("w") as log:
            self.process = subprocess.Popen([CONCLAVE, "run", *arguments], cwd=self.home, env=self.env, stdout=log,
                                            stderr=log, stdin=subprocess.PIPE, start_new_session=True)
        try:
            yield self
            self.process.terminate()
            self.process.wait(DEADLINE_S)
        except BaseException:
            print(self.log()[-4000:])
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            raise

    def log(self):
        return (self.home / "log").read_text()

    def wait_for(self, text, count=1):
        until(f"{text!r} is not in the log", lambda: self.log().count(text) >= count or self.process.poll(), DEADLINE_S)
        assert self.process.poll() is None, "conclave run has exited"
