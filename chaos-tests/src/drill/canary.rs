//! I12: no secret is stored in plain text. A thousand secrets with random values are set, read,
//! snapshotted and backed up; then all files and metrics of all nodes are searched for them, raw,
//! in hex and in base64.
//!
//! First the search is tested: it must find a canary planted in a text.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bytes::Bytes;
use conclave_domain::types::digest::hex;
use conclave_operations::TakeSnapshot;
use conclave_server::admin::client as admin;
use futures::{StreamExt as _, stream};
use http::{Method, StatusCode};

use super::report::DrillReport;
use super::steps::{DrillOptions, finish, secret_names};
use crate::checker::Violation;
use crate::node_client::Asked;
use crate::process::cluster::{Cluster, ClusterConfig};
use crate::process::command::HarnessError;
use crate::rng::Rng;

/// How many secrets are set.
const CANARIES: usize = 1_000;
/// This many matching bytes are a leak, even if the rest of the value is missing.
const LEAK_BYTES_MIN: usize = 16;
/// The search looks up this many bytes at each position.
const KEY_BYTES: usize = 8;

/// Runs the drill.
pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let config = ClusterConfig { snapshot_every: 400, ..ClusterConfig::default() };
    let mut cluster = Cluster::create(options.adapt(config)).await?;
    let mut rng = Rng::new(options.seed).fork("canaries");
    let names = secret_names("canary", CANARIES);
    let values: Vec<String> = names.iter().map(|_| hex(&rng.bytes::<24>())).collect();
    cluster.declare_secrets(&names).await?;
    let leader = cluster.client(cluster.wait_leader(None).await?)?;
    let (login, client) = (&cluster.admin, &leader);
    let writes = stream::iter(names.iter().zip(&values)).map(|(name, value)| async move {
        client.request(login.write_request(name, value.clone())).await
    });
    let answers: Vec<_> = writes.buffer_unordered(16).collect().await;
    let refused = answers
        .iter()
        .find(|answer| !answer.as_ref().is_ok_and(|answer| answer.status == StatusCode::CREATED));
    if let Some(refused) = refused {
        let refused = refused.as_ref().map(crate::node_client::ApiResponse::summary);
        return Err(HarnessError(format!("cannot set a canary: {refused:?}")));
    }
    report.acknowledged += answers.len() as u64;

    cluster.wait_healthy().await?;
    let mut texts: Vec<(String, Bytes)> = Vec::new();
    for position in 0..cluster.nodes.len() {
        let client = cluster.client(position)?;
        for (name, value) in names.iter().zip(&values).step_by(17) {
            let answer = client.request(cluster.admin.read_request(name, None)).await;
            if !answer.is_ok_and(|answer| answer.body == value.as_bytes()) {
                report.add_inconclusive(format!("node {} did not return {name}", client.node));
            }
        }
        let data = cluster.nodes[position].spec.data();
        admin::send(&data, &TakeSnapshot {}).await?;
        // Beside the data, where it is searched, too.
        let backup = cluster.nodes[position].spec.folder.join("canary.backup");
        conclave_server::backup::create(&data, &backup, |_, _| {}).await?;
        let metrics = Asked::new(Method::GET, "/metrics", Bytes::new());
        let metrics = client.request(cluster.admin.authorize(metrics)).await;
        let metrics = metrics.map_err(|error| HarnessError(format!("metrics: {error}")))?;
        texts.push((format!("metrics of node {}", client.node), metrics.body));
    }

    let mut needles = CanaryIndex::default();
    for (name, value) in names.iter().zip(&values) {
        needles.add(name, value.as_bytes());
    }
    needles.add("the administrator's API key", cluster.admin.expose_api_key().as_bytes());
    verify_search(&needles, &values[0])?;

    // Search while the nodes run, and again after they have flushed and stopped.
    search(&cluster, &needles, texts, report)?;
    for node in &mut cluster.nodes {
        node.stop().await?;
    }
    search(&cluster, &needles, Vec::new(), report)?;
    report.trials = 1;
    finish(cluster, options, report);
    Ok(())
}

/// Searches all files of all nodes, and the given texts.
fn search(
    cluster: &Cluster,
    needles: &CanaryIndex,
    texts: Vec<(String, Bytes)>,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let mut leaks: Vec<String> = Vec::new();
    let mut searched = 0_usize;
    for (source, bytes) in texts {
        searched += bytes.len();
        leaks.extend(needles.find(&bytes).map(|name| format!("{name} in {source}")));
    }
    for node in &cluster.nodes {
        let mut files = files_below(&node.spec.folder)?;
        files.push(node.spec.log());
        for file in files {
            // Databases delete files, so one may be gone since it was listed.
            let Ok(bytes) = std::fs::read(&file) else { continue };
            searched += bytes.len();
            let found = needles.find(&bytes);
            leaks.extend(found.map(|name| format!("{name} in {}", file.display())));
        }
    }
    if searched < 1 << 20 {
        report.add_inconclusive(format!("only {searched} bytes were searched"));
    }
    eprintln!("canary: searched {} MiB", searched >> 20);
    report.add_violations(
        leaks
            .into_iter()
            .map(|detail| Violation { invariant: "I12 no secret in the clear", detail }),
    );
    Ok(())
}

/// Checks that the search finds a canary in every encoding.
fn verify_search(needles: &CanaryIndex, value: &str) -> Result<(), HarnessError> {
    let forms =
        [value.to_owned(), hex(value.as_bytes()), STANDARD_NO_PAD.encode(format!("x{value}"))];
    for form in forms {
        let planted = format!("some text before {form} and after");
        if needles.find(planted.as_bytes()).is_none() {
            return Err(HarnessError(format!("the search does not find {form}")));
        }
    }
    Ok(())
}

/// All regular files below a directory.
pub(super) fn files_below(folder: &Path) -> Result<Vec<PathBuf>, HarnessError> {
    let mut files = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        let Ok(entries) = std::fs::read_dir(&folder) else { continue };
        for entry in entries {
            let entry = entry?;
            let Ok(kind) = entry.file_type() else { continue };
            if kind.is_dir() {
                folders.push(entry.path());
            } else if kind.is_file() {
                files.push(entry.path());
            }
        }
    }
    files.sort();
    Ok(files)
}

/// One encoding of a canary, and the canary's name.
type Form = (Vec<u8>, Arc<str>);

/// The canaries in all encodings, indexed by their first bytes.
#[derive(Default)]
pub(super) struct CanaryIndex {
    forms: HashMap<[u8; KEY_BYTES], Vec<Form>>,
}

impl CanaryIndex {
    pub(super) fn add(&mut self, name: &str, value: &[u8]) {
        let upper = hex(value).to_uppercase().into_bytes();
        let mut forms = vec![value.to_vec(), hex(value).into_bytes(), upper];
        // In base64 a value looks different at each of three alignments; the characters that it
        // shares with its neighbours are left out.
        for shift in 0..3 {
            let mut shifted = vec![0; shift];
            shifted.extend_from_slice(value);
            let encoded = STANDARD_NO_PAD.encode(&shifted).into_bytes();
            let start = (shift * 8).div_ceil(6);
            forms.push(encoded[start..encoded.len() - 1].to_vec());
        }
        for form in forms {
            if let Some(key) = form.first_chunk::<KEY_BYTES>() {
                self.forms.entry(*key).or_default().push((form, name.into()));
            }
        }
    }

    /// The first canary in these bytes.
    pub(super) fn find(&self, bytes: &[u8]) -> Option<Arc<str>> {
        bytes.windows(KEY_BYTES).enumerate().find_map(|(at, window)| {
            let key: &[u8; KEY_BYTES] = window.try_into().ok()?;
            let hit = |(form, _): &&(Vec<u8>, Arc<str>)| {
                let length = form.len().min(LEAK_BYTES_MIN);
                bytes[at..].starts_with(&form[..length])
            };
            self.forms.get(key)?.iter().find(hit).map(|(_, name)| Arc::clone(name))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{CanaryIndex, verify_search};

    #[test]
    fn canary_is_found_raw_in_hex_and_in_base64() {
        let mut needles = CanaryIndex::default();
        needles.add("bird", b"0a1b2c3d4e5f60718293");
        verify_search(&needles, "0a1b2c3d4e5f60718293").expect("all forms are found");
        assert!(needles.find(b"0a1b2c3d4e5f6071 the rest was cut off").is_some());
        assert!(needles.find(b"nothing to be found here at all, not even 0a1b2c3d").is_none());
    }
}
