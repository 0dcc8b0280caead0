//! Pauses and resumes the jobs that act on other systems, which the source still manages.
//!
//! The annotation that starts a job is imported under another name. A separate flag would be ignored by a leader of an
//! earlier release.

use std::path::Path;

use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::model::annotation;
use conclave_domain::state::ROTATOR_ANNOTATION;
use serde_json::json;

use super::contents::{Contents, LocalId, Record};
use super::{conjur, plan};
use crate::commands::import::send::{ImportSummary, load_texts};
use crate::session::Session;
use crate::terminal::output::OutputFormat;

/// The annotation that starts a job for this kind of record, and its name while the job is paused.
fn annotation_names(id: &LocalId) -> Option<(&'static str, &'static str)> {
    match id.kind.as_str() {
        "variable" => Some((ROTATOR_ANNOTATION, annotation::PAUSED_ROTATOR)),
        "webservice" => Some((annotation::SYNC_SCHEDULE, annotation::PAUSED_SYNC_SCHEDULE)),
        _ => None,
    }
}

/// Pauses the jobs that are not yet active in the target, and returns their records.
pub(super) fn pause(source: &mut Contents, target: &Contents) -> Vec<LocalId> {
    let mut ids = Vec::new();
    for (id, record) in &mut source.records {
        let Some((active, paused)) = annotation_names(id) else { continue };
        if target.records.get(id).is_some_and(|one| one.annotations.contains_key(active)) {
            if source.values.remove(id).is_some() {
                source.not_copied.push(format!(
                    "value of {id}: rotation is active in Conclave, so setting it would start a rotation"
                ));
            }
        } else if let Some(value) = record.annotations.remove(active) {
            record.annotations.insert(paused.to_owned(), value);
            ids.push(id.clone());
        }
    }
    ids
}

/// `conclave migrate --resume-schedules`. An empty selection resumes all jobs.
pub(in crate::commands::import) async fn resume(
    selection: &[String],
    is_check: bool,
    keys_file: &Path,
    output: OutputFormat,
) -> Result<(), Failure> {
    let mut session = Session::open().await?;
    let records = conjur::read_without_values(&mut session).await?.records;
    let records: Vec<_> = records
        .into_iter()
        .filter(|(id, _)| selection.is_empty() || selection.contains(&id.to_string()))
        .filter_map(|(id, record)| resumed(&id, record).map(|record| (id, record)))
        .collect();
    let ids: Vec<_> = records.iter().map(|(id, _)| id.to_string()).collect();
    if let Some(unknown) = selection.iter().find(|id| !ids.contains(id)) {
        let text = format!(
            "{unknown} has no paused schedule; list the paused schedules with `conclave migrate \
             --resume-schedules --check`"
        );
        return Err(Failure::new(Exit::NotFound, text));
    }
    if !is_check {
        let loads = plan::amend("schedules", &records);
        load_texts(&mut session, &loads, None, keys_file, &mut ImportSummary::default()).await?;
    }
    let state = if is_check { "paused" } else { "resumed" };
    output.show(&json!({ state: ids }), || {
        Text::lines(&ids).then(format!("Schedules {state}: {}.", ids.len()))
    })
}

/// The declaration that resumes the job of a record, if it is paused.
fn resumed(id: &LocalId, mut record: Record) -> Option<Record> {
    let (active, paused) = annotation_names(id)?;
    let annotations = [(active.to_owned(), record.annotations.remove(paused)?)].into();
    (!record.annotations.contains_key(active)).then_some(Record { annotations, ..record })
}
