//! The requests of an edge to the members of its cluster.

use std::mem::take;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use conclave_api::app::CLUSTER_HEADER;
use conclave_api::events::timeline_id;
use conclave_api_core::edge_hub::port::ClusterFacts;
use conclave_api_core::request::consistency::INDEX_HEADER;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::digest::hex;
use conclave_domain::types::id::RoleId;
use conclave_outbound::client::server_call::ServerCall;
use conclave_outbound::client::{KeptConnection, OutboundClient, ResponseBody};
use conclave_storage::seal::{Cipher, Keyring, RootKey};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use zeroize::Zeroizing;

use super::progress::Progress;
use crate::config::{Config, EdgeConfig};

/// Half of it is the time for a connection.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(6);
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(10);
/// A slow link gets one more second for this many bytes of a request.
const BYTES_PER_SECOND_MIN: usize = 16 << 10;
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Why a request has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum LinkError {
    /// A member that has all that the edge has seen does not accept its key.
    #[error("the cluster has refused this edge")]
    Refused,
    /// Another member may do better, or the same one later.
    #[error("{0}")]
    Failed(String),
}

/// The key with which an edge calls members. It follows from the edge's own root key, so no file contains it.
pub(super) fn edge_key(root: &RootKey) -> Result<Zeroizing<String>, Failure> {
    let cipher = Cipher::new(root, &Keyring::generate().context(Exit::Fault, "edge key")?);
    Ok(Zeroizing::new(hex(&*cipher.hmac_tag("edge key", &[]))))
}

pub(super) struct Link {
    client: OutboundClient,
    config: EdgeConfig,
    /// The certificates in `edge.ca_file`.
    other_roots: String,
    path: String,
    cluster: ArcSwap<ClusterFacts>,
    progress: Mutex<Progress>,
    /// Without it, each batch of audit records would take several round trips.
    idle: Mutex<KeptConnection>,
}

impl Link {
    pub(super) fn new(
        config: &Config,
        host: &RoleId,
        cluster: ClusterFacts,
    ) -> Result<Self, Failure> {
        let missing = || {
            Failure::new(
                Exit::Configuration,
                "the section [edge] is missing; add it with cluster_urls",
            )
        };
        let edge = config.edge.clone().ok_or_else(missing)?;
        let other_roots = edge.ca_file.as_ref().map(std::fs::read_to_string).transpose();
        let other_roots =
            other_roots.context(Exit::Configuration, "edge.ca_file")?.unwrap_or_default();
        // The operator has configured the members, so any address is allowed.
        let everywhere = ["0.0.0.0/0", "::/0"].iter().filter_map(|net| net.parse().ok()).collect();
        let proxy = config.api_settings()?.outbound_proxy;
        let [account, id] = [host.account().as_str(), host.identifier()]
            .map(|text| utf8_percent_encode(text, NON_ALPHANUMERIC));
        Ok(Self {
            client: OutboundClient::new(everywhere, CONNECT_TIME_MAX, proxy.as_ref()),
            config: edge,
            other_roots,
            path: format!("/edge/{account}/{id}"),
            cluster: ArcSwap::from_pointee(cluster),
            progress: Mutex::default(),
            idle: Mutex::default(),
        })
    }

    pub(super) fn set_cluster(&self, cluster: ClusterFacts) {
        self.progress().enter(&timeline_id(&cluster.id));
        self.cluster.store(Arc::new(cluster));
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The URL for a caller that has moved on this many times.
    pub(super) fn url(&self, moves: usize) -> String {
        let (cluster, own) = (self.cluster.load(), &self.config.cluster_urls);
        let learned =
            cluster.urls.iter().filter(|url| self.config.discovers_members && !own.contains(url));
        let urls: Vec<_> = own.iter().chain(learned).collect();
        moves.checked_rem(urls.len()).map_or_else(String::new, |at| urls[at].clone())
    }

    /// Sends a request that only a member with the log index `index` answers, unless the cluster has been restored.
    pub(super) async fn open(
        &self,
        request: Request<'_>,
    ) -> Result<Response<ResponseBody>, LinkError> {
        self.open_on(request, &mut KeptConnection::default()).await
    }

    async fn open_on(
        &self,
        request: Request<'_>,
        connection: &mut KeptConnection,
    ) -> Result<Response<ResponseBody>, LinkError> {
        let Request { url, route, key, index, body } = request;
        let failed = |reason: &dyn std::fmt::Display| LinkError::Failed(format!("{url}: {reason}"));
        let cluster = self.cluster.load_full();
        let refusal = self.progress().refusal();
        let (timeline, index) = refusal.unwrap_or_else(|| (timeline_id(&cluster.id), index));
        let header = |text: &str| HeaderValue::from_str(text).map_err(|error| failed(&error));
        let mut authorization = header(&Zeroizing::new(format!("Bearer {key}")))?;
        authorization.set_sensitive(true);
        let media_type =
            if route == "sync" { "application/octet-stream" } else { "application/json" };
        let time_max =
            RESPONSE_TIME_MAX + Duration::from_secs((body.len() / BYTES_PER_SECOND_MIN) as u64);
        let call = ServerCall {
            method: Method::POST,
            url: format!("{}{}/{route}", url.trim_end_matches('/'), self.path),
            headers: HeaderMap::from_iter([
                (AUTHORIZATION, authorization),
                (CONTENT_TYPE, HeaderValue::from_static(media_type)),
                (INDEX_HEADER, index.into()),
                (CLUSTER_HEADER, header(&timeline)?),
            ]),
            body: Bytes::from(body),
            ca_pem: Some([&cluster.roots_pem, "\n", &self.other_roots].concat()),
            client_certificate: None,
            server_name: None,
        };
        let response = timeout(time_max, self.client.open_stream(call, connection)).await;
        let response = response.map_err(|_| failed(&"timed out"))?.map_err(|error| {
            let text = error.to_string();
            failed(&if text.contains("UnknownIssuer") {
                format!("{text} in edge.ca_file")
            } else {
                text
            })
        })?;
        // A load balancer or a firewall can send any status.
        let text = |name| response.headers().get(name).and_then(|value| value.to_str().ok());
        let applied = text(INDEX_HEADER).and_then(|index| index.parse::<u64>().ok());
        let (status, timeline) =
            (response.status(), text(CLUSTER_HEADER).map_or(timeline, str::to_owned));
        if self.progress().has_left(&timeline) {
            Err(failed(
                &"a restore or promotion has replaced the cluster of this member; stop the member",
            ))
        } else if let Some(applied) = applied.filter(|_| status == StatusCode::UNAUTHORIZED) {
            if route == "sync" {
                self.progress().note_refusal(&timeline, applied);
            }
            Err(LinkError::Refused)
        } else if applied.is_some() && status.is_success() {
            if route == "sync" {
                self.progress().note_acceptance();
            }
            Ok(response)
        } else {
            let text = read(response).await.unwrap_or_default();
            Err(failed(&format_args!("status {status} {:.300}", String::from_utf8_lossy(&text))))
        }
    }

    /// As [`Self::open`], for a route that returns JSON.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        request: Request<'_>,
    ) -> Result<T, LinkError> {
        let failed = LinkError::Failed(format!("{}: the response is incomplete", request.url));
        let idle = || self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let mut connection = take(&mut *idle());
        let body = read(self.open_on(request, &mut connection).await?).await;
        let response = body.and_then(|body| serde_json::from_slice(&body).ok()).ok_or(failed)?;
        *idle() = connection;
        Ok(response)
    }
}

pub(super) struct Request<'a> {
    pub(super) url: String,
    pub(super) route: &'static str,
    pub(super) key: &'a str,
    pub(super) index: u64,
    pub(super) body: Vec<u8>,
}

async fn read(response: Response<ResponseBody>) -> Option<Zeroizing<Vec<u8>>> {
    let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect();
    Some(Zeroizing::new(timeout(RESPONSE_TIME_MAX, body).await.ok()?.ok()?.to_bytes().into()))
}
