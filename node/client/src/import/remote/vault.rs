//! Reads a key-value mount of Vault, version 1 or 2. Each field becomes the variable `MOUNT/PATH/FIELD`.

use std::collections::BTreeSet;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::records::Version;
use futures::stream::{self, StreamExt};
use reqwest::Method;
use serde::Deserialize as _;
use serde_json::Value;
use zeroize::Zeroizing;

use super::contents::{Contents, LocalId, Record};
use crate::api::{Caller, ClientRequest, HttpsClient, escape_segment, parse_response};
use crate::import::send::IN_FLIGHT;
use crate::progress::Progress;

pub(super) const NEVER_COPIED: &str =
    "Vault's access policies, AppRoles and other authentication methods";

#[derive(Default)]
struct Secret {
    fields: Value,
    custom_metadata: Value,
    /// The fields of each version, including the current one.
    versions: Vec<(u32, Value)>,
    forbidden_versions: Vec<u32>,
}

struct Mount<'a> {
    api: &'a HttpsClient,
    token: &'a str,
    namespace: Option<&'a str>,
    name: &'a str,
}

pub(super) async fn read(
    api: &HttpsClient,
    token: &str,
    namespace: Option<&str>,
    name: &str,
) -> Result<Contents, Failure> {
    let mount = Mount { api, token, namespace, name };
    let is_versioned = mount.is_versioned().await?;
    let list_prefix = if is_versioned { "metadata/" } else { "" };
    let mut contents = Contents::default();
    let policy = LocalId::new("policy", name);
    contents.records.insert(policy.clone(), Record::new(LocalId::admin(), LocalId::root()));

    let paths = mount.list(list_prefix, &mut contents.not_copied).await?;
    let mut progress = Progress::new("secrets", paths.len());
    let mut answers = stream::iter(&paths)
        .map(async |path| (path, mount.secret(path, is_versioned).await))
        .buffered(IN_FLIGHT);
    while let Some((path, answer)) = answers.next().await {
        match answer {
            Ok(secret) => add_fields(&mut contents, &policy, path, secret),
            Err(failure) if failure.exit == Exit::NotFound => {
                contents.not_copied.push(format!("{name}/{path}: the secret is deleted"));
            }
            Err(failure) if failure.exit == Exit::Forbidden => {
                contents.not_copied.push(format!("{name}/{path}: read permission denied"));
            }
            Err(failure) => return Err(failure),
        }
        progress.advance(1);
    }
    progress.finish();
    // A token that has expired meanwhile is refused like one that lacks a right.
    mount.is_versioned().await?;
    Ok(contents)
}

impl Mount<'_> {
    async fn is_versioned(&self) -> Result<bool, Failure> {
        let name = self.name;
        let found = self.get(&format!("sys/internal/ui/mounts/{name}"), "").await;
        let found = found.map_err(|failure| {
            let fix = "check the mount, the namespace, the token and --source-cert-file";
            Failure::new(failure.exit, format!("--mount {name}: {failure}; {fix}"))
        })?;
        // Reading from other kinds of mounts can create credentials.
        if found["type"] != "kv" || found["path"] != format!("{name}/").as_str() {
            let (path, kind) = (&found["path"], &found["type"]);
            let text = format!(
                "--mount {name} is in {path} of type {kind}; specify the path of a mount of type kv"
            );
            return Err(Failure::new(Exit::Usage, text));
        }
        Ok(found["options"]["version"] == "2")
    }

    async fn list(
        &self,
        prefix: &str,
        not_copied: &mut Vec<String>,
    ) -> Result<Vec<String>, Failure> {
        let name = self.name;
        let (mut directories, mut paths) = (vec![String::new()], Vec::new());
        while let Some(directory) = directories.pop() {
            let listed = match self.get(&format!("{name}/{prefix}{directory}"), "?list=true").await
            {
                Err(failure) if failure.exit == Exit::NotFound => continue,
                Err(failure) if failure.exit == Exit::Forbidden && !directory.is_empty() => {
                    not_copied.push(format!("{name}/{directory}: list permission denied"));
                    continue;
                }
                listed => listed?,
            };
            for key in listed["keys"].as_array().into_iter().flatten().filter_map(Value::as_str) {
                let found = if key.ends_with('/') { &mut directories } else { &mut paths };
                found.push(format!("{directory}{key}"));
            }
        }
        paths.sort();
        Ok(paths)
    }

    async fn secret(&self, path: &str, is_versioned: bool) -> Result<Secret, Failure> {
        if !is_versioned {
            let fields = self.get(&format!("{}/{path}", self.name), "").await?;
            return Ok(Secret { fields, ..Secret::default() });
        }
        let path = format!("{}/data/{path}", self.name);
        let response = self.get(&path, "").await?;
        let metadata = &response["metadata"];
        let current = u32::deserialize(&metadata["version"])
            .context(Exit::Failed, format!("invalid version number of {path}"))?;
        let mut secret = Secret {
            custom_metadata: metadata["custom_metadata"].clone(),
            fields: data_of(response),
            ..Secret::default()
        };
        // One version more than Conclave keeps, so that the report shows whether any are left behind.
        for number in Version(current).evicted().map_or(1, |oldest| oldest.0)..current {
            match self.get(&path, &format!("?version={number}")).await {
                Err(failure) if failure.exit == Exit::NotFound => {}
                Err(failure) if failure.exit == Exit::Forbidden => {
                    secret.forbidden_versions.push(number);
                }
                response => secret.versions.push((number, data_of(response?))),
            }
        }
        secret.versions.push((current, secret.fields.clone()));
        Ok(secret)
    }

    async fn get(&self, path: &str, query: &str) -> Result<Value, Failure> {
        let segments: Vec<String> = path.split('/').map(escape_segment).collect();
        let mut request =
            ClientRequest::new(Method::GET, format!("/v1/{}{query}", segments.join("/")));
        if let Some(namespace) = self.namespace {
            request = request.header("x-vault-namespace", namespace);
        }
        let body = self.api.send(Caller::Bearer(self.token), request).await?.success()?;
        parse_response(&body).map(data_of)
    }
}

fn data_of(mut response: Value) -> Value {
    response.get_mut("data").map(Value::take).unwrap_or_default()
}

fn add_fields(contents: &mut Contents, policy: &LocalId, path: &str, mut secret: Secret) {
    let Value::Object(fields) = secret.fields else { return };
    let path = format!("{}/{path}", policy.identifier);
    for number in secret.forbidden_versions {
        contents.not_copied.push(format!("version {number} of {path}: read permission denied"));
    }
    let all_fields = secret.versions.iter().filter_map(|(_, fields)| fields.as_object()).flatten();
    let names: BTreeSet<_> = all_fields.map(|(name, _)| name).collect();
    for field in names.into_iter().filter(|name| !fields.contains_key(*name)) {
        contents
            .not_copied
            .push(format!("field {field} of {path}: it exists only in previous versions"));
    }
    for (field, value) in fields {
        let id = LocalId::new("variable", &format!("{path}/{field}"));
        if contents.records.contains_key(&id) {
            contents
                .not_copied
                .push(format!("field {field} of {path}: another field already maps to {id}"));
            continue;
        }
        if let Some(value) = unless_empty(value) {
            contents.values.insert(id.clone(), value);
            let versions = contents.versions.entry(id.clone()).or_default();
            for (number, fields) in &mut secret.versions {
                let Some(value) = fields.get_mut(&field).map(Value::take) else { continue };
                if let Some(value) = unless_empty(value) {
                    versions.insert(*number, value);
                } else {
                    contents.not_copied.push(format!("version {number} of {id}: it is empty"));
                }
            }
        } else {
            contents.not_copied.push(format!("value of {id}: it is empty"));
        }
        let mut record = Record::new(policy.clone(), policy.clone());
        // With a prefix, because annotations such as rotation/rotator have an effect.
        for (name, value) in secret.custom_metadata.as_object().into_iter().flatten() {
            record.annotations.insert(format!("vault/{name}"), text_of(value.clone()));
        }
        contents.records.insert(id, record);
    }
}

fn unless_empty(value: Value) -> Option<Zeroizing<Vec<u8>>> {
    Some(Zeroizing::new(text_of(value).into_bytes())).filter(|bytes| !bytes.trim_ascii().is_empty())
}

/// A string as it is, anything else as JSON.
fn text_of(value: Value) -> String {
    if let Value::String(text) = value { text } else { value.to_string() }
}
