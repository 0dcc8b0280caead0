//! Sends a plan, and adds its variables through the folder route, which declares them in no policy.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_api_types::field::SecretText;
use conclave_api_types::folders::FolderChange;
use conclave_common::exit::{Context, Exit, Failure};
use reqwest::Method;
use zeroize::Zeroizing;

use super::contents::{Contents, LocalId, Record};
use super::plan::{self, Plan};
use super::{concurrent, undeclared_roles};
use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, escape_segment};
use crate::commands::import::send::{ImportSummary, load_texts};
use crate::commands::import::values::ValueEntry;
use crate::session::Session;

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
    let stages: BTreeSet<usize> = plan.additions.keys().chain(plan.hosts.keys()).copied().collect();
    for stage in stages {
        load_texts(session, &plan.loads[loaded..stage], None, keys_file, summary).await?;
        loaded = stage;
        if let Some(hosts) = plan.hosts.get(&stage) {
            undeclared_roles::add_hosts(session, hosts, source, keys_file, summary).await?;
        }
        let Some(ids) = plan.additions.get(&stage) else { continue };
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
    undeclared_roles::add_members(session, &plan.members, summary).await?;
    Ok(complete)
}

/// For each variable, the server's refusal if there is one.
async fn add_all(
    session: &mut Session,
    entries: &[&ValueEntry],
) -> Result<Vec<Option<Failure>>, Failure> {
    let mut refusals = Vec::with_capacity(entries.len());
    let send = async |session: &Session, entry: &&ValueEntry| add(session, entry).await;
    concurrent::for_each(session, "secrets", entries, send, |_, result| {
        refusals.push(match result {
            Ok(()) => None,
            Err(failure) if matches!(failure.exit, Exit::Refused | Exit::NotFound) => Some(failure),
            Err(failure) => return Err(failure),
        });
        Ok(())
    })
    .await?;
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
