//! `authn-cert`: logs in with a client certificate. Its SPIFFE id names the role, or the path does
//! and annotations of that role say which certificate it has.
//!
//! Policy says which CAs each service trusts; the TLS listener only checks that the client has the
//! certificate's private key.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::model::annotation::{self, short_name};
use conclave_domain::model::pki::records::CertificateId;
use conclave_domain::types::id::{AccountName, ResourceId, RoleId};
use conclave_domain::types::time::Timestamp;
use conclave_outbound::client::parse_ca_certs;
use conclave_x509::{Certificate, PathError, RevocationLists, TrustStore, file, rustls_chain};
use futures::future::BoxFuture;
use rustls::pki_types::CertificateDer;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::attempt::{
    Attempt, AuthnOutcome, Denied, StatusError, annotations_with_prefix, role_from_login,
};
use super::authenticator::Authenticator;
use super::key_cache::{CachedDocument, KeyCache, KeySource, SourceKind};
use super::variables::Variables;
use super::{crl, spiffe};

const NAME: &str = "authn-cert";
const VARIABLES: [&str; 6] =
    ["ca-cert", "bundle-uri", "crl", "crl-uri", "trust-domain", "identity-path"];
/// The header in which a proxy that ends TLS passes the client certificate, as percent-encoded PEM.
const CERTIFICATE_HEADER: &str = "x-ssl-client-certificate";
const COMMON_NAME: &str = short_name(annotation::CERT_COMMON_NAME);
const DNS_NAME: &str = short_name(annotation::CERT_DNS_NAME);
const SPIFFE_ID: &str = short_name(annotation::CERT_SPIFFE_ID);
const SUBJECT: &str = short_name(annotation::CERT_SUBJECT);
/// Longest certificate chain that is read.
const CHAIN_MAX: usize = 8;
/// Longest reason for a refusal, in characters. It contains names that the client has chosen.
const REASON_CHARS_MAX: usize = 1000;

pub(crate) struct CertAuthenticator {
    key_cache: Arc<KeyCache>,
    /// The last verifier of each service, since large CRLs take long to parse.
    verifiers: Mutex<HashMap<ResourceId, Arc<ClientCertificateVerifier>>>,
}

impl CertAuthenticator {
    pub(crate) fn new(key_cache: Arc<KeyCache>) -> Self {
        Self { key_cache, verifiers: Mutex::default() }
    }
}

impl Authenticator for CertAuthenticator {
    fn name(&self) -> &'static str {
        NAME
    }

    fn authenticate<'a>(
        &'a self,
        call: &'a mut RequestContext,
        attempt: &'a Attempt,
    ) -> BoxFuture<'a, AuthnOutcome> {
        Box::pin(async move { AuthnOutcome::from(self.check(call, attempt).await) })
    }

    fn status<'a>(
        &'a self,
        call: &'a mut RequestContext,
        webservice: &'a ResourceId,
    ) -> BoxFuture<'a, Result<(), StatusError>> {
        Box::pin(self.check_status(call, webservice))
    }
}

/// The configuration of a service, from its variables.
struct CertConfig {
    verifier: Arc<ClientCertificateVerifier>,
    /// The trust bundle as it was last fetched, if the service uses one.
    bundle: Option<Arc<CachedDocument>>,
    trust_domain: Option<String>,
    identity_path: String,
}

/// Verifies certificate chains by trusted CAs and CRLs.
struct ClientCertificateVerifier {
    sources: TrustSources,
    trusted: TrustStore,
    crls: RevocationLists,
}

/// The CAs and CRLs that a verifier is built from.
struct TrustSources {
    authorities: String,
    bundle: Option<Arc<CachedDocument>>,
    crl: Option<String>,
    fetched_crls: Option<Arc<CachedDocument>>,
}

impl TrustSources {
    fn is_same(&self, other: &Self) -> bool {
        let is_same_document =
            |a: &Option<Arc<CachedDocument>>, b: &Option<Arc<CachedDocument>>| match (a, b) {
                (Some(a), Some(b)) => Arc::ptr_eq(a, b) || a.certificates() == b.certificates(),
                (a, b) => a.is_none() && b.is_none(),
            };
        self.authorities == other.authorities
            && self.crl == other.crl
            && is_same_document(&self.bundle, &other.bundle)
            && is_same_document(&self.fetched_crls, &other.fetched_crls)
    }

    /// The variable that the CAs come from.
    fn variable(&self) -> &'static str {
        if self.bundle.is_some() { "bundle-uri" } else { "ca-cert" }
    }

    fn trusted(&self) -> Result<TrustStore, String> {
        let Some(bundle) = &self.bundle else {
            return parse_ca_certs(&self.authorities).map_err(|error| error.to_string());
        };
        let readable =
            bundle.certificates().iter().filter_map(|der| Certificate::from_der(der).ok());
        let authorities: Vec<Certificate> = readable.collect();
        if authorities.is_empty() {
            return Err("the trust bundle has no CA certificate".to_owned());
        }
        Ok(TrustStore::new(&authorities))
    }

    /// The variable that the CRLs come from; `crl` if there are two.
    fn crl_variable(&self) -> &'static str {
        if self.crl.is_some() { "crl" } else { "crl-uri" }
    }

    fn crls(&self) -> Result<RevocationLists, String> {
        let mut lists = match &self.crl {
            Some(text) => crl::parse_crls(text.as_bytes())?,
            None => Vec::new(),
        };
        lists
            .extend(self.fetched_crls.iter().flat_map(|document| document.certificates()).cloned());
        RevocationLists::parse(lists).map_err(|error| error.to_string())
    }

    fn into_verifier(self) -> Result<ClientCertificateVerifier, Denied> {
        let trusted = self.trusted().map_err(|error| unusable(self.variable(), &error))?;
        let crls = self.crls().map_err(|error| unusable(self.crl_variable(), &error))?;
        Ok(ClientCertificateVerifier { sources: self, trusted, crls })
    }
}

fn unusable(variable: &str, reason: &dyn std::fmt::Display) -> Denied {
    Denied::new(format!("CONJ00079E '{variable}' cannot be used: {reason}"))
}

impl ClientCertificateVerifier {
    /// Runs a check on another thread, because verifying a large CRL or a long chain takes a while.
    async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        check: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Result<T, Denied> {
        let verifier = self.clone();
        let outcome = tokio::task::spawn_blocking(move || check(&verifier)).await;
        outcome.map_err(|error| ApiError::Internal(error.to_string()).into())
    }

    /// Verifies a chain, the client's own certificate first, and returns its path to a root. The outer error is
    /// an internal one.
    async fn verify(
        self: &Arc<Self>,
        chain: &Arc<[Certificate]>,
        now: Timestamp,
    ) -> Result<Result<Vec<Certificate>, PathError>, Denied> {
        let chain = chain.clone();
        self.run(move |this| this.trusted.validate_client(&chain[0], &chain[1..], &this.crls, now))
            .await
    }

    /// Names a configured certificate or CRL that causes logins to fail.
    fn check_configuration(&self, now: Timestamp) -> Result<(), Denied> {
        let check = |one| self.trusted.check_for_clients(one, &self.crls, now);
        let results: Vec<_> = self.trusted.certificates().map(check).collect();
        let has_usable = results.iter().any(Result::is_ok);
        // The next CA is added before it is valid, and only its publisher can clean up a bundle.
        let is_harmless = |error: &PathError| {
            has_usable
                && (self.sources.bundle.is_some() || matches!(error, PathError::NotYetValid { .. }))
        };
        let mut errors = results.into_iter().filter_map(Result::err);
        if let Some(error) = errors.find(|error| !is_harmless(error)) {
            let reason = format!("{error}; replace or remove that certificate");
            return Err(unusable(self.sources.variable(), &reason));
        }
        let trusted: Vec<&Certificate> = self.trusted.certificates().collect();
        self.crls.problem(&trusted, now).map_or(Ok(()), |(issuer, problem)| {
            Err(unusable(self.sources.crl_variable(), &format!("for {issuer}, {problem}")))
        })
    }
}

impl CertAuthenticator {
    /// Checks the configuration as a login would. Bundles and CRLs are fetched now, so that a
    /// problem shows before the cached copies expire.
    async fn check_status(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
    ) -> Result<(), StatusError> {
        let variables = Variables::read(call, webservice, &VARIABLES)?;
        for key_source in
            [bundle_source(&variables)?, crl_source(&variables)?].into_iter().flatten()
        {
            self.key_cache.check_provider(webservice, &key_source).await?;
        }
        let (verifier, now) = (self.service(call, webservice).await?.verifier, call.now);
        verifier.run(move |verifier| verifier.check_configuration(now)).await??;
        if verifier.sources.bundle.is_none()
            && let Some(error) =
                find_revoked(call, webservice.account(), verifier.trusted.certificates())?
        {
            let reason = format!("{error}; replace or remove that certificate");
            return Err(unusable("ca-cert", &reason).into());
        }
        Ok(())
    }

    async fn service(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
    ) -> Result<CertConfig, Denied> {
        let variables = Variables::read(call, webservice, &VARIABLES)?;
        let (authorities, bundle) = match bundle_source(&variables)? {
            None => (variables.required("ca-cert")?.to_owned(), None),
            Some(source) => {
                (String::new(), Some(self.key_cache.cached_document(webservice, &source).await?))
            }
        };
        let fetched_revoked = match crl_source(&variables)? {
            None => None,
            Some(source) => Some(self.key_cache.cached_document(webservice, &source).await?),
        };
        let revoked = variables.optional("crl")?.map(str::to_owned);
        let sources = TrustSources {
            authorities,
            bundle: bundle.clone(),
            crl: revoked,
            fetched_crls: fetched_revoked,
        };
        let lock_verifiers = || self.verifiers.lock().unwrap_or_else(PoisonError::into_inner);
        let known = lock_verifiers().get(webservice).cloned();
        let verifier = if let Some(verifier) =
            known.filter(|verifier| verifier.sources.is_same(&sources))
        {
            verifier
        } else {
            // Large CRLs take long to parse.
            let verifier = tokio::task::spawn_blocking(|| sources.into_verifier()).await;
            let verifier = verifier.map_err(|error| ApiError::Internal(error.to_string()))??;
            let verifier = Arc::new(verifier);
            lock_verifiers().insert(webservice.clone(), verifier.clone());
            verifier
        };
        let trust_domain = variables.optional("trust-domain")?.map(|name| name.trim().to_owned());
        let identity_path = variables.optional("identity-path")?.unwrap_or_default();
        let identity_path = identity_path.trim().trim_matches('/').to_owned();
        Ok(CertConfig { verifier, bundle, trust_domain, identity_path })
    }

    async fn check(&self, call: &mut RequestContext, attempt: &Attempt) -> Result<RoleId, Denied> {
        let webservice = attempt.webservice()?;
        let sent = client_certificate_chain(call)?;
        // A configuration error is reported before a missing certificate.
        let mut service = self.service(call, &webservice).await?;
        let Some((leaf, others)) = sent.split_first() else {
            return Err(Denied::new("CONJ00009E The request has no client certificate"));
        };
        let own = Certificate::from_der(leaf).map_err(|_| not_trusted(&"it is malformed"))?;
        let others = others.iter().filter_map(|der| Certificate::from_der(der).ok());
        let chain: Arc<[Certificate]> = std::iter::once(own).chain(others).collect();
        let mut verified = service.verifier.verify(&chain, call.now).await?;
        // An unknown issuer may be a new CA of the trust bundle: fetch the bundle again.
        if matches!(verified, Err(PathError::UnknownIssuer { .. } | PathError::WrongIssuer { .. }))
            && let Some(known) = service.bundle.clone()
            && let Some(source) = bundle_source(&Variables::read(call, &webservice, &VARIABLES)?)?
            && self.key_cache.fetch_if_changed(&webservice, &source, &known).await?.is_some()
        {
            service = self.service(call, &webservice).await?;
            verified = service.verifier.verify(&chain, call.now).await?;
        }
        let path = verified.map_err(|error| not_trusted(&error))?;
        if let Some(error) = find_revoked(call, attempt.account()?, path.iter())? {
            return Err(not_trusted(&error));
        }
        role_from_certificate(call, attempt, &service, leaf)
    }
}

/// Finds a certificate that one of the account's own CAs has revoked. The state says so before any CRL.
fn find_revoked<'a>(
    call: &mut RequestContext,
    account: &AccountName,
    certificates: impl Iterator<Item = &'a Certificate>,
) -> Result<Option<PathError>, Denied> {
    let shown: Vec<_> = certificates.filter_map(|one| Some((one, one.serial()?))).collect();
    Ok(call.with_unauthenticated_view(|view| {
        let cas = view.state.service_cas();
        for (ca, _) in cas.cas_in(account) {
            for (certificate, serial) in &shown {
                let id = CertificateId { ca: ca.clone(), serial: *serial };
                if cas.certificate(&id).is_none_or(|found| found.revocation.is_none()) {
                    continue;
                }
                let der = view.certificate_der(&id);
                let der = der
                    .map_err(|fault| ApiError::Internal(format!("invalid certificate: {fault}")))?;
                let issued = der.and_then(|der| Certificate::from_der(&der).ok());
                if issued.is_some_and(|issued| issued.has_same_content(certificate)) {
                    return Ok(Some(PathError::Revoked { subject: certificate.subject.clone() }));
                }
            }
        }
        Ok(None)
    })?)
}

/// Where the CA certificates of a trust domain are published.
fn bundle_source(variables: &Variables) -> Result<Option<KeySource>, Denied> {
    let uri = variables.optional("bundle-uri")?.map(|uri| uri.trim().to_owned());
    let authorities = variables.non_empty("ca-cert").map(str::to_owned);
    Ok(uri.map(|uri| KeySource { uri, kind: SourceKind::TrustBundle, authorities }))
}

/// Where CRLs are published. They are signed, so the server needs no certificate of the clients'
/// CA.
fn crl_source(variables: &Variables) -> Result<Option<KeySource>, Denied> {
    let uri = variables.optional("crl-uri")?.map(|uri| uri.trim().to_owned());
    Ok(uri.map(|uri| KeySource { uri, kind: SourceKind::Crls, authorities: None }))
}

fn not_trusted(reason: &dyn std::fmt::Display) -> Denied {
    let reason: String = reason.to_string().chars().take(REASON_CHARS_MAX).collect();
    Denied::new(format!("CONJ00015E The client certificate is not trusted: {reason}"))
}

/// The names in a certificate.
#[derive(Debug, Default)]
struct CertificateNames {
    subject: String,
    common_name: Vec<String>,
    dns_name: Vec<String>,
    uri: Vec<String>,
}

/// The role that a verified certificate belongs to.
fn role_from_certificate(
    call: &mut RequestContext,
    attempt: &Attempt,
    service: &CertConfig,
    leaf: &CertificateDer<'_>,
) -> Result<RoleId, Denied> {
    let names =
        parse_names(leaf).ok_or(Denied::new("CONJ00035E The client certificate cannot be read"))?;
    let account = attempt.account()?;
    let service_id = attempt.service.as_deref().unwrap_or_default();
    let Some(login) = attempt.login.as_deref() else {
        let path = spiffe_path(service, &names)?;
        let role = if service.identity_path.is_empty() {
            role_from_login(account, &format!("host/{path}"))?
        } else {
            role_from_login(account, &format!("host/{}/{path}", service.identity_path))?
        };
        // The SPIFFE id is the proof; annotations may require more.
        let required = required_names(call, &role, service_id)?;
        return check_names(&names, &required)
            .map(|()| role.clone())
            .map_err(|denied| denied.for_role(&role));
    };
    let role = role_from_login(account, login)?;
    let required = required_names(call, &role, service_id)?;
    if required.is_empty() {
        let reason =
            "CONJ00099E The role must have at least one annotation that identifies its certificate";
        return Err(Denied::new(reason).for_role(&role));
    }
    check_names(&names, &required).map(|()| role.clone()).map_err(|denied| denied.for_role(&role))
}

/// The certificate names that a role's annotations require at a service. `authn-cert/cn` applies to
/// all services, as in Conjur Enterprise.
fn required_names(
    call: &mut RequestContext,
    role: &RoleId,
    service: &str,
) -> Result<Vec<(String, String)>, Denied> {
    let mut required = annotations_with_prefix(call, role, &format!("{NAME}/{service}/"))?;
    let everywhere = annotations_with_prefix(call, role, annotation::CERT_CN)?.into_iter();
    let of_that_name = everywhere.filter(|(rest, _)| rest.is_empty());
    required.extend(of_that_name.map(|(_, value)| (COMMON_NAME.to_owned(), value)));
    Ok(required)
}

/// The client's certificate chain, from the TLS handshake or from a trusted proxy.
pub(super) fn client_certificate_chain(
    call: &RequestContext,
) -> Result<Vec<CertificateDer<'static>>, Denied> {
    let by_proxy = call.headers.get_all(CERTIFICATE_HEADER).iter().collect::<Vec<_>>();
    if by_proxy.is_empty() {
        return Ok(call.certificates.iter().take(CHAIN_MAX).cloned().collect());
    }
    // Anyone else who could set this header, programs on this machine included, could be any role.
    let settings = call.services.settings();
    let mut proxies = settings.trusted_proxies.iter();
    if !proxies.any(|network| network.contains(&call.peer_ip.to_canonical())) {
        return Err(Denied::new("CONJ00015E The certificate header is not from a trusted proxy"));
    }
    let invalid = || Denied::new("CONJ00035E The certificate in the header cannot be read");
    let [header] = by_proxy[..] else { return Err(invalid()) };
    let pem: Vec<u8> = percent_encoding::percent_decode(header.as_bytes()).collect();
    let mut chain = file::certificates(&pem).map_err(|_| invalid())?;
    chain.truncate(CHAIN_MAX);
    Ok(rustls_chain(&chain))
}

/// The path of the certificate's SPIFFE id, which must be in the service's trust domain.
fn spiffe_path<'a>(service: &CertConfig, names: &'a CertificateNames) -> Result<&'a str, Denied> {
    let refused = |reason: &'static str| Denied::new(reason);
    let domain = service.trust_domain.as_deref().ok_or_else(|| {
        refused("CONJ00098E Set 'trust-domain', or specify the role in the URL path")
    })?;
    // A certificate with a SPIFFE id must have no other URI.
    let [uri] = &names.uri[..] else {
        return Err(refused("CONJ00081E The client certificate must have exactly one SPIFFE ID"));
    };
    spiffe::path_in_trust_domain(uri, domain)
}

/// Checks that a certificate has the names that annotations require.
fn check_names(names: &CertificateNames, required: &[(String, String)]) -> Result<(), Denied> {
    for (name, value) in required {
        let has = |values: &[String]| values.iter().any(|one| one == value);
        let agrees = match name.as_str() {
            SUBJECT => names.subject == *value,
            COMMON_NAME => names.common_name.len() == 1 && has(&names.common_name),
            DNS_NAME => has(&names.dns_name),
            SPIFFE_ID => names.uri.len() == 1 && has(&names.uri),
            _ => {
                let reason = format!("CONJ00069E Annotation '{name}' is not a certificate field");
                return Err(Denied::new(reason));
            }
        };
        if !agrees {
            let reason =
                format!("CONJ00049E The certificate's {name} does not match its annotation");
            return Err(Denied::new(reason));
        }
    }
    Ok(())
}

fn parse_names(leaf: &CertificateDer<'_>) -> Option<CertificateNames> {
    let (rest, certificate) = X509Certificate::from_der(leaf).ok()?;
    if !rest.is_empty() {
        return None;
    }
    let mut certificate_names = CertificateNames {
        subject: certificate.subject().to_string(),
        ..CertificateNames::default()
    };
    for name in certificate.subject().iter_common_name() {
        certificate_names.common_name.push(name.as_str().ok()?.to_owned());
    }
    if let Some(names) = certificate.subject_alternative_name().ok()? {
        for name in &names.value.general_names {
            if let GeneralName::DNSName(name) = name {
                certificate_names.dns_name.push((*name).to_owned());
            } else if let GeneralName::URI(uri) = name {
                certificate_names.uri.push((*uri).to_owned());
            }
        }
    }
    Some(certificate_names)
}
