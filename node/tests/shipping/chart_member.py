"""Runs the containers of a pod of the chart as processes, for a release with `ipv6` and `openShift`."""

import base64
import contextlib
import json
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from control_plane import ADDRESS, CERTIFICATE, get
from tools import CONCLAVE, SCRATCH, background, run, until

# OpenShift uses this number for both the user and the fsGroup. The primary group is root.
ASSIGNED_ID = 1000650000
AS_ASSIGNED_USER = ["setpriv", f"--reuid={ASSIGNED_ID}", "--regid=0", f"--groups={ASSIGNED_ID}"]


def secret_entries(name: str) -> dict[str, str]:
    return {entry: base64.b64decode(text).decode() for entry, text in get("secret", name)["data"].items()}


def write_volume(directory: Path, files: dict[str, str]) -> None:
    """As the kubelet prepares volumes for an fsGroup."""
    directory.mkdir(parents=True, exist_ok=True)
    shutil.chown(directory, 0, ASSIGNED_ID)
    directory.chmod(0o2770)
    for name, text in files.items():
        draft = directory / f".{name}"
        draft.write_text(text)
        draft.chmod(0o440)
        draft.replace(directory / name)


class Member(contextlib.ExitStack):
    """The processes of one pod, on an address of its own."""

    def __init__(self, role: str, number: int, address: str, release: str = "conclave") -> None:
        super().__init__()
        self.release, self.owner, self.address = release, f"{release}-{role}", address
        self.name = f"{self.owner}-{number}"
        self.directory = SCRATCH / self.name
        run("ip", "address", "add", address, "dev", "lo", "nodad")
        with (SCRATCH / "hosts").open("a") as hosts:
            hosts.write(f"{address} {self.name}.{self.owner}-pods.default.svc.cluster.local\n")
        self.create_pod()

    def current_template(self) -> Any:
        return get("statefulset", self.owner)["spec"]["template"]

    def create_pod(self) -> None:
        """Prepares the volumes from the current template. Only the data remains of an earlier pod."""
        self.template = self.current_template()
        self.spec = self.template["spec"]
        self.update_config()
        shutil.rmtree(self.directory / "volumes", ignore_errors=True)
        for volume in self.spec["volumes"]:
            if volume["name"] != "config":
                write_volume(self.directory / "volumes" / volume["name"], self.files_of(volume))
        # As `kubectl exec` runs it.
        self.command = self.command_in(self.spec["containers"][0])
        siblings = get("configmap", f"{self.release}-siblings")["data"]["SIBLINGS"]
        [init] = self.spec["initContainers"]
        self.set_up = [*self.command_in(init), *(word.replace("$(SIBLINGS)", siblings) for word in init["args"])]

    def update_config(self) -> None:
        config = get("configmap", self.owner)["data"][f"{self.name}.toml"].replace("/var/lib/conclave/", "")
        assert config.count('"[::]:') == 3, config
        write_volume(self.directory, {"conclave.toml": config.replace("[::]", f"[{self.address}]")})

    def files_of(self, volume: Any) -> dict[str, str]:
        if "secret" in volume:
            return secret_entries(volume["secret"]["secretName"])
        request = volume["projected"]["sources"][0]["serviceAccountToken"]
        audience = [f"--audience={request['audience']}"] if "audience" in request else []
        files = {request["path"]: run("kubectl", "create", "token", self.spec["serviceAccountName"], *audience)}
        return files if audience else files | {"namespace": "default", "ca.crt": CERTIFICATE.read_text()}

    def command_in(self, container: Any) -> list[str]:
        # The binary is mounted because other users may be unable to reach the build directory.
        steps = [["mount", "--bind", f"{SCRATCH}/hosts", "/etc/hosts"], ["touch", "/run/conclave"],
                 ["mount", "--bind", str(CONCLAVE), "/run/conclave"]]
        for mount in container["volumeMounts"]:
            if mount["name"] not in ("data", "config"):
                source, target = f"{self.directory}/volumes/{mount['name']}", mount["mountPath"].removeprefix("/var")
                steps.append(["mount", "--bind", "-o", "X-mount.mkdir", source, target])
        script = " && ".join([*map(shlex.join, steps), 'exec "$@"'])
        return ["unshare", "--mount", "sh", "-c", script, "sh", *AS_ASSIGNED_USER, "env",
                f"CONCLAVE_CONFIG={self.directory}/conclave.toml", "CREDENTIALS_DIRECTORY=/run/credentials",
                f"KUBERNETES_SERVICE_HOST={ADDRESS}", "KUBERNETES_SERVICE_PORT=443", "/run/conclave"]

    @contextlib.contextmanager
    def setting_up(self) -> Iterator[Path]:
        """Runs the init container during the block, and yields its log."""
        with background(f"{self.name}-set-up", *self.set_up):
            yield SCRATCH / f"{self.name}-set-up.log"

    def initialize(self) -> None:
        until(f"{self.name} is set up", lambda: run("timeout", "120", *self.set_up) == "")

    def start(self) -> None:
        self.initialize()
        for container in self.spec["containers"]:
            name = f"{self.name}-{container['name']}"
            self.enter_context(background(name, *self.command_in(container), *container["args"]))

    def replace_pod(self) -> None:
        self.close()
        self.create_pod()
        self.start()

    def probe(self, name: str) -> int:
        """The HTTP status that a probe of the server gets."""
        server = self.spec["containers"][0]
        request = server[name]["httpGet"]
        [port] = [port["containerPort"] for port in server["ports"] if port["name"] == request["port"]]
        url = f"http://[{self.address}]:{port}{request['path']}"
        return int(run("curl", "-sS", "-m", "20", "-o", "/dev/null", "-w", "%{http_code}", url))

    def status_when_complete(self, followers: int = 1) -> Any:
        def complete() -> Any:
            status = json.loads(run(*self.command, "cluster", "status", "--output=json"))
            votes = sorted(member["votes"] for member in status["members"])
            assert votes == [False] * followers + [True] * 3, status
            return status

        return until("all members have their role", complete)
