//! Writes a file into a container of a pod with the exec API of Kubernetes: a WebSocket whose
//! messages start with a stream number. It succeeds only when the file is in place.
//!
//! ```text
//! 0 stdin, 1 stdout, 2 stderr, 3 exit status, 255 (v5 only) close a stream
//! ```
//! The client offers `v5.channel.k8s.io` and `v4.channel.k8s.io`, which report the exit status as
//! JSON on stream 3. Servers that support neither are asked again without a protocol name. They
//! only write an error text to stream 3, so the script itself reports success on stdout.

use std::time::Duration;

use conclave_api_core::credentials::random::fill_random;
use conclave_api_core::error::ApiError;
use conclave_domain::types::digest::hex;
use conclave_outbound::client::{BoxedStream, Outage, OutboundClient, OutboundError, Target};
use futures::{SinkExt, StreamExt};
use http::header::{CONNECTION, HOST, SEC_WEBSOCKET_PROTOCOL, UPGRADE};
use http::{HeaderValue, Request, StatusCode};
use serde::Deserialize;
use tokio_rustls::client::TlsStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::handshake::client::generate_key;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{Bytes, Error, Message};

use super::certificate_request::PodName;
use super::client::{KubernetesClient, blame_cluster};
use crate::attempt::Denied;

const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const STATUS: u8 = 3;
const CLOSE: u8 = 255;
const V5: &str = "v5.channel.k8s.io";
const PROTOCOLS: &str = "v5.channel.k8s.io, v4.channel.k8s.io";
/// Largest message that is read, and how much of each stream is kept.
const MESSAGE_BYTES_MAX: usize = 64 << 10;
const OUTPUT_BYTES_MAX: usize = 4 << 10;
/// Exit status of the script when the directory for the file does not exist.
const NO_DIRECTORY: &str = "34";

/// Writes a certificate to where the client in a container expects it. When this returns, the file
/// is complete, and it was never there in part.
pub(super) async fn write_certificate(
    outbound: &OutboundClient,
    cluster: &KubernetesClient,
    pod: &PodName,
    container: &str,
    pem: &str,
    time_max: Duration,
) -> Result<(), Denied> {
    let PodName { namespace, pod } = pod;
    // None of these names needs encoding.
    let target = cluster.target(&format!(
        "/api/v1/namespaces/{namespace}/pods/{pod}/exec?container={container}\
         &stdin=true&stdout=true&stderr=true&command=sh"
    ))?;
    let mut nonce = [0; 8];
    fill_random(&mut nonce).map_err(|error| ApiError::Internal(error.to_string()))?;
    let done_marker = hex(&nonce);
    let script = script(pem, &done_marker);
    let deadline = tokio::time::Instant::now() + time_max;
    let connecting = tokio::time::timeout_at(deadline, connect(outbound, cluster, &target));
    let timed_out = OutboundError::Timeout(time_max);
    let (mut socket, protocol) =
        connecting.await.map_err(|_elapsed| cluster_error(&timed_out, &timed_out))??;
    let running = async {
        let ended = run(&mut socket, protocol.as_deref(), script, &done_marker).await;
        // Only a courtesy: the result does not depend on it.
        drop(socket.close(None).await);
        ended
    };
    match tokio::time::timeout_at(deadline, running).await {
        Ok(ended) => ended,
        Err(_elapsed) => Err(Denied::new(format!(
            "CONJ00033E The command in container '{container}' of pod '{pod}' did not finish within \
             {time_max:?}"
        ))),
    }
}

/// The script, for any POSIX shell. It needs only `mv` and `rm`; the client's own setting says
/// where the file belongs. It exits by itself, since stdin cannot be closed before `v5`.
///
/// If all processes of the container belong to the script's user, so does the client, and nobody
/// else needs to read the file. Otherwise, or if that cannot be seen, the client may be any user.
fn script(pem: &str, done_marker: &str) -> String {
    debug_assert!(!pem.contains('\''), "PEM has no quotes");
    format!(
        "f=\"${{CONJUR_CLIENT_CERT_PATH:-/etc/conjur/ssl/client.pem}}\"\n\
         d=\"${{f%/*}}\"\n\
         if [ ! -d \"$d\" ]; then echo \"directory $d does not exist\" >&2; exit {NO_DIRECTORY}; fi\n\
         if [ -d \"$f\" ]; then echo \"$f is a directory\" >&2; exit 1; fi\n\
         t=\"$f.tmp-{done_marker}\"\n\
         m=077\n\
         [ -e \"/proc/$$\" ] || m=022\n\
         for p in /proc/[0-9]*; do [ ! -e \"$p\" ] || [ -O \"$p\" ] || m=022; done\n\
         umask $m\n\
         if printf '%s' '{pem}' > \"$t\" && mv -f \"$t\" \"$f\"; then echo {done_marker}; exit 0; fi\n\
         rm -f \"$t\"\n\
         exit 1\n"
    )
}

type Socket = WebSocketStream<TlsStream<BoxedStream>>;

fn exec_error(why: impl std::fmt::Display) -> Denied {
    Denied::new(format!("CONJ00071E Cannot run a command in the pod: {why}"))
}

/// The same for a failure of the cluster, not of the client.
fn cluster_error(error: &OutboundError, reason: impl std::fmt::Display) -> Denied {
    blame_cluster(exec_error(reason), error)
}

/// Why a handshake failed. If the cluster is unavailable or does not let this node run commands,
/// the client is not at fault.
fn handshake_error(error: &Error) -> Denied {
    let Error::Http(answer) = error else {
        return exec_error(error).or_outage(Some(Outage::Failed));
    };
    let failure = OutboundError::Status(answer.status());
    if matches!(answer.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
        return cluster_error(&failure, error);
    }
    exec_error(error).or_outage(failure.outage())
}

async fn connect(
    outbound: &OutboundClient,
    cluster: &KubernetesClient,
    target: &Target,
) -> Result<(Socket, Option<String>), Denied> {
    match open(outbound, cluster, target, Some(PROTOCOLS)).await? {
        Ok(opened) => Ok(opened),
        // Servers, old and new, answer this way if they know none of the protocols.
        Err(Error::Http(answer))
            if matches!(answer.status(), StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN) =>
        {
            open(outbound, cluster, target, None).await?.map_err(|error| handshake_error(&error))
        }
        Err(Error::Protocol(ProtocolError::SecWebSocketSubProtocolError(_))) => {
            open(outbound, cluster, target, None).await?.map_err(|error| handshake_error(&error))
        }
        Err(error) => Err(handshake_error(&error)),
    }
}

async fn open(
    outbound: &OutboundClient,
    cluster: &KubernetesClient,
    target: &Target,
    protocols: Option<&'static str>,
) -> Result<Result<(Socket, Option<String>), Error>, Denied> {
    let stream = outbound.connect_tls(target, Some(&cluster.authorities), &[b"http/1.1"]).await;
    let stream = stream.map_err(|error| cluster_error(&error, &error))?;
    let mut request = Request::builder()
        .uri(format!("wss://{}{}", target.authority(), target.path()))
        .header(HOST, target.authority())
        .header(CONNECTION, "Upgrade")
        .header(UPGRADE, "websocket")
        .header("sec-websocket-version", "13")
        .header("sec-websocket-key", generate_key())
        .body(())
        .map_err(exec_error)?;
    request.headers_mut().extend(cluster.headers()?);
    if let Some(names) = protocols {
        let names = HeaderValue::from_static(names);
        request.headers_mut().insert(SEC_WEBSOCKET_PROTOCOL, names);
    }
    let bounds = WebSocketConfig::default()
        .max_message_size(Some(MESSAGE_BYTES_MAX))
        .max_frame_size(Some(MESSAGE_BYTES_MAX));
    let opened = tokio_tungstenite::client_async_with_config(request, stream, Some(bounds)).await;
    Ok(opened.map(|(socket, answer)| {
        let named = answer.headers().get(SEC_WEBSOCKET_PROTOCOL);
        (socket, named.and_then(|name| name.to_str().ok()).map(str::to_owned))
    }))
}

async fn run(
    socket: &mut Socket,
    protocol: Option<&str>,
    script: String,
    done_marker: &str,
) -> Result<(), Denied> {
    let mut broken = None;
    let mut message = vec![STDIN];
    message.extend(script.into_bytes());
    let mut messages = vec![Message::Binary(message.into())];
    if protocol == Some(V5) {
        messages.push(Message::Binary(Bytes::from_static(&[CLOSE, STDIN])));
    }
    for message in messages {
        // A server that stopped reading may still have sent the reason.
        broken = broken.or(socket.send(message).await.err());
    }
    let (mut stdout, mut stderr, mut ended) = (Vec::new(), Vec::new(), Vec::new());
    while let Some(message) = socket.next().await {
        let message = match message {
            Ok(Message::Binary(bytes)) => bytes,
            Ok(Message::Text(text)) => text.into(),
            Ok(Message::Close(_)) => break,
            Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_)) => continue,
            Err(error) => {
                broken = broken.or(Some(error));
                break;
            }
        };
        let Some((&stream, bytes)) = message.split_first() else { continue };
        let output = match stream {
            STDOUT => &mut stdout,
            STDERR => &mut stderr,
            STATUS => &mut ended,
            CLOSE if protocol == Some(V5) => continue,
            other => {
                return Err(Denied::new(format!(
                    "CONJ00073E Unexpected message for stream {other}"
                )));
            }
        };
        let free = OUTPUT_BYTES_MAX.saturating_sub(output.len()).min(bytes.len());
        output.extend_from_slice(&bytes[..free]);
        match stream {
            STATUS if !ended.is_empty() => {
                if let Some(status) = ExecStatus::parse(&ended) {
                    return status.to_result(&stderr);
                }
                if protocol.is_none() {
                    return Err(command_failed(&printable(&ended), &printable(&stderr)));
                }
            }
            // Servers without a protocol name do not report success.
            STDOUT if protocol.is_none() && is_done(&stdout, done_marker) => return Ok(()),
            _ => {}
        }
    }
    let reason = broken.map_or_else(
        || "it terminated without an exit status".to_owned(),
        |error| format!("the connection was lost: {error}"),
    );
    Err(command_failed(&reason, &printable(&stderr)).or_outage(Some(Outage::Failed)))
}

/// Whether the script has reported that the file is in place.
fn is_done(stdout: &[u8], done_marker: &str) -> bool {
    stdout.split(|&byte| byte == b'\n').any(|line| line == done_marker.as_bytes())
}

/// The exit status of a command, as Kubernetes reports it.
#[derive(Debug, Deserialize)]
struct ExecStatus {
    status: String,
    #[serde(default)]
    message: String,
    #[serde(default)]
    details: ExecStatusDetails,
}

#[derive(Debug, Default, Deserialize)]
struct ExecStatusDetails {
    #[serde(default)]
    causes: Vec<ExecStatusCause>,
}

#[derive(Debug, Deserialize)]
struct ExecStatusCause {
    #[serde(default)]
    reason: String,
    #[serde(default)]
    message: String,
}

impl ExecStatus {
    fn parse(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }

    fn to_result(&self, stderr: &[u8]) -> Result<(), Denied> {
        if self.status == "Success" {
            return Ok(());
        }
        let mut causes = self.details.causes.iter();
        if causes.any(|cause| cause.reason == "ExitCode" && cause.message == NO_DIRECTORY) {
            return Err(Denied::new(format!("CONJ00034E {}", printable(stderr))));
        }
        Err(command_failed(&printable(self.message.as_bytes()), &printable(stderr)))
    }
}

fn command_failed(reason: &str, stderr: &str) -> Denied {
    let beside = if stderr.is_empty() { String::new() } else { format!(" ({stderr})") };
    Denied::new(format!("CONJ00072E The command in the pod failed: {reason}{beside}"))
}

/// The output of a stream as printable text, for error messages.
fn printable(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let plain = text.trim().chars().map(|c| if c.is_control() { ' ' } else { c });
    plain.take(300).collect()
}
