//! `GET /changes?after=CURSOR`: waits until something has changed, and names the topics, so that a client
//! knows what to ask for again. It is a long poll, since proxies buffer event streams. A cursor is good at
//! every node.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use conclave_api_core::audit::StoredRecord;
use conclave_api_core::capacity::Lane;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize::require_cluster_read;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::console::Changes;
use conclave_domain::access::rbac;
use conclave_domain::state::State;
use conclave_domain::types::id::AccountName;
use tokio::time::{Instant, sleep};

const WAIT_SECONDS_MAX: u32 = 25;
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// More new audit records than this count as a change unread.
const RECORDS_READ_MAX: u16 = 256;

/// A number for each topic. It is 0 unless the caller can view something in that topic.
#[derive(Debug, Clone, Copy)]
struct Cursor {
    audit: u64,
    certificates: u64,
    cluster: u64,
    policy: u64,
}

impl Cursor {
    fn parse(text: &str) -> Result<Self, ApiError> {
        let numbers: Option<Vec<u64>> =
            text.split('.').map(|one| u64::from_str_radix(one, 16).ok()).collect();
        let Some(&[audit, certificates, cluster, policy]) = numbers.as_deref() else {
            let text = format!(
                "invalid cursor {text:?} in 'after'; use the cursor from the previous response \
             or omit the parameter"
            );
            return Err(ApiError::InvalidArgument(text));
        };
        Ok(Self { audit, certificates, cluster, policy })
    }

    fn to_text(self) -> String {
        format!("{:x}.{:x}.{:x}.{:x}", self.audit, self.certificates, self.cluster, self.policy)
    }

    fn now(call: &mut RequestContext) -> Result<Self, ApiError> {
        let cluster = call.services.cluster_port().map_or(0, |port| port.revision());
        let settings = call.services.settings();
        call.with_view(|view, caller| {
            let (state, subject, account) = (view.state, caller.as_subject(), &caller.account);
            let reads_audit =
                rbac::is_allowed(state, subject, "read", &rbac::audit_resource(account));
            let reads_cluster =
                require_cluster_read(state, subject, &settings.cluster_accounts).is_ok();
            let sees_account = rbac::sees_anything(state, subject);
            let policy = state.account(account).map_or(0, |account| account.revision.0);
            let policy = policy.max(state.access_requests().last_change(account).0);
            Ok(Self {
                audit: if reads_audit { state.audit_head().last } else { 0 },
                certificates: if sees_account { certificates_revision(state, account) } else { 0 },
                cluster: if reads_cluster { cluster } else { 0 },
                policy: if sees_account { policy } else { 0 },
            })
        })
    }
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let user = call.user();
    let (did, tried) =
        (format!("{user} waited for changes"), format!("{user} failed to wait for changes"));
    call.add_audit_event("audit", "watch", Vec::new(), did, tried);
    let respond = |cursor: Cursor, topics: &[&str]| {
        let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
        ApiResponse::json(&Changes { cursor: cursor.to_text(), topics })
    };
    let seconds = call.number("wait", 0..=WAIT_SECONDS_MAX)?.unwrap_or(WAIT_SECONDS_MAX);
    let Some(mut known) = call.query.non_blank("after").map(Cursor::parse).transpose()? else {
        return Ok(respond(Cursor::now(call)?, &[]));
    };
    let deadline = Instant::now() + Duration::from_secs(seconds.into());
    loop {
        let now = Cursor::now(call)?;
        let changed = [
            ("audit", has_new_records(call, known.audit, now.audit).await?),
            ("certificates", now.certificates != known.certificates),
            ("cluster", now.cluster != known.cluster),
            ("policy", now.policy != known.policy),
        ];
        let topics: Vec<&str> =
            changed.iter().filter(|(_, is)| *is).map(|(topic, _)| *topic).collect();
        if !topics.is_empty()
            || Instant::now() >= deadline
            || call.services.ends_waits()
            || !call.may_wait()
        {
            return Ok(respond(now, &topics));
        }
        known = now;
        call.begin_waiting()?;
        sleep(CHECK_INTERVAL).await;
    }
}

/// Records of reading the trail do not count, or a client that follows it would wake itself.
async fn has_new_records(
    call: &mut RequestContext,
    known: u64,
    last: u64,
) -> Result<bool, ApiError> {
    let count = last.saturating_sub(known);
    if count == 0 || count > RECORDS_READ_MAX.into() {
        return Ok(count > 0);
    }
    let (state, account) = (call.services.state.clone(), call.caller()?.account.clone());
    let is_any_new = call.cancellable_scan(Lane::Watchers, move |_| {
        let records = state
            .audit_records(known + 1, RECORDS_READ_MAX.into(), usize::MAX)
            .map_err(|fault| ApiError::unreadable_chain(&fault))?;
        let mut records =
            records.iter().filter_map(|(_, record)| StoredRecord::from_text(&record.text));
        Ok(records.any(|record| record.msgid != "audit" && record.concerns(&account)))
    });
    is_any_new.await
}

fn certificates_revision(state: &State, account: &AccountName) -> u64 {
    let cas = state.service_cas();
    let mut hasher = DefaultHasher::new();
    for (id, ca) in cas.cas_in(account) {
        (ca.generations_modified.0, ca.failure.is_some(), cas.certificate_counts(id))
            .hash(&mut hasher);
    }
    let failed = cas
        .declarations()
        .filter(|(policy, one)| one.failure.is_some() && policy.account() == account);
    failed.count().hash(&mut hasher);
    hasher.finish()
}
