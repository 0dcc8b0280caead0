//! The operations and event types of audit records, by which a misspelled filter is recognized.

use std::collections::BTreeSet;

use conclave_api_types::filters::AuditFilter;

use crate::table::TABLE;

/// The operations that this version records, besides those in the table of the operator's operations.
const OPERATIONS: &str = "\
    accept-invitation, access, add, append, append-audit, approve, archive-audit, ask, authenticate, authorize, bind, certify, change, \
    change-intention, change-key, check, check-password, configure, confirm, connect, create, create-host, create-tokens, create-user, \
    deactivate, delete, delete-webhook, deny, destroy, diff, disable, drop-user, enable, end, enroll-factor, expire, fence, fetch, fetch minimum, forget, generate, \
    get, grant, graph, import, invite, issue, join, k8s-inject-client-cert, leaf, list, list-cas, list-factors, list-webhooks, lock-user, login, logout, \
    lost, move, move-member, order, propose, prove, raise-level, read, read-configuration, read-crl, read-intentions, \
    read-roots, read-status, rebind, recover, register, remove, remove-dead, remove-factor, renew, replace, report, request, reset-mfa, restore, \
    resume-site-lease, revoke, revoke-token, rotate, run, save-lost-changes, scrub, serve, set-webhook, show, show-session, sign, \
    skip-audit, snapshot, sweep, sync, take-over, test, test-webhook, token, unbind, undo, undrain, update, update-authenticator-configuration, \
    validate, validate-status, validate-token, vote, watch, withdraw, write";

/// The event types that this version records.
const EVENT_TYPES: &str = "\
    account, api-key, audit, authenticators, authn, branch, certificate, check, cluster, connect, edge, fetch, \
    host-factory, identity, identity-check, issuer, ldap-sync, lease, list, members, membership, memberships, password, \
    policy, public-keys, request, resource, role, secret-id, seed, status, update, user";

/// Refuses an unknown operation or event type, and names the valid ones. Call it only if nothing has matched, so that the
/// records of other versions can be found too.
pub fn check(filter: &AuditFilter) -> Result<(), String> {
    let of_operator = TABLE.iter().filter_map(|entry| entry.audit_operation);
    let known: BTreeSet<_> = OPERATIONS.split(", ").chain(of_operator).collect();
    if let Some(operation) = filter.operation.as_deref().filter(|name| !known.contains(name)) {
        return Err(format!(
            "unknown operation {operation:?}; specify read, write, authenticate or another one of: {}",
            Vec::from_iter(known).join(", ")
        ));
    }
    match filter.msgid.as_deref().filter(|name| !EVENT_TYPES.split(", ").any(|one| one == *name)) {
        Some(name) => Err(format!("unknown event type {name:?}; specify one of: {EVENT_TYPES}")),
        None => Ok(()),
    }
}
