//! Reads a key-value mount of Vault, version 1 or 2. Each field becomes the variable `MOUNT/PATH/FIELD`.

use std::collections::BTreeSet;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::records::Version;
use futures::stream::{self, StreamExt};
use reqwest::Method;
use serde::Deserialize as _;
use serde_json::Value;
use zeroize::Zeroizing;

use super::contents::{Contents, Fields, KvMount, KvSecret, LocalId, Record};
use crate::api::{Caller, ClientRequest, HttpsClient, escape_segment, parse_response};
use crate::import::send::IN_FLIGHT;
use crate::progress::Progress;

pub(super) const NEVER_COPIED: &str = "Vault's access policies, AppRoles and other authentication methods, and the \
    settings cas_required, max_versions and delete_version_after";

#[derive(Default)]
struct Secret {
    data: KvSecret,
    custom_metadata: Value,
    /// When Vault will delete the current version; empty for never.
    deletion_time: String,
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
    let mut secrets = Vec::new();
    // Deeper paths come first, so that the field `c` of `a/b` gets its variable before the field `b/c` of `a`.
    let mut answers = stream::iter(paths.iter().rev())
        .map(async |path| (path, mount.secret(path, is_versioned).await))
        .buffered(IN_FLIGHT);
    while let Some((path, answer)) = answers.next().await {
        match answer {
            Ok(secret) => {
                add_fields(&mut contents, &policy, &secret);
                secrets.push(secret.data);
            }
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
    contents.mount = Some(KvMount { name: name.to_owned(), is_versioned, secrets });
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
        let mut secret = Secret::default();
        path.clone_into(&mut secret.data.path);
        if !is_versioned {
            secret.data.fields = fields_of(self.get(&format!("{}/{path}", self.name), "").await?);
            return Ok(secret);
        }
        let path = format!("{}/data/{path}", self.name);
        let response = self.get(&path, "").await?;
        let metadata = &response["metadata"];
        let current = u32::deserialize(&metadata["version"])
            .context(Exit::Failed, format!("invalid version number of {path}"))?;
        secret.custom_metadata = metadata["custom_metadata"].clone();
        secret.deletion_time = String::deserialize(&metadata["deletion_time"]).unwrap_or_default();
        secret.data.fields = fields_of(data_of(response));
        // One version more than Conclave keeps, so that the report shows whether any are left behind.
        for number in Version(current).evicted().map_or(1, |oldest| oldest.0)..current {
            match self.get(&path, &format!("?version={number}")).await {
                Err(failure) if failure.exit == Exit::NotFound => {}
                Err(failure) if failure.exit == Exit::Forbidden => {
                    secret.forbidden_versions.push(number);
                }
                response => {
                    secret.data.versions.insert(number, fields_of(data_of(response?)));
                }
            }
        }
        secret.data.versions.insert(current, secret.data.fields.clone());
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

fn fields_of(data: Value) -> Fields {
    Fields::deserialize(data).unwrap_or_default()
}

fn add_fields(contents: &mut Contents, policy: &LocalId, secret: &Secret) {
    let KvSecret { path, fields, versions } = &secret.data;
    let path = format!("{}/{path}", policy.identifier);
    if !secret.deletion_time.is_empty() {
        let time = &secret.deletion_time;
        contents.not_copied.push(format!(
            "expiry of {path} at {time}: Conclave keeps the secret until you delete it"
        ));
    }
    for number in &secret.forbidden_versions {
        contents.not_copied.push(format!("version {number} of {path}: read permission denied"));
    }
    let names: BTreeSet<_> = versions.values().flat_map(Fields::keys).collect();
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
        if field.contains('/') {
            contents.not_copied.push(format!(
                "name of field {field} of {path}: a key cannot contain `/`; read the value from {id}"
            ));
        }
        let bytes = |value| Zeroizing::new(text_of(value).into_bytes());
        contents.values.insert(id.clone(), bytes(value));
        let old =
            versions.iter().filter_map(|(number, old)| Some((*number, bytes(old.get(field)?))));
        contents.versions.insert(id.clone(), old.collect());
        let mut record = Record::new(policy.clone(), policy.clone());
        // With a prefix, because annotations such as rotation/rotator have an effect.
        for (name, value) in secret.custom_metadata.as_object().into_iter().flatten() {
            record.annotations.insert(format!("vault/{name}"), text_of(value));
        }
        contents.records.insert(id, record);
    }
}

/// A string as it is, anything else as JSON.
fn text_of(value: &Value) -> String {
    if let Value::String(text) = value { text.clone() } else { value.to_string() }
}
