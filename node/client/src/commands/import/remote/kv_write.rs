//! Writes the secrets of a mount through the key-value API. Unlike the route for single variables, that keeps types,
//! empty values and the version numbers of whole secrets, and declares the keys in no policy.

use std::collections::BTreeMap;

use conclave_common::exit::{Context, Exit, Failure};
use futures::stream::{self, StreamExt};
use reqwest::Method;
use serde::Serialize;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::kv_api::MountApi;
use super::kv_changes::settings_to_write;
use super::kv_copies::{Copies, has_metadata_of, is_copied, own_keys};
use super::kv_limits::ENVELOPE_BYTES;
use super::kv_model::{KvMount, KvSecret, KvVersion, includes};
use crate::api::ClientRequest;
use crate::api::kv_value::{KvValue, string_len};
use crate::api::retry::Retry;
use crate::commands::import::send::{CHUNK_SIZE, IN_FLIGHT, ImportSummary};
use crate::session::Session;
use crate::terminal::progress::Progress;

type Data<'a> = BTreeMap<&'a String, &'a KvValue>;

#[derive(Serialize)]
struct VersionedBody<'a> {
    data: &'a Data<'a>,
    options: Value,
}

pub(super) async fn write_mount(
    session: &mut Session,
    mount: &KvMount,
    copies: &Copies,
    summary: &mut ImportSummary,
) -> Result<(), Failure> {
    session.renew().await?;
    let token = session.token.to_base64();
    let writer = Writer { api: MountApi::of_target(session, &token, mount), mount };
    if let Err(failure) = writer.configure(copies).await {
        note_refusal(summary, &format!("{}/config", mount.name), failure)?;
    }
    let secrets: Vec<&KvSecret> = (mount.secrets.iter())
        .filter(|one| is_copied(mount, one) && !copies.unreadable.contains_key(&one.path))
        .filter(|one| copies.kept_version(mount, one).is_none())
        .collect();
    let mut progress = Progress::new("secrets", secrets.len());
    for chunk in secrets.chunks(CHUNK_SIZE) {
        session.renew().await?;
        let token = session.token.to_base64();
        let writer = Writer { api: MountApi::of_target(session, &token, mount), mount };
        let mut outcomes = stream::iter(chunk)
            .map(async |secret| {
                let copy = copies.secrets.get(&secret.path);
                (secret, Box::pin(writer.write_secret(secret, copy)).await)
            })
            .buffer_unordered(IN_FLIGHT);
        while let Some((secret, outcome)) = outcomes.next().await {
            match outcome {
                Ok(true) => summary.values_set += secret.value_count(),
                Ok(false) => summary.values_equal += secret.value_count(),
                Err(failure) => {
                    note_refusal(summary, &format!("{}/{}", mount.name, secret.path), failure)?;
                }
            }
            progress.advance(1);
        }
    }
    progress.finish();
    Ok(())
}

fn note_refusal(summary: &mut ImportSummary, what: &str, failure: Failure) -> Result<(), Failure> {
    if failure.exit == Exit::Unavailable {
        return Err(failure);
    }
    summary.refused.push(format!("{what}: {failure}"));
    Ok(())
}

struct Writer<'a> {
    api: MountApi<'a>,
    mount: &'a KvMount,
}

impl Writer<'_> {
    async fn configure(&self, copies: &Copies) -> Result<(), Failure> {
        let Some(wanted) = self.mount.settings_to_copy() else { return Ok(()) };
        let present = self.api.config().await?.unwrap_or_default().settings();
        let settings = settings_to_write(self.mount, copies, wanted, present);
        if settings == present {
            return Ok(());
        }
        let request = self.api.request_to(Method::POST, &format!("{}/config", self.mount.name));
        self.post(request, &settings, 0).await
    }

    /// Returns whether a version was written.
    async fn write_secret(
        &self,
        source: &KvSecret,
        copy: Option<&KvSecret>,
    ) -> Result<bool, Failure> {
        let absent = KvSecret::default();
        let needs_path = copy.is_none() && source.versions.is_empty();
        let copy = copy.unwrap_or(&absent);
        // First, because `max_versions` applies to the writes. Its rejection must not keep the values back.
        let described = if needs_path || !has_metadata_of(copy, source) {
            self.write_metadata(source, copy).await
        } else {
            Ok(())
        };
        let is_written = self.write_versions(source, copy).await?;
        described.map(|()| is_written)
    }

    async fn write_metadata(&self, source: &KvSecret, copy: &KvSecret) -> Result<(), Failure> {
        let mut body = json!({});
        if let Some(settings) = source.settings {
            body["max_versions"] = json!(settings.max_versions);
            // A needless `false` causes a warning if the mount requires check-and-set.
            if settings.cas_required != copy.settings.unwrap_or_default().cas_required {
                body["cas_required"] = json!(settings.cas_required);
            }
        }
        let custom: BTreeMap<_, _> =
            copy.custom_metadata.iter().chain(&source.custom_metadata).collect();
        if !custom.is_empty() {
            body["custom_metadata"] = json!(custom);
        }
        self.post(self.api.request(Method::POST, "metadata", &source.path), &body, 0).await
    }

    async fn write_versions(&self, source: &KvSecret, copy: &KvSecret) -> Result<bool, Failure> {
        let (path, before) = (source.path.as_str(), copy.current_number());
        let kept = own_keys(self.mount, source, copy);
        let mut current = before;
        for (&number, version) in source.versions.iter().filter(|_| self.mount.is_versioned) {
            let is_new = number > before;
            if let Some(fields) = version.fields().filter(|_| is_new) {
                let mut data = kept.clone();
                data.extend(fields);
                match self.write(path, &data, current, Some(number)).await {
                    Ok(()) => current = number,
                    // A rejected version must not leave an outdated one current. The comparison reports the gap.
                    Err(failure)
                        if failure.exit == Exit::Refused && number < source.current_number() => {}
                    Err(failure) => return Err(failure),
                }
            } else if version.fields().is_none() && self.mount.has_vault_deletion {
                // A version without keys takes the number. An interrupted import may have left one readable.
                let copied = copy.versions.get(&number).and_then(KvVersion::fields);
                if is_new && kept.is_empty() {
                    self.write(path, &Data::new(), current, Some(number)).await?;
                    current = number;
                } else if !copied.is_some_and(BTreeMap::is_empty) {
                    continue;
                }
                self.destroy(path, number, version).await?;
            }
        }
        if current > before {
            return Ok(true);
        }
        let Some(fields) = source.current() else { return Ok(false) };
        if copy.current().is_some_and(|present| includes(present, fields)) {
            return Ok(false);
        }
        // The value may have been withdrawn because it has leaked.
        if self.mount.has_vault_deletion && before > 0 && copy.current().is_none() {
            return Err(Failure::new(
                Exit::Refused,
                "it is deleted in Conclave, and stays deleted",
            ));
        }
        let mut data = kept;
        data.extend(fields);
        self.write(path, &data, current, None).await.map(|()| true)
    }

    async fn write(
        &self,
        path: &str,
        data: &Data<'_>,
        current: u32,
        number: Option<u32>,
    ) -> Result<(), Failure> {
        let request = self.api.request(Method::POST, "data", path).query_opt("as_version", number);
        let sizes = data.iter().map(|(key, value)| string_len(key) + value.json_len() + ":,".len());
        let bytes = ENVELOPE_BYTES + sizes.sum::<usize>();
        if self.mount.is_versioned {
            let body = VersionedBody { data, options: json!({ "cas": current }) };
            self.post(request, &body, bytes).await
        } else {
            self.post(request, data, bytes).await
        }
    }

    async fn destroy(&self, path: &str, number: u32, version: &KvVersion) -> Result<(), Failure> {
        let body = json!({ "versions": [number] });
        // Clients recognize a deleted version by its deletion time.
        if *version == KvVersion::Deleted {
            self.post(self.api.request(Method::POST, "delete", path), &body, 0).await?;
        }
        self.post(self.api.request(Method::POST, "destroy", path), &body, 0).await
    }

    /// `capacity` must suffice for a body with values, because a buffer that grows leaves copies behind.
    async fn post(
        &self,
        request: ClientRequest,
        body: &impl Serialize,
        capacity: usize,
    ) -> Result<(), Failure> {
        let mut bytes = Zeroizing::new(Vec::with_capacity(capacity));
        serde_json::to_writer(&mut *bytes, body)
            .context(Exit::Failed, "cannot encode the request")?;
        let request = request.body("application/json", bytes).retry(Retry::WithIdempotencyKey);
        self.api.send(request).await?.success().map(drop)
    }
}
