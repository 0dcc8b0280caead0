//! Fetches and caches the keys of token issuers, trust bundles and CRLs.
//!
//! A token with an unknown key may be the first one after a key rotation, or a forgery: the keys
//! are fetched again, once for all waiting requests and within a budget. Documents are refreshed in
//! the background while they are in use. After an idle period, a login waits for the refresh, because the
//! issuer may have withdrawn a key meanwhile.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use conclave_api_core::error::ApiError;
use conclave_domain::types::id::ResourceId;
use conclave_outbound::client::{Outage, OutboundClient, OutboundError, Target, parse_ca_certs};
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::attempt::{Denied, StatusError};
use crate::crl;
use crate::jwt_verification::{
    Claims, ExpectedClaims, ExpectedIssuer, KeyChoice, KeySet, UnverifiedToken,
};
use crate::spiffe::{self, TrustBundle};
use crate::variables::Variables;

/// Largest document fetched, in bytes.
const DOCUMENT_BYTES_MAX: usize = 512 << 10;
/// Fetches within [`FETCHES_WINDOW`], for one service.
const FETCHES_MAX: usize = 10;
/// The window of [`FETCHES_MAX`].
const FETCHES_WINDOW: Duration = Duration::from_mins(5);
/// The pause after a failed fetch. It doubles with each further failure.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
/// Longest pause after failed fetches.
const BACKOFF_MAX: Duration = Duration::from_mins(1);
/// Older documents are refreshed in the background when they are used.
const REFRESH_AFTER: Duration = Duration::from_mins(5);
/// Older documents are not used.
const AGE_MAX: Duration = Duration::from_hours(24);
/// Requests that wait for one service's keys.
const WAITERS_MAX: usize = 128;
/// Limit of cached services; beyond it the cache is cleared.
const SERVICES_MAX: usize = 4096;

/// What a URL returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum SourceKind {
    /// A JWK set.
    Jwks,
    /// An OpenID provider, whose configuration names its JWK set.
    OidcProvider,
    /// The bundle of a SPIFFE trust domain: its CA certificates and the keys of its tokens.
    TrustBundle,
    /// CRLs; there may be several URLs, separated by commas.
    Crls,
}

/// Where an issuer's keys or other documents are fetched.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct KeySource {
    pub(crate) uri: String,
    pub(crate) kind: SourceKind,
    /// The CA certificates for the server's certificate; `None` for those of the system.
    pub(crate) authorities: Option<String>,
}

impl KeySource {
    /// The OpenID provider that the variables `provider-uri` and `ca-cert` of a service name.
    pub(crate) fn oidc_provider(variables: &Variables) -> Result<Self, Denied> {
        let invalid = |reason: &dyn std::fmt::Display| {
            Denied::new(format!("CONJ00011E The provider cannot be used: {reason}"))
        };
        let uri = variables.required("provider-uri")?.trim().to_owned();
        Target::parse(&uri).map_err(|error| invalid(&error))?;
        let authorities = variables.non_empty("ca-cert").map(str::to_owned);
        if let Some(pem) = &authorities {
            parse_ca_certs(pem).map_err(|error| invalid(&error))?;
        }
        Ok(Self { uri, kind: SourceKind::OidcProvider, authorities })
    }
}

/// The configuration that an OpenID provider publishes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProviderMetadata {
    /// The provider's name for itself.
    pub(crate) issuer: String,
    /// Where users log in; empty if it is not published.
    pub(crate) authorization_endpoint: String,
    /// Where codes are exchanged for tokens; empty if it is not published.
    pub(crate) token_endpoint: String,
    /// Where an access token is exchanged for the user's claims; empty if it is not published.
    pub(crate) userinfo_endpoint: String,
    jwks_uri: String,
}

/// The cached documents of all services.
pub(crate) struct KeyCache {
    outbound: Arc<OutboundClient>,
    entries: Mutex<HashMap<(ResourceId, SourceKind), Arc<CacheEntry>>>,
}

struct CacheEntry {
    source: KeySource,
    cached: ArcSwapOption<CachedDocument>,
    /// One request fetches, the others wait for its result.
    fetch_lock: tokio::sync::Mutex<()>,
    permits: Semaphore,
    budget: Mutex<FetchBudget>,
}

/// A fetched document, and when it was fetched.
pub(crate) struct CachedDocument {
    document: KeyDocument,
    pub(crate) fetched_at: Instant,
    /// The age at which it is refreshed.
    refresh_after: Duration,
}

/// The content of a document.
#[derive(Default)]
struct KeyDocument {
    keys: Arc<KeySet>,
    /// Only for OpenID providers.
    endpoints: Option<Arc<ProviderMetadata>>,
    /// CA certificates or CRLs, in DER.
    certificates: Vec<Vec<u8>>,
}

impl CachedDocument {
    /// The CA certificates of a trust bundle, or the CRLs, each in DER.
    pub(crate) fn certificates(&self) -> &[Vec<u8>] {
        &self.document.certificates
    }
}

#[derive(Default)]
struct FetchBudget {
    /// When each fetch within the window started.
    started_at: VecDeque<Instant>,
    failures: u32,
    /// The last error, and until when it blocks further fetches.
    last_failure: Option<(Failure, Instant)>,
}

impl KeyCache {
    pub(crate) fn new(outbound: Arc<OutboundClient>) -> Self {
        Self { outbound, entries: Mutex::default() }
    }

    /// The keys of a service's issuer, fetched again if `key_id` is not among them. It may still be
    /// missing.
    pub(crate) async fn keys(
        &self,
        service: &ResourceId,
        source: &KeySource,
        key_id: &str,
    ) -> Result<Arc<KeySet>, Denied> {
        let slot = self.entry(service, source);
        let has_key = |cached: &CachedDocument| cached.document.keys.has(key_id);
        Ok(self.document(&slot, "CONJ00087E", has_key).await?.document.keys.clone())
    }

    /// The configuration of a service's provider.
    pub(crate) async fn provider_metadata(
        &self,
        service: &ResourceId,
        source: &KeySource,
    ) -> Result<Arc<ProviderMetadata>, Denied> {
        let cached = self.cached_document(service, source).await?;
        let endpoints = cached.document.endpoints.clone();
        endpoints.ok_or_else(|| Denied::new("CONJ00011E The key source is not an OpenID provider"))
    }

    /// The cached document of a source, fetched if necessary.
    pub(crate) async fn cached_document(
        &self,
        service: &ResourceId,
        source: &KeySource,
    ) -> Result<Arc<CachedDocument>, Denied> {
        self.document(&self.entry(service, source), "CONJ00011E", |_| true).await
    }

    /// The cached document if it is recent and has what is needed, otherwise a new one, or the cached one
    /// again if there is no new one. `code` begins the reason when there is neither.
    async fn document(
        &self,
        slot: &Arc<CacheEntry>,
        code: &str,
        is_complete: impl Fn(&CachedDocument) -> bool,
    ) -> Result<Arc<CachedDocument>, Denied> {
        let suffices = |cached: &CachedDocument| {
            let is_recent = cached.fetched_at.elapsed() < 2 * cached.refresh_after;
            is_complete(cached) && (is_recent || slot.is_failing())
        };
        let known =
            || slot.cached.load_full().filter(|cached| cached.fetched_at.elapsed() < AGE_MAX);
        if let Some(cached) = known().filter(|cached| suffices(cached)) {
            if cached.is_stale() {
                refresh_in_background(slot.clone(), self.outbound.clone());
            }
            return Ok(cached);
        }
        let came_at = Instant::now();
        let _permit = slot.permits.try_acquire().map_err(|_| overloaded())?;
        let _turn = slot.fetch_lock.lock().await;
        // The request that held the lock before may have fetched it already.
        if let Some(cached) =
            known().filter(|cached| cached.fetched_at >= came_at || suffices(cached))
        {
            return Ok(cached);
        }
        match (slot.fetch(&self.outbound).await, known()) {
            // What is missing may have been published since the last fetch.
            (Err(FetchError::Failed(failure)), Some(cached))
                if failure.outage.is_some() && !is_complete(&cached) =>
            {
                Err(failure.denied(code))
            }
            (Ok(cached), _) | (Err(_), Some(cached)) => Ok(cached),
            (Err(FetchError::Failed(failure)), None) => Err(failure.denied(code)),
            (Err(FetchError::RateLimited), None) => Err(overloaded()),
        }
    }

    /// Fetches a source again, within the budget; `None` if its certificates are the same as
    /// before or it cannot be used. An outage of the source is an error.
    pub(crate) async fn fetch_if_changed(
        &self,
        service: &ResourceId,
        source: &KeySource,
        before: &CachedDocument,
    ) -> Result<Option<Arc<CachedDocument>>, Denied> {
        let slot = self.entry(service, source);
        let _permit = slot.permits.try_acquire().map_err(|_| overloaded())?;
        let _turn = slot.fetch_lock.lock().await;
        let known = slot.cached.load_full().filter(|cached| cached.fetched_at > before.fetched_at);
        let cached = match known {
            Some(cached) => Some(cached),
            None => match slot.fetch(&self.outbound).await {
                Err(FetchError::Failed(failure)) if failure.outage.is_some() => {
                    return Err(failure.denied("CONJ00011E"));
                }
                fetched => fetched.ok(),
            },
        };
        Ok(cached.filter(|cached| cached.certificates() != before.certificates()))
    }

    /// The claims of a token, after checking its signature by the keys of a service's issuer, and
    /// its registered claims.
    pub(crate) async fn verify_token(
        &self,
        service: &ResourceId,
        source: &KeySource,
        token: &str,
        expected: &ExpectedClaims<'_>,
    ) -> Result<Claims, Denied> {
        let unverified = UnverifiedToken::parse(token, KeyChoice::ById)?;
        let keys = self.keys(service, source, &unverified.key_id).await?;
        let claims = unverified.verify(&keys)?;
        if expected.issuer == ExpectedIssuer::Provider {
            let endpoints = self.provider_metadata(service, source).await?;
            ExpectedClaims { issuer: ExpectedIssuer::Named(&endpoints.issuer), ..*expected }
                .check(&claims)?;
        } else {
            expected.check(&claims)?;
        }
        Ok(claims)
    }

    /// As [`KeyCache::check_source`], for the status of a service with an OpenID provider.
    pub(crate) async fn check_provider(
        &self,
        service: &ResourceId,
        source: &KeySource,
    ) -> Result<(), StatusError> {
        let fetched = self.check_source(service, source).await;
        Ok(fetched.map_err(|reason| Denied::new(format!("CONJ00011E {reason}")))?)
    }

    /// Fetches the keys now, even if they are cached, as far as the budget allows.
    pub(crate) async fn check_source(
        &self,
        service: &ResourceId,
        source: &KeySource,
    ) -> Result<(), String> {
        let slot = self.entry(service, source);
        let permit = slot.permits.try_acquire();
        let _permit =
            permit.map_err(|_| "too many requests are waiting for the keys".to_owned())?;
        let _turn = slot.fetch_lock.lock().await;
        match slot.fetch(&self.outbound).await {
            Ok(_held) => Ok(()),
            Err(FetchError::Failed(failure)) => Err(failure.reason),
            Err(FetchError::RateLimited) if slot.cached.load().is_some() => Ok(()),
            Err(FetchError::RateLimited) => {
                Err("the keys were fetched too often; try again in a few minutes".to_owned())
            }
        }
    }

    fn entry(&self, service: &ResourceId, source: &KeySource) -> Arc<CacheEntry> {
        let mut slots = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (service.clone(), source.kind);
        if let Some(slot) = slots.get(&key)
            && slot.source == *source
        {
            return slot.clone();
        }
        if slots.len() >= SERVICES_MAX {
            slots.clear();
        }
        let slot = Arc::new(CacheEntry {
            source: source.clone(),
            cached: ArcSwapOption::empty(),
            fetch_lock: tokio::sync::Mutex::default(),
            permits: Semaphore::new(WAITERS_MAX),
            budget: Mutex::default(),
        });
        slots.insert(key, slot.clone());
        slot
    }
}

fn overloaded() -> Denied {
    let refusal = ApiError::unavailable("too many requests are waiting for keys");
    Denied::with_refusal(refusal, "CONJ00044E Too many requests are waiting for the issuer's keys")
}

/// Why there is no new document.
enum FetchError {
    Failed(Failure),
    RateLimited,
}

/// Why a fetch failed.
#[derive(Clone)]
struct Failure {
    reason: String,
    outage: Option<Outage>,
}

impl Failure {
    fn of_request(reason: String, error: &OutboundError) -> Self {
        Self { reason, outage: error.outage() }
    }

    fn denied(&self, code: &str) -> Denied {
        Denied::new(format!("{code} {}", self.reason)).or_outage(self.outage)
    }
}

/// The server responded, but with an invalid document.
impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self { reason, outage: None }
    }
}

impl CachedDocument {
    fn is_stale(&self) -> bool {
        self.fetched_at.elapsed() > self.refresh_after
    }
}

impl CacheEntry {
    /// Whether the source has just failed, so that logins should not wait for it. An older failure says
    /// nothing about the present.
    fn is_failing(&self) -> bool {
        let budget = self.budget.lock().unwrap_or_else(PoisonError::into_inner);
        budget.last_failure.as_ref().is_some_and(|(_, until)| until.elapsed() < BACKOFF_MAX)
    }

    async fn fetch(&self, outbound: &OutboundClient) -> Result<Arc<CachedDocument>, FetchError> {
        let began = Instant::now();
        self.budget.lock().unwrap_or_else(PoisonError::into_inner).start(began)?;
        let outcome = fetch(outbound, &self.source).await;
        let mut fetches = self.budget.lock().unwrap_or_else(PoisonError::into_inner);
        match outcome {
            Ok((document, fresh)) => {
                let cached =
                    Arc::new(CachedDocument { document, fetched_at: began, refresh_after: fresh });
                self.cached.store(Some(cached.clone()));
                fetches.failures = 0;
                fetches.last_failure = None;
                Ok(cached)
            }
            Err(why) => {
                let pause =
                    BACKOFF_MIN.saturating_mul(1 << fetches.failures.min(8)).min(BACKOFF_MAX);
                fetches.failures += 1;
                fetches.last_failure = Some((why.clone(), Instant::now() + pause));
                tracing::warn!(uri = ?self.source.uri, why = %why.reason, "authn.keys");
                Err(FetchError::Failed(why))
            }
        }
    }
}

impl FetchBudget {
    /// Takes one fetch out of the budget.
    fn start(&mut self, now: Instant) -> Result<(), FetchError> {
        while self.started_at.front().is_some_and(|begun| now - *begun > FETCHES_WINDOW) {
            self.started_at.pop_front();
        }
        let is_spent = self.started_at.len() >= FETCHES_MAX;
        if let Some((failure, until)) = &self.last_failure
            && (now < *until || is_spent)
        {
            return Err(FetchError::Failed(failure.clone()));
        }
        if is_spent {
            return Err(FetchError::RateLimited);
        }
        self.started_at.push_back(now);
        Ok(())
    }
}

/// Fetches a document again, unless another request already does.
fn refresh_in_background(slot: Arc<CacheEntry>, outbound: Arc<OutboundClient>) {
    tokio::spawn(async move {
        let Ok(_turn) = slot.fetch_lock.try_lock() else { return };
        if slot.cached.load_full().is_some_and(|cached| cached.is_stale()) {
            // The result is in the cache, an error in the log.
            let _kept = slot.fetch(&outbound).await;
        }
    });
}

/// Fetches the document of a source. Also returns the age at which to refresh it.
async fn fetch(
    outbound: &OutboundClient,
    source: &KeySource,
) -> Result<(KeyDocument, Duration), Failure> {
    let authorities = source.authorities.as_deref();
    match source.kind {
        SourceKind::Jwks => {
            let keys = fetch_jwks(outbound, &source.uri, authorities).await?;
            Ok((KeyDocument { keys: Arc::new(keys), ..KeyDocument::default() }, REFRESH_AFTER))
        }
        SourceKind::OidcProvider => {
            let endpoints = fetch_provider_metadata(outbound, &source.uri, authorities).await?;
            let keys = Arc::new(fetch_jwks(outbound, &endpoints.jwks_uri, authorities).await?);
            let endpoints = Some(Arc::new(endpoints));
            Ok((KeyDocument { keys, endpoints, ..KeyDocument::default() }, REFRESH_AFTER))
        }
        SourceKind::TrustBundle => {
            let invalid = |reason: &dyn std::fmt::Display| {
                format!("Trust bundle '{}' cannot be used: {reason}", source.uri)
            };
            let text = outbound.get(&source.uri, authorities, DOCUMENT_BYTES_MAX).await;
            let text = text.map_err(|error| Failure::of_request(invalid(&error), &error))?;
            let bundle = spiffe::parse_bundle(&text).map_err(|reason| invalid(&reason))?;
            let TrustBundle { authorities: certificates, keys, refresh } = bundle;
            let document = KeyDocument { keys: Arc::new(keys), certificates, endpoints: None };
            Ok((document, refresh.unwrap_or(REFRESH_AFTER)))
        }
        SourceKind::Crls => {
            let mut certificates = Vec::new();
            let uris: Vec<String> =
                source.uri.split(',').map(|uri| uri.trim().to_owned()).collect();
            for uri in &uris {
                certificates.extend(fetch_crls(outbound, uri).await?);
            }
            Ok((KeyDocument { certificates, ..KeyDocument::default() }, REFRESH_AFTER))
        }
    }
}

async fn fetch_crls(outbound: &OutboundClient, uri: &str) -> Result<Vec<Vec<u8>>, Failure> {
    let about =
        |reason: &dyn std::fmt::Display| format!("The CRL at '{uri}' cannot be fetched: {reason}");
    let list = outbound.get_signed(uri, None, crl::CRL_BYTES_MAX).await;
    let list = list.map_err(|error| Failure::of_request(about(&error), &error))?;
    crl::parse_crls(&list).map_err(|error| about(&error).into())
}

async fn fetch_jwks(
    outbound: &OutboundClient,
    uri: &str,
    authorities: Option<&str>,
) -> Result<KeySet, Failure> {
    let about =
        |reason: &dyn std::fmt::Display| format!("The keys at '{uri}' cannot be fetched: {reason}");
    let document = outbound.get(uri, authorities, DOCUMENT_BYTES_MAX).await;
    let document = document.map_err(|error| Failure::of_request(about(&error), &error))?;
    KeySet::parse(&document).map_err(|error| about(&error).into())
}

/// Fetches the configuration of an OpenID provider. Its issuer must be the URL from policy, except
/// for a slash at the end, which administrators often leave out.
async fn fetch_provider_metadata(
    outbound: &OutboundClient,
    uri: &str,
    authorities: Option<&str>,
) -> Result<ProviderMetadata, Failure> {
    let base = uri.trim().trim_end_matches('/');
    let about =
        |reason: &dyn std::fmt::Display| format!("Provider '{base}' cannot be used: {reason}");
    let address = format!("{base}/.well-known/openid-configuration");
    let document = outbound
        .get(&address, authorities, DOCUMENT_BYTES_MAX)
        .await
        .map_err(|error| Failure::of_request(about(&error), &error))?;
    let document: Value = serde_json::from_slice(&document)
        .map_err(|_| about(&"its discovery document is not valid JSON"))?;
    let text = |name: &str| document.get(name).and_then(Value::as_str);
    let issuer = text("issuer").filter(|issuer| issuer.trim_end_matches('/') == base);
    let issuer =
        issuer.ok_or_else(|| about(&"its discovery document specifies a different issuer"))?;
    let keys = text("jwks_uri").ok_or_else(|| about(&"its discovery document has no jwks_uri"))?;
    let endpoint = |name: &str| text(name).unwrap_or_default().to_owned();
    Ok(ProviderMetadata {
        issuer: issuer.to_owned(),
        authorization_endpoint: endpoint("authorization_endpoint"),
        token_endpoint: endpoint("token_endpoint"),
        userinfo_endpoint: endpoint("userinfo_endpoint"),
        jwks_uri: keys.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_request_for_keys_is_refused_when_too_many_wait() {
        let outbound = OutboundClient::new(Vec::new(), Duration::from_secs(1), None);
        let cache = KeyCache::new(Arc::new(outbound));
        let service: ResourceId = "demo:webservice:conjur/authn-cert/x".parse().unwrap();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let source = KeySource {
            uri: format!("https://{}", listener.local_addr().unwrap()),
            kind: SourceKind::TrustBundle,
            authorities: None,
        };
        let entry = cache.entry(&service, &source);
        let _waiting =
            entry.permits.acquire_many(u32::try_from(WAITERS_MAX).unwrap()).await.unwrap();
        let before = CachedDocument {
            document: KeyDocument::default(),
            fetched_at: Instant::now(),
            refresh_after: REFRESH_AFTER,
        };
        assert!(cache.keys(&service, &source, "k").await.is_err());
        assert!(cache.cached_document(&service, &source).await.is_err());
        assert!(cache.fetch_if_changed(&service, &source, &before).await.is_err());
        assert!(cache.check_source(&service, &source).await.is_err());
        assert!(entry.budget.lock().unwrap().started_at.is_empty(), "something was fetched");
    }

    #[test]
    fn fetches_are_limited_to_10_in_5_minutes() {
        let mut fetches = FetchBudget::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        for number in 0..10 {
            assert!(fetches.start(at(number)).is_ok(), "{number}");
        }
        for seconds in [9, 10, 299, 300] {
            assert!(
                matches!(fetches.start(at(seconds)), Err(FetchError::RateLimited)),
                "{seconds}"
            );
        }
        // Each fetch leaves the window at its own time.
        assert!(fetches.start(at(301)).is_ok());
        assert!(matches!(fetches.start(at(301)), Err(FetchError::RateLimited)));
        assert!(fetches.start(at(302)).is_ok());
    }
}
