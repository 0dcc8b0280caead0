//! Tokens for programs on the same machine: a Unix socket that takes one JSON line and returns one
//! line.
//!
//! ```text
//! {"account":"acme","sub":"host/app"[,"exp":1767225600][,"cidr":["10.0.0.0/8"]]}\n   →   <token>\n
//! any refused request                                                               →   \n
//! ```
//! Whoever can open the socket can act as any role, so it is off by default and has mode 0600.

use std::fs::{DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use conclave_api::app::App;
use conclave_common::exit::{Context, Exit, Failure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

use crate::config::Config;
use crate::data_dir::NodeFile;
use crate::process::shutdown::wait_for_stop;

/// How much input is discarded after a request that is too long.
const DISCARDED_BYTES_MAX: u64 = 1 << 20;
/// Maximum length of a request.
const REQUEST_BYTES_MAX: u64 = 16 * 1024;
/// How long one request may take, from reading it to writing the response.
const DEADLINE: Duration = Duration::from_secs(5);
/// Requests that are handled at a time; others wait.
const CONCURRENT_REQUESTS_MAX: usize = 32;
/// Pause after a failed accept.
const AFTER_FAILURE: Duration = Duration::from_millis(50);

/// The configured path, if this node may use it. A rehearsal with a copied configuration must not replace the socket
/// of a production node on the same machine.
pub(super) fn path(config: &Config, node: &NodeFile) -> Option<PathBuf> {
    let path = config.api.local_socket.clone()?;
    if node.is_rehearsal() && path.parent() != Some(config.node.data.as_path()) {
        tracing::warn!(
            "local_socket.skipped: in a rehearsal, api.local_socket must be in node.data"
        );
        return None;
    }
    Some(path)
}

/// Creates the socket, replacing that of an earlier run. It is never open to others, not even
/// between its creation and the change of its mode.
///
/// # Errors
/// When another kind of file is there, or the directory is not writable.
pub fn bind(path: &Path) -> Result<UnixListener, Failure> {
    let what = || format!("api.local_socket {}", path.display());
    let is_foreign =
        std::fs::symlink_metadata(path).is_ok_and(|found| !found.file_type().is_socket());
    if is_foreign {
        let message = format!("{}: the file exists and is not a socket", what());
        return Err(Failure::new(Exit::Configuration, message));
    }
    // Created in a private directory, and moved into place once its mode is set.
    let make = || -> std::io::Result<UnixListener> {
        let folder = path.with_file_name(format!(".{}", std::process::id()));
        // Left over if an earlier process with this id died here. In a container, ids repeat.
        match std::fs::remove_dir_all(&folder) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        DirBuilder::new().mode(0o700).create(&folder)?;
        let inside = folder.join("s");
        let bound = UnixListener::bind(&inside).and_then(|listener| {
            std::fs::set_permissions(&inside, Permissions::from_mode(0o600))?;
            std::fs::rename(&inside, path)?;
            Ok(listener)
        });
        std::fs::remove_dir_all(&folder)?;
        bound
    };
    let listener = make().context(Exit::Configuration, what())?;
    tracing::info!(path = %path.display(), "local_socket.open");
    Ok(listener)
}

/// Handles requests until the node stops, then removes the socket.
pub async fn serve(
    listener: UnixListener,
    app: Arc<App>,
    path: PathBuf,
    mut stopped: watch::Receiver<bool>,
) {
    let slots = Arc::new(Semaphore::new(CONCURRENT_REQUESTS_MAX));
    loop {
        let taken = async {
            let slot = slots.clone().acquire_owned().await.ok();
            listener.accept().await.map(|(stream, _)| (stream, slot))
        };
        let (stream, permit) = tokio::select! {
            taken = taken => match taken {
                Ok(taken) => taken,
                Err(error) => {
                    tracing::warn!(%error, "local_socket.accept");
                    sleep(AFTER_FAILURE).await;
                    continue;
                }
            },
            () = wait_for_stop(&mut stopped) => break,
        };
        let app = app.clone();
        tokio::spawn(async move {
            if !matches!(timeout(DEADLINE, handle_connection(&app, stream)).await, Ok(Ok(()))) {
                tracing::debug!("local_socket.connection ended early");
            }
            drop(permit);
        });
    }
    if let Err(error) = std::fs::remove_file(&path) {
        tracing::debug!(%error, "local_socket.remove");
    }
}

async fn handle_connection(app: &App, stream: UnixStream) -> std::io::Result<()> {
    let (read, mut write) = stream.into_split();
    let mut line = Vec::new();
    let mut request = BufReader::new(read.take(REQUEST_BYTES_MAX));
    request.read_until(b'\n', &mut line).await?;
    let mut response = match app.issue_local_token(&line).await {
        Ok(token) => token,
        Err(error) => {
            tracing::info!(%error, "local_socket.refused");
            String::new()
        }
    };
    response.push('\n');
    write.write_all(response.as_bytes()).await?;
    write.shutdown().await?;
    // Closing the socket with unread input would reset the connection and lose the response.
    let mut rest = request.into_inner().into_inner().take(DISCARDED_BYTES_MAX);
    tokio::io::copy(&mut rest, &mut tokio::io::sink()).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn socket_replaces_what_a_crashed_process_left_behind() {
        let dir = tempfile::tempdir().unwrap();
        let left = dir.path().join(format!(".{}", std::process::id()));
        std::fs::create_dir(&left).unwrap();
        std::fs::write(left.join("s"), "").unwrap();
        let path = dir.path().join("conclave.sock");
        drop(bind(&path).unwrap());
        drop(bind(&path).unwrap());
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(!left.exists());
    }
}
