//! Adds variables through the folder route, which declares them in no policy.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_api_types::field::SecretText;
use conclave_api_types::folders::FolderChange;
use conclave_common::exit::{Context, Exit, Failure};
use futures::stream::{self, StreamExt};
use reqwest::Method;
use zeroize::Zeroizing;

use super::contents::{Contents, LocalId, Record};
use super::plan::{self, Plan};
use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, escape_segment};
use crate::commands::import::send::{CHUNK_SIZE, IN_FLIGHT, ImportSummary, load_texts};
use crate::commands::import::values::ValueEntry;
use crate::session::Session;
use crate::terminal::progress::Progress;

/// Sends the loads of a plan, and its additions between them. Returns the identifiers of the variables that need no
/// further version.
pub(super) async fn send_with_loads<'a>(
    session: &mut Session,
    plan: &Plan,
    source: &Contents,
    values: &'a [ValueEntry],
    keys_file: &Path,
    summary: &mut ImportSummary,
) -> Result<BTreeSet<&'a str>, Failure> {
    let values: BTreeMap<_, _> = values.iter().map(|one| (&one.id.identifier, one)).collect();
    let (mut complete, mut loaded) = (BTreeSet::new(), 0);
    for (&stage, ids) in &plan.additions {
        load_texts(session, &plan.loads[loaded..stage], None, keys_file, summary).await?;
        loaded = stage;
        let entries: Vec<&ValueEntry> =
            ids.iter().filter_map(|id| values.get(&id.identifier).copied()).collect();
        let mut refused = Vec::new();
        for (entry, refusal) in entries.iter().copied().zip(add_all(session, &entries).await?) {
            if let Some(failure) = refusal {
                let id = LocalId::new("variable", &entry.id.identifier);
                summary.refused.push(plan::declared_instead(&id, &LocalId::root(), &failure));
                let owner = source.records[&id].owner.clone();
                refused.push((id, Record::new(owner, LocalId::root())));
            } else if entry.versions.keys().all(|number| *number == 1) {
                summary.values_set += 1;
                complete.insert(entry.id.identifier.as_str());
            }
        }
        load_texts(session, &plan::amend("variables", &refused), None, keys_file, summary).await?;
    }
    load_texts(session, &plan.loads[loaded..], None, keys_file, summary).await?;
    Ok(complete)
}

/// For each variable, the server's refusal if there is one.
async fn add_all(
    session: &mut Session,
    entries: &[&ValueEntry],
) -> Result<Vec<Option<Failure>>, Failure> {
    let mut progress = Progress::new("secrets", entries.len());
    let mut refusals = Vec::with_capacity(entries.len());
    for chunk in entries.chunks(CHUNK_SIZE) {
        session.renew().await?;
        let mut outcomes = stream::iter(chunk).map(|entry| add(session, entry)).buffered(IN_FLIGHT);
        while let Some(outcome) = outcomes.next().await {
            refusals.push(match outcome {
                Ok(()) => None,
                Err(failure) if matches!(failure.exit, Exit::Refused | Exit::NotFound) => {
                    Some(failure)
                }
                Err(failure) => return Err(failure),
            });
            progress.advance(1);
        }
    }
    progress.finish();
    Ok(refusals)
}

/// The oldest value becomes version 1.
async fn add(session: &Session, entry: &ValueEntry) -> Result<(), Failure> {
    let (folder, name) = entry.id.identifier.rsplit_once('/').unwrap_or_default();
    let oldest = entry.versions.values().next().unwrap_or(&entry.value);
    let value = SecretText::from(STANDARD.encode(oldest.as_slice()));
    let change = FolderChange {
        values: Some(BTreeMap::from([(name.to_owned(), value)])),
        base64: true,
        skip_existing: true,
        ..FolderChange::default()
    };
    let body = serde_json::to_vec(&change).context(Exit::Failed, "cannot encode the request")?;
    let [account, folder] = [session.api.account(), folder].map(escape_segment);
    let request = ClientRequest::new(Method::POST, format!("/folders/{account}/{folder}"))
        .body("application/json", Zeroizing::new(body))
        .retry(Retry::WithIdempotencyKey);
    session.api.send(Caller::Token(&session.token), request).await?.success().map(drop)
}
