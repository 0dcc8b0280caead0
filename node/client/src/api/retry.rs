//! Decides whether and when a request is sent again, so that commands survive a leader election.

use std::io::{self, IsTerminal};
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::digest::hex;
use reqwest::StatusCode;
use reqwest::header::{HeaderMap, RETRY_AFTER};
use tokio::time::{Instant, sleep};

use crate::terminal::output::print_note;

/// No attempt starts later than this after the first failure.
pub(crate) const WINDOW: Duration = Duration::from_secs(10);
/// The window for imports, which run unattended.
pub(crate) const IMPORT_WINDOW: Duration = Duration::from_secs(30);
/// The header in which a node says why it is unavailable.
pub(crate) const REASON: &str = "x-conclave-reason";
const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// When a request may be sent again after a temporary error.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retry {
    /// The error itself is the result, as for a health check.
    Never,
    /// Only if no connection was established. This is the default for writes.
    UnlessSent,
    /// The request changes nothing. This is the default for reads.
    Always,
    /// The route applies a write only once for each `Idempotency-Key`.
    WithIdempotencyKey,
}

impl Retry {
    pub(crate) fn allows(self, is_sent: bool) -> bool {
        match self {
            Self::Never => false,
            Self::UnlessSent => !is_sent,
            Self::Always | Self::WithIdempotencyKey => true,
        }
    }
}

pub(crate) fn idempotency_key() -> Result<String, Failure> {
    let mut key = [0; 16];
    aws_lc_rs::rand::fill(&mut key).context(Exit::Failed, "cannot generate an idempotency key")?;
    Ok(hex(&key))
}

/// The minimum pause before another attempt, or `None` if the response is final.
pub(crate) fn pause_after(status: StatusCode, headers: &HeaderMap) -> Option<Duration> {
    let seconds = headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
    let is_temporary = match status {
        // A node that gives a reason but no pause needs an operator. A load balancer gives neither.
        StatusCode::SERVICE_UNAVAILABLE => seconds.is_some() || !headers.contains_key(REASON),
        StatusCode::TOO_MANY_REQUESTS => true,
        // From a load balancer, these mean that it lost a node. From a node, they report an LDAP or OIDC error.
        StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT => {
            !headers.contains_key("x-request-id")
        }
        // Other changes have kept conflicting with it.
        StatusCode::CONFLICT => seconds.is_some(),
        _ => false,
    };
    is_temporary.then(|| Duration::from_secs(seconds.unwrap_or(0)))
}

/// Whether a command that runs as a service should keep trying after this error.
pub(crate) fn may_pass(failure: &Failure) -> bool {
    matches!(failure.exit, Exit::Unavailable | Exit::Failed | Exit::NotFound)
}

/// The pauses between the attempts of one request.
pub(crate) struct Backoff {
    window: Duration,
    first_failure: Option<Instant>,
    pause: Duration,
}

impl Backoff {
    pub(crate) fn new(window: Duration) -> Self {
        Self { window, first_failure: None, pause: PAUSE_FIRST }
    }

    /// Waits for the next attempt, or returns `false` if it would start after the window.
    pub(crate) async fn wait(
        &mut self,
        url: &str,
        reason: Option<&str>,
        at_least: Duration,
    ) -> bool {
        let is_first = self.first_failure.is_none();
        let elapsed = self.first_failure.get_or_insert_with(Instant::now).elapsed();
        let pause = self.pause.max(at_least);
        if elapsed.saturating_add(pause) > self.window {
            return false;
        }
        if is_first && io::stderr().is_terminal() {
            let seconds = self.window.as_secs();
            let reason = reason.map_or_default(|reason| format!(" ({reason})"));
            print_note(format!(
                "{url} is unavailable{reason}; retrying for up to {seconds} seconds"
            ));
        }
        sleep(pause).await;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        true
    }
}
