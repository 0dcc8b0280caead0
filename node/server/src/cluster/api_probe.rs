//! Asks a member whose peer port is silent for its readiness over HTTPS. A sealed node has no key with which to prove its
//! identity, so the response is not authenticated, and is only ever shown to the operator.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_types::status::Readiness;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

const STEP_MAX: Duration = Duration::from_secs(2);
const RESPONSE_BYTES_MAX: u64 = 4096;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ApiProbe {
    /// The machine has refused the connection.
    Refused,
    /// The machine has accepted the connection, but the process has not responded.
    Silent,
    /// With the reason why the node is not ready, if it is not.
    Responds(Option<String>),
}

/// `None` if the probe reveals nothing.
pub(crate) async fn probe(api_url: &str) -> Option<ApiProbe> {
    conclave_outbound::rehearsal::ensure_inactive("other members").ok()?;
    let url: http::Uri = api_url.parse().ok()?;
    let host = url.host()?.trim_matches(['[', ']']);
    let stream =
        match timeout(STEP_MAX, TcpStream::connect((host, url.port_u16().unwrap_or(443)))).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
                return Some(ApiProbe::Refused);
            }
            Ok(Err(_)) | Err(_) => return None,
        };
    match timeout(STEP_MAX, ask(stream, host, url.authority()?.as_str())).await {
        Ok(readiness) => Some(ApiProbe::Responds(readiness?.reason)),
        Err(_) => Some(ApiProbe::Silent),
    }
}

async fn ask(stream: TcpStream, host: &str, authority: &str) -> Option<Readiness> {
    let connector = TlsConnector::from(Arc::new(conclave_x509::unverified::client_config().ok()?));
    let name = ServerName::try_from(host.to_owned()).ok()?;
    let mut stream = connector.connect(name, stream).await.ok()?;
    // HTTP/1.0, so that the body is not chunked, and ends with the connection.
    let request = format!("GET /health/ready HTTP/1.0\r\nHost: {authority}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut response = Vec::new();
    // An abrupt end after the body does no harm.
    drop(stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response).await);
    serde_json::from_str(std::str::from_utf8(&response).ok()?.split_once("\r\n\r\n")?.1).ok()
}
