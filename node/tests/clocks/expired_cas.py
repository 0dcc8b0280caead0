"""Backups and stopped clusters return after their CAs have expired. The arguments are the program, a directory and the
program of the previous release. CONCLAVE_ALL_YEARS=1 runs every combination."""

import itertools
import os
import subprocess
import sys
from pathlib import Path

from fake_time import ACCOUNT, DAY, LIBRARY, WORK, Case, Cluster, Node, run, run_all, until

# fake_time has put its directory on the path.
machines = sys.modules["machines"]

YEAR = 365 * DAY
PROGRAMS = {"current": sys.argv[1], "previous": sys.argv[3]}
ALL_YEARS = bool(os.environ.get("CONCLAVE_ALL_YEARS"))
# The years after which the root cannot be kept: a generated root lasts for 10, and the company's intermediate for 3.
ROOT_KEPT = {"generated": 10, "company": 3}
numbers = itertools.count(1)


class Site(Cluster):
    """A cluster without nodes. Its nodes have the default settings."""

    def __init__(self, offset, key=None):
        self.offset, self.key, self.nodes, self.requests, self.retries = offset, key, [], 0, 0
        self.root = WORK / f"root{next(numbers)}.pem"

    def machine(self):
        node = Node(f"n{next(numbers)}", "unused", self.offset, "")
        node.config.write_text(node.config.read_text().partition("[audit]")[0])
        self.nodes.append(node)
        return node

    def found(self, ca):
        node = self.machine()
        founded, _ = node.run("cluster", "init", "--account", ACCOUNT)
        self.key = founded["account"]["api_key"]
        self.trust(founded)
        node.start()
        if ca == "company":
            self.openssl("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=company -days 5000"
                         " -keyout company.key -out company.pem -addext keyUsage=critical,keyCertSign,cRLSign")
            self.import_ca()
            until("the retirement of the generated root", lambda: self.roots().count("BEGIN") == 1)
            self.root.write_text(self.roots())
        self.load("- !variable kept")
        self.write("kept", "value")
        return node

    def openssl(self, words):
        clock = {"LD_PRELOAD": LIBRARY, "FAKETIME": f"{self.offset:+d}"}
        subprocess.run(["openssl", *words.split()], cwd=self.nodes[0].home, env=os.environ | clock, check=True,
                       capture_output=True)

    def import_ca(self):
        node, home = self.nodes[0], self.nodes[0].home
        node.run("cluster", "cert", "request", "--out", home / "ca.csr")
        (home / "ca.ext").write_text("basicConstraints=critical,CA:true\nkeyUsage=critical,keyCertSign,cRLSign\n")
        self.openssl("x509 -req -in ca.csr -CA company.pem -CAkey company.key -days 1095 -extfile ca.ext -out ca.pem")
        node.run("cluster", "cert", "import", "cluster-ca", "--chain", home / "ca.pem", "--root", home / "company.pem")

    def roots(self):
        return self.nodes[0].run("cluster", "cert", "export-ca")[0]["pem"]

    def trust(self, result):
        self.root.write_bytes(Path(result["root_certificate"]).read_bytes())

    def join(self, role="voter"):
        node = self.machine()
        node.run("cluster", "join", "--seed", self.nodes[0].seed(node, role))
        node.start()
        if role == "voter":
            until("its vote", lambda: any(
                one["name"] == node.name and one["votes"] for one in self.nodes[0].status()["members"]))
        return node

    def assert_serves(self):
        for node in self.running():
            assert self.request(f"/secrets/{ACCOUNT}/variable/kept", at=node) == "value"
            until(f"the readiness of {node.name}", node.is_ready)

    def switch_off(self, years, late=()):
        self.stop()
        self.advance(years * YEAR)
        for node in self.nodes:
            if node not in late:
                node.start()
        self.leader()


def back_up(program, ca, offset=0):
    machines.CONCLAVE = PROGRAMS[program]
    try:
        site = Site(offset)
        node = site.found(ca)
        node.run("backup", "create", "--out", node.home / "backup")
        site.stop()
    finally:
        machines.CONCLAVE = PROGRAMS["current"]
    return site


def restore(source, offset, is_root_replaced):
    site, (old,) = Site(offset, source.key), source.nodes
    node = site.machine()
    restored, _ = node.run("restore", old.home / "backup", "--backup-key-file", old.key)
    assert restored["root_replaced"] == is_root_replaced, restored
    if is_root_replaced:
        site.trust(restored)
    else:
        site.root = source.root
    node.start()
    site.assert_serves()
    return site


def backup_is_restored(program, ca, all_years):
    source = back_up(program, ca)
    for years in all_years:
        site = restore(source, years * YEAR, years > ROOT_KEPT[ca])
        if ALL_YEARS or program == "current":
            site.join()
            site.assert_serves()
        site.stop()


def backup_from_a_fast_clock_is_restored():
    site = restore(back_up("current", "generated", YEAR), 0, True)
    site.confirm_time(after_downtime=False)
    site.join()
    site.assert_serves()
    site.stop()


def three_voters_and_a_follower(ca):
    site = Site(0)
    site.found(ca)
    for role in ["voter", "voter", "follower"]:
        site.join(role)
    site.assert_serves()
    if ALL_YEARS:
        site.switch_off(1)
        site.assert_serves()
    return site


def activate_new_root(site, awaited=None):
    """`awaited` is a member that is down, and must trust the new root before the cluster can use it."""
    assert not any(node.is_ready() for node in site.running())
    assert site.roots() == site.root.read_text(), "the clocks alone have replaced the root"
    assert "ca-invalid" in [problem["code"] for problem in site.nodes[0].status()["health"]["problems"]]
    node, activate = site.nodes[0], ["cluster", "cert", "rotate-ca", "--activate"]
    if awaited:
        until("a timeout with the new root", lambda: (
            node.attempt(*activate).returncode == machines.UNAVAILABLE and site.roots() != site.root.read_text()))
        node.run(*activate, code=machines.UNAVAILABLE)
        awaited.start()
    else:
        node.run(*activate)
    site.root.write_text(site.roots())
    site.assert_serves()


def cluster_with_a_generated_root_returns():
    site = three_voters_and_a_follower("generated")
    site.switch_off(5)
    site.assert_serves()
    late = site.nodes[2:]
    site.switch_off(20, late)
    activate_new_root(site)
    for node in late:
        node.start()
    site.assert_serves()
    until("the retirement of the expired root", lambda: site.roots().count("BEGIN") == 1)
    site.stop()


def cluster_with_a_company_ca_returns():
    site = three_voters_and_a_follower("company")
    late = site.nodes[2:]
    site.switch_off(5, late)
    site.import_ca()
    site.assert_serves()
    for node in late:
        node.start()
    site.assert_serves()
    follower = site.nodes[3]
    site.switch_off(20, [follower])
    activate_new_root(site, awaited=follower)

    survivor = site.nodes[0]
    cluster_id = survivor.status()["cluster_id"]
    site.stop()
    site.advance(20 * YEAR)
    recovered, notes = survivor.run("cluster", "recover", "--confirm", cluster_id)
    assert recovered["root_replaced"] and "new root certificate" in notes, (recovered, notes)
    site.trust(recovered)
    survivor.start()
    site.assert_serves()
    site.stop()


def moved_voters_return_and_are_fenced_after_a_recovery():
    site = Site(0)
    site.found("company")
    site.join()
    survivor = site.join("follower")
    site.assert_serves()
    site.stop()
    voters = site.nodes[:2]
    addresses = [f"127.0.0.1:{machines.free_port()}" for _ in voters]
    original = [node.config.read_text() for node in voters]
    for node, text, address in zip(voters, original, addresses, strict=True):
        node.config.write_text(text.replace(f'"{node.peer}"', f'"{address}"\ndiscovery_addresses = {addresses}'))
    site.switch_off(5, [survivor])
    cluster_id = voters[0].status()["cluster_id"]
    site.stop()

    # The survivor knows only the original addresses.
    assert survivor.run("cluster", "recover", "--confirm", cluster_id)[0]["root_replaced"]
    survivor.start()
    for node, text in zip(voters, original, strict=True):
        node.config.write_text(text)
        node.start()
    for node in voters:
        until(f"the fence of {node.name}", lambda log=node.home / "server.log": "cluster.replaced" in log.read_text())
    site.stop()


def main():
    years = {("current", "generated"): 20, ("current", "company"): 5, ("previous", "generated"): 5,
             ("previous", "company"): 20}
    restores = [
        Case(backup_is_restored, program, ca, [1, 5, 20] if ALL_YEARS else [one], name=f"backup_{program}_{ca}")
        for (program, ca), one in years.items()
    ]
    run_all([
        *restores,
        backup_from_a_fast_clock_is_restored,
        cluster_with_a_generated_root_returns,
        cluster_with_a_company_ca_returns,
        moved_voters_return_and_are_fenced_after_a_recovery,
    ])


run(main)
