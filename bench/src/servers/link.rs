//! A TCP relay on loopback that delays both directions and counts their bytes.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::try_join;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::unbounded_channel;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::error::BenchError;

/// A running relay, which stops on drop.
pub(crate) struct Link {
    pub(crate) address: SocketAddr,
    /// In each direction.
    pub(crate) delay: Duration,
    bytes: Arc<AtomicU64>,
    _listener: JoinSet<()>,
}

impl Link {
    pub(crate) async fn start(to: SocketAddr, delay: Duration) -> Result<Self, BenchError> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
        let listener = listener.map_err(BenchError::io("cannot listen"))?;
        let address = listener.local_addr().map_err(BenchError::io("cannot listen"))?;
        let (bytes, mut task) = (Arc::new(AtomicU64::new(0)), JoinSet::new());
        let counter = Arc::clone(&bytes);
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((near, _)) = listener.accept().await {
                connections.spawn(relay(near, to, delay, Arc::clone(&counter)));
            }
        });
        Ok(Self { address, delay, bytes, _listener: task })
    }

    /// The bytes that have entered it so far, in both directions.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

async fn relay(
    mut near: TcpStream,
    to: SocketAddr,
    delay: Duration,
    bytes: Arc<AtomicU64>,
) -> io::Result<()> {
    let mut far = TcpStream::connect(to).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let ((from_near, to_near), (from_far, to_far)) = (near.split(), far.split());
    let requests = forward(from_near, to_far, delay, &bytes);
    try_join(requests, forward(from_far, to_near, delay, &bytes)).await.map(drop)
}

/// Keeps reading while earlier bytes wait, so that the delays do not add up.
async fn forward(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    delay: Duration,
    bytes: &AtomicU64,
) -> io::Result<()> {
    let (sender, mut queue) = unbounded_channel::<(Instant, Vec<u8>)>();
    let reading = async move {
        let mut buffer = vec![0; 64 << 10];
        loop {
            let length = from.read(&mut buffer).await?;
            bytes.fetch_add(length as u64, Ordering::Relaxed);
            let due = Instant::now() + delay;
            if length == 0 || sender.send((due, buffer[..length].to_vec())).is_err() {
                return io::Result::Ok(());
            }
        }
    };
    let writing = async move {
        while let Some((due, data)) = queue.recv().await {
            if due > Instant::now() {
                sleep_until(due).await;
            }
            to.write_all(&data).await?;
        }
        to.shutdown().await
    };
    try_join(reading, writing).await.map(drop)
}
