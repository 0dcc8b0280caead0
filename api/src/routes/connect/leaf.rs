//! `GET /v1/agent/connect/ca/leaf/{service}`: the certificate of a service with its key. All nodes give
//! the same one, also when no voter is left, until it ends; it is renewed while clients ask for it.

use std::time::Duration;

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::port::{CaCaller, CaError, IssueOrder, KeySource};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::secret_value::open_leaf_key;
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::model::pki::records::{LeafId, Serial};
use conclave_domain::rules::pki::policy::profile::KeyType;
use conclave_domain::types::time::Timestamp;
use http::StatusCode;
use http::header::{HeaderName, HeaderValue};
use tokio::time::{Instant, timeout_at};

use super::blocking::{Wait, document, random_byte, with_index};
use super::caller::{SERVICE_WRITE, add_event, authorize, bad_request, connect, failed, require};
use crate::connect::leaf::{CurrentLeaf, LeafDocument};
use crate::connect::spiffe::{check_service_name, service_id};

/// Others who wait for the same certificate may have renewed it.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Pause after a renewal failed.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// How often a certificate is issued anew because its root changed meanwhile.
const ATTEMPTS_MAX: usize = 5;
const WAIT_DEFAULT: Duration = Duration::from_mins(10);

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (settings, ca) = connect(call)?;
    let service = call.params.identifier.clone().unwrap_or_default();
    if service.is_empty() || service.contains('/') {
        return Err(failed("URI must be either service, agent, server, or kind"));
    }
    add_event(call, "leaf", &service, "fetched the certificate and private key for");
    check_service_name(&service).map_err(bad_request)?;
    let caller = require(call, "issue", SERVICE_WRITE, &ca, Some(&service))?;
    let wait = Wait::from_query(call, Some(WAIT_DEFAULT), false)?;
    let request = LeafRequest {
        id: LeafId { ca, profile: service },
        caller,
        datacenter: settings.datacenter,
    };
    if wait.index > 0 && call.may_wait() && request.wait_for_change(call, wait).await? {
        // The pipeline calls this handler again, so no key is opened for this response.
        return Ok(ApiResponse::empty(StatusCode::NO_CONTENT));
    }
    let (found, is_new) = request.fetch(call, wait.index > 0).await?;
    let index = found.index;
    let response = with_index(document(call, &found.document), index);
    let cache = HeaderValue::from_static(if is_new { "MISS" } else { "HIT" });
    Ok(response.header(HeaderName::from_static("x-cache"), cache))
}

struct LeafRequest {
    id: LeafId,
    caller: CaCaller,
    datacenter: String,
}

struct FoundLeaf {
    document: LeafDocument,
    index: u64,
}

impl LeafRequest {
    fn current(&self, call: &mut RequestContext) -> Result<Option<CurrentLeaf>, ApiError> {
        call.with_view(|view, _| Ok(CurrentLeaf::find(view, &self.id)))
    }

    /// The certificate at once: the present one, unless a new one is due. Clients that wait renew it
    /// while they do, each at its own time.
    async fn fetch(
        &self,
        call: &mut RequestContext,
        is_watching: bool,
    ) -> Result<(FoundLeaf, bool), ApiError> {
        let mut is_new = false;
        for _ in 0..ATTEMPTS_MAX {
            let now = call.services.clock.now();
            let current = self.current(call)?.filter(|current| current.is_valid(now));
            if let Some(current) = &current
                && (is_watching || now < current.due_at_fetch())
            {
                return Ok((self.open(call, current, now)?, is_new));
            }
            match self.issue(call).await {
                Ok(()) => is_new = true,
                // Somebody else has renewed it, or the root has changed.
                Err(CaError::Rejected(Rejection::Stale { .. })) => call.refresh_view(),
                Err(error) => {
                    // The view may have moved on, and certificate and key must come from the same one.
                    let current = self.current(call)?.filter(|current| current.is_valid(now));
                    let Some(current) = current else { return Err(error.into()) };
                    tracing::warn!(%error, service = self.id.profile, "connect.renewal failed");
                    return Ok((self.open(call, &current, now)?, false));
                }
            }
        }
        Err(failed("the root CA changed repeatedly during the request; try again"))
    }

    /// Waits until the certificate is a newer one than the client has, and renews it when it is due.
    /// Returns whether it had to wait.
    async fn wait_for_change(
        &self,
        call: &mut RequestContext,
        wait: Wait,
    ) -> Result<bool, ApiError> {
        let mut changes = call.services.ca_changes.subscribe();
        let (mut next_try, mut has_waited) = (Instant::now(), false);
        loop {
            let now = call.services.clock.now();
            let is_over = Instant::now() >= wait.until || call.services.ends_waits();
            let current = self.current(call)?.filter(|current| {
                current.is_valid(now)
                    && !wait.is_answered_by(call, current.leaf.modified.0)
                    && !is_over
            });
            let Some(current) = current else { return Ok(has_waited) };
            if call.begin_waiting()? {
                has_waited = true;
                continue;
            }
            let due = current.due_while_waiting(&self.id.profile);
            if now >= due && Instant::now() >= next_try {
                // Of all who wait for this certificate, most find that another one has renewed it.
                tokio::time::sleep(Duration::from_millis(u64::from(random_byte()) * 2)).await;
                let serial = current.leaf.serial;
                let is_same =
                    self.current(call)?.is_some_and(|current| current.leaf.serial == serial);
                if is_same && let Err(error) = self.issue(call).await {
                    tracing::debug!(%error, service = self.id.profile, "connect.renewal failed");
                    next_try = Instant::now() + RETRY_AFTER;
                }
                continue;
            }
            let until_due = u64::try_from(due.0.saturating_sub(now.0)).unwrap_or_default();
            let pause = LOOK_EVERY.min(Duration::from_millis(until_due.max(20)));
            let _woken =
                timeout_at(wait.until.min(Instant::now() + pause), changes.changed()).await;
        }
    }

    async fn issue(&self, call: &mut RequestContext) -> Result<(), CaError> {
        let unavailable = |error: ApiError| CaError::Unavailable(error.reason().into_owned());
        let found = call.with_unauthenticated_view(|view| {
            let cas = view.state.service_cas();
            let domain = cas.ca(&self.id.ca).map(|ca| ca.trust_domain.clone());
            Ok((domain, cas.leaf(&self.id).map(|leaf| leaf.serial)))
        });
        let (domain, replaces): (Option<String>, Option<Serial>) = found.map_err(unavailable)?;
        let domain = domain.ok_or_else(|| {
            let text = "cluster has no CA bootstrapped yet";
            CaError::Failed(text.to_owned())
        })?;
        let LeafId { ca, profile } = self.id.clone();
        let names = vec![SubjectName::Uri(service_id(&domain, &self.datacenter, &profile))];
        let order = IssueOrder {
            replaces,
            ..IssueOrder::of_service(ca, profile, names, KeySource::New(KeyType::EcP256))
        };
        let signer = call.certificate_issuer().await.map_err(unavailable)?;
        let issued = signer.issue(self.caller.clone(), order).await?;
        call.log_index = call.log_index.max(issued.index);
        call.wait_for_index(issued.index).await.map_err(unavailable)
    }

    fn open(
        &self,
        call: &mut RequestContext,
        current: &CurrentLeaf,
        now: Timestamp,
    ) -> Result<FoundLeaf, ApiError> {
        let cipher = call.services.cipher()?;
        let document = call.with_view(|view, caller| {
            let (ca, service) = (&self.id.ca, Some(self.id.profile.as_str()));
            let permit = authorize(view.state, caller, ("issue", SERVICE_WRITE), ca, service)?;
            let key = open_leaf_key(view, &cipher, &permit, &self.id)?;
            current
                .document(view, &key, &self.id, &self.datacenter, now)
                .map_err(ApiError::Internal)
        })?;
        Ok(FoundLeaf { document, index: current.leaf.modified.0 })
    }
}
