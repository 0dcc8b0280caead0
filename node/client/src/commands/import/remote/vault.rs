//! Reads a key-value mount of Vault, version 1 or 2.

use conclave_common::exit::{Exit, Failure};
use conclave_domain::model::records::{SECRET_VERSIONS_KEPT, Version};
use futures::stream::{self, StreamExt};
use reqwest::Method;
use serde_json::Value;

use super::contents::{Contents, LocalId, Record};
use super::kv_api::{Document, MountApi, Properties};
use super::kv_model::{KvMount, KvSecret, Settings};
use crate::api::{ClientResponse, HttpsClient, parse_response};
use crate::commands::import::send::IN_FLIGHT;
use crate::terminal::progress::Progress;

pub(super) const NEVER_COPIED: &str = "Vault's access policies, AppRoles and other authentication methods; to \
    convert them, use --write-policy";

pub(super) async fn read(
    api: &HttpsClient,
    token: &str,
    namespace: Option<&str>,
    name: &str,
) -> Result<Contents, Failure> {
    let mut source = MountApi { api, token, namespace, name, is_versioned: false };
    let is_versioned = has_versions(&source).await?;
    source.is_versioned = is_versioned;
    let mut contents = Contents::default();
    let policy = LocalId::new("policy", name);
    contents.records.insert(policy, Record::new(LocalId::admin(), LocalId::root()));
    let notes = &mut contents.not_copied;

    let settings = if is_versioned {
        settings_of(source.config().await, &format!("{name}/config"), notes)?
    } else {
        None
    };
    let paths = source.list(notes).await?;
    let mut progress = Progress::new("secrets", paths.len());
    let mut secrets = Vec::new();
    let mut responses = stream::iter(&paths)
        .map(async |path| (path, Box::pin(read_secret(&source, path)).await))
        .buffered(IN_FLIGHT);
    while let Some((path, response)) = responses.next().await {
        match response {
            Ok((secret, omissions)) => {
                secrets.extend(secret);
                notes.extend(omissions);
            }
            Err(failure) if failure.exit == Exit::Forbidden => {
                notes.push(format!("{name}/{path}: read permission denied"));
            }
            Err(failure) => return Err(failure),
        }
        progress.advance(1);
    }
    progress.finish();
    // A token that has expired meanwhile is refused like one that lacks a right.
    has_versions(&source).await?;
    let name = name.to_owned();
    contents.mount =
        Some(KvMount { name, is_versioned, has_vault_deletion: false, settings, secrets });
    Ok(contents)
}

async fn has_versions(source: &MountApi<'_>) -> Result<bool, Failure> {
    let name = source.name;
    let request = source.request_to(Method::GET, &format!("sys/internal/ui/mounts/{name}"));
    let body = source.send(request).await.and_then(ClientResponse::success);
    let body = body.map_err(|failure| {
        let fix = "check the mount, the namespace, the token and --source-cert-file";
        Failure::new(failure.exit, format!("--mount {name}: {failure}; {fix}"))
    })?;
    let found = parse_response::<Document<Value>>(&body)?.data.unwrap_or_default();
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

/// The secret, unless it no longer exists, and what it lacks.
async fn read_secret(
    source: &MountApi<'_>,
    path: &str,
) -> Result<(Option<KvSecret>, Vec<String>), Failure> {
    let full_path = format!("{}/{path}", source.name);
    let mut secret = KvSecret { path: path.to_owned(), ..KvSecret::default() };
    let mut notes = Vec::new();
    let mut fetched = Vec::from_iter(source.read(path, None).await?);
    if source.is_versioned {
        let metadata = source.metadata(path).await;
        if let Ok(Some(found)) = &metadata {
            secret.custom_metadata = found.custom_metadata.clone().unwrap_or_default();
        }
        secret.settings = settings_of(metadata, &full_path, &mut notes)?;
    }
    if fetched.is_empty() && secret.settings.is_none() {
        return Ok((None, vec![format!("{full_path}: the secret is deleted")]));
    }
    let current = fetched.first().map_or(0, |one| one.metadata.version);
    // One version more than Conclave keeps, so that the report shows whether any are left behind.
    for number in Version(current).evicted().map_or(1, |oldest| oldest.0)..current {
        match source.read(path, Some(number)).await {
            Err(failure) if failure.exit == Exit::Forbidden => {
                notes.push(format!("version {number} of {full_path}: read permission denied"));
            }
            response => fetched.extend(response?),
        }
    }
    for one in fetched {
        let (number, time) = (one.metadata.version, one.metadata.deletion_time);
        if one.content.fields().is_some() && !time.is_empty() {
            notes.push(format!(
                "expiry of {full_path} at {time}: Conclave keeps version {number} until you delete it"
            ));
        }
        // A token that cannot read the metadata endpoint still receives these.
        secret.custom_metadata.extend(one.metadata.custom_metadata.unwrap_or_default());
        secret.versions.insert(number, one.content);
    }
    Ok((Some(secret), notes))
}

/// The settings of a mount or path, as far as Conclave supports them.
fn settings_of(
    response: Result<Option<Properties>, Failure>,
    owner: &str,
    notes: &mut Vec<String>,
) -> Result<Option<Settings>, Failure> {
    let metadata = match response {
        Ok(Some(metadata)) => metadata,
        Ok(None) => return Ok(None),
        Err(failure) if failure.exit == Exit::Forbidden => {
            notes.push(format!("settings of {owner}: read permission denied"));
            return Ok(None);
        }
        Err(failure) => return Err(failure),
    };
    let (mut settings, delay) = (metadata.settings(), metadata.delete_version_after.as_str());
    if !matches!(delay, "" | "0s") {
        notes.push(format!(
            "delete_version_after {delay} of {owner}: Conclave keeps versions until you delete them"
        ));
    }
    if settings.max_versions > SECRET_VERSIONS_KEPT {
        notes.push(format!(
            "max_versions {} of {owner}: it is reduced to the limit of {SECRET_VERSIONS_KEPT}; use \
             that value in tools that manage this setting",
            settings.max_versions
        ));
        settings.max_versions = SECRET_VERSIONS_KEPT;
    }
    Ok(Some(settings))
}
