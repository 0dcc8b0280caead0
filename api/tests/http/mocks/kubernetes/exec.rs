//! Commands in the containers of the mock: the WebSocket handshake, a real shell, and its output in
//! the frames that Kubernetes uses.

use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{SplitSink, SplitStream};
use futures::{SinkExt, StreamExt};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::Role;

use super::{
    ClusterBehavior, ClusterState, ContainerUsers, ExecFault, V5, container_path, error_response,
    json_response,
};

/// Answers the WebSocket handshake and then runs the command.
pub(super) fn start(
    inner: &Arc<ClusterState>,
    request: Request<Incoming>,
    path: &str,
    behavior: &ClusterBehavior,
) -> Response<Full<Bytes>> {
    if let Some(ExecFault::RejectsHandshake(status)) = behavior.exec_fault {
        return error_response(status, "refused by the test");
    }
    let pod = path.trim_end_matches("/exec");
    let Some(object) = inner.objects.lock().unwrap().get(pod).cloned() else {
        return error_response(404, "NotFound");
    };
    let query = request.uri().query().unwrap_or_default();
    let has =
        |name: &str, value: &str| query.split('&').any(|part| part == format!("{name}={value}"));
    let container = query.split('&').find_map(|part| part.strip_prefix("container=")).unwrap_or("");
    let named = |value: &Value| value["name"] == container;
    let is_there = ["containers", "initContainers"]
        .iter()
        .any(|list| object["spec"][*list].as_array().is_some_and(|list| list.iter().any(named)));
    if !is_there || !has("command", "sh") || !has("stdin", "true") || !has("stdout", "true") {
        return error_response(400, "BadRequest");
    }
    let header = |name: &str| {
        request.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    };
    if !header("upgrade").eq_ignore_ascii_case("websocket")
        || header("sec-websocket-version") != "13"
    {
        return error_response(400, "Upgrade request required");
    }
    let requested: Vec<&str> = header("sec-websocket-protocol")
        .split(',')
        .map(str::trim)
        .filter(|n| !n.is_empty())
        .collect();
    let chosen =
        requested.iter().find_map(|name| behavior.protocols.iter().find(|known| *known == name));
    if !requested.is_empty() && chosen.is_none() {
        // A server that supports none of the protocols answers without a document.
        return json_response(403, "");
    }
    let mut response = Response::new(Full::default());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let accept = derive_accept_key(header("sec-websocket-key").as_bytes());
    let headers = response.headers_mut();
    headers.insert("upgrade", HeaderValue::from_static("websocket"));
    headers.insert("connection", HeaderValue::from_static("Upgrade"));
    headers.insert("sec-websocket-accept", accept.parse().unwrap());
    if let Some(name) = chosen {
        headers.insert("sec-websocket-protocol", HeaderValue::from_static(name));
    }
    inner.exec_protocols.lock().unwrap().push(chosen.copied().unwrap_or_default().to_owned());
    let name = object["metadata"]["name"].as_str().unwrap().to_owned();
    let client_dir = container_path(&inner.root_dir, &name, container);
    let (protocol, fault, users) = (chosen.copied(), behavior.exec_fault, behavior.users);
    tokio::spawn(async move {
        let Ok(upgraded) = hyper::upgrade::on(request).await else { return };
        let stream = TokioIo::new(upgraded);
        let socket = WebSocketStream::from_raw_socket(stream, Role::Server, None).await;
        run_command(socket, protocol, &client_dir, fault, users).await;
    });
    response
}

type Socket = WebSocketStream<TokioIo<Upgraded>>;

/// The shell of a container whose processes belong to these users.
fn shell(users: ContainerUsers) -> Command {
    let alone = ["--pid", "--fork", "--kill-child", "--mount-proc"];
    let mut command = match users {
        ContainerUsers::Any => return Command::new("sh"),
        ContainerUsers::One | ContainerUsers::Several => Command::new("unshare"),
    };
    command.args(alone).arg("sh");
    if users == ContainerUsers::Several {
        // A process of another user that lives as long as the shell.
        let more = "setpriv --reuid 65534 --clear-groups sleep 60 & \
                    until [ ! -O /proc/$! ]; do :; done; sh; s=$?; kill $!; exit $s";
        command.args(["-c", more]);
    }
    command
}

/// Runs one command and sends its output in the frames that Kubernetes uses.
async fn run_command(
    socket: Socket,
    protocol: Option<&'static str>,
    client_dir: &Path,
    fault: Option<ExecFault>,
    users: ContainerUsers,
) {
    let (mut send, mut receive) = socket.split();
    let mut say = async |stream: u8, bytes: &[u8]| {
        let message = [&[stream], bytes].concat();
        let _gone = send.send(Message::Binary(message.into())).await;
    };
    // Each stream is opened by an empty message.
    for stream in [1, 2, 3] {
        say(stream, b"").await;
    }
    match fault {
        Some(ExecFault::Hangs | ExecFault::UnknownStream | ExecFault::OversizedMessage) => {
            if fault == Some(ExecFault::UnknownStream) {
                say(9, b"?").await;
            } else if fault == Some(ExecFault::OversizedMessage) {
                say(1, &vec![b'x'; 1 << 20]).await;
            }
            while receive.next().await.is_some_and(|message| message.is_ok()) {}
            return;
        }
        Some(ExecFault::Disconnects) => return,
        Some(ExecFault::MissingShell) => {
            let text = "exec: \"sh\": executable file not found in $PATH: unknown";
            if protocol.is_some() {
                let status = json!({"metadata": {}, "status": "Failure", "message": text,
                    "reason": "InternalError", "code": 500});
                say(3, status.to_string().as_bytes()).await;
            } else {
                say(3, text.as_bytes()).await;
            }
            return close(send, receive).await;
        }
        Some(ExecFault::NoExitStatus) => return close(send, receive).await,
        Some(ExecFault::RejectsHandshake(_)) | None => {}
    }
    let mut child = shell(users)
        .env("CONJUR_CLIENT_CERT_PATH", client_dir.join("client.pem"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut stdin = child.stdin.take();
    let (mut stdout, mut stderr) = (child.stdout.take().unwrap(), child.stderr.take().unwrap());
    let feed = async {
        while let Some(Ok(message)) = receive.next().await {
            let Message::Binary(bytes) = message else { continue };
            match (bytes.first(), bytes.get(1..)) {
                (Some(0), Some(text)) => {
                    if let Some(stdin) = &mut stdin {
                        let _gone = stdin.write_all(text).await;
                    }
                }
                // Only version 5 of the protocol can close stdin.
                (Some(255), Some([0])) if protocol == Some(V5) => stdin = None,
                other => panic!("unexpected frame: {other:?}"),
            }
        }
    };
    let work = async {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        tokio::try_join!(stdout.read_to_end(&mut out), stderr.read_to_end(&mut err)).unwrap();
        (out, err, child.wait().await.unwrap())
    };
    let (out, err, status) = tokio::select! {
        ended = work => ended,
        () = feed => return,
    };
    say(2, &err).await;
    say(1, &out).await;
    let code = status.code().unwrap();
    match (protocol, code) {
        (Some(_), 0) => say(3, br#"{"metadata":{},"status":"Success"}"#).await,
        (Some(_), code) => {
            let status = json!({
                "metadata": {}, "status": "Failure", "reason": "NonZeroExitCode",
                "message": format!("command terminated with non-zero exit code: exit status {code}"),
                "details": {"causes": [{"reason": "ExitCode", "message": code.to_string()}]},
            });
            say(3, status.to_string().as_bytes()).await;
        }
        (None, 0) => {}
        (None, code) => {
            let text = format!("command terminated with non-zero exit code: exit status {code}");
            say(3, text.as_bytes()).await;
        }
    }
    close(send, receive).await;
}

/// Closes the WebSocket and waits until the client has ended the connection. A connection that is
/// closed while messages of the client are unread is reset, and what is still on its way to the
/// client is lost.
async fn close(mut send: SplitSink<Socket, Message>, mut receive: SplitStream<Socket>) {
    let _gone = send.close().await;
    while receive.next().await.is_some_and(|message| message.is_ok()) {}
}
