//! Reads an account through Conjur's API: of a source, or of the copy in order to compare it.

use std::collections::{BTreeMap, BTreeSet};

use conclave_common::exit::{Exit, Failure};
use conclave_domain::model::annotation::privileged_on_host;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::records::NO_ADDRESS;
use conclave_domain::rules::host_factory::{ALLOWED_ANNOTATIONS, is_listed, is_valid_host_id};
use reqwest::Method;
use serde::Deserialize;
use zeroize::Zeroizing;

use super::contents::{Contents, LocalId, Record, Relation};
use super::{concurrent, listing};
use crate::api::{Caller, ClientRequest, escape_segment, parse_response};
use crate::session::Session;

pub(super) const NEVER_COPIED: &str = "API keys, passwords, second factors, secret IDs, temporary memberships, host factory tokens, and the list of enabled authenticators";
pub(super) const NEVER_COPIED_WITH_KEYS: &str = "passwords, second factors, secret IDs, temporary memberships, host factory tokens, and the list of enabled authenticators";
/// The annotations that restrict logins in Conjur too.
const CONJUR_PREFIXES: [&str; 7] = [
    "authn/",
    "authn-azure/",
    "authn-cert/",
    "authn-gcp/",
    "authn-jwt/",
    "authn-k8s/",
    "kubernetes/",
];
const DELETED: &str = "it was deleted during the import";
const NO_VALUE: &str = "it was destroyed, or it was deleted during the import";
const ROLE_KINDS: [&str; 6] = ["user", "host", "group", "layer", "policy", "host_factory"];

type Body = Zeroizing<Vec<u8>>;
/// A response, or the reason why the item cannot be read.
type Fetched = Result<Body, &'static str>;

#[derive(Deserialize)]
struct ResourceDocument {
    id: String,
    owner: String,
    policy: Option<String>,
    permissions: Vec<Permission>,
    #[serde(default)]
    inherited_permissions: Vec<Permission>,
    annotations: Vec<Annotation>,
    #[serde(default)]
    restricted_to: BTreeSet<String>,
    #[serde(default)]
    disabled: bool,
    #[serde(default)]
    layers: Vec<String>,
    #[serde(default)]
    secrets: Vec<SecretVersion>,
}

#[derive(Deserialize)]
struct SecretVersion {
    version: u32,
}

#[derive(Deserialize)]
struct Permission {
    privilege: String,
    role: String,
    policy: Option<String>,
    /// Present if the permission is on a folder, which only Conclave has.
    folder: Option<String>,
}

#[derive(Deserialize)]
struct Annotation {
    name: String,
    value: String,
    policy: Option<String>,
}

#[derive(Deserialize)]
struct RoleDocument {
    members: Vec<Membership>,
    /// The only source of the permissions on an empty folder.
    #[serde(default)]
    folder_permissions: Vec<Permission>,
}

#[derive(Deserialize)]
struct Membership {
    member: String,
    admin_option: bool,
    ownership: bool,
    policy: Option<String>,
    expires_at: Option<String>,
}

/// Reads all that the login may see.
pub(super) async fn read(session: &mut Session) -> Result<Contents, Failure> {
    let mut contents = read_without_values(session).await?;
    read_values(session, &mut contents).await?;
    read_public_keys(session, &mut contents).await?;
    // Otherwise the copy would bring back a record that was deleted after it was listed.
    let remaining = list(session).await?;
    for (id, _) in contents.records.extract_if(.., |id, _| !remaining.contains_key(id)) {
        contents.not_copied.push(format!("{id}: {DELETED}"));
    }
    Ok(contents)
}

/// Reads even the current value by its number, which a concurrent update cannot change.
async fn read_values(session: &mut Session, contents: &mut Contents) -> Result<(), Failure> {
    let Contents { records, values, versions, not_copied, .. } = contents;
    let wanted: Vec<_> = records
        .iter()
        .filter(|(id, _)| id.kind == "variable")
        .flat_map(|(id, record)| {
            record.version_numbers.iter().rev().map(move |number| (id, *number))
        })
        .collect();
    let requests = wanted.iter().map(|(id, number)| (*id, Some(*number)));
    let responses = read_versions(session, "secrets", requests).await?;
    for ((id, number), response) in wanted.into_iter().zip(responses) {
        let is_current = records[id].version_numbers.last() == Some(&number);
        match response {
            // Without the current value, an outdated one would take its place.
            _ if !is_current && !values.contains_key(id) => {}
            Ok(value) => {
                values.entry(id.clone()).or_insert_with(|| value.clone());
                versions.entry(id.clone()).or_default().insert(number, value);
            }
            Err(reason) if is_current => not_copied.push(format!("value of {id}: {reason}")),
            Err(reason) => not_copied.push(format!("version {number} of {id}: {reason}")),
        }
    }
    Ok(())
}

async fn list(session: &mut Session) -> Result<BTreeMap<LocalId, ResourceDocument>, Failure> {
    let account = session.api.account().to_owned();
    listing::read_all(async |offset, limit| {
        session.renew().await?;
        // A release without folders would warn that it ignores `inherited`.
        let request =
            ClientRequest::new(Method::GET, format!("/resources/{}", escape_segment(&account)))
                .query("limit", &limit.to_string())
                .query("offset", &offset.to_string())
                .query("inherited", "true")
                .without_printed_warnings();
        let body = session.api.send(Caller::Token(&session.token), request).await?.success()?;
        let page: Vec<ResourceDocument> = parse_response(&body)?;
        Ok(page.into_iter().map(|one| (LocalId::parse(&one.id, &account), one)).collect())
    })
    .await
}

pub(super) async fn read_without_values(session: &mut Session) -> Result<Contents, Failure> {
    let account = session.api.account().to_owned();
    let mut contents = Contents::default();
    let mut documents = list(session).await?;
    drop_unapproved_annotations(&mut documents, &mut contents, &account);
    for document in documents.into_values() {
        add_resource(&mut contents, document, &account);
    }
    let roles = contents.records.keys().filter(|id| ROLE_KINDS.contains(&id.kind.as_str()));
    let roles: Vec<LocalId> = roles.cloned().collect();
    for (role, body) in roles.iter().zip(read_each(session, "roles", &roles).await?) {
        let document: RoleDocument = match body {
            Ok(body) => parse_response(&body)?,
            Err(reason) => {
                contents.not_copied.push(format!("members of {role}: {reason}"));
                continue;
            }
        };
        add_role(&mut contents, role, document, &account);
    }
    Ok(contents)
}

/// Conjur lets an enrolling host choose any annotation. One that has a meaning only in Conclave, such as the names in
/// its certificates, needs the permission that an enrollment would need here.
fn drop_unapproved_annotations(
    documents: &mut BTreeMap<LocalId, ResourceDocument>,
    contents: &mut Contents,
    account: &str,
) {
    let factories = documents.iter().filter(|(id, _)| id.kind == "host_factory");
    let allowed: BTreeMap<LocalId, String> = factories
        .map(|(id, factory)| {
            let list = factory.annotations.iter().find(|one| one.name == ALLOWED_ANNOTATIONS);
            (id.clone(), list.map_or_default(|one| one.value.clone()))
        })
        .collect();
    for (id, host) in documents.iter_mut().filter(|(id, _)| id.kind == "host") {
        let factory = LocalId::parse(&host.owner, account);
        if factory.kind != "host_factory" {
            continue;
        }
        let allowed = allowed.get(&factory).map_or("", String::as_str);
        host.annotations.retain(|one| {
            let is_kept = one.policy.is_some()
                || privileged_on_host(&one.name, NEWEST).is_none()
                || CONJUR_PREFIXES.iter().any(|prefix| one.name.starts_with(prefix))
                || is_listed(allowed, &one.name);
            if !is_kept {
                contents.not_copied.push(format!(
                    "annotation {} of {id}: the host has chosen it, and it affects access in Conclave; to keep \
                     it, list it in {ALLOWED_ANNOTATIONS} of {factory}",
                    one.name
                ));
            }
            is_kept
        });
    }
}

fn add_role(contents: &mut Contents, role: &LocalId, document: RoleDocument, account: &str) {
    for grant in document.members.iter().filter(|one| !one.ownership && one.expires_at.is_none()) {
        let member = LocalId::parse(&grant.member, account);
        let relation = Relation::Grant { role: role.clone(), member, is_admin: grant.admin_option };
        // Only a policy can grant the admin option.
        if grant.policy.is_none() && !grant.admin_option {
            contents.undeclared_grants.insert(relation.clone());
        }
        contents.relations.insert(relation, policy_or_root(grant.policy.as_deref(), account));
    }
    for permission in document.folder_permissions {
        add_permission(contents, permission, None, account);
    }
}

/// Moves public keys to their users, which is where a policy declares them.
async fn read_public_keys(session: &mut Session, contents: &mut Contents) -> Result<(), Failure> {
    let records = &mut contents.records;
    let mut users: Vec<LocalId> = records.keys().filter_map(user_of_key).collect();
    users.dedup();
    let mut moved = BTreeSet::new();
    for (user, keys) in users.iter().zip(read_each(session, "public_keys", &users).await?) {
        let keys = keys.ok().map(|keys| own_public_keys(records, user, &keys));
        if let Some((record, keys)) = records.get_mut(user).zip(keys) {
            record.public_keys = keys;
            moved.insert(user);
        }
    }
    records.retain(|id, _| user_of_key(id).is_none_or(|user| !moved.contains(&user)));
    Ok(())
}

/// Conjur matches the login as an SQL pattern, so its response for `a_b` includes the keys of `a.b`.
fn own_public_keys(
    records: &BTreeMap<LocalId, Record>,
    user: &LocalId,
    body: &[u8],
) -> Vec<String> {
    let is_own = |key: &str| {
        let name = key.splitn(3, ' ').nth(2).unwrap_or_default();
        let id = LocalId::new("public_key", &format!("user/{}/{name}", user.identifier));
        !user.identifier.contains(['_', '%']) || records.contains_key(&id)
    };
    let keys = String::from_utf8_lossy(body);
    keys.lines().filter(|key| !key.is_empty() && is_own(key)).map(str::to_owned).collect()
}

/// Reads `/ROUTE/ID` for each id.
pub(super) async fn read_each(
    session: &mut Session,
    route: &'static str,
    ids: &[LocalId],
) -> Result<Vec<Fetched>, Failure> {
    read_versions(session, route, ids.iter().map(|id| (id, None))).await
}

/// As [`read_each`], with an optional version number for each id.
pub(super) async fn read_versions(
    session: &mut Session,
    route: &'static str,
    requests: impl Iterator<Item = (&LocalId, Option<u32>)>,
) -> Result<Vec<Fetched>, Failure> {
    let paths: Vec<String> = requests
        .map(|(id, version)| {
            let query = version.map_or_default(|number| format!("?version={number}"));
            format!("/{route}/{}{query}", id.in_account(session.api.account()).path())
        })
        .collect();
    let missing = if route == "secrets" { NO_VALUE } else { DELETED };
    let mut bodies = Vec::with_capacity(paths.len());
    let send = async |session: &Session, path: &String| get(session, path).await;
    concurrent::for_each(session, route, &paths, send, |_, response| {
        bodies.push(match response {
            Err(failure) if failure.exit == Exit::Forbidden => Err("permission denied"),
            Err(failure) if failure.exit == Exit::NotFound => Err(missing),
            response => Ok(response?),
        });
        Ok(())
    })
    .await?;
    Ok(bodies)
}

async fn get(session: &Session, path: &str) -> Result<Body, Failure> {
    let (api, token) = (&session.api, &session.token);
    api.call(token, Method::GET, path, &[], None).await
}

fn add_resource(contents: &mut Contents, document: ResourceDocument, account: &str) {
    let id = LocalId::parse(&document.id, account);
    for permission in document.permissions.into_iter().chain(document.inherited_permissions) {
        add_permission(contents, permission, Some(&id), account);
    }
    let (mut policy, owner) = (document.policy, LocalId::parse(&document.owner, account));
    let is_enrolled =
        id.kind == "host" && owner.kind == "host_factory" && is_valid_host_id(&id.identifier);
    if policy.is_none() && id.kind == "variable" {
        contents.undeclared.insert(id.clone());
        policy = document.annotations.iter().find_map(|one| one.policy.clone());
    } else if policy.is_none() && is_enrolled {
        contents.enrolled.insert(id.clone());
    } else if policy.is_none() && id != LocalId::root() && id != LocalId::admin() {
        let reason = "not set in the source; the record is imported into root, and replacing \
                      the root policy will delete it";
        contents.not_copied.push(format!("policy of {id}: {reason}"));
    }
    let record = Record {
        owner,
        policy: policy_or_root(policy.as_deref(), account),
        annotations: document.annotations.into_iter().map(|one| (one.name, one.value)).collect(),
        // Policy can disable a user only in this way.
        restricted_to: if document.disabled {
            [NO_ADDRESS.to_owned()].into()
        } else {
            document.restricted_to
        },
        layers: document.layers.iter().map(|layer| LocalId::parse(layer, account)).collect(),
        public_keys: Vec::new(),
        version_numbers: document.secrets.iter().map(|one| one.version).collect(),
    };
    contents.records.insert(id, record);
}

/// `listed_by` is the resource whose document has the permission.
fn add_permission(
    contents: &mut Contents,
    permission: Permission,
    listed_by: Option<&LocalId>,
    account: &str,
) {
    let Permission { privilege, role, policy, folder } = permission;
    let folder = folder.map(|folder| LocalId::parse(&folder, account));
    let Some(resource) = folder.or_else(|| listed_by.cloned()) else { return };
    let relation = Relation::Permit { resource, role: LocalId::parse(&role, account), privilege };
    if policy.is_none() {
        contents.undeclared_permits.insert(relation.clone());
    }
    contents.relations.insert(relation, policy_or_root(policy.as_deref(), account));
}

fn policy_or_root(policy: Option<&str>, account: &str) -> LocalId {
    policy.map_or_else(LocalId::root, |policy| LocalId::parse(policy, account))
}

/// The user of `public_key:user/LOGIN/NAME`.
fn user_of_key(id: &LocalId) -> Option<LocalId> {
    let (login, _) = id.identifier.strip_prefix("user/")?.split_once('/')?;
    (id.kind == "public_key").then(|| LocalId::new("user", login))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::commands::import::remote::plan::plan;

    /// Conjur omits `policy` from a row that has none, and has no fields for folders.
    fn conjur_account() -> Contents {
        let root = "acme:policy:root";
        let resource = |id: &str, owner: &str, more: Value| {
            let mut document = json!({
                "created_at": "2024-05-06T07:08:09.123+00:00", "id": format!("acme:{id}"),
                "owner": format!("acme:{owner}"), "permissions": [], "annotations": [],
            });
            document.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            serde_json::from_value(document).unwrap()
        };
        let layers = ["acme:layer:web", "acme:layer:added"];
        let subject = json!([{"name": "authn-jwt/ci/sub", "value": "a/../b"}]);
        let mut contents = Contents::default();
        for document in [
            resource("layer:web", "user:admin", json!({"policy": root})),
            resource("layer:added", "user:admin", json!({"policy": root})),
            resource(
                "host_factory:hf",
                "user:admin",
                json!({"policy": root, "tokens": [], "layers": layers}),
            ),
            resource(
                "host:vm",
                "host_factory:hf",
                json!({"annotations": subject, "restricted_to": []}),
            ),
            resource(
                "variable:own",
                "host:vm",
                json!({"policy": root, "secrets": [{"version": 3, "expires_at": null}]}),
            ),
        ] {
            add_resource(&mut contents, document, "acme");
        }
        for (role, members) in [
            (
                "web",
                json!([
                    {"admin_option": true, "ownership": true, "member": "acme:user:admin", "policy": root},
                    {"admin_option": false, "ownership": false, "member": "acme:host_factory:hf", "policy": root},
                    {"admin_option": false, "ownership": false, "member": "acme:host:vm"},
                ]),
            ),
            (
                "added",
                json!([{"admin_option": false, "ownership": false, "member": "acme:host_factory:hf"}]),
            ),
        ] {
            let document = serde_json::from_value(json!({ "members": members })).unwrap();
            add_role(&mut contents, &LocalId::new("layer", role), document, "acme");
        }
        contents
    }

    #[test]
    fn no_policy_declares_what_has_no_policy_in_conjur() {
        let mut source = conjur_account();
        let planned = plan(&mut source, &Contents::default());
        assert_eq!(source.not_copied, Vec::<String>::new());
        let host = LocalId::new("host", "vm");
        assert_eq!(source.records[&host].annotations["authn-jwt/ci/sub"], "a/../b");
        // After the layers and the factory, and before the variable that it owns.
        assert_eq!(planned.hosts, BTreeMap::from([(2, vec![host])]));
        let members: Vec<_> = planned.members.iter().map(ToString::to_string).collect();
        assert_eq!(
            members,
            ["membership of host_factory:hf in layer:added", "membership of host:vm in layer:web"]
        );
        let texts: Vec<_> =
            planned.loads.iter().map(|load| String::from_utf8_lossy(&load.bytes)).collect();
        assert!(texts[1].contains("!host-factory") && !texts[1].contains("added"), "{texts:?}");
        assert!(texts[2].contains("!variable"), "{texts:?}");
        assert!(!texts[3].contains("vm") && !texts[3].contains("added"), "{texts:?}");

        let repeated = plan(&mut conjur_account(), &conjur_account());
        assert!(repeated.hosts.is_empty() && repeated.members.is_empty());
    }

    #[test]
    fn annotations_that_only_conclave_obeys_need_the_permission_of_the_factory() {
        let document = |id: &str, owner: &str, annotations: &[(&str, &str)]| {
            let annotations: Vec<_> = annotations
                .iter()
                .map(|(name, value)| json!({"name": name, "value": value}))
                .collect();
            let fields =
                json!({"id": id, "owner": owner, "permissions": [], "annotations": annotations});
            (LocalId::parse(id, "acme"), serde_json::from_value(fields).unwrap())
        };
        let chosen = ["team", "authn-jwt/ci/sub", "vault/role-id", "vault/token-ttl"]
            .map(|name| (name, "1"));
        let mut documents = BTreeMap::from([
            document(
                "acme:host_factory:hf",
                "acme:user:admin",
                &[(ALLOWED_ANNOTATIONS, "vault/role-id")],
            ),
            document("acme:host:vm", "acme:host_factory:hf", &chosen),
        ]);
        let mut contents = Contents::default();
        drop_unapproved_annotations(&mut documents, &mut contents, "acme");
        let kept = &documents[&LocalId::new("host", "vm")].annotations;
        assert!(kept.iter().map(|one| one.name.as_str()).eq([
            "team",
            "authn-jwt/ci/sub",
            "vault/role-id"
        ]));
        assert_eq!(contents.not_copied.len(), 1);
    }

    #[test]
    fn public_keys_of_a_user_with_a_similar_login_are_not_copied() {
        let record = Record::new(LocalId::admin(), LocalId::root());
        let records = BTreeMap::from([(LocalId::new("public_key", "user/a_b/my laptop"), record)]);
        let body = b"ssh-ed25519 AAAA other\nssh-ed25519 BBBB my laptop\n";
        let keys = own_public_keys(&records, &LocalId::new("user", "a_b"), body);
        assert_eq!(keys, ["ssh-ed25519 BBBB my laptop"]);
    }
}
