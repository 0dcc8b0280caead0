"""A cluster loses its transit key, and recovers with its shares. Each case continues from the previous one."""

from pathlib import Path

from google_kms import GoogleKms
from harness import WORK, Case, level, secret_file, until
from sealed_node import REFUSED, Node
from transit import Transit

BACKUP = WORK / "lost-key.backup"


def options(shares):
    return [word for share in shares for word in ["--share", share]]


class Site:
    def __init__(self, bao):
        self.bao = bao
        self.transit, self.members, self.shares, self.replaced = None, [], [], {}

    def create_shares(self):
        words = ["keys", "recovery", "create", "--shares", "5", "--threshold", "3", "--out", WORK / "shares"]
        return self.members[0].run(*words)[0]

    def uncovered(self):
        return self.members[0].run("keys", "status")[0]["recovery_shares"]["uncovered"]


def shares_cover_members_that_join_or_return_later(site):
    site.transit = Transit(site.bao)
    first = Node("lost1", site.transit).found()
    site.members = [first, *(Node(f"lost{n}", site.transit).join(first) for n in [2, 3])]
    level(site.members)
    site.replaced = site.create_shares()
    until("all voters are covered", lambda: not site.uncovered())

    absent = site.members[2]
    absent.kill()
    created = site.create_shares()
    site.shares = created["files"]
    assert absent.name in created["uncovered"], created
    until("only the stopped member is not covered", lambda: site.uncovered() == [absent.name])
    absent.start()
    until("the returned member is covered", lambda: not site.uncovered())

    site.members.append(Node("lost4", site.transit, "approle").join(first, "follower"))
    level(site.members)
    until("the new follower is covered", lambda: not site.uncovered())


def nodes_stay_sealed_without_the_key_and_with_two_shares(site):
    site.transit.delete_key()
    site.members[0].run("backup", "create", "--out", BACKUP)
    for member in site.members:
        member.kill()
    for member in site.members:
        member.start_sealed()
        progress, _ = member.run("unseal", *options(site.shares[:2]))
        assert (progress["accepted"], progress["missing"]) == ([1, 2], 1), progress
        assert member.status()["sealed"]


def wrong_shares_are_identified_and_the_others_still_count(site):
    node, text = site.members[0], Path(site.shares[2]).read_text()
    mistyped = secret_file(text[:-20] + ("1" if text[-20] == "0" else "0") + text[-19:])
    reasons = []
    for wrong in [str(mistyped), site.shares[0], site.replaced["files"][2]]:
        _, error = node.run("unseal", "--share", wrong, code=REFUSED)
        [line] = [line for line in error.splitlines() if wrong in line]
        reasons.append(line.replace(wrong, ""))
        assert node.status()["sealed"]
    assert len(set(reasons)) == 3 and site.replaced["id"] in reasons[2], reasons
    node.run("unseal", "--share", site.shares[2])
    node.wait_until_unsealed()


def third_share_unseals_every_node(site):
    for member, share in zip(site.members[1:], site.shares[2:], strict=True):
        member.run("unseal", "--share", share)
        member.wait_until_unsealed()
    for member in site.members:
        member.assert_serves_the_secret()


def three_shares_restore_a_backup_on_a_new_machine(site):
    node = Node("restored", GoogleKms())
    node.run("restore", BACKUP, *options(site.shares[3:]), code=REFUSED)
    node.run("restore", BACKUP, "--recovery-shares", "keep", *options(site.shares[::2]))
    node.admin = site.members[0].admin
    node.start().assert_serves_the_secret()
    node.kill()


def rewrap_to_another_method_clears_the_warning(site):
    google = GoogleKms()
    for member in site.members:
        member.wait_for_warning(True)
        member.use(google)
        member.run("keys", "rewrap")
    for member in site.members:
        member.wait_for_warning(False)
    until("the new master keys are covered", lambda: not site.uncovered())
    site.members[-1].restart().assert_serves_the_secret()


def cases(bao):
    site = Site(bao)
    steps = [
        shares_cover_members_that_join_or_return_later,
        nodes_stay_sealed_without_the_key_and_with_two_shares,
        wrong_shares_are_identified_and_the_others_still_count,
        third_share_unseals_every_node,
        three_shares_restore_a_backup_on_a_new_machine,
        rewrap_to_another_method_clears_the_warning,
    ]
    return [Case(step, site, needs=steps[:number]) for number, step in enumerate(steps)]
