//! The scenario in which a lost site returns after its voters were removed, and HAProxy still lists them.

use std::time::Duration;

use futures::future::join_all;
use http::{Method, StatusCode};
use tokio::time::{Instant, sleep};

use super::promotion::{FENCE_TARGET, FENCED, mark_new_timeline, wait_until_promotable};
use super::traffic::MARKER;
use super::trial::{Trial, expect_status};
use crate::node_client::{Asked, Identity, NodeClient, result_summary};
use crate::process::cluster::{ACCOUNT, HEALTH_TIMEOUT};
use crate::process::command::HarnessError;
use crate::process::poll::poll_until;

const HOST: &str = "sites-app";
/// Replaces [`FENCE_TARGET`] on a machine that does other work, too.
const SHARED_MACHINE_FENCE_MAX: Duration = Duration::from_secs(10);
/// Longer than a starting voter waits for the other site, plus an election.
const OBSERVATION: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

/// In even rounds, the old voters start with the link up. In odd ones, they serve clients before it comes up.
pub(super) async fn removed_voters_return(
    trial: &mut Trial<'_>,
    round: usize,
) -> Result<(), HarnessError> {
    // Nobody could list a write that is lost with the removed voters.
    trial.traffic.stop().await;
    let cluster = &mut trial.testbed.cluster;
    cluster
        .request_leader(HOST, || cluster.admin.policy_request(format!("- !host {HOST}")))
        .await?;
    let revoked = rotate_key(trial).await?;
    trial.testbed.cluster.wait_healthy().await?;

    let old = trial.testbed.nodes_in(trial.old);
    trial.testbed.kill(&old).await?;
    wait_until_promotable(Instant::now()).await;
    let operator = trial.any_operator(trial.new);
    operator.promote().await?;
    mark_new_timeline(trial).await?;
    rotate_key(trial).await?;
    let names: Vec<_> =
        old.iter().map(|at| trial.testbed.cluster.nodes[*at].spec.name.clone()).collect();
    for name in &names {
        operator.change(&["cluster", "remove", name, "--confirm", &operator.cluster_id]).await?;
    }

    if round.is_multiple_of(2) {
        trial.testbed.start(&old)?;
    } else {
        trial.testbed.wan.cut()?;
        trial.testbed.start(&old)?;
        for at in &old {
            let client = trial.testbed.client(*at)?;
            expect_status(&client, revoked.login_request(), &[StatusCode::OK]).await?;
        }
        trial.testbed.wan.heal()?;
    }
    observe(trial, &old, &revoked).await?;
    let is_reported = poll_until(HEALTH_TIMEOUT, async || {
        let problems = operator.critical_problems().await?;
        let is_named = |name: &String| problems.iter().any(|problem| problem.contains(name));
        names.iter().all(is_named).then_some(()).ok_or_else(|| {
            HarnessError(format!("the critical problems do not name {names:?}: {problems:?}"))
        })
    });
    if let Err(error) = is_reported.await {
        trial.violation("a returned voter is reported", error);
    }

    trial.testbed.kill(&old).await?;
    let leader = trial.testbed.cluster.wait_leader(None).await?;
    trial.testbed.join_again(&old, leader).await
}

/// Returns the host with its new API key.
async fn rotate_key(trial: &Trial<'_>) -> Result<Identity, HarnessError> {
    let (cluster, path) =
        (&trial.testbed.cluster, format!("/authn/{ACCOUNT}/api_key?role=host:{HOST}"));
    let rotation = || cluster.admin.authorize(Asked::new(Method::PUT, path.clone(), ""));
    let api_key = cluster.request_leader("an API key", rotation).await?.text();
    Ok(Identity::new(ACCOUNT, &format!("host/{HOST}"), &api_key))
}

/// Call it when the link has come up. Sends requests through HAProxy, and directly to each returned voter.
async fn observe(
    trial: &mut Trial<'_>,
    returned: &[usize],
    revoked: &Identity,
) -> Result<(), HarnessError> {
    let linked = Instant::now();
    let testbed = &*trial.testbed;
    let limit = if testbed.cluster.is_on_shared_machine() {
        SHARED_MACHINE_FENCE_MAX
    } else {
        FENCE_TARGET
    };
    let balancer = testbed.client(0)?.with_address(0, testbed.balancer()?.address());
    let mut targets = vec![("HAProxy".to_owned(), balancer)];
    for at in returned {
        targets.push((testbed.cluster.nodes[*at].spec.name.clone(), testbed.client(*at)?));
    }
    let probe = Probe {
        read: testbed.cluster.admin.read_request(MARKER, None),
        login: revoked.login_request(),
        current_value: &trial.label,
        until: linked + limit + OBSERVATION,
    };
    let findings = join_all(targets.iter().map(|(_, client)| probe.run(client))).await;

    let outdated = findings.iter().filter_map(|found| found.last_outdated.as_ref());
    let fenced = outdated.map(|(sent, _)| *sent).fold(linked, Instant::max);
    trial.measure("reconnection to fence of removed voters", Some(FENCE_TARGET), fenced - linked);
    for ((name, _), found) in targets.iter().zip(&findings) {
        if let Some((sent, what)) = found.last_outdated
            && sent > linked + limit
        {
            let after = sent - linked;
            trial.violation(
                FENCED,
                format_args!("{name} {what} {after:.1?} after the link came up"),
            );
        }
    }
    let Findings { correct, last_result, .. } = &findings[0];
    trial.count("correct responses through HAProxy", *correct);
    if *correct == 0 {
        return Err(HarnessError(format!("HAProxy gave no correct response: {last_result}")));
    }
    Ok(())
}

/// Reads a value that the new timeline has changed, and logs in with a key that it has revoked.
struct Probe<'a> {
    read: Asked,
    login: Asked,
    current_value: &'a str,
    until: Instant,
}

#[derive(Default)]
struct Findings {
    /// When the last request that the old timeline answered was sent, and what it got.
    last_outdated: Option<(Instant, &'static str)>,
    /// The rounds that got the current value and a refusal of the key.
    correct: usize,
    last_result: String,
}

impl Probe<'_> {
    async fn run(&self, client: &NodeClient) -> Findings {
        let mut found = Findings::default();
        while Instant::now() < self.until {
            // HAProxy chooses a server for each connection.
            client.close_idle();
            let sent = Instant::now();
            let read = client.request(self.read.clone()).await;
            let value = read.as_ref().ok().filter(|response| response.status.is_success());
            let is_current = value.map(|response| response.text() == self.current_value);
            if is_current == Some(false) {
                found.last_outdated = Some((sent, "returned a stale value"));
            }
            let sent = Instant::now();
            let login = client.request(self.login.clone()).await.map(|response| response.status);
            match login {
                Ok(StatusCode::OK) => found.last_outdated = Some((sent, "accepted a revoked key")),
                Ok(StatusCode::UNAUTHORIZED) if is_current == Some(true) => found.correct += 1,
                Ok(_) | Err(_) => {}
            }
            found.last_result = result_summary(&read);
            sleep(PAUSE).await;
        }
        found
    }
}
