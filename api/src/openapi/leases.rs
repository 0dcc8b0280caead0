//! Describes the routes of dynamic secrets and their leases.

use conclave_api_types::issuer_status::{IssuerStatus, SweepResult};
use conclave_api_types::leases::{Lease, LeaseList, RevokedLeases};
use conclave_api_types::vault::VaultErrors;

use super::certificates::with_token;
use super::operation::BodyType::{self, Empty, Json};
use super::operation::ParameterType::{Number, Text};
use super::operation::{Operation, json, operation, status_description};

const LIMIT: &str = "The variable has reached its lease limit, or too many requests are waiting";
const FAILED: &str = "The request to the database or to AWS STS failed";
const TIMED_OUT: &str = "The database or AWS STS did not respond in time";
const QUEUED: &str = "The revocation is recorded, and the leader will complete it";

pub(super) fn operations() -> Vec<Operation> {
    [native(), vault()].concat()
}

/// An operation of Conjur's API that can issue dynamic secrets.
pub(super) fn issuing(name: &'static str, about: &'static str) -> Operation {
    operation(name, about)
        .responds(429, Json("Error"), LIMIT)
        .responds(429, BodyType::Text, LIMIT)
        .responds(502, BodyType::Text, FAILED)
        .responds(504, BodyType::Text, TIMED_OUT)
        .errors([405, 507])
}

fn native() -> Vec<Operation> {
    vec![
        operation("leases.list", "List the leases that the caller holds or can manage")
            .query("prefix", Text, "Filter by the leading path segments of the lease ID")
            .query("variable", Text, "Filter by the identifier of the variable")
            .query("issuer", Text, "Filter by the name of the issuer")
            .query("limit", Number, "The maximum number of leases, from 1 to 1000. Defaults to 100")
            .query("after", Text, "The `next` value of the previous page")
            .responds(200, json::<LeaseList>(), "The leases"),
        operation("leases.show", "Get a lease")
            .responds(200, json::<Lease>(), "The lease")
            .errors([404]),
        operation("leases.renew", "Renew a lease that the caller holds")
            .query("increment", Number, "The requested TTL in seconds. Defaults to `dynamic/ttl`")
            .responds(200, json::<Lease>(), "The renewed lease")
            .errors([404, 422]),
        operation("leases.revoke", "Revoke leases")
            .query("prefix", Text, "If true, the identifier is a prefix of lease IDs")
            .query("async", Text, "If true, do not wait for the database")
            .query("forget", Text, "If true, delete the leases without locking their users")
            .responds(200, json::<RevokedLeases>(), "The leases no longer exist")
            .responds(202, json::<RevokedLeases>(), QUEUED)
            .errors([422]),
        operation("leases.list_issuers", "Get the status of database issuers").responds(
            200,
            json::<Vec<IssuerStatus>>(),
            "The issuers that the caller can read",
        ),
        operation("leases.sweep", "Drop the generated database users that have no lease")
            .query("all", Text, "If true, also drop unexpired users of other clusters")
            .responds(200, json::<SweepResult>(), "The result of the sweep")
            .responds(502, BodyType::Text, "The request to the database failed")
            .errors([404, 422]),
    ]
}

fn vault() -> Vec<Operation> {
    let route = |name, about| {
        [405, 408, 413, 507].into_iter().fold(with_token(name, about), |row, status| {
            row.responds(status, json::<VaultErrors>(), status_description(status))
        })
    };
    let read = |name, about| route(name, about).responds(200, Json("VaultAnswer"), "Success");
    let issue = |name, about| {
        read(name, about).responds(502, json::<VaultErrors>(), FAILED).responds(
            504,
            json::<VaultErrors>(),
            TIMED_OUT,
        )
    };
    let revoke = |name, about, fields| {
        route(name, about)
            .accepts(Json("Parameters"), fields)
            .responds(202, Empty, QUEUED)
            .responds(204, Empty, "The leases no longer exist")
    };
    vec![
        in_mount(issue("vault.credentials", "Generate database or AWS credentials")).responds(
            429,
            json::<VaultErrors>(),
            LIMIT,
        ),
        in_mount(issue("vault.sts", "Generate AWS credentials")).query(
            "ttl",
            Text,
            "A TTL that is shorter than `dynamic/ttl`",
        ),
        in_mount(issue("vault.sts_post", "Generate AWS credentials"))
            .accepts(Json("Parameters"), "Fields: `ttl`"),
        in_mount(issue("vault.credentials_post", "Generate AWS credentials"))
            .accepts(Json("Parameters"), "Fields: `ttl`"),
        in_mount(read("vault.static_credentials", "Get a username and its rotated password")),
        read("vault.lease", "Look up a lease").accepts(Json("Parameters"), "Fields: `lease_id`"),
        read("vault.lease_mounts", "List the mounts that have leases"),
        read("vault.leases", "List the leases under a prefix"),
        read("vault.renew_lease", "Renew a lease")
            .accepts(Json("Parameters"), "Fields: `lease_id`, `increment`"),
        revoke("vault.revoke_lease", "Revoke a lease", "Fields: `lease_id`, `sync`"),
        revoke("vault.revoke_lease_by_path", "Revoke the specified lease", "Fields: `sync`"),
        revoke("vault.revoke_leases", "Revoke the leases under a prefix", "Fields: `sync`"),
        read("vault.renew_lease_by_path", "Renew the specified lease")
            .accepts(Json("Parameters"), "Fields: `increment`"),
        read("vault.legacy_renew", "Renew a lease (legacy path)")
            .accepts(Json("Parameters"), "Fields: `lease_id`, `increment`"),
        read("vault.legacy_renew_by_path", "Renew the specified lease (legacy path)")
            .accepts(Json("Parameters"), "Fields: `increment`"),
        revoke("vault.legacy_revoke", "Revoke a lease (legacy path)", "Fields: `lease_id`, `sync`"),
        revoke(
            "vault.legacy_revoke_by_path",
            "Revoke the specified lease (legacy path)",
            "Fields: `sync`",
        ),
        revoke(
            "vault.legacy_revoke_prefix",
            "Revoke the leases under a prefix (legacy path)",
            "Fields: `sync`",
        ),
    ]
}

fn in_mount(operation: Operation) -> Operation {
    operation.responds(404, BodyType::Text, "The path is not in a mount")
}
