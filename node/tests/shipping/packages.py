"""Fresh systems with systemd run the commands of the pages about production and upgrading: two voters with the deb, one
with the rpm, and a load balancer. The audit collector is syslog-ng."""

import contextlib
import json
import re
from collections.abc import Iterator
from pathlib import Path

from containers import Container, isolate, require_root
from machines import ADDRESSES, PACKAGES, api_key_in, booted, build_packages, create_network, example, follow
from tools import NODE, SCRATCH, Case, background, code_blocks, require, run, run_all, toolbox, until

INSTALL, CREATE, JOIN, SETTINGS, BALANCE, CHECK, USE = code_blocks("operate/production.md")
STEPS_MAX = 20
COLLECTED = SCRATCH / "collected.log"
COLLECTOR = f"""@version: 3.35
log {{
  source {{ syslog(ip("{ADDRESSES["siem"]}") port(6514) transport("tls")
    tls(key-file("{SCRATCH}/siem.key") cert-file("{SCRATCH}/siem.pem") peer-verify(optional-untrusted))); }};
  destination {{ file("{COLLECTED}"); }};
}};
"""
WITH_RPM = "n3"


def paste(machine: Container, block: str, revision: int = 1, typed: str = "") -> str:
    if machine.name == WITH_RPM:
        # The database of rpm does not know Debian's libraries.
        block = re.sub(r"apt-get .*# or: (.*)", r"\1 --nodeps", block)
    return machine.shell(f"cd /mnt/{revision}\n" + block, typed)


def unit(machine: Container, name: str) -> str:
    return machine.run("systemctl", "show", "conclave", "--value", "-p", name)


def wait_for_three_voters(machine: Container) -> None:
    def has_three() -> bool:
        status = json.loads(machine.shell("conclave cluster status --output json"))
        return bool(status["leader"]) and [member["votes"] for member in status["members"]] == [True] * 3

    until(f"{machine.name} knows three voters and a leader", has_three)


@contextlib.contextmanager
def collector() -> Iterator[None]:
    ca, ca_key = PACKAGES / "1/siem-ca.pem", SCRATCH / "siem-ca.key"
    request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    run(*request, "-subj", "/CN=SIEM CA", "-keyout", ca_key, "-out", ca)
    run(*request, "-subj", "/CN=siem", "-CA", ca, "-CAkey", ca_key, "-addext", "basicConstraints=CA:FALSE",
        "-addext", "subjectAltName=DNS:siem.example.com", "-keyout", "siem.key", "-out", "siem.pem", cwd=SCRATCH)
    (SCRATCH / "siem.conf").write_text(COLLECTOR)
    files = [f"--{name}={SCRATCH}/siem.{name}" for name in ("persist-file", "pidfile", "control")]
    with background("siem", "syslog-ng", "--foreground", "--no-caps", f"--cfgfile={SCRATCH}/siem.conf", *files):
        yield


def install(machine: Container) -> None:
    machine.shell("mkdir -p /mnt/backups /var/backups/conclave; mount --bind /mnt/backups /var/backups/conclave")
    paste(machine, INSTALL)
    assert (unit(machine, "ActiveState"), unit(machine, "UnitFileState")) == ("inactive", "disabled")
    assert machine.shell("stat -c %U:%a /etc/conclave /var/lib/conclave").split() == ["conclave:700"] * 2
    machine.shell("cd /usr/share; ls man/man1/conclave-server.1.gz man/man5/conclave.toml.5.gz zsh/*/_conclave "
                  "bash-completion/completions/conclave fish/vendor_completions.d/conclave.fish")


def page_has_few_steps() -> None:
    on_n1 = "".join(code_blocks("operate/production.md")[1:]).replace("\\\n", "").splitlines()
    by_hand = ["copy siem-ca.pem", "hand out the shares"]
    assert len([INSTALL] * 3 + on_n1 + by_hand) <= STEPS_MAX


def set_up(machines: list[Container]) -> None:
    for machine in machines:
        install(machine)
    api_key = api_key_in(follow("n1", CREATE))
    (SCRATCH / "api-key").write_text(api_key)
    follow("n1", JOIN)
    assert [unit(machine, "StatusText") for machine in machines] == ["Running"] * 3
    follow("n1", SETTINGS)
    wait_for_three_voters(machines[0])
    follow("n1", BALANCE)
    machines[0].shell("mv /root/shares /mnt/shares")
    status = follow("n1", CHECK)
    assert re.search(r"^health +healthy\s*\Z", status, re.MULTILINE), status
    follow("n1", USE, api_key)
    secret_is_still_read(machines[0])


def collector_receives_the_read() -> None:
    read = "fetched acme:variable:demo/password"
    until("the record arrives", lambda: COLLECTED.exists() and read in COLLECTED.read_text(), 60)


def shares_restore_a_backup(first: Container, base: Path) -> None:
    until("a backup is scheduled", lambda: list((PACKAGES / "backups").glob("*.json")), 60)
    first.shell("conclave backup create --store")
    shares = " ".join(f"--share /mnt/shares/*-{number}.txt" for number in (1, 3, 5))
    with booted("n4", base) as machine:
        install(machine)
        follow("n4", f"conclave backup restore --host n4.example.com --from /var/backups/conclave {shares} "
                     "--recovery-shares keep\nsystemctl enable --now conclave")
        until("it is healthy", lambda: follow("n4", CHECK), 60)
        log_in = "".join(USE.splitlines(keepends=True)[1:3]).replace("secrets.", "n4.")
        follow("n4", log_in, (SCRATCH / "api-key").read_text())
        secret_is_still_read(machine)


def manual_is_installed_with_working_links(machine: Container) -> None:
    doc = machine.root / "usr/share/doc/conclave"
    pages = [doc / "manual" / page.relative_to(NODE / "docs") for page in (NODE / "docs").rglob("*.md")]
    assert doc / "manual/start/introduction.md" in pages
    for page in [doc / "CHANGELOG.md", *pages]:
        for target in re.findall(r"]\(([^)#:]+)[)#]", page.read_text()):
            assert (page.parent / target).exists(), f"{page} links to {target}, which is not installed"


def unit_confines_reloads_and_restarts(machine: Container) -> None:
    pid = unit(machine, "MainPID")
    status = machine.run("cat", f"/proc/{pid}/status").splitlines()
    assert {"CapEff:\t0000000000000400", "NoNewPrivs:\t1", "Seccomp:\t2"} <= set(status), status
    niceness = int(machine.shell(f"cut -d' ' -f19 /proc/{pid}/stat"))
    background = machine.shell(f"grep -h '(rocksdb:' /proc/{pid}/task/*/stat | cut -d' ' -f19").split()
    assert set(background) == {str(min(niceness + 5, 19))}, background
    writable = machine.shell(f"findmnt --task {pid} -O rw -lno TARGET").split()
    assert "/var/lib/conclave" in writable and "/" not in writable, writable
    machine.shell("systemctl reload conclave; systemctl kill --kill-whom=main -s KILL conclave")
    until("it runs again", lambda: unit(machine, "NRestarts") == "1" and unit(machine, "SubState") == "running")
    wait_for_three_voters(machine)


def upgrade_restarts_nothing(machine: Container) -> None:
    steps = ("config check", "feature-level hold", "systemctl restart", "feature-level release")
    upgrade, hold, restart, release = (example("operate/upgrading.md", step) for step in steps)
    pid = unit(machine, "MainPID")
    assert "is valid" in paste(machine, upgrade, revision=2)
    assert machine.run("readlink", f"/proc/{pid}/exe").endswith("(deleted)")
    assert (unit(machine, "MainPID"), unit(machine, "UnitFileState")) == (pid, "enabled")
    paste(machine, hold)
    paste(machine, restart.replace("--wait 5", "--wait 1"))
    assert unit(machine, "MainPID") != pid
    wait_for_three_voters(machine)
    assert "feature-level-held" in machine.shell("conclave cluster status --output json")
    paste(machine, release)


def sealed_node_counts_as_started(machine: Container) -> None:
    passphrase = "a long enough passphrase"
    machine.shell("""sed -i /master_key_file/d $CONCLAVE_CONFIG
        printf '[unseal]\nby = "passphrase"\n' >>$CONCLAVE_CONFIG
        conclave cluster keys rewrap --passphrase-file -
        systemctl restart conclave""", passphrase)
    assert unit(machine, "StatusText").startswith("Sealed: ")
    machine.shell("conclave cluster unseal --passphrase-file -", passphrase)
    until("it is unsealed", lambda: unit(machine, "StatusText") == "Running")


def removal_keeps_the_data(machine: Container) -> None:
    machine.shell("rpm -e conclave" if machine.name == WITH_RPM else "dpkg --purge conclave")
    assert unit(machine, "ActiveState") == "inactive"
    assert not (machine.root / "usr/bin/conclave").exists()
    assert machine.shell("find /etc/systemd -name conclave.service") == ""
    machine.shell("ls /etc/conclave/conclave.toml /etc/conclave/master.key /var/lib/conclave/node.json")


def secret_is_still_read(machine: Container) -> None:
    assert until("the secret is read", lambda: machine.shell("conclave variable get demo/password")) == "s3cret"


def dev_cluster_starts(machine: Container) -> None:
    assert "admin" in machine.shell("conclave dev --voters 1 --followers 0 --run conclave whoami")


def main() -> None:
    require_root()
    require("dpkg-shlibdeps", "haproxy", "rpmbuild", "strip", "syslog-ng", tier="system")
    base = toolbox.installed("rootfs/systemd", "system")
    isolate()
    build_packages("12", "deb.sh", "rpm.sh")
    create_network()
    with contextlib.ExitStack() as stack:
        stack.enter_context(collector())
        n1, n2, n3, _ = (stack.enter_context(booted(name, base)) for name in ("n1", "n2", "n3", "secrets"))
        run_all([
            Case(page_has_few_steps),
            Case(set_up, [n1, n2, n3]),
            Case(collector_receives_the_read, needs=[set_up]),
            Case(shares_restore_a_backup, n1, base, needs=[set_up]),
            Case(manual_is_installed_with_working_links, n1, name="deb_installs_the_manual", needs=[set_up]),
            Case(manual_is_installed_with_working_links, n3, name="rpm_installs_the_manual", needs=[set_up]),
            Case(unit_confines_reloads_and_restarts, n2, needs=[set_up]),
            Case(upgrade_restarts_nothing, n3, name="rpm_upgrade_restarts_nothing", needs=[set_up]),
            Case(upgrade_restarts_nothing, n2, name="deb_upgrade_restarts_nothing", needs=[set_up]),
            Case(sealed_node_counts_as_started, n2, needs=[set_up]),
            Case(secret_is_still_read, n1, needs=[set_up]),
            Case(removal_keeps_the_data, n3, name="rpm_removal_keeps_the_data", needs=[set_up]),
            Case(removal_keeps_the_data, n1, name="deb_removal_keeps_the_data", needs=[set_up]),
            Case(dev_cluster_starts, n2, needs=[set_up]),
        ])


main()
