//! The state of a QUIC endpoint, shared by those who dial, accept and close its connections.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use quinn::{Connection, ConnectionError, Endpoint, VarInt};

use super::links::Links;
use super::settings::{
    QuicSettings, SPARING_RTT, UNAUTHENTICATED_WINDOW, endpoint_config, transport_config,
};
use super::slot::ConnectionSlot;
use super::socket::PeerSocket;
use crate::transport::identity::Identity;
use crate::transport::interface::PeerServer;
use crate::transport::members::Members;
use crate::transport::peer::{Lane, Peer};
use crate::transport::tls::{Tls, TlsError};
use crate::wire::Versions;

/// Application close codes; a reason text is sent with them.
pub(super) mod code {
    pub(crate) const SHUTDOWN: u32 = 1;
    pub(crate) const REFUSED: u32 = 2;
    /// The peer is not in the member list.
    pub(crate) const REMOVED: u32 = 3;
    pub(crate) const SILENT: u32 = 4;
    /// Only sent by a dialer to an authenticated acceptor.
    pub(crate) const WRONG_DISK: u32 = 5;
}

/// Maximum number of concurrent handshakes; beyond it, clients must first validate their address.
pub(super) const HANDSHAKES_MAX: usize = 256;

/// Why the endpoint could not be created.
#[derive(Debug, thiserror::Error)]
pub enum QuicError {
    /// The address cannot be bound.
    #[error("cannot bind UDP {address}: {source}")]
    Bind {
        /// The address.
        address: SocketAddr,
        /// The system's error.
        source: std::io::Error,
    },
    /// TLS cannot be set up.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// See [`super::Quic`].
pub(super) struct QuicEndpoint {
    pub(super) endpoint: Endpoint,
    pub(super) socket: Arc<PeerSocket>,
    /// Where the endpoint was bound. Connections run there, too, whoever dials them.
    pub(super) runtime: tokio::runtime::Handle,
    pub(super) identity: ArcSwap<Identity>,
    pub(super) client: quinn::ClientConfig,
    pub(super) tls: Tls,
    /// For inquiries: it has no certificate, and accepts any.
    pub(super) inquirer: quinn::ClientConfig,
    pub(super) settings: QuicSettings,
    pub(super) node: OnceLock<ServedNode>,
    pub(super) links: Links,
    pub(super) outgoing: Mutex<HashMap<(Peer, Lane), Arc<ConnectionSlot>>>,
    pub(super) incoming: Mutex<HashMap<usize, (u64, Connection)>>,
}

/// The node that the transport serves; set when it runs.
pub(super) struct ServedNode {
    pub(super) server: Arc<dyn PeerServer>,
    pub(super) members: Arc<Members>,
}

impl QuicEndpoint {
    pub(super) fn bind(
        settings: QuicSettings,
        tls: &Tls,
        identity: Identity,
    ) -> Result<Arc<Self>, QuicError> {
        let mut accepting = transport_config(&settings);
        accepting.receive_window(UNAUTHENTICATED_WINDOW);
        let mut server = tls.server_config(settings.versions)?;
        server.transport_config(Arc::new(accepting));
        server.max_incoming(HANDSHAKES_MAX * 4);
        let mut client = tls.client_config(settings.versions)?;
        client.transport_config(Arc::new(transport_config(&settings)));
        let mut inquiring = transport_config(&settings);
        inquiring.initial_rtt(SPARING_RTT).mtu_discovery_config(None);
        let mut inquirer = tls.inquirer_config(settings.versions)?;
        inquirer.transport_config(Arc::new(inquiring));

        let address = settings.listen;
        let failed = |source| QuicError::Bind { address, source };
        let socket = PeerSocket::bind(address).map_err(failed)?;
        let (config, runtime) =
            (endpoint_config(&settings.reset_secret), Arc::new(quinn::TokioRuntime));
        let endpoint =
            Endpoint::new_with_abstract_socket(config, Some(server), socket.clone(), runtime)
                .map_err(failed)?;
        Ok(Arc::new(Self {
            endpoint,
            socket,
            runtime: tokio::runtime::Handle::current(),
            identity: ArcSwap::from_pointee(identity),
            client,
            tls: tls.clone(),
            inquirer,
            settings,
            node: OnceLock::new(),
            links: Links::default(),
            outgoing: Mutex::default(),
            incoming: Mutex::default(),
        }))
    }

    pub(super) fn outgoing(&self) -> MutexGuard<'_, HashMap<(Peer, Lane), Arc<ConnectionSlot>>> {
        self.outgoing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn incoming(&self) -> MutexGuard<'_, HashMap<usize, (u64, Connection)>> {
        self.incoming.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes all connections, and waits briefly until the close frames are sent, so that peers need not wait
    /// for a timeout.
    pub(super) async fn close(&self, reason: &str) {
        self.endpoint.close(VarInt::from_u32(code::SHUTDOWN), reason.as_bytes());
        let idle = self.endpoint.wait_idle();
        if tokio::time::timeout(Duration::from_millis(500), idle).await.is_err() {
            tracing::debug!("some connections were not closed in time");
        }
    }
}

/// Whether TLS has rejected a certificate or a protocol version, at either end (RFC 9001 section 4.8).
pub(super) fn is_tls_alert(error: &ConnectionError) -> bool {
    error_code(error).is_some_and(|code| (0x100..0x200).contains(&u64::from(code)))
}

fn error_code(error: &ConnectionError) -> Option<quinn::TransportErrorCode> {
    match error {
        ConnectionError::TransportError(error) => Some(error.code),
        ConnectionError::ConnectionClosed(close) => Some(close.error_code),
        ConnectionError::VersionMismatch
        | ConnectionError::ApplicationClosed(_)
        | ConnectionError::Reset
        | ConnectionError::TimedOut
        | ConnectionError::LocallyClosed
        | ConnectionError::CidsExhausted => None,
    }
}

/// Describes a handshake error for operators.
pub(super) fn describe_error(error: &ConnectionError, speaks: Versions) -> String {
    /// TLS alert `no_application_protocol` (RFC 7301 section 3.2).
    const NOTHING_IN_COMMON: u8 = 120;
    if error_code(error) == Some(quinn::TransportErrorCode::crypto(NOTHING_IN_COMMON)) {
        return format!(
            "no common peer protocol version: this node supports {speaks}; upgrade the older node"
        );
    }
    error.to_string()
}
