//! A TCP relay in front of a server on this machine. It counts connections and response bytes, and
//! can cut or stall connections.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

pub(crate) struct TcpRelay {
    pub(crate) port: u16,
    connection_count: Arc<AtomicUsize>,
    response_bytes: Arc<AtomicU64>,
    connections: Arc<Mutex<Vec<AbortHandle>>>,
    stall_count: watch::Sender<u64>,
    _accept_task: JoinSet<()>,
}

impl TcpRelay {
    pub(crate) async fn start(server_port: u16) -> Self {
        Self::with_byte_limit(server_port, u64::MAX).await
    }

    /// A relay that cuts each connection after so many response bytes.
    pub(crate) async fn with_byte_limit(server_port: u16, response_bytes_max: u64) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let connection_count = Arc::new(AtomicUsize::new(0));
        let response_bytes = Arc::new(AtomicU64::new(0));
        let connections: Arc<Mutex<Vec<AbortHandle>>> = Arc::default();
        let (stall_count, stalls) = watch::channel(0);
        let (count, bytes) = (connection_count.clone(), response_bytes.clone());
        let running = connections.clone();
        let mut accept_task = JoinSet::new();
        accept_task.spawn(async move {
            loop {
                let (mut client, _) = listener.accept().await.unwrap();
                count.fetch_add(1, Ordering::SeqCst);
                let mut stalls = stalls.clone();
                let stalls_before = *stalls.borrow_and_update();
                let bytes = bytes.clone();
                let connection = tokio::spawn(async move {
                    let mut server = TcpStream::connect(("127.0.0.1", server_port)).await.unwrap();
                    let stalled =
                        async { stalls.wait_for(|now| *now > stalls_before).await.is_ok() };
                    tokio::select! {
                        () = carry(&mut client, &mut server, &bytes, response_bytes_max) => {}
                        // Both sides stay connected, and hear nothing any more.
                        _stalled = stalled => std::future::pending().await,
                    }
                });
                running.lock().unwrap().push(connection.abort_handle());
            }
        });
        Self {
            port,
            connection_count,
            response_bytes,
            connections,
            stall_count,
            _accept_task: accept_task,
        }
    }

    pub(crate) fn connection_count(&self) -> usize {
        self.connection_count.load(Ordering::SeqCst)
    }

    pub(crate) fn response_bytes(&self) -> u64 {
        self.response_bytes.load(Ordering::SeqCst)
    }

    pub(crate) fn disconnect_all(&self) {
        for connection in self.connections.lock().unwrap().drain(..) {
            connection.abort();
        }
    }

    /// Lets the present connections go silent.
    pub(crate) fn stall_all(&self) {
        self.stall_count.send_modify(|count| *count += 1);
    }
}

/// Carries bytes both ways until one side ends the connection or the limit is reached.
async fn carry(
    client: &mut TcpStream,
    server: &mut TcpStream,
    response_bytes: &AtomicU64,
    response_bytes_max: u64,
) {
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let requests = tokio::io::copy(&mut from_client, &mut to_server);
    let responses = async {
        let mut piece = [0; 64];
        let mut left = response_bytes_max;
        while left > 0 {
            let length = from_server.read(&mut piece).await.unwrap_or(0);
            // Counted first, so that the count includes all that the client has received.
            response_bytes.fetch_add(length as u64, Ordering::SeqCst);
            if length == 0 || to_client.write_all(&piece[..length]).await.is_err() {
                break;
            }
            left = left.saturating_sub(length as u64);
        }
    };
    tokio::select! {
        _ended = requests => {}
        () = responses => {}
    }
}
