//! Reads the names of server-sent events. Headers, chunk sizes and data are skipped as lines without a name.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

const TIMEOUT: Duration = Duration::from_secs(30);

/// An open stream.
pub struct EventStream(Lines<BufReader<TlsStream<TcpStream>>>);

impl EventStream {
    pub(super) async fn open(mut stream: TlsStream<TcpStream>, request: &[u8]) -> io::Result<Self> {
        stream.write_all(request).await?;
        stream.flush().await?;
        let mut lines = BufReader::new(stream).lines();
        let status = lines.next_line().await?.unwrap_or_default();
        if status.starts_with("HTTP/1.1 200") {
            Ok(Self(lines))
        } else {
            Err(io::Error::other(status))
        }
    }

    /// Reads up to the next event with this name.
    pub async fn wait_for(&mut self, name: &str) -> io::Result<()> {
        let search = async {
            while let Some(line) = self.0.next_line().await? {
                if line.strip_prefix("event:").map(str::trim) == Some(name) {
                    return Ok(());
                }
            }
            Err(io::ErrorKind::UnexpectedEof.into())
        };
        tokio::time::timeout(TIMEOUT, search).await?
    }
}
