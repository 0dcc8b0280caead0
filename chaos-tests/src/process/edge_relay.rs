//! The link between an edge and the members. It decrypts and records the traffic, and can be cut.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use conclave_server::data_dir::NodeDir;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::ca::CertificateAuthority;
use super::client_tls::client_config;
use super::cluster::Cluster;
use super::command::HarnessError;
use super::edge::EdgeLink;
use super::node::API_PORT;
use super::setup::TLS_NAME;

const SYNC_REQUEST: &[u8] = b"/sync";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkState {
    Up,
    /// Requests arrive, but a connection stalls at its next response until the link is down.
    OneWay,
    /// All connections are closed.
    Down,
}

/// Has one port for each member, and stops on drop.
pub(crate) struct EdgeRelay {
    /// It lists the members from last to first, so that the edge begins with a follower.
    pub(crate) link: EdgeLink,
    shared: Arc<Shared>,
    _listeners: JoinSet<()>,
}

struct Shared {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
    state: watch::Sender<LinkState>,
    /// The bytes of each direction of each connection.
    streams: Mutex<Vec<Vec<u8>>>,
    member_in_use: AtomicUsize,
}

impl EdgeRelay {
    pub(crate) async fn start(cluster: &Cluster) -> Result<Self, HarnessError> {
        let (first, authority) =
            (&cluster.nodes[0].spec, CertificateAuthority::create("relay CA")?);
        let ca_file = first.folder.with_file_name("relay-ca.pem");
        std::fs::write(&ca_file, authority.pem()?)?;
        let shared = Arc::new(Shared {
            acceptor: acceptor(&authority).map_err(|error| HarnessError(error.to_string()))?,
            connector: client_config(&NodeDir::new(&first.data()).root_pem()?)?.into(),
            state: watch::Sender::new(LinkState::Up),
            streams: Mutex::default(),
            member_in_use: AtomicUsize::new(0),
        });
        let (mut urls, mut listeners) = (Vec::new(), JoinSet::new());
        for (position, node) in cluster.nodes.iter().enumerate().rev() {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
            urls.push(format!("https://{}", listener.local_addr()?));
            let member = SocketAddr::new(node.spec.address, API_PORT);
            listeners.spawn(Arc::clone(&shared).listen(listener, position, member));
        }
        Ok(Self { link: EdgeLink { urls, ca_file: Some(ca_file) }, shared, _listeners: listeners })
    }

    pub(crate) fn set(&self, state: LinkState) {
        self.shared.state.send_replace(state);
    }

    /// The position of the member that the edge has last asked for changes.
    pub(crate) fn member_in_use(&self) -> usize {
        self.shared.member_in_use.load(Ordering::Relaxed)
    }

    /// The decrypted traffic so far, in both directions.
    pub(crate) fn traffic(&self) -> Vec<u8> {
        self.shared.streams.lock().unwrap_or_else(PoisonError::into_inner).concat()
    }
}

impl Shared {
    async fn listen(self: Arc<Self>, listener: TcpListener, position: usize, member: SocketAddr) {
        let mut connections = JoinSet::new();
        while let Ok((edge, _)) = listener.accept().await {
            let shared = Arc::clone(&self);
            connections.spawn(async move {
                let mut state = shared.state.subscribe();
                let cut = async { state.wait_for(|now| *now == LinkState::Down).await.is_ok() };
                // After an error, the edge sees a closed connection.
                tokio::select! {
                    biased;
                    _ = cut => {}
                    _ = shared.connect(edge, position, member) => {}
                }
            });
        }
    }

    async fn connect(&self, edge: TcpStream, position: usize, at: SocketAddr) -> io::Result<()> {
        let member = TcpStream::connect(at).await?;
        member.set_nodelay(true)?;
        edge.set_nodelay(true)?;
        let name = ServerName::try_from(TLS_NAME).map_err(io::Error::other)?;
        let (from_member, to_member) = split(self.connector.connect(name, member).await?);
        let (from_edge, to_edge) = split(self.acceptor.accept(edge).await?);
        let requests = self.forward(from_edge, to_member, |bytes| {
            if bytes.windows(SYNC_REQUEST.len()).any(|window| window == SYNC_REQUEST) {
                self.member_in_use.store(position, Ordering::Relaxed);
            }
            true
        });
        let responses =
            self.forward(from_member, to_edge, |_| *self.state.borrow() == LinkState::Up);
        tokio::select! {
            result = requests => result,
            result = responses => result,
        }
    }

    async fn forward(
        &self,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
        passes: impl Fn(&[u8]) -> bool,
    ) -> io::Result<()> {
        let streams = || self.streams.lock().unwrap_or_else(PoisonError::into_inner);
        let number = {
            let mut all = streams();
            all.push(Vec::new());
            all.len() - 1
        };
        let mut buffer = vec![0; 16 << 10];
        loop {
            let length = from.read(&mut buffer).await?;
            if length == 0 {
                return to.shutdown().await;
            }
            let bytes = &buffer[..length];
            streams()[number].extend_from_slice(bytes);
            if !passes(bytes) {
                return std::future::pending().await;
            }
            to.write_all(bytes).await?;
            to.flush().await?;
        }
    }
}

/// It does not offer HTTP/2, whose compressed headers could not be searched.
fn acceptor(authority: &CertificateAuthority) -> Result<TlsAcceptor, Box<dyn std::error::Error>> {
    let files = authority.issue("relay", &["subjectAltName=IP:127.0.0.1"])?;
    let chain = vec![CertificateDer::from_pem_file(&files.certificate)?];
    let config = rustls::ServerConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::from_pem_file(&files.key)?)?;
    Ok(Arc::new(config).into())
}
