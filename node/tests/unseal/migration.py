"""A cluster moves from key files to KMS methods while it serves requests."""

from harness import Load, level, until
from sealed_node import VALUE, Node


def voters_move_to_three_methods_without_a_failed_request(services):
    first = Node("moving1").found()
    voters = [first, Node("moving2").join(first), Node("moving3").join(first)]
    level(voters)
    load = Load(first.admin, first.admin, readers=voters, writers=voters, value=VALUE)

    def wait_for_requests():
        count = load.count
        until("more requests", lambda: load.failed or load.count > count + 10)

    try:
        wait_for_requests()
        for voter, service in zip(voters, services, strict=True):
            voter.use(service)
            voter.run("keys", "rewrap")
            wait_for_requests()
    finally:
        load.end()

    for voter, service in zip(voters, services, strict=True):
        voter.kill()
        assert voter.way()["by"] == service.method
        assert voter.master_key(service) != bytes.fromhex(voter.key.read_text())
        voter.key.unlink()
    for voter in voters:
        voter.start()
    for voter in voters:
        voter.assert_serves_the_secret()
    for voter in voters:
        voter.kill()
