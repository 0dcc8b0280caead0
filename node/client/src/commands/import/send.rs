//! Sends the policies and values of an import to the server, and saves the API keys of new roles.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use aws_lc_rs::digest::{SHA256, digest};
use conclave_api_types::field::SecretText;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::digest::hex;
use futures::stream::{self, StreamExt};
use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::journal::Journal;
use super::policy_files::PolicyFile;
use super::values::{self, ValueEntry};
use crate::api::{HttpsClient, LoadPurpose, Token, escape_segment, parse_response};
use crate::commands::policy::load_warnings;
use crate::session::Session;
use crate::terminal::labels::label;
use crate::terminal::output;
use crate::terminal::progress::Progress;

/// Number of values that are sent concurrently.
pub(super) const IN_FLIGHT: usize = 8;
/// Number of values after which the token is renewed and the journal is synced.
pub(super) const CHUNK_SIZE: usize = 256;

/// The result of an import.
#[derive(Default)]
pub(super) struct ImportSummary {
    policies_loaded: usize,
    policies_done_before: usize,
    pub(super) values_set: usize,
    pub(super) values_equal: usize,
    values_done_before: usize,
    keys: usize,
    /// The full IDs of the roles whose generated API keys are not saved.
    pub(super) keys_to_discard: BTreeSet<String>,
    pub(super) refused: Vec<String>,
}

/// A new user or host, and a line of the file of API keys.
#[derive(Serialize, Deserialize)]
pub(super) struct CreatedRole {
    id: String,
    api_key: SecretText,
}

#[derive(Deserialize)]
struct LoadResult {
    #[serde(default)]
    created_roles: BTreeMap<String, CreatedRole>,
}

impl ImportSummary {
    /// Appends the API keys of new roles to the file and syncs it, because the server does not show them again.
    pub(super) fn save_api_keys<'a>(
        &mut self,
        path: &Path,
        roles: impl Iterator<Item = &'a CreatedRole>,
    ) -> Result<(), Failure> {
        let (mut lines, mut count) = (Zeroizing::new(Vec::new()), 0);
        for role in roles.filter(|role| !self.keys_to_discard.contains(&role.id)) {
            serde_json::to_writer(&mut *lines, role)
                .context(Exit::Failed, "cannot encode the API keys")?;
            lines.push(b'\n');
            count += 1;
        }
        let write = || -> io::Result<()> {
            let mut file = open_keys_file(path)?;
            file.write_all(&lines)?;
            file.sync_data()
        };
        if count > 0 {
            write().context(Exit::Configuration, path.display())?;
        }
        self.keys += count;
        Ok(())
    }

    pub(super) fn print_notes(&self, keys_file: &Path) {
        for line in &self.refused {
            output::print_note(line.as_str());
        }
        if self.keys > 0 {
            output::print_note(format_args!(
                "Saved the API keys of {} new users and hosts in {}; distribute them, then delete the file",
                self.keys,
                keys_file.display()
            ));
        }
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "policies_loaded": self.policies_loaded,
            "policies_done_before": self.policies_done_before,
            "values_set": self.values_set,
            "values_equal": self.values_equal,
            "values_done_before": self.values_done_before,
            "api_keys": self.keys,
            "refused": self.refused,
        })
    }

    pub(super) fn to_text(&self) -> String {
        let resumed = label("previously imported", "done before");
        let unchanged = label("unchanged", "equal already");
        let rejected = label("rejected", "refused");
        format!(
            "Policies: {} loaded, {} {resumed}. Values: {} set, {} {unchanged}, {} {resumed}, {} {rejected}.",
            self.policies_loaded,
            self.policies_done_before,
            self.values_set,
            self.values_equal,
            self.values_done_before,
            self.refused.len()
        )
    }
}

/// A validated policy file.
pub(super) struct PolicySource {
    pub(super) step: PolicyFile,
    pub(super) bytes: Zeroizing<Vec<u8>>,
}

pub(super) async fn load_texts(
    session: &mut Session,
    texts: &[PolicySource],
    mut journal: Option<&mut Journal>,
    keys_file: &Path,
    tally: &mut ImportSummary,
) -> Result<(), Failure> {
    for (number, text) in texts.iter().enumerate() {
        let PolicySource { step, bytes } = text;
        let sha256 = hex(digest(&SHA256, bytes).as_ref());
        if journal.as_ref().is_some_and(|done| done.has_policy(&step.name, &step.branch, &sha256)) {
            tally.policies_done_before += 1;
            continue;
        }
        session.renew().await?;
        output::print_note(format_args!(
            "[{} of {}] Loading {} into {}",
            number + 1,
            texts.len(),
            step.name,
            step.branch
        ));
        let (api, token) = (&session.api, &session.token);
        let answer = api
            .load_policy(token, step.mode.method(), &step.branch, bytes.clone(), LoadPurpose::Apply)
            .await
            .map_err(|failure| with_file_position(&step.file, None, &failure))?;
        let position = answer.error_position();
        let body = answer
            .success()
            .map_err(|failure| with_file_position(&step.file, position, &failure))?;
        let LoadResult { created_roles } = parse_response(&body)?;
        tally.save_api_keys(keys_file, created_roles.values())?;
        load_warnings::print(&load_warnings::parse(&body));
        if let Some(journal) = &mut journal {
            journal.record_policy(&step.name, &step.branch, &sha256)?;
        }
        tally.policies_loaded += 1;
    }
    Ok(())
}

/// Adds file, line and column to the server's error for a policy.
fn with_file_position(file: &Path, position: Option<(u64, u64)>, failure: &Failure) -> Failure {
    let position = position.map_or_else(String::new, |(line, column)| format!(":{line}:{column}"));
    Failure::new(failure.exit, format!("{}{position}: {}", file.display(), failure.message))
}

/// Opens the file of API keys, or creates it.
fn open_keys_file(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).mode(0o600).open(path)
}

/// Checks that API keys can be saved, before the server creates the first one. Leaves no new file behind.
pub(super) fn ensure_appendable(path: &Path) -> Result<(), Failure> {
    let is_new = !path.exists();
    let opened = open_keys_file(path).map(drop);
    let checked = if is_new { opened.and_then(|()| fs::remove_file(path)) } else { opened };
    checked.context(Exit::Configuration, path.display())
}

/// The result of setting one value.
enum ValueOutcome {
    Set,
    Unchanged,
    Refused(String),
    Failed(Failure),
}

pub(super) async fn set_values(
    session: &mut Session,
    file: &Path,
    mut left: Vec<&ValueEntry>,
    mut journal: Option<&mut Journal>,
    tally: &mut ImportSummary,
) -> Result<(), Failure> {
    let before = left.len();
    if let Some(journal) = &journal {
        left.retain(|entry| !journal.has_value(&entry.id.identifier));
    }
    tally.values_done_before = before - left.len();
    let mut progress = Progress::new("values", left.len());
    let mut ended = Ok(());
    for chunk in left.chunks(CHUNK_SIZE) {
        session.renew().await?;
        let (api, token) = (&session.api, &session.token);
        let mut fates = stream::iter(chunk)
            .map(async |entry| (entry, set_value(api, token, file, entry).await))
            .buffer_unordered(IN_FLIGHT);
        while let Some((entry, fate)) = fates.next().await {
            match fate {
                ValueOutcome::Set => tally.values_set += 1,
                ValueOutcome::Unchanged => tally.values_equal += 1,
                ValueOutcome::Refused(why) => {
                    tally.refused.push(why);
                    continue;
                }
                ValueOutcome::Failed(failure) => {
                    ended = Err(failure);
                    continue;
                }
            }
            if let Some(journal) = &mut journal {
                journal.record_value(&entry.id.identifier)?;
            }
            progress.advance(1);
        }
        drop(fates);
        if let Some(journal) = &mut journal {
            journal.sync()?;
        }
        if ended.is_err() {
            break;
        }
    }
    progress.finish();
    ended
}

async fn set_value(
    api: &HttpsClient,
    token: &Token,
    file: &Path,
    entry: &ValueEntry,
) -> ValueOutcome {
    let id = &entry.id.identifier;
    match send_value(api, token, entry).await {
        Ok(fate) => fate,
        Err(failure) if matches!(failure.exit, Exit::Unavailable | Exit::Unauthenticated) => {
            ValueOutcome::Failed(failure)
        }
        Err(failure) => ValueOutcome::Refused(
            values::error_at(file, entry.line, &format!("{id}: {failure}")).message,
        ),
    }
}

async fn send_value(
    api: &HttpsClient,
    token: &Token,
    entry: &ValueEntry,
) -> Result<ValueOutcome, Failure> {
    let id = &entry.id.identifier;
    let variable = unless_refused(metadata(api, token, id).await)?.unwrap_or_default();
    let current = current_version(&variable);
    let mut newest = None;
    for (number, value) in entry.versions.iter().filter(|(number, _)| Some(**number) > current) {
        // A rejected version must not leave an outdated value current. The comparison reports the gap.
        match api.set_secret_version(token, id, Some(*number), value).await {
            Err(failure) if failure.exit != Exit::Refused => return Err(failure),
            result => newest = Some(result),
        }
    }
    if let Some(result) = newest {
        return result.map(|()| ValueOutcome::Set);
    }
    // Fetching an empty or unreadable variable would be recorded as a failure in the audit trail.
    if current.is_some()
        && variable["privileges"].as_array().is_some_and(|held| held.contains(&json!("execute")))
        && unless_refused(api.secret(token, id, None).await)?.as_ref() == Some(&entry.value)
    {
        return Ok(ValueOutcome::Unchanged);
    }
    api.set_secret(token, id, &entry.value).await.map(|()| ValueOutcome::Set)
}

/// A role may be allowed to set a variable that it cannot read.
fn unless_refused<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(failure) if failure.exit == Exit::Unavailable => Err(failure),
        result => Ok(result.ok()),
    }
}

async fn metadata(api: &HttpsClient, token: &Token, id: &str) -> Result<Value, Failure> {
    let path =
        format!("/resources/{}/variable/{}", escape_segment(api.account()), escape_segment(id));
    let query = [("details", "true".to_owned())];
    parse_response(&api.call(token, Method::GET, &path, &query, None).await?)
}

fn current_version(variable: &Value) -> Option<u32> {
    let versions = variable["secrets"].as_array().into_iter().flatten();
    versions.filter_map(|one| one["version"].as_u64()?.try_into().ok()).max()
}
