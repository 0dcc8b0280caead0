//! Gives imported users and hosts the API keys that they have in the source.

use std::collections::BTreeSet;

use conclave_api_types::imports::{ApiKeyImport, ExistingApiKey};
use conclave_common::exit::{Exit, Failure};
use conclave_domain::model::annotation::AUTHN_API_KEY;
use reqwest::Method;
use serde_json::Value;

use super::concurrent;
use super::contents::{Contents, LocalId, Record};
use super::key_file::{KeyEntry, KeyFile};
use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, parse_response};
use crate::commands::import::send::ImportSummary;
use crate::session::Session;

/// What the import does with the keys of the file.
#[derive(Default)]
pub(super) struct KeyPlan<'a> {
    /// The keys that the roles will have, including those that they have already.
    pub(super) entries: Vec<&'a KeyEntry>,
    /// The number of existing roles whose keys would be replaced.
    pub(super) replaced: usize,
    pub(super) roles_without_key: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// The roles whose generated keys nobody should receive.
    pub(super) keys_to_discard: BTreeSet<String>,
}

/// Checks that the source has each role, and accepts its key. Otherwise the import could restore a key that has been
/// rotated since the export, or give a role the key of another one.
pub(super) async fn check_at_source(
    session: &mut Session,
    file: &KeyFile,
    source: &Contents,
) -> Result<(), Failure> {
    let mut testable = Vec::new();
    for entry in &file.entries {
        let Some(record) = source.records.get(&entry.role) else {
            let why = "the source has no such role, or --source-login cannot see it; correct or \
                       remove the line";
            return Err(file.error_at(entry.line, why));
        };
        if record.restricted_to.is_empty()
            && !declines_key(record)
            && entry.role != LocalId::admin()
        {
            testable.push(entry);
        }
    }
    let send = async |session: &Session, entry: &&KeyEntry| {
        session.api.authenticate(&login(&entry.role), &entry.key.0).await
    };
    concurrent::for_each(session, "API keys", &testable, send, |entry, token| match token {
        Err(failure) if failure.exit == Exit::Unauthenticated => {
            let role = &entry.role;
            let why = format!(
                "the source rejects this API key of {role}; export the key again, or remove the line"
            );
            Err(file.error_at(entry.line, why))
        }
        token => token.map(drop),
    })
    .await
}

/// `source` has only the records that are imported.
pub(super) async fn plan<'a>(
    session: &mut Session,
    file: &'a KeyFile,
    source: &Contents,
    target: &Contents,
) -> Result<KeyPlan<'a>, Failure> {
    let caller: Value = parse_response(
        &session.api.call(&session.token, Method::GET, "/whoami", &[], None).await?,
    )?;
    let (mut plan, mut existing) = (KeyPlan::default(), Vec::new());
    for entry in &file.entries {
        let role = &entry.role;
        match source.records.get(role) {
            _ if *role == LocalId::admin() || caller["username"] == login(role) => {
                plan.skip(entry, "admin and the role that runs the import keep their keys");
            }
            None => plan.skip(entry, "the role is not imported"),
            Some(record) if declines_key(record) => {
                plan.skip(entry, &format!("its annotation {AUTHN_API_KEY} is false"));
            }
            Some(_) if target.records.contains_key(role) => existing.push(entry),
            Some(_) => plan.entries.push(entry),
        }
    }
    concurrent::for_each(session, "API keys", &existing, compare, |&entry, result| {
        match result {
            Ok(ApiKeyImport { matches: true, .. }) => plan.entries.push(entry),
            Ok(ApiKeyImport { replaceable: true, .. }) => {
                plan.warnings.push(format!("{} exists here with a different API key", entry.role));
                plan.replaced += 1;
                plan.entries.push(entry);
            }
            Ok(_) => plan.skip(
                entry,
                "its credentials have been changed in Conclave, or the key was imported before",
            ),
            Err(failure) if concurrent::is_refusal(&failure) => plan.skip(entry, &failure.message),
            Err(failure) => return Err(failure),
        }
        Ok(())
    })
    .await?;
    plan.account_for_roles(source, session.api.account());
    Ok(plan)
}

impl KeyPlan<'_> {
    fn skip(&mut self, entry: &KeyEntry, reason: &str) {
        self.warnings.push(format!("the API key of {} is not imported: {reason}", entry.role));
    }

    fn account_for_roles(&mut self, source: &Contents, account: &str) {
        let with_key: BTreeSet<_> = self.entries.iter().map(|entry| &entry.role).collect();
        let mut untested = 0;
        for (id, record) in source.records.iter().filter(|(id, _)| id.has_api_key()) {
            if !with_key.contains(id) {
                self.roles_without_key.push(id.to_string());
            } else if !record.restricted_to.is_empty() {
                untested += 1;
            }
            if with_key.contains(id) || declines_key(record) {
                self.keys_to_discard.insert(id.in_account(account).to_string());
            }
        }
        if untested > 0 {
            self.warnings.push(format!(
                "the source was not asked to confirm the API keys of roles with restricted_to \
                 ({untested} of the keys)"
            ));
        }
    }

    pub(super) async fn send(
        &self,
        session: &mut Session,
        summary: &mut ImportSummary,
    ) -> Result<(), Failure> {
        let send = async |session: &Session, entry: &&KeyEntry| put(session, entry, false).await;
        concurrent::for_each(session, "API keys", &self.entries, send, |entry, result| match result
        {
            Err(failure) if concurrent::is_refusal(&failure) => {
                summary.refused.push(format!("API key of {}: {failure}", entry.role));
                Ok(())
            }
            result => result.map(drop),
        })
        .await
    }

    /// The keys that their roles do not have after the import.
    pub(super) async fn differences(&self, session: &mut Session) -> Result<Vec<String>, Failure> {
        let mut found = Vec::new();
        concurrent::for_each(session, "API keys", &self.entries, compare, |entry, result| {
            match result {
                Ok(ApiKeyImport { matches: true, .. }) => {}
                Err(failure) if !concurrent::is_refusal(&failure) => return Err(failure),
                Ok(_) | Err(_) => found.push(format!("API key of {}", entry.role)),
            }
            Ok(())
        })
        .await?;
        Ok(found)
    }
}

async fn compare(session: &Session, entry: &&KeyEntry) -> Result<ApiKeyImport, Failure> {
    put(session, entry, true).await
}

async fn put(
    session: &Session,
    entry: &KeyEntry,
    is_dry_run: bool,
) -> Result<ApiKeyImport, Failure> {
    let path = format!("/api-keys/{}", entry.role.in_account(session.api.account()).path());
    let request = ClientRequest::new(Method::PUT, path)
        .query_opt("dryRun", is_dry_run.then_some(true))
        .json(&ExistingApiKey { api_key: entry.key.clone() })?
        .retry(Retry::WithIdempotencyKey);
    parse_response(&session.api.send(Caller::Token(&session.token), request).await?.success()?)
}

fn declines_key(record: &Record) -> bool {
    record.annotations.get(AUTHN_API_KEY).is_some_and(|value| value.eq_ignore_ascii_case("false"))
}

fn login(role: &LocalId) -> String {
    if role.kind == "user" && !role.identifier.contains('/') {
        role.identifier.clone()
    } else {
        format!("{}/{}", role.kind, role.identifier)
    }
}
