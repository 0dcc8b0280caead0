//! A PostgreSQL primary and its streaming standby behind one address.
//!
//! The address behaves like a DNS name or a TCP load balancer: a change affects only new connections.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::process::command::HarnessError;
use crate::process::postgres::Postgres;

pub(crate) struct PostgresPair {
    pub(crate) primary: Postgres,
    standby: Postgres,
    /// The shared address.
    pub(crate) address: SocketAddr,
    /// The primary's own port, which changes before that of the address does.
    pub(crate) primary_port: Arc<AtomicU16>,
    /// The port to which the address forwards new connections.
    target: Arc<AtomicU16>,
    _forwarder: JoinSet<()>,
}

impl PostgresPair {
    pub(crate) async fn create(host: IpAddr) -> Result<Self, HarnessError> {
        let [mut primary, mut standby] = Postgres::create_replicas()?;
        primary.start().await?;
        standby.start_as_standby().await?;
        let listener = TcpListener::bind((host, 0)).await?;
        let address = listener.local_addr()?;
        let primary_port = Arc::new(AtomicU16::new(primary.port));
        let target = Arc::new(AtomicU16::new(primary.port));
        let mut forwarder = JoinSet::new();
        forwarder.spawn(forward(listener, Arc::clone(&target)));
        Ok(Self { primary, standby, address, primary_port, target, _forwarder: forwarder })
    }

    /// Swaps the servers' roles without losing a transaction. The address leads to the new standby until
    /// [`Self::move_address`] is called.
    pub(crate) async fn switch_over(&mut self) -> Result<(), HarnessError> {
        // A primary that shuts down sends its remaining log only to standbys that are connected.
        self.primary.wait_for_standby().await?;
        self.primary.shut_down().await?;
        self.standby.promote().await?;
        std::mem::swap(&mut self.primary, &mut self.standby);
        self.primary_port.store(self.primary.port, Ordering::Relaxed);
        self.standby.start_as_standby().await
    }

    /// Forwards new connections to the primary.
    pub(crate) fn move_address(&self) {
        self.target.store(self.primary.port, Ordering::Relaxed);
    }

    pub(crate) async fn stop(mut self) -> Result<(), HarnessError> {
        self.standby.crash().await?;
        self.primary.crash().await
    }
}

async fn forward(listener: TcpListener, target: Arc<AtomicU16>) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        connections.spawn(relay(client, target.load(Ordering::Relaxed)));
        while connections.try_join_next().is_some() {}
    }
}

async fn relay(mut client: TcpStream, port: u16) -> std::io::Result<()> {
    let mut server = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    copy_bidirectional(&mut client, &mut server).await.map(drop)
}
