"""`conclave backup restore` and `conclave cluster recover` are killed several times, each time a little later, on the same
data directory. An unfinished directory does not start as a server, the error says what to do, and running the same
command again finishes it. Its arguments are the program and a directory."""

import json
import signal
import subprocess
import time

from machines import CONCLAVE, WORK, Case, Machine, found, intact, leads, level, run, run_all, until

KILLS = 4


def killed(machine, words, takes, look):
    """Runs a command several times, and kills it after 1/5, 2/5, … of its usual duration, until `look` says that
    it was complete."""
    cut = 0
    for number in range(1, KILLS + 1):
        command = [CONCLAVE, *words, "--config", machine.config]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                   stderr=subprocess.PIPE)
        try:
            process.wait(takes * number / (KILLS + 1))
        except subprocess.TimeoutExpired:
            process.kill()
        _, error = process.communicate()
        code = process.returncode
        assert code in (0, -signal.SIGKILL), (code, error)
        # It finished before the kill, so there is nothing left to interrupt.
        if code == 0:
            break
        cut += 1
        if look():
            break
    assert cut, "it finished before it could be killed"
    print(f"{words[0]}: killed {cut} times", flush=True)
    return code == 0


def timed(work):
    began = time.monotonic()
    work()
    return time.monotonic() - began


def serves(machine, host, value):
    machine.start()
    until("leadership", lambda: leads(machine))
    assert host.read(machine.url) == value
    assert [one["name"] for one in machine.status()["members"]] == [machine.name]


def restored(n1, host, backup):
    words = ["restore", backup, "--backup-key-file", n1.key]
    whole = Machine("r0")
    takes = timed(lambda: whole.run(*words))
    machine = Machine("r1")

    def look():
        if (machine.data / "node.json").exists():
            return True
        if machine.data.exists() and any(machine.data.iterdir()):
            _, error = machine.run("server", code=3)
            assert "was not set up completely" in error and "the same command again" in error, error
        return False

    if not killed(machine, words, takes, look) and not (machine.data / "node.json").exists():
        machine.run(*words)
    serves(machine, host, b"worth keeping")
    assert len(intact(machine, "restore")) == 1
    machine.end()


def recovered(n1, n2, host):
    old = n1.status()["cluster_id"]
    for machine in [n1, n2]:
        machine.end(signal.SIGKILL)
    words = ["cluster", "recover", "--confirm", old]
    mark = n1.data / "recovering"
    safe = WORK / "as-it-was"
    copy(n1.data, safe)
    takes = timed(lambda: n1.run(*words))
    subprocess.run(["rm", "-r", n1.data], check=True)
    copy(safe, n1.data)
    begun = set()

    def look():
        if mark.exists():
            begun.add(mark.read_text())
            _, error = n1.run("server", code=3)
            assert "run it again" in error, error
        return not mark.exists() and now() != old

    def now():
        return json.loads((n1.data / "node.json").read_text())["cluster_id"]

    # It can also be killed after its last step, but before it reported success.
    if not killed(n1, words, takes, look) and (mark.exists() or now() == old):
        done, _ = n1.run(*words)
        begun.add(done["cluster_id"])
    begun.add(now())
    # All attempts must create the same cluster.
    assert len(begun) == 1 and old not in begun, begun
    # Simulate a kill between the last two steps: only the marker file is left.
    mark.write_text(begun.copy().pop())
    _, error = n1.run("server", code=3)
    assert "run it again" in error, error
    _, error = n1.run(*words, code=7)
    assert "already complete" in error and "conclave server" in error and not mark.exists(), error
    serves(n1, host, b"worth keeping")
    assert n1.status()["cluster_id"] in begun
    assert intact(n1, "recover")


def copy(source, target):
    subprocess.run(["cp", "-a", source, target], check=True)


def main():
    n1, admin, host = found("n1")
    n2 = n1.bring_in("n2")
    level([n1, n2])
    admin.write(n1.url, b"worth keeping")
    level([n1, n2])
    backup = WORK / "n1.backup"
    n1.run("backup", "create", "--out", backup)
    run_all([Case(restored, n1, host, backup), Case(recovered, n1, n2, host)])


run(main)
