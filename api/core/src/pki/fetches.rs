//! Who has fetched which declared certificate, and when, read from the audit trail.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, PoisonError};

use conclave_domain::model::site::Promotion;
use conclave_domain::state::{CERTIFICATE_ANNOTATION, State};
use conclave_domain::types::id::{ResourceId, ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;
use conclave_storage::{MissingStatus, StateStore, StorageError, View};

use crate::audit::StoredRecord;
use crate::timeline;
use crate::wire::time::parse_iso8601;

/// Records read from storage at a time, and most of them for one question.
const PAGE: usize = 512;
const READ_MAX: u64 = 1_000_000;
/// The variables of a declared certificate that consumers fetch.
const KEY: &str = "/tls.key";
const CERTIFICATE: &str = "/tls.crt";

/// What the audit trail says about declared certificates, as far as it was read.
#[derive(Default)]
pub struct FetchLog(Mutex<Progress>);

#[derive(Default)]
struct Progress {
    promotion: Option<Promotion>,
    /// The last record that was read.
    position: u64,
    fetches: Arc<Fetches>,
    /// The number of entries at which obsolete ones are removed next.
    prune_at: usize,
}

/// A snapshot of a [`FetchLog`].
#[derive(Clone, Default)]
pub struct Fetches {
    /// When each role has last fetched from each policy.
    last: HashMap<(String, String), Timestamp>,
}

/// Who uses a declared certificate.
#[derive(Debug, Clone)]
pub(crate) struct Consumer {
    pub(crate) role: RoleId,
    /// When it last fetched the certificate or its key.
    pub(crate) fetched_at: Option<Timestamp>,
}

/// The variable with the private key of a declared certificate.
pub(crate) fn key_variable(policy: &ResourceId) -> Option<ResourceId> {
    let identifier = format!("{}{KEY}", policy.identifier());
    ResourceId::new(policy.account().clone(), ResourceKind::Variable, &identifier).ok()
}

impl FetchLog {
    /// Reads the new records of the audit trail and returns a snapshot.
    pub fn update(&self, state: &StateStore) -> Result<Arc<Fetches>, StorageError> {
        let (head, promotion) =
            state.read(|view| (view.state.audit_head(), timeline::promotion(view.state)));
        let mut progress = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if progress.promotion != promotion {
            *progress = Progress { promotion, ..Progress::default() };
        }
        let first = head.last.saturating_sub(READ_MAX).max(head.first);
        let mut next = (progress.position + 1).max(first);
        while next <= head.last {
            let read =
                |view: &View<'_>| view.audit_chain().records_until_missing(next, PAGE, usize::MAX);
            let records = match state.read(read) {
                // They are as unknown as those that have expired.
                Err(StorageError::AuditRecordsMissing { last, status, .. })
                    if status != MissingStatus::Fetching =>
                {
                    next = last + 1;
                    continue;
                }
                records => records?,
            };
            let Some((last, _)) = records.last() else { break };
            next = last + 1;
            for (_, record) in &records {
                if record.text.contains(KEY) || record.text.contains(CERTIFICATE) {
                    Arc::make_mut(&mut progress.fetches).read(&record.text);
                }
            }
        }
        progress.position = head.last.max(progress.position);
        if progress.fetches.last.len() >= progress.prune_at {
            state.read(|view| Arc::make_mut(&mut progress.fetches).prune(view.state));
            progress.prune_at = 2 * progress.fetches.last.len() + PAGE;
        }
        Ok(Arc::clone(&progress.fetches))
    }
}

impl Fetches {
    /// Hosts and users that may read the key of a declared certificate because a policy permits it.
    pub(crate) fn consumers(&self, state: &State, policy: &ResourceId) -> Vec<Consumer> {
        let Some(key) = key_variable(policy) else { return Vec::new() };
        let permissions =
            state.permissions(&key).into_iter().chain(state.inherited_permissions(&key));
        let mut pending: Vec<RoleId> = permissions
            .filter(|(permission, _)| permission.privilege == "execute")
            .map(|(permission, _)| permission.role)
            .collect();
        let (mut seen, mut roles) = (BTreeSet::new(), BTreeSet::new());
        while let Some(role) = pending.pop() {
            if !seen.insert(role.clone()) {
                continue;
            }
            if matches!(role.kind(), ResourceKind::Host | ResourceKind::User) {
                roles.insert(role);
                continue;
            }
            // The owner of a group is no consumer.
            let members = state.members(&role).into_iter().filter(|(key, _)| !key.ownership);
            pending.extend(members.map(|(key, _)| key.member));
        }
        let name = policy.to_string();
        let found = roles.into_iter().map(|role| {
            let fetched_at = self.last.get(&(name.clone(), role.to_string())).copied();
            Consumer { role, fetched_at }
        });
        found.collect()
    }

    /// Forgets roles that are deleted, and variables that are not of a declared certificate.
    fn prune(&mut self, state: &State) {
        self.last.retain(|(policy, role), _| {
            policy
                .parse()
                .is_ok_and(|policy| state.annotation(&policy, CERTIFICATE_ANNOTATION).is_some())
                && role.parse().is_ok_and(|role| state.role(&role).is_some())
        });
    }

    fn read(&mut self, text: &str) {
        let Some(record) = StoredRecord::from_text(text) else { return };
        if record.msgid != "fetch" || record.result != "success" {
            return;
        }
        let (Some(user), Some(at)) = (record.user, parse_iso8601(&record.at)) else { return };
        for (name, value) in record.subject {
            let variable = (name == "resource").then_some(value.as_str());
            let policy = variable
                .and_then(|id| id.strip_suffix(KEY).or_else(|| id.strip_suffix(CERTIFICATE)))
                .map(|id| id.replacen(":variable:", ":policy:", 1));
            if let Some(policy) = policy {
                let last = self.last.entry((policy, user.clone())).or_insert(at);
                *last = (*last).max(at);
            }
        }
    }
}
