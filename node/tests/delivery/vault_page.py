"""Runs Vault's clients with the configurations of the guides in `node/docs/migrate`, inside `conclave dev --run`.
Importing this module loads the policy of `vault-clients.md`."""

import contextlib
import os
import re
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path

import hvac

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent / name) for name in ("support", "dev", "clients", "certificates")]
from around import CERT, until
from server import URL, Client
from toolbox import TOOLS, installed, program

GUIDES = ["vault-clients", "vault-agent", "vault-libraries", "vault-automation", "vault-external-secrets"]
PAGES = "".join((HERE / f"../../docs/migrate/{guide}.md").read_text() for guide in GUIDES)
DEADLINE_S = 180


def example(heading, language, index=0, url=URL):
    """A code block of a section of the guides."""
    section = PAGES.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    block = re.findall(rf"```{language}\n(.*?) *```", section, re.DOTALL)[index]
    return textwrap.dedent(block).replace("https://secrets.example.com", url)


admin = Client()
hosts = admin.load(example("Create a mount and a secret", "yaml"))
shop, deploy = hosts["shop"], hosts["deploy"]


def log_in(role, url=URL):
    client = hvac.Client(url, token="", verify=CERT, timeout=DEADLINE_S)
    client.auth.approle.login(role.login, role.key)
    return client


class Machine:
    """The home directory and environment of a client, with the files that the page tells users to save."""

    def __init__(self, **variables):
        self.home = Path(tempfile.mkdtemp())
        self.process = None
        self.env = {"HOME": str(self.home), "TMPDIR": tempfile.gettempdir(), "LC_ALL": "C.UTF-8",
                    "PATH": f"{TOOLS}/bin:{os.environ['PATH']}", "AWS_EC2_METADATA_DISABLED": "true",
                    # A library in `vault` would start a D-Bus daemon and leave it running.
                    "DBUS_SESSION_BUS_ADDRESS": "disabled:", **variables}
        self.save("ca.pem", Path(CERT).read_text())
        self.save("role-id", shop.login)
        self.save("shop.key", shop.key)
        self.save("deploy.key", deploy.key)

    @classmethod
    def logged_in(cls, role):
        return cls(VAULT_ADDR=URL, VAULT_CACERT=CERT, VAULT_TOKEN=log_in(role).token)

    def save(self, name, text):
        (self.home / name).write_text(text)
        return name

    def read(self, name):
        file = self.home / name
        return file.read_text() if file.exists() else ""

    def run(self, *command, stdin="", code=0):
        """Returns standard output, or standard error if the expected exit code is not 0."""
        done = subprocess.run(command, cwd=self.home, env=self.env, input=stdin, capture_output=True, text=True,
                              timeout=DEADLINE_S, check=False)
        assert done.returncode == code, f"{command} exited with {done.returncode}\n{done.stdout}\n{done.stderr}"
        return done.stderr if code else done.stdout

    @contextlib.contextmanager
    def running(self, *command):
        """Runs a program until the block ends, and prints its output if the block fails."""
        with (self.home / "log").open("w") as log:
            self.process = subprocess.Popen(command, cwd=self.home, env=self.env, stdin=subprocess.PIPE, stdout=log,
                                            stderr=log)
        try:
            yield self
        except Exception:
            print(f"{command[0]}:\n{self.read('log')[-8000:]}")
            raise
        finally:
            self.process.kill()
            self.process.wait()

    def wait_for(self, name, other_than=""):
        """Returns the contents of a file once the running program has written or changed it."""
        def written():
            assert self.process.poll() is None, "the program has exited"
            text = self.read(name)
            return text != other_than and text
        return until(f"{name} was not written", written, DEADLINE_S)


def vault_agent(configuration):
    machine = Machine()
    return machine.running(program("vault"), "agent", "-config", machine.save("agent.hcl", configuration))


def spring(properties, *names):
    machine = Machine(API_KEY=shop.key)
    machine.save("application.properties", properties)
    libraries = f".:{installed('maven/spring')}/*"
    quick_start = "-XX:TieredStopAtLevel=1"
    machine.run(program("javac"), f"-J{quick_start}", "-proc:none", "-cp", libraries, "-d", ".",
                HERE / "spring/Shop.java")
    # Spring Cloud would look up the name of this machine in DNS.
    no_dns = f"-Djdk.net.hosts.file={machine.save('hosts', '127.0.0.1 localhost')}"
    return machine.running(program("java"), quick_start, "-XX:+UseSerialGC", no_dns, "-cp", libraries, "Shop", *names)
