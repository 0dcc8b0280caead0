"""SPIFFE's certificates and bundles with its Go module (cases 39 and 41)."""

import go_clients
import policy
from server import ACCOUNT, call, wait

admin, web, db, stranger = policy.load()
admin.load("""
- !webservice {id: conjur/internal/ca, annotations: {ca/refresh-hint: PT3S}}
- !webservice
  id: conjur/internal/ca/elsewhere
  annotations: {ca/uri: "spiffe://other.example/{host}", ca/usage: both}
- !permit {role: !host app/db, privileges: [sign], resource: !webservice conjur/internal/ca/elsewhere}
""")

if __name__ == "__main__":
    wait("the bundle", lambda: call("GET", f"/spiffe/{ACCOUNT}/internal/bundle").status == 200)
    go_clients.run("clients", "spiffe", env={
        "ADMIN_AUTHORIZATION": admin.authorization()["Authorization"],
        "WEB_TOKEN": web.vault_token(), "DB_TOKEN": db.vault_token()})
