//! What one audit record says about the permits that its request has used.
//!
//! Reads and writes of secrets have a record for each variable, whichever route or protocol made them. Most other records
//! do not name the permit, so they only show which kinds of permits a role may have used. A record that is not listed
//! here may have used any.

use conclave_api_core::audit::StoredRecord;
use conclave_domain::access::rbac::audit_resource;
use conclave_domain::types::id::{AccountName, Id, ResourceKind};

use crate::routes::secrets::batch::UNCHANGED_MESSAGE;

/// Operations that return no secret and change nothing.
const VIEWS: [&str; 11] = [
    "access",
    "check",
    "diff",
    "generate",
    "get",
    "graph",
    "list",
    "permitted-roles",
    "read",
    "show",
    "watch",
];
/// Message IDs of requests that need no privilege on a secret.
const WITHOUT_SECRETS: [&str; 16] = [
    "account",
    "api-key",
    "authn",
    "branch",
    "certificate",
    "connect",
    "fetch",
    "host-factory",
    "identity",
    "ldap-sync",
    "membership",
    "public-keys",
    "request",
    "secret-id",
    "seed",
    "user",
];

/// The use of a privilege on a resource.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Usage {
    pub(super) privilege: Box<str>,
    pub(super) resource: Id,
    /// False if the request has failed or was only a check, so that it may or may not have needed the privilege.
    pub(super) is_certain: bool,
}

/// The kinds of permits that a role may have used without a record that names them.
#[derive(Clone, Copy, Default)]
pub(super) struct Unnamed {
    /// Permits to see secrets, and permits on other resources.
    pub(super) views: bool,
    /// Permits to change secrets.
    pub(super) changes: bool,
    /// Permits to read the values of secrets.
    pub(super) values: bool,
}

impl Unnamed {
    /// Adds a successful request.
    pub(super) fn add(&mut self, record: &StoredRecord) {
        let names_variable = || {
            let resource = record.field("resource").and_then(|id| id.split(':').nth(1));
            resource == Some(ResourceKind::Variable.as_str())
        };
        match (record.msgid.as_str(), record.operation.as_str()) {
            ("fetch", _) if names_variable() => return,
            ("identity-check" | "password", _)
            | (
                "authn",
                "authenticate" | "login" | "logout" | "show" | "show-session" | "create" | "renew"
                | "revoke",
            ) => return,
            // A move needs the privilege to read the value.
            ("update", "move") => self.values = true,
            // A new key can be added with a privilege on its policy.
            ("update", _) if names_variable() => {}
            ("audit", "watch") if record.message.ends_with(UNCHANGED_MESSAGE) => self.values = true,
            // They return or verify the values of variables.
            ("authenticators", _) | ("issuer", "add" | "update") | ("lease", "renew") => {
                self.values = true;
            }
            ("lease", _) => self.changes = true,
            (msgid, operation)
                if VIEWS.contains(&operation) || WITHOUT_SECRETS.contains(&msgid) => {}
            ("update" | "policy" | "cluster" | "issuer", _) => self.changes = true,
            _ => (self.changes, self.values) = (true, true),
        }
        self.views = true;
    }
}

pub(super) fn is_success(record: &StoredRecord) -> bool {
    record.result == "success"
}

pub(super) fn is_login(record: &StoredRecord) -> bool {
    record.msgid == "authn"
        && matches!(record.operation.as_str(), "authenticate" | "login")
        && is_success(record)
}

pub(super) fn is_secret(id: &Id) -> bool {
    matches!(id.kind(), ResourceKind::Variable | ResourceKind::Folder)
}

/// The identifier of the webservice of the authenticator that a record names.
pub(super) fn webservice(record: &StoredRecord) -> Option<String> {
    let authenticator = record.authenticator.as_ref()?;
    Some(match &record.service {
        Some(service) => format!("conjur/{authenticator}/{service}"),
        None => format!("conjur/{authenticator}"),
    })
}

/// The privilege that a record names, and the role that has used it.
pub(super) fn usage<'r>(
    record: &'r StoredRecord,
    account: &AccountName,
) -> Option<(&'r str, Usage)> {
    let mut role = record.user.as_deref()?;
    let id = |name| Id::parse(record.field(name)?, Some(account)).ok();
    let mut is_certain = is_success(record);
    let (privilege, resource) = match (record.msgid.as_str(), record.operation.as_str()) {
        // A request that fails can have compared the value, or have found that there is none.
        (msgid @ ("fetch" | "update"), _) => {
            let resource = id("resource")?;
            is_certain &= resource.kind() != ResourceKind::Folder;
            (if msgid == "fetch" { "execute" } else { "update" }, resource)
        }
        _ if !is_certain => return None,
        // Other services enforce permits by asking for them.
        ("check", _) => {
            let (resource, checked) = (id("resource")?, record.field("role")?);
            is_certain = checked == role && !is_secret(&resource);
            role = checked;
            (record.field("privilege")?, resource)
        }
        ("authn", _) if is_login(record) => {
            let id = Id::new(account.clone(), ResourceKind::Webservice, &webservice(record)?);
            ("authenticate", id.ok()?)
        }
        ("host-factory", "create-tokens") => ("execute", id("resource")?),
        ("api-key", "rotate") => ("update", id("role")?),
        ("audit", "list") => ("read", audit_resource(account)),
        _ => return None,
    };
    Some((role, Usage { privilege: privilege.into(), resource, is_certain }))
}
