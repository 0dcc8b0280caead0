//! Server side of the admin socket: accepts connections, reads requests and writes responses.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use conclave_admin::socket_path::socket_path;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_operations::socket::{Bytes, encode_refusal, encode_response, name_in};
use conclave_operations::{Spec, find};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use zeroize::Zeroizing;

use super::refusal::from_failure;
use crate::process::shutdown::wait_for_stop;

/// Maximum size of a request.
const REQUEST_BYTES_MAX: usize = 64 * 1024;
/// Time limit for reading a request.
const REQUEST_DEADLINE: Duration = Duration::from_secs(5);
/// Pause after a failed `accept`.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(10);

/// A request of a known operation.
pub(crate) struct Incoming {
    pub(crate) spec: &'static Spec,
    pub(crate) line: Bytes,
    pub(crate) user: LocalUser,
}

/// The user of the process at the other end of the socket.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LocalUser {
    pub(crate) uid: u32,
    /// The user who has logged in, before any `sudo`, if the system knows that.
    pub(crate) login_uid: Option<u32>,
}

impl LocalUser {
    fn of(stream: &UnixStream) -> std::io::Result<Self> {
        let peer = stream.peer_cred()?;
        let read = |pid| std::fs::read_to_string(format!("/proc/{pid}/loginuid")).ok();
        let login_uid = peer.pid().and_then(read).and_then(|text| text.trim().parse().ok());
        Ok(Self { uid: peer.uid(), login_uid: login_uid.filter(|uid| *uid != u32::MAX) })
    }
}

/// Passes requests to `answer` until the node stops.
///
/// # Errors
/// When the socket cannot be created.
pub(crate) async fn listen<A, F>(
    data: &Path,
    mut stopped: watch::Receiver<bool>,
    answer: A,
) -> Result<(), Failure>
where
    A: Fn(Incoming, OwnedWriteHalf) -> F + Clone + Send + 'static,
    F: Future<Output = std::io::Result<()>> + Send,
{
    let listener = bind(data).context(Exit::Fault, "admin socket")?;
    loop {
        let stream = tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => stream,
                Err(error) => {
                    tracing::warn!(%error, "admin.accept");
                    sleep(ACCEPT_RETRY_DELAY).await;
                    continue;
                }
            },
            () = wait_for_stop(&mut stopped) => return Ok(()),
        };
        let answer = answer.clone();
        tokio::spawn(async move {
            if let Err(error) = handle_connection(stream, answer).await {
                tracing::debug!(%error, "admin.connection");
            }
        });
    }
}

fn bind(data: &Path) -> std::io::Result<UnixListener> {
    let (folder, path) = socket_path(data)?;
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let listener = UnixListener::bind(&path)?;
    // The directory has mode 0700, so nobody can connect before this.
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
    drop(folder);
    Ok(listener)
}

async fn handle_connection<A, F>(stream: UnixStream, answer: A) -> std::io::Result<()>
where
    A: Fn(Incoming, OwnedWriteHalf) -> F,
    F: Future<Output = std::io::Result<()>>,
{
    let user = LocalUser::of(&stream)?;
    let (read, mut write) = stream.into_split();
    // Full capacity from the start: growing would leave copies of a private key in memory.
    let mut line = Zeroizing::new(Vec::with_capacity(REQUEST_BYTES_MAX));
    let read = timeout(REQUEST_DEADLINE, read_request(read, &mut line)).await;
    let refusal = match read {
        Err(_) => Failure::new(Exit::Usage, "timed out waiting for the request"),
        Ok(Err(error)) => return Err(error),
        Ok(Ok(())) => match name_in(&line).map(|name| (find(&name), name)) {
            Ok((Some(entry), _)) => {
                return answer(Incoming { spec: &entry.spec, line, user }, write).await;
            }
            Ok((None, name)) => Failure::new(
                Exit::Usage,
                format!("invalid request: this node does not support {name:?}"),
            ),
            Err(error) => Failure::new(Exit::Usage, format!("invalid request: {error}")),
        },
    };
    write.write_all(&encode_refusal(&from_failure(refusal))?).await?;
    write.shutdown().await
}

/// Writes the response, given as plain JSON, and closes the connection.
pub(crate) async fn reply(
    write: &mut OwnedWriteHalf,
    spec: &Spec,
    response: Result<Bytes, Failure>,
) -> std::io::Result<()> {
    let bytes = match response {
        Ok(body) => encode_response(spec, &body),
        Err(failure) => encode_refusal(&from_failure(failure)),
    };
    write.write_all(&bytes?).await?;
    write.shutdown().await
}

/// Reads a request, which is one line.
async fn read_request(read: OwnedReadHalf, line: &mut Vec<u8>) -> std::io::Result<()> {
    let mut read = read.take(REQUEST_BYTES_MAX as u64);
    while line.last() != Some(&b'\n') && read.read_buf(line).await? > 0 {}
    Ok(())
}
