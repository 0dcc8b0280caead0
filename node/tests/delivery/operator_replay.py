"""A replay of the requests and decisions of the Vault Secrets Operator 1.4.1, written from its source code. This is not
the operator, and there is no Kubernetes: a Secret is a dictionary, and a restart records what the new pods would get.

Each class takes the `spec` of its resource. The caller decides when `reconcile` runs, in place of the timers."""

import json
import time

from server import call


class Refused(Exception):
    def __init__(self, response):
        super().__init__(response.status, response.text)
        self.status, self.errors = response.status, response.json["errors"]


def check_types(document, **types):
    """Go's decoder rejects a field of another type."""
    for name, kind in types.items():
        assert type(document[name]) is kind, (name, type(document[name]))
    return document


def seconds(duration):
    return int(duration[:-1]) * {"s": 1, "m": 60, "h": 3600}[duration[-1]]


class Session:
    """A VaultConnection and its VaultAuth."""

    def __init__(self, connection, auth):
        self.address, self.spec, self.token, self.accessor = connection["address"], auth, None, None

    def send(self, method, path, body=None):
        headers = {"X-Vault-Request": "true", "User-Agent": "vso/1.4.1"}
        headers |= {"X-Vault-Token": self.token} if self.token else {}
        # A write without fields has the body `null`.
        text = json.dumps(body) if method == "PUT" else None
        response = call(method, f"/v1/{path}", text, headers | {"Content-Type": "application/json"}, url=self.address)
        # Vault's Go client treats a 404 that has data, such as that of a deleted version, as a success.
        if response.status >= 400 and not (response.status == 404 and response.json.get("data")):
            raise Refused(response)
        return response.json if response.body else None

    def seal_status(self):
        return check_types(self.send("GET", "sys/seal-status"), type=str, initialized=bool, sealed=bool, t=int, n=int,
                           progress=int, version=str)

    def log_in(self, jwt):
        """The login fails unless the new token can be renewed at once."""
        self.token = None
        login = {"role": self.spec["kubernetes"]["role"], "jwt": jwt}
        auth = self._auth(self.send("PUT", f"auth/{self.spec['mount']}/login", login))
        self.token, self.accessor = auth["client_token"], auth["accessor"]
        self.renew(None)

    def renew(self, body):
        """Returns the TTL. The response replaces that of the login, also in the persisted client cache."""
        auth = self._auth(self.send("PUT", "auth/token/renew-self", body))
        assert auth["client_token"] == self.token
        assert auth["accessor"] == self.accessor, "a restored client would be taken for a new login"
        return auth["lease_duration"]

    @staticmethod
    def _auth(response):
        auth = check_types(response["auth"], client_token=str, accessor=str, renewable=bool, lease_duration=int)
        assert auth["renewable"] and auth["accessor"] and auth["lease_duration"] > 0
        return auth


def entries(values, raw):
    """The contents of a Kubernetes Secret."""
    texts = {name: value if isinstance(value, str) else json.dumps(value) for name, value in values.items()}
    return texts | {"_raw": json.dumps(raw, sort_keys=True)}


class Resource:
    def __init__(self, session, spec):
        self.session, self.spec, self.secret, self.restarts = session, spec, None, []

    def deliver(self, secret, restart):
        self.secret = dict(secret)
        if restart and self.spec["rolloutRestartTargets"]:
            self.restarts.append(dict(secret))


class StaticSecret(Resource):
    def reconcile(self):
        assert self.spec["type"] == "kv-v2"
        data = self.session.send("GET", f"{self.spec['mount']}/data/{self.spec['path']}")["data"]
        secret = entries(check_types(data, metadata=dict)["data"] or {}, data)
        if secret != self.secret:
            self.deliver(secret, restart=self.secret is not None)


class DynamicSecret(Resource):
    lease = accessor = None

    def reconcile(self):
        """Returns "renewed", or the reason for which it has requested new credentials."""
        if not self.lease:
            outcome = "initial"
        elif self.accessor != self.session.accessor:
            outcome = "new token"
        else:
            outcome = self._renew()
        if outcome != "renewed":
            response = self.session.send("GET", f"{self.spec['mount']}/{self.spec['path']}")
            self.lease, self.accessor = self._lease(response), self.session.accessor
            self.deliver(entries(response["data"], response["data"]), restart=True)
        return outcome

    def _renew(self):
        request = {"lease_id": self.lease["lease_id"], "increment": self.lease["lease_duration"]}
        try:
            renewed = self._lease(self.session.send("PUT", "sys/leases/renew", request))
        except Refused as refusal:
            return "not found" if (refusal.status, refusal.errors) == (400, ["lease not found"]) else "error"
        # Even one second less counts, so a rounded TTL would restart the workload at each renewal.
        if renewed["lease_duration"] < request["increment"]:
            return "truncated"
        assert renewed["lease_id"] == request["lease_id"]
        self.lease = renewed
        return "renewed"

    @staticmethod
    def _lease(response):
        check_types(response, lease_id=str, lease_duration=int, renewable=bool, request_id=str)
        assert response["lease_id"] and response["renewable"]
        return response

    def delete(self):
        self.session.send("PUT", "sys/leases/revoke", {"lease_id": self.lease["lease_id"]})


class PkiSecret(Resource):
    serial = expiration = None

    def reconcile(self, now=None):
        spec = self.spec
        if self.serial and (now or time.time()) < self.expiration - seconds(spec["expiryOffset"]):
            return
        lists = {"alt_names": "altNames", "ip_sans": "ipSans", "uri_sans": "uriSans", "other_sans": "otherSans",
                 "user_ids": "userIDs"}
        request = {field: ",".join(spec.get(name, [])) for field, name in lists.items()} | {
            "common_name": spec["commonName"], "ttl": spec["ttl"], "not_after": "", "exclude_cn_from_sans": False,
            "remove_roots_from_chain": True,
        }
        response = self.session.send("PUT", f"{spec['mount']}/issue/{spec['role']}", request)
        assert not response["warnings"], response["warnings"]
        data = check_types(response["data"], certificate=str, private_key=str, private_key_type=str, issuing_ca=str,
                           serial_number=str, expiration=int)
        assert data["serial_number"]
        chain = "\n".join([data["certificate"], *(data.get("ca_chain") or [data["issuing_ca"]])])
        self.deliver(entries(data, data) | {"tls.crt": chain, "tls.key": data["private_key"]}, bool(self.serial))
        self._revoke()
        self.serial, self.expiration = data["serial_number"], data["expiration"]

    def delete(self):
        self._revoke()

    def _revoke(self):
        if self.spec["revoke"] and self.serial:
            self.session.send("PUT", f"{self.spec['mount']}/revoke", {"serial_number": self.serial})
