//! Reads the sync stream of an edge, and discards its rows.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

const TIMEOUT: Duration = Duration::from_secs(30);
/// The length and type of a commit frame. An index and a time follow.
const COMMIT: [u8; 5] = [0, 0, 0, 17, 3];

/// An open stream.
pub struct SyncStream(BufReader<TlsStream<TcpStream>>);

impl SyncStream {
    pub(super) async fn open(mut stream: TlsStream<TcpStream>, request: &[u8]) -> io::Result<Self> {
        stream.write_all(request).await?;
        stream.flush().await?;
        let mut stream = Self(BufReader::new(stream));
        let status = stream.line().await?;
        if !status.starts_with("HTTP/1.1 200") {
            return Err(io::Error::other(status));
        }
        while !stream.line().await?.is_empty() {}
        Ok(stream)
    }

    /// Reads up to the next commit or heartbeat. Each is the end of a chunk.
    pub async fn wait_for_commit(&mut self) -> io::Result<()> {
        let search = async {
            loop {
                let size = usize::from_str_radix(&self.line().await?, 16).ok();
                let size = size.filter(|size| *size > 0);
                let mut chunk = vec![0; size.ok_or(io::ErrorKind::UnexpectedEof)?];
                self.0.read_exact(&mut chunk).await?;
                self.line().await?;
                let last = chunk.last_chunk::<{ COMMIT.len() + 16 }>();
                if last.is_some_and(|frame| frame.starts_with(&COMMIT)) {
                    return io::Result::Ok(());
                }
            }
        };
        tokio::time::timeout(TIMEOUT, search).await?
    }

    /// Empty at the end of the stream.
    async fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.0.read_line(&mut line).await?;
        Ok(line.trim_end().to_owned())
    }
}
