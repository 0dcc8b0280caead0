"""Tests that the files that keep the most also apply below the feature level at which the log records them."""

import signal

from machines import ACCOUNT, WORK, Machine, leads, level, run, until


def configure(name, store, keep, remove_dead_after_s):
    machine = Machine(name)
    with machine.config.open("a") as file:
        file.write(f"[cluster]\nfeature_level_max = 14\nvoters_min = 2\nremove_dead_after_s = {remove_dead_after_s}\n"
                   f'[backup]\nto = "{store}"\nkey_file = "../backup.key"\nkeep = {keep}\nkeep_days = 0\n')
    return machine


def count_after_backups(machine, count):
    for _ in range(count):
        machine.run("backup", "create", "--store")
    return len(machine.run("backup", "list")[0])


def main():
    (WORK / "store").mkdir()
    (WORK / "other-mount").symlink_to("store")
    (WORK / "backup.key").touch(0o600)
    (WORK / "backup.key").write_text("ab" * 32)
    voters = [configure("n1", "../store", 1, 5), configure("n2", f"{WORK}/store/", 1, 5),
              configure("n3", "../other-mount", 3, 0)]
    n1, n2, n3 = voters
    n1.run("cluster", "init", "--account", ACCOUNT)
    n1.start()
    until("leadership", lambda: leads(n1))
    for machine in (n2, n3):
        machine.run("cluster", "join", "--seed", n1.seed(machine))
        machine.start()
    level(voters)
    until("the limit of n3", lambda: count_after_backups(n2, 4) == 3)

    n3.end(signal.SIGKILL)
    until("the leadership of n2", lambda: n1.run("cluster", "transfer-leader", "n2") and leads(n2))
    assert count_after_backups(n1, 1) == 4

    def silence_ms():
        members = n2.status()["members"]
        assert len(members) == 3, members
        return max((one["seen"] or {}).get("silent_ms", 0) for one in members)

    until("twice the time after which n2 would remove n3", lambda: silence_ms() > 10_000)


run(main)
