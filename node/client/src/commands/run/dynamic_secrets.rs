//! Requests dynamic secrets, and renews, replaces and revokes their leases.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use conclave_api_types::leases::Lease;
use conclave_common::exit::{Exit, Failure};
use futures::future::join_all;
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::outage::Outage;
use super::server::Server;
use super::static_secrets::Batch;
use super::values::{Credential, Values};
use crate::api::retry::Retry;
use crate::api::{ClientRequest, escape_segment, parse_response};
use crate::terminal::output::print_note;

const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);
const REVOCATION_TIME_MAX: Duration = Duration::from_secs(10);
/// The server reports remaining times in whole seconds.
const PRECISION: Duration = Duration::from_secs(1);

pub(super) struct DynamicSecrets<'a> {
    server: &'a Server,
    values: &'a watch::Sender<Values>,
    /// The leases that have not been revoked, with their expiry.
    leases: RefCell<BTreeMap<String, Instant>>,
}

/// The validity of one credential.
pub(super) struct Term {
    lease: Option<String>,
    issued: Instant,
    ttl: Duration,
}

#[derive(Deserialize)]
struct Document {
    id: String,
    ttl: u32,
    data: BTreeMap<String, String>,
}

impl<'a> DynamicSecrets<'a> {
    pub(super) fn new(server: &'a Server, values: &'a watch::Sender<Values>) -> Self {
        Self { server, values, leases: RefCell::default() }
    }

    /// Publishes the credential in the result of reading `variable`, or returns `None` if the variable is static.
    pub(super) fn accept(&self, variable: &str, batches: &[Batch]) -> Option<Term> {
        let document =
            batches.first().filter(|batch| batch.etag.is_none())?.values.get(variable)?;
        let Document { id, ttl, data } = serde_json::from_slice(document).ok()?;
        let lease = data.contains_key("username").then_some(id);
        if let Some(lease) = &lease {
            // A renewal whose response was lost may have extended a lease by one TTL.
            self.leases.borrow_mut().retain(|_, expiry| expiry.elapsed() < seconds(ttl));
            self.set_expiry(lease, ttl);
        }
        let fields =
            data.into_iter().map(|(name, value)| (name, value.into_bytes().into())).collect();
        let credential = Credential { lease: lease.clone(), document: document.clone(), fields };
        self.values.send_modify(|values| {
            values.credentials.insert(variable.to_owned(), credential);
        });
        Some(Term { lease, issued: Instant::now(), ttl: seconds(ttl) })
    }

    fn set_expiry(&self, lease: &str, ttl: u32) {
        self.leases.borrow_mut().insert(lease.to_owned(), Instant::now() + seconds(ttl));
    }

    /// Keeps the credential of `variable` valid for as long as possible.
    pub(super) async fn maintain(&self, variable: &str, mut term: Term, replaces: bool) {
        loop {
            let (due, mut is_due) = watch::channel(false);
            let replacement = async {
                is_due.wait_for(|is_due| *is_due).await.ok();
                if replaces {
                    return self.replace(variable).await;
                }
                print_note(format_args!(
                    "conclave: warning: the credentials from {variable} are no longer valid or will \
                     expire soon; use --watch to replace them automatically"
                ));
                std::future::pending().await
            };
            // Renewals continue until the replacement has succeeded.
            let renewals = async {
                match &term.lease {
                    Some(lease) => self.renew_until_lost(lease, &term, &due).await,
                    None => sleep_until(term.issued + usable(term.ttl)).await,
                }
                due.send_replace(true);
                std::future::pending().await
            };
            term = tokio::select! {
                next = replacement => next,
                never = renewals => never,
            };
        }
    }

    async fn replace(&self, variable: &str) -> Term {
        let mut outage = Outage::default();
        loop {
            let batches = Batch::read_all(self.server, &[variable]).await;
            let failure = match batches.map(|batches| self.accept(variable, &batches)) {
                Ok(Some(term)) => return term,
                Ok(None) => Failure::new(Exit::Failed, "the variable is no longer dynamic"),
                Err(failure) => failure,
            };
            sleep(outage.report(&format!("replace the credentials from {variable}"), &failure))
                .await;
        }
    }

    /// Sets `due` when the lease approaches its maximum TTL.
    async fn renew_until_lost(&self, id: &str, term: &Term, due: &watch::Sender<bool>) {
        let mut renew_at = term.issued + term.ttl / 2;
        let mut outage = Outage::default();
        loop {
            let renews = Instant::now() >= renew_at;
            let lease = match self.status(if renews { Method::POST } else { Method::GET }, id).await
            {
                Ok(Some(lease)) if lease.renewable => lease,
                Ok(_) => return,
                Err(failure) => {
                    sleep(outage.report(&format!("renew lease {id}"), &failure)).await;
                    continue;
                }
            };
            outage = Outage::default();
            self.set_expiry(id, lease.ttl);
            let now = Instant::now();
            let halfway = now + seconds(lease.ttl).max(PRECISION) / 2;
            renew_at = if renews { halfway } else { renew_at.min(halfway) };
            if lease.expires_at == lease.max_expires_at {
                renew_at = now + seconds(lease.ttl) + PRECISION;
            }
            let next = renew_at.min(now + LOOKUP_INTERVAL);
            let replace_at = term.issued + usable(now - term.issued + seconds(lease.max_ttl));
            if replace_at <= next {
                sleep_until(replace_at).await;
                due.send_replace(true);
            }
            sleep_until(next).await;
        }
    }

    async fn status(&self, method: Method, lease: &str) -> Result<Option<Lease>, Failure> {
        let response = self.server.send(self.request(method, lease)).await?;
        if response.status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        parse_response(&response.success()?).map(Some)
    }

    pub(super) async fn revoke(&self, lease: &str) {
        let request = self.request(Method::DELETE, lease).query("async", "true");
        let reason = match timeout(REVOCATION_TIME_MAX, self.server.send(request)).await {
            Ok(Ok(response))
                if response.status.is_success() || response.status == StatusCode::NOT_FOUND =>
            {
                self.leases.borrow_mut().remove(lease);
                return;
            }
            Ok(Ok(response)) => response.to_failure().message,
            Ok(Err(failure)) => failure.message,
            Err(_) => "the request timed out".to_owned(),
        };
        print_note(format_args!(
            "conclave: warning: cannot revoke lease {lease}, which may remain valid until it expires: {reason}"
        ));
    }

    pub(super) async fn revoke_all(&self) {
        join_all(self.leases.take().keys().map(|lease| self.revoke(lease))).await;
    }

    fn request(&self, method: Method, lease: &str) -> ClientRequest {
        let path =
            format!("/leases/{}/{}", escape_segment(self.server.account()), escape_segment(lease));
        ClientRequest::new(method, path).retry(Retry::Always)
    }
}

fn seconds(count: u32) -> Duration {
    Duration::from_secs(count.into())
}

/// The part of a lifetime after which a credential is replaced.
fn usable(lifetime: Duration) -> Duration {
    (lifetime.saturating_sub(PRECISION) * 9 / 10).max(PRECISION)
}
