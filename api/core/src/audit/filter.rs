//! Searches the audit chain with a filter.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

pub use conclave_api_types::audit::{ChainPage, ChainRecord};
pub use conclave_api_types::filters::{AuditFilter, HistoryFilter, RESULTS, is_within};
use conclave_api_types::ids::IdFilter;
use conclave_domain::access::folder;
use conclave_domain::model::audit::AuditRecord;
use conclave_domain::state::State;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::digest::hex;
use conclave_domain::types::id::{AccountName, ResourceId, ResourceKind};
use conclave_storage::StorageError;
use conclave_storage::audit::{AuditChain, AuditQuery, IdField, Order};

use super::stored_record::StoredRecord;

/// Most audit records that one request reads.
pub const PAGE_RECORDS_MAX: usize = 4096;
/// Most bytes of audit records that one request reads.
pub const PAGE_BYTES_MAX: usize = 2 << 20;
/// Most audit records that one request skips without parsing them.
const PAGE_SKIPPED_MAX: usize = 1 << 17;
/// Operations that a filter selects by an everyday word too: the word, and the operation.
const OPERATION_ALIASES: [(&str, &str); 2] = [("read", "fetch"), ("write", "update")];
/// Operations that change nothing and return no secret.
const VIEW_OPERATIONS: [&str; 10] =
    ["access", "check", "generate", "get", "graph", "list", "list-cas", "read", "show", "watch"];

/// The evaluation of an [`AuditFilter`].
pub trait AuditSearch {
    /// Searches the next section of the chain. With an account, only the records that concern it match.
    /// The page ends early if the budget is exhausted.
    ///
    /// # Errors
    /// When the chain cannot be read.
    fn search(
        &self,
        chain: AuditChain<'_>,
        account: Option<&AccountName>,
        budget: Budget<'_>,
    ) -> Result<ChainPage, StorageError>;

    /// If the time range reaches into records that retention has deleted, returns the time of the oldest remaining
    /// record. It is empty if only checkpoints remain.
    ///
    /// # Errors
    /// When the chain cannot be read.
    fn retention_boundary(&self, chain: AuditChain<'_>) -> Result<Option<String>, StorageError>;

    /// The conditions that the index can evaluate.
    fn query(&self) -> AuditQuery<'_>;

    /// The distinct words to search for.
    fn lowercase_words(&self) -> Vec<String>;

    /// Whether a record matches all fields except `from` and `node`. `words` are the [`Self::lowercase_words`].
    fn matches_content(&self, words: &[String], record: &StoredRecord) -> bool;
}

impl AuditSearch for AuditFilter {
    fn search(
        &self,
        chain: AuditChain<'_>,
        account: Option<&AccountName>,
        budget: Budget<'_>,
    ) -> Result<ChainPage, StorageError> {
        let words = self.lowercase_words();
        let (mut records, mut examined, mut bytes) = (Vec::new(), 0, 0);
        let mut sieve = FolderSieve::new(self);
        let visit = |number, record: AuditRecord| {
            if let Some(flow) = sieve.skip(&record.text, budget) {
                return flow;
            }
            examined += 1;
            bytes += record.text.len();
            if matches(self, account, &words, &record) {
                let (node, sequence) = record.origin();
                records.push(ChainRecord {
                    number,
                    node,
                    sequence,
                    hash: hex(&record.hash.0),
                    text: record.text,
                });
            }
            let is_full = examined >= PAGE_RECORDS_MAX || bytes >= PAGE_BYTES_MAX;
            if is_full || budget.check().is_err() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        let remaining =
            chain.search(&self.query(), self.from..u64::MAX, Order::OldestFirst, visit)?.remaining;
        let has_expired = self.from < chain.head.first && self.retention_boundary(chain)?.is_some();
        let has_folder = has_folder([&self.subject, &self.user]);
        Ok(ChainPage {
            has_expired,
            has_folder,
            last: chain.head.last,
            next: remaining.min(),
            records,
        })
    }

    fn retention_boundary(&self, chain: AuditChain<'_>) -> Result<Option<String>, StorageError> {
        if chain.head.first == 1 {
            return Ok(None);
        }
        let mut oldest = None;
        let read = chain.for_each(0, |_, record| {
            oldest = StoredRecord::from_text(&record.text).map(|record| record.at);
            if oldest.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        match read {
            // A later time makes the caller report expired records more often, and never less.
            Err(StorageError::AuditRecordsMissing { last, .. }) => {
                oldest = chain.latest_time(&chain.sealed_segment(last)?)?;
            }
            read => read?,
        }
        Ok((oldest.is_none() || self.since <= oldest).then(|| oldest.unwrap_or_default()))
    }

    fn query(&self) -> AuditQuery<'_> {
        let ids = [(&[IdField::Actor], &self.user), (&[IdField::Subject], &self.subject)];
        AuditQuery {
            since: self.since.as_deref(),
            until: self.until.as_deref(),
            ids: ids
                .into_iter()
                .filter_map(|(fields, id)| Some((&fields[..], id.as_deref()?)))
                // The index has only whole IDs.
                .filter(|(_, id)| IdFilter::new(id).folder().is_none())
                .collect(),
        }
    }

    fn lowercase_words(&self) -> Vec<String> {
        let words = self.words.iter().flat_map(|text| text.split_whitespace());
        Vec::from_iter(words.map(str::to_lowercase).collect::<BTreeSet<_>>())
    }

    fn matches_content(&self, words: &[String], record: &StoredRecord) -> bool {
        let has_words = || {
            let text = format!("{} {}", record.message, record.client_ip).to_lowercase();
            // Preparing the search for a word takes time in proportion to its length.
            words.iter().all(|word| word.len() <= text.len() && text.contains(word))
        };
        let is_by = |user| record.user.as_deref().is_some_and(|id| matches_id(id, user));
        let is_about = |subject| record.subject.iter().any(|(_, id)| matches_id(id, subject));
        let is_operation = |name: &str| {
            name == record.operation || OPERATION_ALIASES.contains(&(name, &record.operation))
        };
        !(self.hide_page_views && is_page_view(record))
            && self.msgid.as_ref().is_none_or(|msgid| *msgid == record.msgid)
            && self.user.as_deref().is_none_or(is_by)
            && self.subject.as_deref().is_none_or(is_about)
            && self.operation.as_deref().is_none_or(is_operation)
            && self.result.as_ref().is_none_or(|result| *result == record.result)
            && self.request.as_ref().is_none_or(|request| *request == record.request_id)
            && is_within(&record.at, self.since.as_deref(), self.until.as_deref())
            && (words.is_empty() || has_words())
    }
}

fn matches(
    filter: &AuditFilter,
    account: Option<&AccountName>,
    words: &[String],
    record: &AuditRecord,
) -> bool {
    if filter.node.is_some_and(|node| node != record.origin().0) {
        return false;
    }
    let Some(record) = StoredRecord::from_text(&record.text) else {
        // Gaps and checkpoints have none of the other fields, and belong to no account.
        let AuditFilter { from, node, hide_page_views, .. } = *filter;
        return account.is_none()
            && *filter == AuditFilter { from, node, hide_page_views, ..AuditFilter::default() };
    };
    account.is_none_or(|account| record.concerns(account)) && filter.matches_content(words, &record)
}

fn is_page_view(record: &StoredRecord) -> bool {
    record.authenticator.as_deref() == Some("console")
        && record.result == "success"
        && VIEW_OPERATIONS.contains(&record.operation.as_str())
}

/// Whether a filter means this ID.
pub fn matches_id(id: &str, filter: &str) -> bool {
    IdFilter::new(filter).matches(id)
}

/// Whether one of these filters selects everything below a folder.
pub fn has_folder(filters: [&Option<String>; 2]) -> bool {
    filters.into_iter().flatten().any(|text| IdFilter::new(text).folder().is_some())
}

/// Adds the slash to a path that names a folder with secrets and nothing else, because the filter would miss them all.
/// Without an account, all accounts are considered.
pub fn widen_to_folder(state: &State, account: Option<&AccountName>, filter: &mut Option<String>) {
    let Some(path) = filter.as_mut().filter(|text| !text.ends_with('/')) else { return };
    let accounts = || {
        let all = state.accounts().map(|(name, _)| name);
        all.filter(move |name| account.is_none_or(|own| own == *name))
    };
    let is_folder = accounts().any(|account| {
        folder::parse_plain(account, path).is_ok_and(|id| state.variables_in(&id).next().is_some())
    });
    let is_resource = accounts().any(|account| {
        let id = |kind| ResourceId::new(account.clone(), kind, path).ok();
        ResourceKind::RECORDS.into_iter().filter_map(id).any(|id| state.resource(&id).is_some())
    });
    if is_folder && !is_resource {
        path.push('/');
    }
}

/// Rules out records by their text. The index cannot find a folder, and parsing every record would take much longer.
pub struct FolderSieve<'a> {
    paths: Vec<&'a str>,
    skipped: usize,
}

impl<'a> FolderSieve<'a> {
    /// For the folders in a filter.
    pub fn new(filter: &'a AuditFilter) -> Self {
        let folders = [&filter.subject, &filter.user].into_iter().flatten();
        let paths = folders.filter_map(|text| IdFilter::new(text).folder());
        // JSON may escape other characters.
        let is_verbatim = |c: char| c.is_ascii_alphanumeric() || "/_-.@".contains(c);
        let paths = paths.map(|path| path.strip_prefix("host/").unwrap_or(path));
        Self { paths: paths.filter(|path| path.chars().all(is_verbatim)).collect(), skipped: 0 }
    }

    /// If a record cannot match, returns whether the search continues. Gaps and checkpoints are never skipped.
    pub fn skip(&mut self, text: &str, budget: Budget<'_>) -> Option<ControlFlow<()>> {
        if self.paths.iter().all(|path| text.contains(path)) || !text.contains("\"subject\":") {
            return None;
        }
        self.skipped += 1;
        let is_over = self.skipped >= PAGE_SKIPPED_MAX || budget.check().is_err();
        Some(if is_over { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_filter_matches_with_or_without_account_and_kind() {
        let id = "acme:variable:app/db/password";
        for partial_id in [id, "variable:app/db/password", "app/db/password"] {
            assert!(matches_id(id, partial_id), "{partial_id}");
        }
        for other in ["password", "db/password", "acme:variable:app", "variable:app/db"] {
            assert!(!matches_id(id, other), "{other}");
        }
        assert!(matches_id("acme:host:app/web", "host/app/web"));
        assert!(!matches_id("acme:group:app/web", "host/app/web"));
    }

    #[test]
    fn time_range_includes_its_start_but_not_its_end() {
        let (at, later) = ("2023-11-14T22:13:20.000Z", "2023-11-14T22:13:20.001Z");
        assert!(is_within(at, Some(at), Some(later)));
        assert!(!is_within(at, None, Some(at)) && !is_within(at, Some(later), None));
    }
}
