"""Runs the manual's procedures under load, from the package, behind HAProxy, with a name-constrained company CA."""

import base64
import contextlib
import csv
import http.client
import json
import re
import shutil
import socket
import ssl
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from containers import Container, isolate, require_root
from machines import (
    ADDRESSES,
    PACKAGES,
    api_key_in,
    booted,
    build_packages,
    create_network,
    example,
    follow,
    install_haproxy,
)
from tools import SCRATCH, Case, code_blocks, require, run, run_all, toolbox, until

SITE = "secrets.example.com"
SECRET = "/secrets/acme/variable/demo%2Fpassword"
# The working directory of all machines, so that no step has to copy files.
SHARED = PACKAGES / "1"
INSTALL, CREATE, JOIN, *_, USE = code_blocks("operate/production.md")
MEMBERS = "operate/members.md"
COMPANY_CA = "operate/company-ca.md"
NEW_ROOT = "operate/replace-root.md"


def paste(machine: Container, block: str, typed: str = "") -> str:
    return machine.shell(f"cd /mnt/1\n{block}", typed)


def status(machine: Container) -> Any:
    return json.loads(machine.shell("conclave cluster status --output json"))


class Client:
    """Never retries a request."""

    def __init__(self, roots: str, api_key: str, host: str = SITE) -> None:
        tls = ssl.create_default_context(cafile=SHARED / roots)
        self.connection = http.client.HTTPSConnection(host, context=tls, timeout=30)
        self.headers: dict[str, str] = {}
        token = self.expect(200, "POST", "/authn/acme/admin/authenticate", api_key.encode())
        self.headers["Authorization"] = f'Token token="{base64.b64encode(token).decode()}"'

    def expect(self, code: int, method: str, path: str, body: bytes | None = None) -> bytes:
        self.connection.request(method, path, body, self.headers)
        response = self.connection.getresponse()
        content = response.read()
        assert response.status == code, (method, path, response.status, content)
        return content


class Site:
    def __init__(self, stack: contextlib.ExitStack, base: Path) -> None:
        self.boot = lambda name: stack.enter_context(booted(name, base))
        self.balancer = self.boot("secrets")
        self.voters: list[Container] = []
        self.api_key = ""

    def install(self, name: str) -> Container:
        machine = self.boot(name)
        paste(machine, INSTALL)
        self.voters.append(machine)
        return machine

    def join(self, name: str) -> None:
        self.install(name)
        follow(name, example(MEMBERS, "cluster join").replace("n2", name))

    def follow(self, page: str, fragment: str) -> None:
        paste(self.voters[0], example(page, fragment))

    def ask_balancer(self, command: str) -> str:
        with socket.socket(socket.AF_UNIX) as admin, contextlib.suppress(OSError):
            admin.connect(f"/proc/{self.balancer.state()['pid']}/root/run/haproxy-conclave.sock")
            admin.sendall(f"{command}\n".encode())
            return admin.makefile().read()
        return ""

    def worker(self) -> str:
        return "".join(re.findall(r"^Pid: (\d+)", self.ask_balancer("show info"), re.MULTILINE))

    def wait_for_checks(self, result: str = "L7OK") -> None:
        def have_result() -> bool:
            rows = csv.DictReader(self.ask_balancer("show stat -1 4 -1").splitlines())
            checks = {row["svname"]: row["check_status"].lstrip("* ") for row in rows}
            assert checks == {voter.name + kind: result for voter in self.voters for kind in ("", ".static")}, checks
            return True

        until(f"all health checks report {result}", have_result, 60)

    def reload_balancer(self, result: str = "L7OK") -> None:
        previous = self.worker()
        paste(self.balancer, example("operate/load-balancer.md", "haproxy -c"))
        until("HAProxy has reloaded", lambda: self.worker() not in ("", previous), 60)
        self.wait_for_checks(result)

    def update_balancer(self) -> None:
        votes = {voter.name: True for voter in self.voters}
        until("all members vote", lambda: {one["name"]: one["votes"] for one in status(self.voters[0])["members"]} == votes)
        self.follow("operate/load-balancer.md", "cluster haproxy")
        self.reload_balancer()

    def finish_root_change(self) -> None:
        until("the old root is retired", lambda: paste(self.voters[0], "conclave cluster cert export-ca").count("BEGIN") == 1)
        self.update_balancer()

    @contextlib.contextmanager
    def under_load(self) -> Iterator[None]:
        """Writes over a persistent connection, and reads each value back over a new one."""
        stop = threading.Event()

        def work() -> int:
            writer, count = Client("ca.pem", self.api_key), 0
            while not stop.wait(0.02):
                count += 1
                writer.expect(201, "POST", SECRET, b"%d" % count)
                assert Client("ca.pem", self.api_key).expect(200, "GET", SECRET) == b"%d" % count
            return count

        with ThreadPoolExecutor() as pool:
            rounds = pool.submit(work)
            try:
                yield
            finally:
                stop.set()
            assert rounds.result() > 0


def set_up(site: Site) -> None:
    install_haproxy(site.balancer)
    first = site.install("n1")
    site.api_key = api_key_in(follow("n1", CREATE))
    for name in ("n2", "n3"):
        site.install(name)
    follow("n1", JOIN)
    site.follow("operate/load-balancer.md", "config set")
    site.update_balancer()
    follow("n1", USE, site.api_key)
    paste(first, """openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 -subj /CN=Company \
        -addext keyUsage=critical,keyCertSign,cRLSign -keyout company-root.key -out company-root.pem
        cat company-root.pem /var/lib/conclave/tls/root.pem > ca.pem""")


def balancer_is_unprivileged_and_hides_metrics(site: Site) -> None:
    assert site.balancer.shell(f"stat -c %U:%G /proc/{site.worker()}") == "haproxy:haproxy"
    for path in ("/metrics", "/metrics/", "/api//metrics?x"):
        Client("ca.pem", site.api_key, "n1.example.com").expect(200, "GET", path)
        Client("ca.pem", site.api_key).expect(404, "GET", path)


def change_to_the_company_root(site: Site) -> None:
    with site.under_load():
        for step in ("cert request", "openssl x509", "import cluster-ca", "haproxy --root"):
            site.follow(COMPANY_CA, step)
        site.reload_balancer()
        site.follow(COMPANY_CA, "rotate-ca --activate")
        site.finish_root_change()
    shutil.copy(SHARED / "company-root.pem", SHARED / "ca.pem")


def replace_a_voter(site: Site) -> None:
    with site.under_load():
        paste(site.voters.pop(), example(MEMBERS, "drain --wait") + "systemctl stop conclave")
        seed = example(MEMBERS, "--replace n3")
        paste(site.voters[0], seed.replace("--name n3", "--name n4").replace("n3.seed", "n4.seed"))
        site.join("n4")
        site.update_balancer()


def rolling_restart(site: Site) -> None:
    with site.under_load():
        for voter in sorted(site.voters, key=lambda voter: status(voter)["part"] == "leader"):
            paste(voter, example("operate/upgrading.md", "systemctl restart"))
            site.wait_for_checks()


def remove_a_voter(site: Site) -> None:
    with site.under_load():
        leaving = site.voters.pop()
        paste(leaving, example(MEMBERS, "drain --wait"))
        paste(site.voters[0], example(MEMBERS, "cluster remove").replace("n3", leaving.name))
        leaving.shell("systemctl stop conclave")
        site.update_balancer()


def restore_onto_new_machines(site: Site) -> None:
    Client("ca.pem", site.api_key).expect(201, "POST", SECRET, b"backed up")
    for step in ("config set", "create --store"):
        site.follow("recover/backup.md", step)
    paste(site.voters[0], """mkdir store; cp /var/backups/conclave/*.json /var/backups/conclave/*.backup store
        mv /root/shares shares""")
    site.voters.clear()
    first = site.install("n5")
    paste(first, "install -m 0600 -o conclave store/* /var/backups/conclave")
    shares = " ".join(f"--share shares/*-{number}.txt" for number in (1, 2, 3))
    # There is no terminal for the prompts.
    follow("n5", example("recover/restore.md", "--from /var").replace("--share", f"{shares} --recovery-shares keep"))
    follow("n5", example("recover/restore.md", "systemctl enable"))
    paste(first, example(MEMBERS, "seed --name n2").replace("n2", "n6"))
    site.join("n6")
    site.update_balancer()
    assert Client("ca.pem", site.api_key).expect(200, "GET", SECRET) == b"backed up"


def nodes_of_the_old_cluster_fail_the_checks(site: Site) -> None:
    Client("ca.pem", site.api_key, "n1.example.com").expect(200, "GET", "/health/ready")
    paste(site.balancer, "sed -i 's/n[56].example.com/n1.example.com/' haproxy.cfg")
    site.reload_balancer("L6RSP")
    site.update_balancer()


def change_to_a_generated_root(site: Site) -> None:
    site.follow(NEW_ROOT, "rotate-ca\n   conclave cluster cert export-ca")
    with site.under_load():
        site.update_balancer()
        site.follow(NEW_ROOT, "--activate")
        site.finish_root_change()


def main() -> None:
    require_root()
    require("dpkg-shlibdeps", "haproxy", "strip", tier="system")
    base = toolbox.installed("rootfs/systemd", "system")
    isolate()
    build_packages("1", "deb.sh")
    create_network()
    # Only this script's mount namespace sees the file.
    (SCRATCH / "hosts").write_text("".join(f"{address} {name}.example.com\n" for name, address in ADDRESSES.items()))
    run("mount", "--bind", SCRATCH / "hosts", "/etc/hosts")
    with contextlib.ExitStack() as stack:
        site = Site(stack, base)
        run_all([
            Case(set_up, site),
            Case(balancer_is_unprivileged_and_hides_metrics, site, needs=[set_up]),
            Case(change_to_the_company_root, site, needs=[set_up]),
            Case(replace_a_voter, site, needs=[change_to_the_company_root]),
            Case(rolling_restart, site, needs=[change_to_the_company_root]),
            Case(remove_a_voter, site, needs=[change_to_the_company_root]),
            Case(restore_onto_new_machines, site, needs=[change_to_the_company_root]),
            Case(nodes_of_the_old_cluster_fail_the_checks, site, needs=[restore_onto_new_machines]),
            Case(change_to_a_generated_root, site, needs=[change_to_the_company_root]),
        ])


main()
