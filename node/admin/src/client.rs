//! Client side of a node's admin socket.

use std::path::Path;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_operations::results::AdminStatus;
use conclave_operations::sites::SiteSurvey;
use conclave_operations::{GetSites, GetStatus, Operation, socket};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use zeroize::Zeroizing;

use super::refusal::into_failure;
use super::socket_path::socket_path;

/// Sends an operation to the node whose data directory is `data`.
///
/// # Errors
/// When no node answers, or it refuses the request.
pub async fn send<O: Operation>(data: &Path, request: &O) -> Result<O::Response, Failure> {
    let exchange = async {
        let mut response = Zeroizing::new(Vec::new());
        let read = connect(data, request).await?.read_to_end(&mut response).await;
        match read.map_err(|error| no_answer(data, &error))? {
            0 => Err(no_answer(data, &std::io::ErrorKind::UnexpectedEof.into())),
            _ => decode::<O>(&response),
        }
    };
    let deadline = O::SPEC.deadline;
    tokio::time::timeout(deadline, exchange).await.unwrap_or_else(|_| {
        let text = format!("the node in {} did not respond within {deadline:?}", data.display());
        Err(Failure::new(Exit::Unavailable, text))
    })
}

/// Sends a request, and returns the stream of its response.
pub async fn connect(data: &Path, request: &impl Operation) -> Result<UnixStream, Failure> {
    let write = async {
        let (folder, path) = socket_path(data)?;
        let mut stream = UnixStream::connect(path).await?;
        drop(folder);
        stream.write_all(&socket::encode_request(request)?).await?;
        Ok(stream)
    };
    write.await.map_err(|error| no_answer(data, &error))
}

/// Decodes a response, or fails if it is a refusal.
pub fn decode<O: Operation>(response: &[u8]) -> Result<O::Response, Failure> {
    check(response)?;
    socket::decode_response::<O>(response).context(Exit::Failed, "invalid response from the node")
}

/// Fails if a response is a refusal.
pub fn check(response: &[u8]) -> Result<(), Failure> {
    let refusal = socket::refusal_in(response)
        .context(Exit::Unavailable, "incomplete response from the node")?;
    refusal.map_or(Ok(()), |refusal| Err(into_failure(&refusal)))
}

fn no_answer(data: &Path, error: &std::io::Error) -> Failure {
    let data = data.display();
    let fix = if error.kind() == std::io::ErrorKind::PermissionDenied {
        "run this command as the user that owns the data directory"
    } else {
        "if the node is not running, start it with `conclave server` or `systemctl start conclave`"
    };
    let text = format!("cannot connect to the admin socket in {data}: {error}; {fix}");
    Failure::new(Exit::Unavailable, text)
}

/// The status of the node and its cluster.
///
/// # Errors
/// As [`send`].
pub async fn status(data: &Path) -> Result<AdminStatus, Failure> {
    send(data, &GetStatus {}).await
}

/// The position of each site; `None` if the cluster has no sites.
///
/// # Errors
/// As [`send`].
pub async fn sites_if_any(data: &Path) -> Result<Option<SiteSurvey>, Failure> {
    match send(data, &GetSites {}).await {
        // A node of an earlier version does not know the request.
        Err(Failure { exit: Exit::NotFound | Exit::Usage, .. }) => Ok(None),
        result => result.map(Some),
    }
}
