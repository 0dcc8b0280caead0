//! Makes the imported policy a key-value (KV) mount, and writes its secrets through the KV API. Unlike the route for
//! single variables, that keeps types, empty values and the version numbers of whole secrets.

use std::collections::BTreeMap;

use conclave_api_types::folders::Folder;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::kv::{RESERVED_MOUNTS, convention};
use conclave_domain::state::KV_ANNOTATION;
use futures::stream::{self, StreamExt};
use reqwest::{Method, StatusCode};
use serde::Deserialize as _;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::contents::{Contents, Fields, KvMount, KvSecret, LocalId, directories};
use crate::api::{Caller, ClientRequest, ClientResponse, escape_segment, parse_response};
use crate::import::send::{CHUNK_SIZE, IN_FLIGHT, ImportSummary};
use crate::import::values::ValueEntry;
use crate::lookup;
use crate::progress::Progress;
use crate::retry::Retry;
use crate::session::Session;

/// Adds the mount's annotation. `None` if the source has no mount, or if the target cannot have it; then all values
/// are copied as plain variables.
pub(super) fn declare_mount(source: &mut Contents, target: &Contents) -> Option<KvMount> {
    let mount = source.mount.take()?;
    let version = version_of(&mount);
    let is_taken = |name: &&str| {
        let policy = target.records.get(&LocalId::new("policy", name));
        let found = policy.and_then(|policy| policy.annotations.get(KV_ANNOTATION));
        RESERVED_MOUNTS.contains(name)
            || found.is_some_and(|found| *name != mount.name || found != version)
    };
    if let Some(name) = directories(&mount.name).chain([mount.name.as_str()]).find(is_taken) {
        source.not_copied.push(format!(
            "mount {}: the path {name} is reserved or belongs to a different mount, so the \
             secrets are imported as plain variables",
            mount.name
        ));
        return None;
    }
    let policy = LocalId::new("policy", &mount.name);
    source.records.get_mut(&policy)?.annotations.insert(KV_ANNOTATION.into(), version.into());
    Some(mount)
}

fn version_of(mount: &KvMount) -> &'static str {
    if mount.is_versioned { "2" } else { "1" }
}

/// The statement without which a replacement of the root policy removes the mount; `None` if another policy declares it.
pub(super) fn root_statement(mount: &KvMount, target: &Contents) -> Option<String> {
    let existing = target.records.get(&LocalId::new("policy", &mount.name));
    let (id, version) = (json!(mount.name), json!(version_of(mount)));
    existing
        .is_none_or(|record| record.policy == LocalId::root())
        .then(|| format!("- !policy {{id: {id}, annotations: {{{KV_ANNOTATION}: {version}}}}}"))
}

/// The commands that give the mount's `readers` and `writers` groups access, since imported keys get no permits.
pub(super) fn missing_grants(mount: &KvMount, target: &Contents) -> Vec<String> {
    let has_folder = |group: &LocalId| {
        target.relations.keys().any(|relation| {
            let [given, receiver] = relation.ids();
            given.is_folder() && receiver == group
        })
    };
    let prefix = format!("{}/", mount.name);
    let groups = target.records.keys().filter(|id| id.kind == "group");
    groups
        .filter(|group| group.identifier.starts_with(&prefix))
        .filter_map(|group| {
            convention::grant_command(&group.identifier).filter(|_| !has_folder(group))
        })
        .collect()
}

/// The variables of the mount that have been set in the target, but are not in the source.
pub(super) fn only_in_target(mount: &KvMount, source: &Contents, target: &Contents) -> Vec<String> {
    let prefix = format!("{}/", mount.name);
    let extra = target.records.iter().filter(|(id, record)| {
        id.identifier.starts_with(&prefix)
            && !record.version_numbers.is_empty()
            && !source.records.contains_key(id)
    });
    extra.map(|(id, _)| id.to_string()).collect()
}

/// Writes those of `values` that are keys of the mount's secrets, and returns the others.
pub(super) async fn write_secrets<'a>(
    session: &mut Session,
    mut mount: KvMount,
    values: &'a [ValueEntry],
    target: &Contents,
    summary: &mut ImportSummary,
) -> Result<Vec<&'a ValueEntry>, Failure> {
    let mut others: BTreeMap<_, _> = values.iter().map(|one| (&one.id.identifier, one)).collect();
    for secret in &mut mount.secrets {
        select(&mount.name, secret, &mut others, target);
    }
    mount.secrets.retain(|secret| !secret.fields.is_empty());
    let mut progress = Progress::new("secrets", mount.secrets.len());
    for chunk in mount.secrets.chunks(CHUNK_SIZE) {
        session.renew().await?;
        let writer = Writer { session, mount: &mount, target };
        let mut outcomes = stream::iter(chunk)
            .map(async |secret| (secret, writer.copy(secret).await))
            .buffer_unordered(IN_FLIGHT);
        while let Some((secret, outcome)) = outcomes.next().await {
            match outcome {
                Ok(true) => summary.values_set += secret.fields.len(),
                Ok(false) => summary.values_equal += secret.fields.len(),
                Err(failure) if failure.exit == Exit::Unavailable => return Err(failure),
                Err(failure) => {
                    summary.refused.push(format!("{}/{}: {failure}", mount.name, secret.path));
                }
            }
            progress.advance(1);
        }
    }
    progress.finish();
    Ok(others.into_values().collect())
}

/// Reduces a secret to the fields that it can take from `values`, and to the versions that its variables lack.
fn select(
    mount: &str,
    secret: &mut KvSecret,
    values: &mut BTreeMap<&String, &ValueEntry>,
    target: &Contents,
) {
    let KvSecret { path, fields, versions } = secret;
    let variable = |key: &str| LocalId::new("variable", &format!("{mount}/{path}/{key}"));
    fields
        .retain(|key, _| !key.contains('/') && values.remove(&variable(key).identifier).is_some());
    let present = fields.keys().filter_map(|key| target.records.get(&variable(key)));
    let newest = present.filter_map(|record| record.version_numbers.last()).max();
    versions.retain(|number, old| {
        old.retain(|key, _| fields.contains_key(key));
        !old.is_empty() && Some(number) >= newest
    });
}

struct Writer<'a> {
    session: &'a Session,
    mount: &'a KvMount,
    target: &'a Contents,
}

impl Writer<'_> {
    /// Returns whether anything was written.
    async fn copy(&self, secret: &KvSecret) -> Result<bool, Failure> {
        let (mut current, present) = self.read(&secret.path).await?;
        let is_equal = secret.fields.iter().all(|(key, value)| present.get(key) == Some(value));
        let missing = secret.versions.iter().filter(|(number, _)| **number > current);
        let mut writes: Vec<_> = missing.map(|(number, fields)| (Some(*number), fields)).collect();
        if writes.is_empty() && !is_equal {
            writes.push((None, &secret.fields));
        }
        for &(number, fields) in &writes {
            // A write replaces all keys, but an import deletes nothing.
            let kept = present.iter().filter(|(key, _)| !secret.fields.contains_key(*key));
            let data: BTreeMap<_, _> = kept.chain(fields).collect();
            let body = if self.mount.is_versioned {
                json!({ "data": data, "options": { "cas": current } })
            } else {
                json!(data)
            };
            let request = self
                .request(Method::POST, "data", &secret.path)
                .query_opt("as_version", number)
                .body("application/json", Zeroizing::new(body.to_string().into_bytes()))
                .retry(Retry::WithIdempotencyKey);
            match self.send(request).await?.success() {
                Ok(_) => current = number.unwrap_or(current),
                // A rejected version must not leave an outdated one current. The comparison reports the gap.
                Err(failure) if failure.exit == Exit::Refused && *fields != secret.fields => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(!writes.is_empty())
    }

    /// The current version of a path in Conclave, and its keys.
    async fn read(&self, path: &str) -> Result<(u32, Fields), Failure> {
        // Reading a path without values would be recorded as a failure in the audit trail.
        if !self.may_have_values(path).await? {
            return Ok((self.version_without_values(path).await?, Fields::new()));
        }
        let response = self.send(self.request(Method::GET, "data", path)).await?;
        // The response for a deleted secret has its version too.
        let body = if response.status == StatusCode::NOT_FOUND {
            response.body
        } else {
            response.success()?
        };
        let document: Value = parse_response(&body)?;
        if let Some(warning) = document["warnings"][0].as_str() {
            let text = format!("the existing secret cannot be read completely: {warning}");
            return Err(Failure::new(Exit::Refused, text));
        }
        let data = &document["data"];
        let (version, fields) = if self.mount.is_versioned {
            (&data["metadata"]["version"], &data["data"])
        } else {
            (&Value::Null, data)
        };
        Ok((
            u32::deserialize(version).unwrap_or(0),
            Fields::deserialize(fields).unwrap_or_default(),
        ))
    }

    async fn may_have_values(&self, path: &str) -> Result<bool, Failure> {
        let folder = escape_segment(&format!("{}/{path}", self.mount.name));
        let account = escape_segment(self.session.api.account());
        let request = ClientRequest::new(Method::GET, format!("/folders/{account}/{folder}"));
        let listing: Option<Folder> = lookup::find(self.session, request).await?;
        Ok(listing.is_none_or(|folder| {
            folder.count > folder.keys.len() || folder.keys.iter().any(|key| key.version.is_some())
        }))
    }

    /// The version of a deleted secret, or 0 for a new one.
    async fn version_without_values(&self, path: &str) -> Result<u32, Failure> {
        let prefix = format!("{}/{path}/", self.mount.name);
        let following = self.target.records.range(LocalId::new("variable", &prefix)..);
        let had_values = following
            .map_while(|(id, record)| Some((id.identifier.strip_prefix(&prefix)?, record)))
            .any(|(key, record)| !key.contains('/') && !record.version_numbers.is_empty());
        if !self.mount.is_versioned || !had_values {
            return Ok(0);
        }
        let response = self.send(self.request(Method::GET, "metadata", path)).await?;
        if response.status == StatusCode::NOT_FOUND {
            return Ok(0);
        }
        let document: Value = parse_response(&response.success()?)?;
        Ok(u32::deserialize(&document["data"]["current_version"]).unwrap_or(0))
    }

    fn request(&self, method: Method, endpoint: &str, path: &str) -> ClientRequest {
        let infix = self.mount.is_versioned.then_some(endpoint);
        let segments = self.mount.name.split('/').chain(infix).chain(path.split('/'));
        let segments: Vec<_> = segments.map(escape_segment).collect();
        ClientRequest::new(method, format!("/v1/{}", segments.join("/")))
            .header("x-vault-namespace", self.session.api.account())
    }

    async fn send(&self, request: ClientRequest) -> Result<ClientResponse, Failure> {
        self.session.api.send(Caller::Bearer(&self.session.token.to_base64()), request).await
    }
}
