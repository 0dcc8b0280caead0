//! `authn-k8s`: logs in pods of a Kubernetes cluster.
//!
//! A client in a pod requests a certificate, which is written into that pod, so that only the pod
//! gets it. The client logs in with this certificate. Each time the cluster is asked whether the
//! pod is what the host's annotations require.

mod certificate_authority;
mod certificate_request;
mod client;
mod exec;
mod names;
mod pod_requirements;
pub(crate) mod service_account_token;
pub(super) mod token_review;

use std::sync::Arc;

use conclave_api_core::authenticator_names::webservice;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::model::annotation::{self, short_name};
use conclave_domain::types::id::{AccountName, ResourceId, RoleId};
use conclave_outbound::client::OutboundClient;
use futures::future::BoxFuture;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::attempt::{
    Attempt, AuthnOutcome, Denied, StatusError, annotations_with_prefix, authorize_login,
};
use super::authenticator::Authenticator;
use super::cert::client_certificate_chain;
use super::variables::Variables;
use certificate_authority::PodCertificateAuthority;
use certificate_request::{CertificateRequest, full_common_name, host_from_common_name};
use client::KubernetesClient;
use pod_requirements::PodRequirements;

/// The name of this authenticator.
pub const NAME: &str = "authn-k8s";
const CA_VARIABLES: [&str; 2] = ["ca/cert", "ca/key"];
/// Largest certificate request that is read, in bytes.
const CSR_BYTES_MAX: usize = 16 << 10;
/// Longest dotted prefix of a host's id.
const PREFIX_BYTES_MAX: usize = 1024;
/// The header with the first part of the host's id, with dots for slashes.
const PREFIX_HEADER: &str = "host-id-prefix";
/// Concurrent requests to clusters; further ones get a 503.
const REQUESTS_MAX: usize = 64;

pub(crate) struct K8sAuthenticator {
    outbound: Arc<OutboundClient>,
    permits: Semaphore,
}

/// A valid certificate request, and the host that it names, which may not exist.
pub struct CertificateInjection {
    request: CertificateRequest,
    common_name: String,
    /// The host of the pod.
    pub role: RoleId,
}

impl CertificateInjection {
    /// Reads the request of a pod.
    pub async fn read(call: &mut RequestContext, attempt: &Attempt) -> Result<Self, Denied> {
        let body = call.take_body(CSR_BYTES_MAX).await?;
        let request = CertificateRequest::parse(&body)?;
        let mut prefixes = call.headers.get_all(PREFIX_HEADER).iter();
        let prefix = prefixes.next().map(|value| value.to_str().unwrap_or("?").trim().to_owned());
        let is_valid_length = prefix.as_ref().is_none_or(|prefix| prefix.len() <= PREFIX_BYTES_MAX);
        if prefixes.next().is_some() || !is_valid_length {
            return Err(Denied::new(
                "CONJ00048E The header Host-Id-Prefix is repeated or too long",
            ));
        }
        let service = attempt.service.as_deref().unwrap_or_default();
        let name = full_common_name(prefix.as_deref(), service, &request.common_name);
        let role = host_from_common_name(attempt.account()?, &name)?;
        Ok(Self { request, common_name: name, role })
    }
}

impl Authenticator for K8sAuthenticator {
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

impl K8sAuthenticator {
    pub(crate) fn new(outbound: Arc<OutboundClient>) -> Self {
        Self { outbound, permits: Semaphore::new(REQUESTS_MAX) }
    }

    /// Writes a certificate into the pod that requested it. The service must be enabled.
    pub(crate) async fn inject_certificate(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
        injection: &CertificateInjection,
    ) -> Result<(), Denied> {
        let (role, from) = (&injection.role, call.client_ip);
        call.with_unauthenticated_view(|view| {
            Ok(authorize_login(view.state, role, webservice, Some(from)))
        })??;
        let for_host = |denied: Denied| denied.for_role(role);
        let required = pod_requirements(call, webservice, role)?;
        let variables = Variables::read(call, webservice, &CA_VARIABLES)?;
        let signer =
            PodCertificateAuthority::read(&variables)?.into_signer(&variables, call.now)?;
        drop(variables);
        let _permit = self.acquire_permit()?;
        let cluster = KubernetesClient::read(call, webservice).await?;
        let pod = &injection.request.pod;
        cluster.check_pod(&self.outbound, pod, &required).await.map_err(for_host)?;
        let pem = signer.sign(&injection.request, &injection.common_name).map_err(for_host)?;
        let time_max = call.services.settings().kubernetes.exec_time_max;
        exec::write_certificate(&self.outbound, &cluster, pod, &required.container, &pem, time_max)
            .await
            .map_err(for_host)
    }

    async fn check(&self, call: &mut RequestContext, attempt: &Attempt) -> Result<RoleId, Denied> {
        let webservice = attempt.webservice()?;
        let chain = client_certificate_chain(call)?;
        let leaf =
            chain.first().ok_or(Denied::new("CONJ00029E The request has no client certificate"))?;
        let variables = Variables::read(call, &webservice, &CA_VARIABLES)?;
        let certificate = PodCertificateAuthority::read(&variables)?.verify(leaf, call.now)?;
        drop(variables);
        let account = attempt.account()?;
        let role = host_from_common_name(account, &certificate.common_name)?;
        let login = attempt.login.as_deref().unwrap_or_default();
        if super::attempt::host_from_login(account, login)? != role {
            let reason = "CONJ00031E The client certificate belongs to another host";
            return Err(Denied::new(reason));
        }
        // Check access first: others must not cause requests to the cluster.
        let from = call.client_ip;
        call.with_unauthenticated_view(|view| {
            Ok(authorize_login(view.state, &role, &webservice, Some(from)))
        })??;
        let required = pod_requirements(call, &webservice, &role)?;
        let _permit = self.acquire_permit()?;
        let cluster = KubernetesClient::read(call, &webservice).await?;
        cluster
            .check_pod(&self.outbound, &certificate.pod, &required)
            .await
            .map_err(|denied| denied.for_role(&role))?;
        Ok(role)
    }

    fn acquire_permit(&self) -> Result<SemaphorePermit<'_>, Denied> {
        self.permits.try_acquire().map_err(|_| Denied::overloaded("Kubernetes"))
    }

    /// Checks that the CA can sign and that the cluster responds.
    async fn check_status(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
    ) -> Result<(), StatusError> {
        let variables = Variables::read(call, webservice, &CA_VARIABLES)?;
        drop(PodCertificateAuthority::read(&variables)?.into_signer(&variables, call.now)?);
        drop(variables);
        let cluster = KubernetesClient::read(call, webservice).await?;
        cluster.check_access(&self.outbound).await
    }
}

/// What a host's annotations require of its pod at a service.
fn pod_requirements(
    call: &mut RequestContext,
    webservice: &ResourceId,
    role: &RoleId,
) -> Result<PodRequirements, Denied> {
    let annotations = annotations_with_prefix(call, role, annotation::K8S_PREFIX)?;
    let others = annotations_with_prefix(call, role, annotation::KUBERNETES_PREFIX)?;
    let container =
        others.into_iter().find(|(name, _)| name == short_name(annotation::KUBERNETES_CONTAINER));
    let service = webservice.identifier().rsplit('/').next().unwrap_or_default();
    let container = container.map(|(_, value)| value);
    PodRequirements::from_annotations(&annotations, container, service, role)
        .map_err(|denied| denied.for_role(role))
}

/// The account for a certificate request, whose path names none: the one in the settings, or the
/// only one that has such a service.
pub fn find_account(call: &mut RequestContext, service: &str) -> Result<AccountName, Denied> {
    if let Some(account) = &call.services.settings().kubernetes.account {
        return Ok(account.clone());
    }
    let found: Vec<AccountName> = call.with_unauthenticated_view(|view| {
        let accounts = view.state.accounts().map(|(name, _)| name);
        let has = |name: &&AccountName| {
            webservice(name, NAME, Some(service))
                .is_some_and(|id| view.state.resource(&id).is_some())
        };
        Ok(accounts.filter(has).cloned().collect())
    })?;
    let named = full_service_name(service);
    match &found[..] {
        [account] => Ok(account.clone()),
        [] => Err(Denied::new(format!("CONJ00005E Webservice '{named}' not found"))),
        _ => Err(Denied::new(format!(
            "CONJ00008E Several accounts have a webservice '{named}'; set api.account"
        ))),
    }
}

fn full_service_name(service: &str) -> String {
    conclave_api_core::authenticator_names::full_name(NAME, Some(service))
}
