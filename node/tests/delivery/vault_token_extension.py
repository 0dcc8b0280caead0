"""Spring Cloud Vault and Vault Agent keep their database users for longer than the TTL of a token. Runs in a cluster of
one voter, which it shares, like its database, with the cases of `vault_operator.py`."""

import os
import subprocess
import time

import vault_operator
from vault_page import DEADLINE_S, admin, deploy, example, log_in, spring, vault_agent

# isort: split
import databases
from around import FOLDER, until
from cases import Case, run_all

TOKEN_TTL_S = 12
# A lease that is not renewed after the first TTL of the token expires before the third one has passed.
LEASE_TTL_S = 20
# Spring's defaults assume TTLs of minutes.
SPRING_TIMING = f"""
spring.cloud.vault.session.lifecycle.refresh-before-expiry={TOKEN_TTL_S // 2 - 1}s
spring.cloud.vault.session.lifecycle.expiry-threshold=1s
spring.cloud.vault.config.lifecycle.expiry-threshold={LEASE_TTL_S - 5}s
spring.cloud.vault.config.lifecycle.min-renewal=1s
"""


def shorten_tokens():
    file = FOLDER / "n1/conclave.toml"
    file.write_text(f"{file.read_text()}\n[vault]\ntoken_ttl = {TOKEN_TTL_S}\n")
    subprocess.run([os.environ["CONCLAVE"], "config", "reload", "--config", file], check=True)
    assert log_in(deploy).auth.token.lookup_self()["data"]["ttl"] <= TOKEN_TTL_S


def declare_secrets(database):
    admin.load("""
- !policy
  id: conjur/issuers/shop
  annotations: {issuer/type: postgresql, issuer/roles: shop_rw}
  body: [!variable url, !variable username, !variable password]
""")
    for name, value in database.issuer_variables().items():
        admin.set(f"conjur/issuers/shop/{name}", value)
    admin.load(f"""
- !variable
  id: data/dynamic/database/shop-rw
  annotations: {{dynamic/issuer: shop, dynamic/role: shop_rw, dynamic/ttl: {LEASE_TTL_S}}}
- !permit {{role: !host shop, privileges: [execute], resource: !variable data/dynamic/database/shop-rw}}
""")
    log_in(deploy).secrets.kv.v2.create_or_update_secret("shop", {"password": "example"})


def clients_keep_one_user_for_three_token_ttls_and_spring_revokes_it(database):
    shorten_tokens()
    properties = "".join(example("Spring Cloud Vault", "properties", index) for index in (0, 1)) + SPRING_TIMING
    with (
        spring(properties, "spring.datasource.username", "spring.datasource.password") as application,
        vault_agent("".join(example("Vault Agent", "hcl", index) for index in (0, 1))) as agent,
    ):
        of_spring = application.wait_for("properties.txt").split(":")
        of_agent = agent.wait_for("database.txt").split(":")
        end = time.monotonic() + 3 * TOKEN_TTL_S
        while time.monotonic() < end:
            time.sleep(1)
            assert database.users() == {of_spring[0], of_agent[0]}, (database.users(), of_spring[0], of_agent[0])
        assert database.accepts(*of_spring) and database.accepts(*of_agent)
        assert agent.read("database.txt").split(":") == of_agent
        application.process.communicate(timeout=DEADLINE_S)
        assert not database.accepts(*of_spring)
        until("Spring's user was not dropped", lambda: of_spring[0] not in database.users(), DEADLINE_S)
        assert database.accepts(*of_agent)


with databases.server("postgresql-15") as postgresql:
    declare_secrets(postgresql)
    run_all([
        *vault_operator.cases(postgresql),
        Case(clients_keep_one_user_for_three_token_ttls_and_spring_revokes_it, postgresql),
    ])
