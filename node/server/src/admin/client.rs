//! Client side of a node's admin socket.

use std::path::Path;
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use conclave_domain::site_types::SITE_LEASE_S;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use super::protocol::{
    AdminStatus, AuditPage, HistoryFilter, HistoryPage, Request, Response, StateHash,
};
use super::sites::{COMPLETION_DEADLINE, SiteSurvey};
use super::socket_path;
use crate::membership::seed::Seed;

/// Time limit for one request and its response.
const DEADLINE: Duration = Duration::from_mins(1);

/// Sends a request to the node whose data directory is `data`.
///
/// # Errors
/// When no node answers, or it refuses the request.
pub async fn send(data: &Path, request: &Request) -> Result<Response, Failure> {
    let deadline = deadline(request);
    match tokio::time::timeout(deadline, exchange(data, request)).await {
        Ok(Ok(Response::Refused { exit, message })) => {
            Err(Response::Refused { exit, message }.into_failure())
        }
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) => Err(no_answer(data, &error)),
        Err(_) => Err(Failure::new(
            Exit::Unavailable,
            format!("the node in {} did not respond within {deadline:?}", data.display()),
        )),
    }
}

fn deadline(request: &Request) -> Duration {
    if matches!(request, Request::AwaitPromotion) {
        DEADLINE + COMPLETION_DEADLINE + Duration::from_secs(u64::from(*SITE_LEASE_S.end()))
    } else if matches!(request, Request::SwitchSite { .. }) {
        DEADLINE + COMPLETION_DEADLINE
    } else {
        DEADLINE
    }
}

/// Sends a request whose response is longer than one line, and returns the open stream.
///
/// # Errors
/// When no node answers.
pub async fn connect(data: &Path, request: &Request) -> Result<BufReader<UnixStream>, Failure> {
    write_request(data, request).await.map(BufReader::new).map_err(|error| no_answer(data, &error))
}

fn no_answer(data: &Path, error: &std::io::Error) -> Failure {
    let data = data.display();
    let fix = if error.kind() == std::io::ErrorKind::PermissionDenied {
        "run this command as the user that owns the data directory"
    } else {
        "if the node is not running, start it with `conclave server`"
    };
    let text = format!("cannot connect to the admin socket in {data}: {error}; {fix}");
    Failure::new(Exit::Unavailable, text)
}

async fn write_request(data: &Path, request: &Request) -> std::io::Result<UnixStream> {
    let (folder, path) = socket_path(data)?;
    let mut stream = UnixStream::connect(path).await?;
    drop(folder);
    let mut line = zeroize::Zeroizing::new(serde_json::to_vec(request)?);
    line.push(b'\n');
    stream.write_all(&line).await?;
    Ok(stream)
}

async fn exchange(data: &Path, request: &Request) -> std::io::Result<Response> {
    let mut stream = write_request(data, request).await?;
    let mut answer = zeroize::Zeroizing::new(Vec::new());
    stream.read_to_end(&mut answer).await?;
    Ok(serde_json::from_slice(&answer)?)
}

/// The status of the node and its cluster.
///
/// # Errors
/// As [`send`].
pub async fn status(data: &Path) -> Result<AdminStatus, Failure> {
    let response = send(data, &Request::Status).await?;
    if let Response::Status(status) = response {
        return Ok(*status);
    }
    Err(response.into_failure())
}

/// The position of each site.
///
/// # Errors
/// As [`send`]; [`Exit::NotFound`] if the cluster has no sites.
pub async fn sites(data: &Path) -> Result<SiteSurvey, Failure> {
    let response = send(data, &Request::Sites).await?;
    if let Response::Sites(survey) = response {
        return Ok(survey);
    }
    Err(response.into_failure())
}

/// As [`sites`], but returns `None` if the cluster has no sites.
///
/// # Errors
/// As [`send`].
pub async fn sites_if_any(data: &Path) -> Result<Option<SiteSurvey>, Failure> {
    match sites(data).await {
        // A node of an earlier version does not know the request.
        Err(Failure { exit: Exit::NotFound | Exit::Usage, .. }) => Ok(None),
        result => result.map(Some),
    }
}

/// Hash of the state that the node has applied.
///
/// # Errors
/// As [`send`].
pub async fn state_hash(data: &Path) -> Result<StateHash, Failure> {
    let response = send(data, &Request::StateHash).await?;
    if let Response::StateHash(hash) = response {
        return Ok(hash);
    }
    Err(response.into_failure())
}

/// Issues a seed; `request` is [`Request::Seed`].
///
/// # Errors
/// As [`send`].
pub async fn issue_seed(data: &Path, request: &Request) -> Result<Seed, Failure> {
    let response = send(data, request).await?;
    if let Response::Seed(seed) = response {
        return Ok(*seed);
    }
    Err(response.into_failure())
}

/// The names of all accounts.
///
/// # Errors
/// As [`send`].
pub async fn accounts(data: &Path) -> Result<Vec<String>, Failure> {
    let response = send(data, &Request::Accounts).await?;
    if let Response::Accounts { names } = response {
        return Ok(names);
    }
    Err(response.into_failure())
}

/// One page of the change history.
///
/// # Errors
/// As [`send`].
pub async fn history(data: &Path, filter: &HistoryFilter) -> Result<HistoryPage, Failure> {
    let response = send(data, &Request::History(filter.clone())).await?;
    if let Response::History(page) = response {
        return Ok(page);
    }
    Err(response.into_failure())
}

/// One page of audit records, starting with number `from`.
///
/// # Errors
/// As [`send`].
pub async fn audit_page(data: &Path, from: u64) -> Result<AuditPage, Failure> {
    let response = send(data, &Request::Audit { from }).await?;
    if let Response::Audit(answer) = response {
        return AuditPage::try_from(*answer);
    }
    Err(response.into_failure())
}
