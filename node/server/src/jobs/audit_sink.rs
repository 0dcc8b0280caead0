//! Where an audit output writes: syslog over TLS, a file, or standard output.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use conclave_outbound::rehearsal;
use conclave_x509::server_verifier::{NameCheck, config_builder, describe};
use conclave_x509::{ReadError, TrustStore, file, rustls_chain};
use rustls_pki_types::{CertificateDer, ServerName};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::config::{AuditOutput, SyslogConfig, SyslogFraming};

/// How long connecting, closing, or writing [`CHUNK_BYTES`] may take.
const IO_DEADLINE: Duration = Duration::from_secs(10);
/// Also keeps the unsent data in the kernel to tens of kilobytes. By default it grows to megabytes, which would count as
/// delivered before a slow collector has received them.
const CHUNK_BYTES: u16 = 16 << 10;
/// How long sent data may stay unacknowledged by the peer's kernel.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(10);

/// Checks the files that an output needs. Makes no connection.
///
/// # Errors
/// Which file is missing or invalid.
pub fn check_output(output: &AuditOutput) -> io::Result<()> {
    match output {
        AuditOutput::Stdout | AuditOutput::File(_) => Ok(()),
        AuditOutput::Syslog(syslog) => client_config(syslog).map(drop),
    }
}

/// Where the lines are written.
pub(super) enum Sink {
    Stdout,
    /// Opened for each write, so that log rotation can move the file away.
    File(PathBuf),
    Syslog(Box<TlsStream<TcpStream>>, SyslogFraming),
}

impl Sink {
    pub(super) async fn open(output: &AuditOutput) -> io::Result<Self> {
        rehearsal::ensure_inactive("audit outputs").map_err(io::Error::other)?;
        Ok(match output {
            AuditOutput::Stdout => Self::Stdout,
            AuditOutput::File(path) => Self::File(path.clone()),
            AuditOutput::Syslog(syslog) => {
                Self::connect(&syslog.address, client_config(syslog)?, syslog.framing).await?
            }
        })
    }

    pub(super) async fn connect(
        address: &str,
        tls: rustls::ClientConfig,
        framing: SyslogFraming,
    ) -> io::Result<Self> {
        rehearsal::ensure_inactive("audit collectors").map_err(io::Error::other)?;
        let connected = timeout(IO_DEADLINE, connect(address, tls)).await;
        Ok(Self::Syslog(Box::new(connected.map_err(|_late| timed_out("a connection"))??), framing))
    }

    /// Writes to standard output and files have no deadline; at most one is waiting at a time.
    pub(super) async fn write(&mut self, lines: &[String]) -> io::Result<()> {
        match self {
            Self::Stdout => {
                let text = frame(SyslogFraming::Lines, lines);
                let written = tokio::task::spawn_blocking(move || {
                    let mut out = io::stdout().lock();
                    out.write_all(text.as_bytes()).and_then(|()| out.flush())
                });
                written.await.map_err(io::Error::other)?
            }
            Self::File(path) => {
                let mut options = tokio::fs::OpenOptions::new();
                let mut file = options.create(true).append(true).open(path).await?;
                file.write_all(frame(SyslogFraming::Lines, lines).as_bytes()).await?;
                file.flush().await
            }
            Self::Syslog(stream, framing) => {
                for chunk in frame(*framing, lines).as_bytes().chunks(CHUNK_BYTES.into()) {
                    let sent = async {
                        stream.write_all(chunk).await?;
                        stream.flush().await
                    };
                    timeout(IO_DEADLINE, sent).await.map_err(|_late| timed_out("a write"))??;
                }
                Ok(())
            }
        }
    }

    /// Ends a connection. A collector closes its side only after it has read everything.
    pub(super) async fn close(self) -> io::Result<()> {
        let Self::Syslog(mut stream, _) = self else { return Ok(()) };
        let closed = async {
            stream.shutdown().await?;
            match tokio::io::copy(&mut stream, &mut tokio::io::sink()).await {
                // Many collectors close without a TLS alert.
                Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
                Ok(_) | Err(_) => Ok(()),
            }
        };
        timeout(IO_DEADLINE, closed)
            .await
            .map_err(|_late| timed_out("the collector's confirmation"))?
    }

    /// Waits, but returns early with an error if the collector disconnects.
    pub(super) async fn wait(&mut self, time: Duration) -> io::Result<()> {
        let Self::Syslog(stream, _) = self else {
            sleep(time).await;
            return Ok(());
        };
        let mut buffer = [0; 256];
        match timeout(time, stream.read(&mut buffer)).await {
            Err(_elapsed) => Ok(()),
            Ok(Ok(0)) => Err(io::ErrorKind::UnexpectedEof.into()),
            // Collectors do not send anything in this protocol.
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(error),
        }
    }
}

/// The records as a byte stream. No record contains a line break.
fn frame(framing: SyslogFraming, lines: &[String]) -> String {
    match framing {
        SyslogFraming::Lines => lines.iter().flat_map(|line| [line.as_str(), "\n"]).collect(),
        // RFC 5425 section 4.3: each message starts with its length in bytes and a space.
        SyslogFraming::OctetCounting => {
            lines.iter().flat_map(|line| [line.len().to_string(), format!(" {line}")]).collect()
        }
    }
}

/// Certificates and key are read for each connection, so that they can be renewed while the node
/// runs.
fn client_config(syslog: &SyslogConfig) -> io::Result<rustls::ClientConfig> {
    let trusted = TrustStore::new(&read_file(&syslog.ca_file, file::certificates)?);
    let key = read_file(&syslog.key_file, file::private_key)?.to_rustls();
    config_builder(Arc::new(trusted), NameCheck::Strict)
        .map_err(io::Error::other)?
        .with_client_auth_cert(certificates(&syslog.certificate_file)?, key)
        .map_err(io::Error::other)
}

async fn connect(address: &str, config: rustls::ClientConfig) -> io::Result<TlsStream<TcpStream>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let name =
        ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(io::Error::other)?;
    let stream = connect_tcp(address).await?;
    let connected = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
    connected.map_err(|error| io::Error::new(error.kind(), describe(&error)))
}

async fn connect_tcp(address: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let most = u32::try_from(UNACKNOWLEDGED_MAX.as_millis()).map_err(io::Error::other)?;
    rustix::net::sockopt::set_tcp_user_timeout(&stream, most)?;
    SockRef::from(&stream).set_tcp_notsent_lowat(CHUNK_BYTES.into())?;
    Ok(stream)
}

fn certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    Ok(rustls_chain(&read_file(path, file::certificates)?))
}

fn read_file<T>(path: &Path, parse: fn(&[u8]) -> Result<T, ReadError>) -> io::Result<T> {
    let bytes = std::fs::read(path).map(zeroize::Zeroizing::new);
    let parsed = bytes.and_then(|bytes| parse(&bytes).map_err(io::Error::other));
    parsed.map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
}

fn timed_out(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("{what} took longer than {IO_DEADLINE:?}"))
}

#[cfg(test)]
mod tests {
    use conclave_toolbox::outages::{FAULTS, FailingServer, Fault, Protocol};

    use super::*;

    #[test]
    fn frames_are_separated_by_newline_or_octet_count() {
        let lines = ["<86>1 é".to_owned(), "<84>1 b".to_owned()];
        assert_eq!(frame(SyslogFraming::Lines, &lines), "<86>1 é\n<84>1 b\n");
        assert_eq!(frame(SyslogFraming::OctetCounting, &lines), "8 <86>1 é7 <84>1 b");
    }

    #[tokio::test]
    async fn little_is_written_that_the_collector_has_not_received() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        SockRef::from(&listener).set_recv_buffer_size(4096).unwrap();
        let stream = connect_tcp(&listener.local_addr().unwrap().to_string()).await.unwrap();
        stream.writable().await.unwrap();
        let written: usize = std::iter::from_fn(|| stream.try_write(&[0; 4096]).ok()).sum();
        assert!((1..=2 * usize::from(CHUNK_BYTES)).contains(&written), "{written}");
    }

    async fn send_and_wait(output: &AuditOutput) -> io::Result<()> {
        let mut sink = Sink::open(output).await?;
        sink.write(&["record".to_owned()]).await?;
        loop {
            sink.wait(IO_DEADLINE).await?;
        }
    }

    #[tokio::test]
    async fn outage_of_a_collector_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let [certificate, key] = ["cert.pem", "key.pem"].map(|name| directory.path().join(name));
        for fault in FAULTS {
            let server = FailingServer::start(Protocol::Https, fault).unwrap();
            std::fs::write(&certificate, &server.certificate).unwrap();
            std::fs::write(&key, &server.key).unwrap();
            let output = AuditOutput::Syslog(SyslogConfig {
                address: format!("127.0.0.1:{}", server.port),
                ca_file: certificate.clone(),
                certificate_file: certificate.clone(),
                key_file: key.clone(),
                framing: SyslogFraming::Lines,
            });
            if fault == Fault::Silent {
                tokio::time::pause();
            }
            let error = send_and_wait(&output).await.unwrap_err();
            let is_expected = match fault {
                // The server disconnects after its response.
                Fault::Status(_) => error.kind() == io::ErrorKind::UnexpectedEof,
                Fault::WrongName => error.to_string().contains("not valid for name"),
                Fault::Expired => error.to_string().contains("expired"),
                Fault::Closed => error.kind() == io::ErrorKind::ConnectionRefused,
                Fault::Silent => {
                    tokio::time::resume();
                    error.kind() == io::ErrorKind::TimedOut
                }
            };
            assert!(is_expected, "{fault:?}: {error}");
        }
    }
}
