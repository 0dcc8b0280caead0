//! Runs an operator's commands on one node.

use std::process::{Output, Stdio};
use std::time::Duration;

use conclave_common::exit::Exit;
use conclave_operations::health::Severity;
use conclave_server::admin::lost::LostReport;
use conclave_server::admin::protocol::AdminStatus;
use conclave_server::admin::sites::{SitePromotion, SiteSurvey};
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::time::{Instant, sleep};

use crate::process::cluster::HEALTH_TIMEOUT;
use crate::process::command::HarnessError;
use crate::process::node::{NodeSpec, Program};
use crate::process::poll::poll_until;
use crate::process::wan::Location;

const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// That of `cluster status --check`.
const EXIT_CRITICAL: i32 = 10;

/// The output of a command, or the reason why it was refused without changing anything.
pub(super) type Attempt<T> = Result<T, String>;

pub(super) struct Operator {
    pub(super) node: NodeSpec,
    pub(super) cluster_id: String,
}

impl Operator {
    pub(super) async fn switch(&self, site: Location) -> Result<(), HarnessError> {
        self.change(&["site", "switch", site.name()]).await
    }

    pub(super) async fn set_lease(&self, seconds: u32) -> Result<(), HarnessError> {
        self.change(&["site", "lease", &seconds.to_string()]).await
    }

    /// Also returns when the successful command was started.
    pub(super) async fn promote(&self) -> Result<(Instant, SitePromotion), HarnessError> {
        self.until_accepted(&self.promote_args()).await
    }

    pub(super) async fn try_promote(&self) -> Result<Attempt<SitePromotion>, HarnessError> {
        self.attempt(&self.promote_args()).await
    }

    pub(super) async fn status(&self) -> Result<SiteSurvey, HarnessError> {
        self.query(&["site", "status"]).await
    }

    pub(super) async fn lost(&self) -> Result<LostReport, HarnessError> {
        self.query(&["site", "lost"]).await
    }

    /// The messages of the problems for which `cluster status --check` reports a critical state.
    pub(super) async fn critical_problems(&self) -> Result<Vec<String>, HarnessError> {
        let output = self.run(&["cluster", "status", "--check"]).await?;
        if output.status.code() != Some(EXIT_CRITICAL) {
            return Ok(Vec::new());
        }
        let status: AdminStatus = serde_json::from_slice(&output.stdout)
            .map_err(|error| HarnessError(format!("invalid status: {error}")))?;
        let problems = status.health.into_iter().flat_map(|health| health.problems);
        let critical = problems.filter(|problem| problem.severity == Severity::Critical);
        Ok(critical.map(|problem| problem.message).collect())
    }

    pub(super) async fn change(&self, args: &[&str]) -> Result<(), HarnessError> {
        self.until_accepted::<IgnoredAny>(args).await.map(drop)
    }

    /// Repeats the command after any failure.
    pub(super) async fn query<T: DeserializeOwned>(
        &self,
        args: &[&str],
    ) -> Result<T, HarnessError> {
        poll_until(HEALTH_TIMEOUT, async || self.attempt(args).await?.map_err(HarnessError)).await
    }

    fn promote_args(&self) -> [&str; 4] {
        ["site", "promote", "--confirm", &self.cluster_id]
    }

    /// A refusal can be temporary, such as while a voter is catching up.
    async fn until_accepted<T: DeserializeOwned>(
        &self,
        args: &[&str],
    ) -> Result<(Instant, T), HarnessError> {
        let deadline = Instant::now() + HEALTH_TIMEOUT;
        loop {
            let started = Instant::now();
            match self.attempt(args).await? {
                Ok(output) => return Ok((started, output)),
                Err(refusal) if started > deadline => return Err(HarnessError(refusal)),
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        }
    }

    async fn run(&self, args: &[&str]) -> Result<Output, HarnessError> {
        let mut command = self.node.command(&Program::this()?, &["--output", "json"]);
        command.args(args).arg("--config").arg(self.node.config()).stdin(Stdio::null());
        Ok(command.output().await?)
    }

    async fn attempt<T: DeserializeOwned>(
        &self,
        args: &[&str],
    ) -> Result<Attempt<T>, HarnessError> {
        let output = self.run(args).await?;
        let context = format!("`conclave {}` on {}", args.join(" "), self.node.name);
        if output.status.success() {
            let invalid = |error| HarnessError(format!("{context}: invalid output: {error}"));
            return serde_json::from_slice(&output.stdout).map(Ok).map_err(invalid);
        }
        let message = format!("{context}: {}", String::from_utf8_lossy(&output.stderr).trim());
        if output.status.code() == Some(Exit::Refused as i32) {
            Ok(Err(message))
        } else {
            Err(HarnessError(message))
        }
    }
}
