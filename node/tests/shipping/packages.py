"""Three fresh systems with systemd run the commands of the pages about packages and upgrading: two with the deb, one
with the rpm."""

import json
import re

from containers import Container, isolate, require_root
from machines import TEST_SETTINGS, booted, build_packages, create_network
from tools import NODE, Case, code_blocks, require, run, run_all, toolbox, until

WITH_RPM = "n3"


def paste(machine: Container, block: str, revision: int = 1, typed: str = "") -> str:
    if machine.name == WITH_RPM:
        # The database of rpm does not know Debian's libraries.
        block = re.sub(r"apt-get .*# or: (.*)", r"\1 --nodeps", block)
    return machine.shell(f"cd /mnt/{revision}\n" + block.replace("[node]", TEST_SETTINGS), typed)


def unit(machine: Container, name: str) -> str:
    return machine.run("systemctl", "show", "conclave", "--value", "-p", name)


def wait_for_three_voters(machine: Container) -> None:
    def has_three() -> bool:
        status = json.loads(machine.shell("conclave cluster status --output json"))
        return bool(status["leader"]) and [member["votes"] for member in status["members"]] == [True] * 3

    until(f"{machine.name} knows three voters and a leader", has_three)


def set_up(machines: list[Container]) -> None:
    install, create, join, use = code_blocks("operate/install/packages.md")
    for machine in machines:
        paste(machine, install)
        assert (unit(machine, "ActiveState"), unit(machine, "UnitFileState")) == ("inactive", "disabled")
        assert machine.shell("stat -c %U:%a /etc/conclave /var/lib/conclave").split() == ["conclave:700"] * 2
        machine.shell("cd /usr/share; ls man/man1/conclave-server.1.gz man/man5/conclave.toml.5.gz zsh/*/_conclave "
                      "bash-completion/completions/conclave fish/vendor_completions.d/conclave.fish")
    api_key = paste(machines[0], create).split("shown only once:\n")[1].split()[0]
    for machine in machines[1:]:
        paste(machine, join)
        assert unit(machine, "StatusText") == "Running"
    wait_for_three_voters(machines[0])
    assert paste(machines[0], use, typed=api_key).endswith("s3cret")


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
    install, restart = code_blocks("operate/upgrading.md")
    pid = unit(machine, "MainPID")
    assert "is valid" in paste(machine, install, revision=2)
    assert machine.run("readlink", f"/proc/{pid}/exe").endswith("(deleted)")
    assert (unit(machine, "MainPID"), unit(machine, "UnitFileState")) == (pid, "enabled")
    paste(machine, restart.replace("--wait 5", "--wait 1"))
    assert unit(machine, "MainPID") != pid
    wait_for_three_voters(machine)


def sealed_node_counts_as_started(machine: Container) -> None:
    passphrase = "a long enough passphrase"
    machine.shell("""sed -i /master_key_file/d $CONCLAVE_CONFIG
        printf '[unseal]\nby = "passphrase"\n' >>$CONCLAVE_CONFIG
        conclave keys rewrap --passphrase-file -
        systemctl restart conclave""", passphrase)
    assert unit(machine, "StatusText").startswith("Sealed: ")
    machine.shell("conclave unseal --passphrase-file -", passphrase)
    until("it is unsealed", lambda: unit(machine, "StatusText") == "Running")


def removal_keeps_the_data(machine: Container) -> None:
    machine.shell("rpm -e conclave" if machine.name == WITH_RPM else "dpkg --purge conclave")
    assert unit(machine, "ActiveState") == "inactive"
    assert not (machine.root / "usr/bin/conclave").exists()
    assert machine.shell("find /etc/systemd -name conclave.service") == ""
    machine.shell("ls /etc/conclave/conclave.toml /etc/conclave/master.key /var/lib/conclave/node.json")


def secret_is_still_read(machine: Container) -> None:
    assert until("the secret is read", lambda: machine.shell("conclave variable get -i password")) == "s3cret"


def dev_cluster_starts(machine: Container) -> None:
    assert "admin" in machine.shell("conclave dev --voters 1 --followers 0 --run conclave whoami")


def main() -> None:
    require_root()
    require("dpkg-shlibdeps", "rpmbuild", "strip", tier="system")
    base = toolbox.installed("rootfs/systemd", "system")
    isolate()
    build_packages("12", "deb.sh", "rpm.sh")
    create_network()
    with booted("n1", base) as n1, booted("n2", base) as n2, booted("n3", base) as n3:
        run_all([
            Case(set_up, [n1, n2, n3]),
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
