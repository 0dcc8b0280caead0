//! Client of the Kubernetes API: finds the cluster and its credentials, and checks pods.
//!
//! The crate `kube` is not used because it opens its own connections, which would bypass the restrictions of
//! `conclave_outbound`. Only a dozen fields are needed.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::settings::Kubernetes;
use conclave_domain::types::id::ResourceId;
use conclave_outbound::client::{Outage, OutboundClient, OutboundError, Target, parse_ca_certs};
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::io::AsyncReadExt;
use zeroize::Zeroizing;

use super::certificate_request::PodName;
use super::pod_requirements::{NamespaceRequirement, PodRequirements, WorkloadKind};
use crate::attempt::{Denied, StatusError};
use crate::variables::Variables;

const API_URL: &str = "kubernetes/api-url";
const CA_CERT: &str = "kubernetes/ca-cert";
const TOKEN: &str = "kubernetes/service-account-token";
/// The variables that say where the cluster is, for nodes outside of it.
const VARIABLES: [&str; 3] = [API_URL, CA_CERT, TOKEN];
/// Largest response that is read; Kubernetes limits objects to less.
pub(super) const RESPONSE_BYTES_MAX: usize = 2 << 20;
/// Largest file of a service account that is read.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Whether `url` is `own_url`, or a name that the API server has in every cluster.
fn is_own_cluster(url: &str, own_url: &str) -> bool {
    let [url, own_url] =
        [url, own_url].map(|url| url.trim().trim_end_matches('/').trim_end_matches(":443"));
    let suffix = url.strip_prefix("https://kubernetes.default");
    url == own_url || matches!(suffix, Some("" | ".svc" | ".svc.cluster.local"))
}

/// A Kubernetes cluster and the credentials for its API.
pub(super) struct KubernetesClient {
    base_url: String,
    pub(super) authorities: String,
    token: Zeroizing<String>,
    /// Whether this node runs in the cluster, whose API is then never reached through a proxy.
    is_in_cluster: bool,
    /// Whether the service names another server, to which the mounted credentials must not be sent.
    ignores_url: bool,
}

impl KubernetesClient {
    /// Finds the cluster of a service and its credentials. For a node with mounted service account
    /// files, that is its own cluster, which is also the default; otherwise the service's
    /// variables name it. Mounted credentials are never sent to an address from a variable. They
    /// are read each time, since Kubernetes renews the token every hour.
    pub(super) async fn read(
        call: &mut RequestContext,
        webservice: &ResourceId,
    ) -> Result<Self, Denied> {
        let variables = Variables::read(call, webservice, &VARIABLES)?;
        let settings = call.services.settings().kubernetes.clone();
        let Kubernetes { api_url, service_account, .. } = settings;
        let missing_variable = |code: &str, name: &str| {
            Denied::new(format!(
                "{code} Variable '{name}' is not set, and no service account file is available"
            ))
        };
        let mut files = (None, None);
        if api_url.is_some() {
            files.0 = read_optional_file(&service_account.join("token")).await?;
            files.1 = read_optional_file(&service_account.join("ca.crt")).await?;
        }
        let is_mounted = files.0.is_some() || files.1.is_some();
        let other_url = variables
            .non_empty(API_URL)
            .filter(|url| !api_url.as_deref().is_some_and(|own| is_own_cluster(url, own)));
        let ignores_url = is_mounted && other_url.is_some();
        let other_url = other_url.filter(|_| !is_mounted);
        let is_in_cluster = other_url.is_none();
        let own = |name| variables.non_empty(name).map(|text| Zeroizing::new(text.to_owned()));
        let token =
            files.0.or_else(|| own(TOKEN)).ok_or_else(|| missing_variable("CONJ00153E", TOKEN))?;
        let authorities = files
            .1
            .or_else(|| own(CA_CERT))
            .ok_or_else(|| missing_variable("CONJ00043E", CA_CERT))?;
        parse_ca_certs(&authorities).map_err(|error| {
            Denied::new(format!(
                "CONJ00154E The CA certificate of the Kubernetes API cannot be used: {error}"
            ))
        })?;
        let base = other_url.map(str::to_owned).or(api_url);
        let base = base.ok_or_else(|| missing_variable("CONJ00042E", API_URL))?;
        let base = base.trim().trim_end_matches('/').to_owned();
        let authorities = authorities.to_string();
        let cluster = Self { base_url: base, authorities, token, is_in_cluster, ignores_url };
        cluster.target("/api")?;
        cluster.headers()?;
        Ok(cluster)
    }

    /// The URL of an API path.
    pub(super) fn target(&self, path: &str) -> Result<Target, Denied> {
        let target = Target::parse(&format!("{}{path}", self.base_url)).map_err(|error| {
            Denied::new(format!("CONJ00042E The URL of the Kubernetes API cannot be used: {error}"))
        })?;
        Ok(if self.is_in_cluster { target.without_proxy() } else { target })
    }

    /// The `Authorization` header.
    pub(super) fn headers(&self) -> Result<HeaderMap, Denied> {
        let text = Zeroizing::new(format!("Bearer {}", self.token.trim()));
        let mut value = HeaderValue::from_str(&text).map_err(|_| {
            Denied::new("CONJ00153E The token for the Kubernetes API is not a valid header value")
        })?;
        value.set_sensitive(true);
        Ok(HeaderMap::from_iter([(AUTHORIZATION, value)]))
    }

    async fn get(
        &self,
        outbound: &OutboundClient,
        path: &str,
    ) -> Result<Result<Bytes, OutboundError>, Denied> {
        let (target, headers) = (self.target(path)?, self.headers()?);
        let authorities = Some(&*self.authorities);
        Ok(outbound.request(&target, headers, None, authorities, RESPONSE_BYTES_MAX).await)
    }

    /// Fetches one object. The error has the code `not_found_code` if it does not exist.
    async fn get_object<T: DeserializeOwned>(
        &self,
        outbound: &OutboundClient,
        path: &str,
        not_found_code: &str,
    ) -> Result<T, Denied> {
        match self.get(outbound, path).await? {
            Ok(answer) => serde_json::from_slice(&answer).map_err(|_| {
                api_error(&OutboundError::InvalidResponse("its response is not valid"))
            }),
            Err(OutboundError::Status(StatusCode::NOT_FOUND)) => Err(Denied::new(format!(
                "{not_found_code} Not found in the Kubernetes API: {path}"
            ))),
            Err(error) => Err(api_error(&error)),
        }
    }

    /// For status checks only: as in Conjur, logins continue to use this node's own cluster.
    pub(super) fn check_url_is_used(&self) -> Result<(), Denied> {
        if self.ignores_url {
            return Err(Denied::new(format!(
                "Variable '{API_URL}' is ignored because this node uses its mounted service \
                 account with {}; delete the variable, or unmount the service account",
                self.base_url
            )));
        }
        Ok(())
    }

    /// Checks that the cluster responds and accepts the credentials.
    pub(super) async fn check_access(&self, outbound: &OutboundClient) -> Result<(), StatusError> {
        self.check_url_is_used()?;
        match self.get(outbound, "/apis").await? {
            Ok(_list) => Ok(()),
            Err(error) => Err(api_error(&error).into()),
        }
    }

    /// Checks that a pod exists, has not ended, and meets the requirements.
    pub(super) async fn check_pod(
        &self,
        outbound: &OutboundClient,
        name: &PodName,
        required: &PodRequirements,
    ) -> Result<(), Denied> {
        let namespace = &name.namespace;
        // First what needs no request.
        if let NamespaceRequirement::Named(known) = &required.namespace
            && known != namespace
        {
            return Err(Denied::new(format!(
                "CONJ00023E The pod's namespace '{namespace}' is not '{known}'"
            )));
        }
        if required.pod.as_ref().is_some_and(|pod| *pod != name.pod) {
            return Err(Denied::new(format!(
                "CONJ00060E The pod '{}' does not match the host's pod restriction",
                name.pod
            )));
        }
        let pods = format!("/api/v1/namespaces/{namespace}/pods");
        let path = format!("{pods}/{}", name.pod);
        let pod: KubernetesObject = self.get_object(outbound, &path, "CONJ00024E").await?;
        let metadata = &pod.metadata;
        if metadata.name != name.pod || metadata.namespace != *namespace {
            return Err(api_error(&OutboundError::InvalidResponse("it returned a different pod")));
        }
        if matches!(pod.status.phase.as_str(), "Succeeded" | "Failed") {
            let reason = format!("CONJ00024E The pod '{}' has terminated", name.pod);
            return Err(Denied::new(reason));
        }
        if let NamespaceRequirement::Labelled(labels) = &required.namespace {
            let path = format!("/api/v1/namespaces/{namespace}");
            let found: KubernetesObject = self.get_object(outbound, &path, "CONJ00026E").await?;
            let has = |(key, value)| found.metadata.labels.get(key) == Some(value);
            if !labels.iter().map(|(key, value)| (key, value)).all(has) {
                return Err(Denied::new(format!(
                    "CONJ00083E The labels of namespace '{namespace}' do not match the selector"
                )));
            }
        }
        if let Some(account) = &required.service_account {
            if pod.spec.service_account_name != *account {
                return Err(Denied::new(format!(
                    "CONJ00061E The pod '{}' does not use service account '{account}'",
                    name.pod
                )));
            }
            let path = format!("/api/v1/namespaces/{namespace}/serviceaccounts/{account}");
            let _there: KubernetesObject = self.get_object(outbound, &path, "CONJ00026E").await?;
        }
        if let Some((workload, workload_name)) = &required.workload {
            self.check_workload(outbound, &pod, *workload, workload_name).await?;
        }
        let containers = pod.spec.containers.iter().chain(&pod.spec.init_containers);
        if !containers.into_iter().any(|container| container.name == required.container) {
            return Err(Denied::new(format!(
                "CONJ00028E The pod '{}' has no container '{}'",
                name.pod, required.container
            )));
        }
        Ok(())
    }

    /// Checks that a workload created a pod, from owner to owner. Owners are compared by uid, so
    /// that a new object does not count for an old one of the same name.
    async fn check_workload(
        &self,
        outbound: &OutboundClient,
        pod: &KubernetesObject,
        workload: WorkloadKind,
        name: &str,
    ) -> Result<(), Denied> {
        let namespace = &pod.metadata.namespace;
        let (between, kind, last) = match workload {
            WorkloadKind::StatefulSet => (None, "StatefulSet", "/apis/apps/v1 statefulsets"),
            WorkloadKind::Deployment => {
                let intermediate = Some(("ReplicaSet", "/apis/apps/v1 replicasets"));
                (intermediate, "Deployment", "/apis/apps/v1 deployments")
            }
            WorkloadKind::DeploymentConfig => {
                let between = Some(("ReplicationController", "/api/v1 replicationcontrollers"));
                (between, "DeploymentConfig", "/apis/apps.openshift.io/v1 deploymentconfigs")
            }
        };
        let path = |resource: &str, name: &str| {
            let (group, plural) = resource.split_once(' ').unwrap_or_default();
            format!("{group}/namespaces/{namespace}/{plural}/{name}")
        };
        let no_such_owner = |object: &KubernetesObject, kind: &str| {
            Denied::new(format!(
                "CONJ00062E '{}' in namespace '{namespace}' does not belong to a {kind}",
                object.metadata.name
            ))
        };
        let mut object: KubernetesObject = pod.clone();
        if let Some((kind, resource)) = between {
            let owner =
                object.metadata.owner(kind).ok_or_else(|| no_such_owner(&object, kind))?.clone();
            let found: KubernetesObject = self
                .get_object(outbound, &path(resource, &owner.checked_name()?), "CONJ00026E")
                .await?;
            if found.metadata.uid != owner.uid {
                return Err(no_such_owner(&object, kind));
            }
            object = found;
        }
        let owner =
            object.metadata.owner(kind).ok_or_else(|| no_such_owner(&object, kind))?.clone();
        if owner.name != name {
            return Err(Denied::new(format!(
                "CONJ00061E The pod '{}' does not belong to {kind} '{name}'",
                pod.metadata.name
            )));
        }
        let found: KubernetesObject =
            self.get_object(outbound, &path(last, name), "CONJ00026E").await?;
        if found.metadata.uid != owner.uid {
            return Err(no_such_owner(&object, kind));
        }
        Ok(())
    }
}

/// The cluster is unavailable, or does not accept this node's credentials. The client is not at
/// fault.
pub(super) fn api_error(error: &OutboundError) -> Denied {
    let hint = if *error == OutboundError::Status(StatusCode::UNAUTHORIZED) {
        "; check the service account's token"
    } else if *error == OutboundError::Status(StatusCode::FORBIDDEN) {
        "; check the service account's role"
    } else {
        ""
    };
    let reason = format!("The request to the Kubernetes API failed: {error}{hint}");
    blame_cluster(Denied::new(reason), error)
}

/// Reports a failure that is never the client's fault, even if the cluster has refused the request.
pub(super) fn blame_cluster(denied: Denied, error: &OutboundError) -> Denied {
    denied.or_outage(error.outage().or(Some(Outage::Failed)))
}

/// Reads a file that Kubernetes mounts into a pod; `None` if it does not exist.
async fn read_optional_file(path: &Path) -> Result<Option<Zeroizing<String>>, Denied> {
    let unread = |error: std::io::Error| {
        Denied::new(format!("CONJ00153E The file {} cannot be read: {error}", path.display()))
    };
    let opened = match tokio::fs::File::open(path).await {
        Ok(file) => file,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(unread(error)),
    };
    let mut text = Zeroizing::new(String::new());
    opened.take(FILE_BYTES_MAX).read_to_string(&mut text).await.map_err(unread)?;
    Ok((!text.trim().is_empty()).then_some(text))
}

/// The fields that are read, for objects of every kind.
#[derive(Debug, Clone, Deserialize)]
struct KubernetesObject {
    metadata: ObjectMetadata,
    #[serde(default)]
    spec: PodSpec,
    #[serde(default)]
    status: PodStatus,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ObjectMetadata {
    name: String,
    namespace: String,
    uid: String,
    labels: BTreeMap<String, String>,
    owner_references: Vec<OwnerReference>,
}

impl ObjectMetadata {
    /// The owner of this kind that controls the object.
    fn owner(&self, kind: &str) -> Option<&OwnerReference> {
        let mut owners = self.owner_references.iter();
        owners.find(|owner| owner.controller && owner.kind == kind && !owner.uid.is_empty())
    }
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct OwnerReference {
    kind: String,
    name: String,
    uid: String,
    controller: bool,
}

impl OwnerReference {
    /// The name, checked since it becomes part of a path.
    fn checked_name(&self) -> Result<String, Denied> {
        if super::names::is_object_name(&self.name) {
            Ok(self.name.clone())
        } else {
            Err(api_error(&OutboundError::InvalidResponse("it returned an invalid owner name")))
        }
    }
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct PodSpec {
    service_account_name: String,
    containers: Vec<Container>,
    init_containers: Vec<Container>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct Container {
    name: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct PodStatus {
    phase: String,
}
