//! Measures how costs grow as clients see them, in a cluster of three voters over HTTPS.

use std::path::Path;
use std::time::Duration;

use tokio::time::Instant;

use super::policies::{
    HOSTS, SIZES, USERS, VARIABLES, app_policy, policy_with_lines, users_policy, variables_policy,
};
use super::steps::{ScalePoint, StepResult, StepResults, resident_bytes, scale_error};
use crate::error::BenchError;
use crate::report::median;
use crate::servers::conclave::{ApiClient, AuthHeader, start_cluster};
use crate::util::scratch::ScratchDir;
use crate::wire::{Connection, Protocol, Request, RequestOutcome};

/// Policies in one load while filling.
const POLICIES_PER_LOAD: usize = 10;
const READS: usize = 1_000;

/// Fills a cluster up to so many variables, and measures at each size on the way.
pub(super) async fn run(
    most: usize,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: &impl Fn(String),
) -> Result<Vec<StepResult>, BenchError> {
    let (cluster, client) = start_cluster(server, scratch).await?;
    let pids: Vec<u32> = (0..cluster.len()).filter_map(|index| cluster.pid(index)).collect();
    let measured = async {
        let mut lines = StepResults::default();
        let mut admin = client.log_in("admin", cluster.admin_key()).await?;
        measure_policy_loads(&client, &admin, &mut lines).await?;
        client.load_policy(&admin, &users_policy()).await?;
        let host = create_test_host(&client, &admin).await?;
        let mut before = (0, resident_bytes(&pids));
        let mut policies = 0;
        for size in SIZES.into_iter().filter(|size| *size <= most) {
            let began = Instant::now();
            while policies * VARIABLES < size {
                let last = (size / VARIABLES).min(policies + POLICIES_PER_LOAD);
                let text: String = (policies..last).map(app_policy).collect();
                // A token is valid for eight minutes; loading a million resources takes longer.
                admin = client.log_in("admin", cluster.admin_key()).await?;
                client.load_policy(&admin, &text).await?;
                policies = last;
            }
            say(format!("{size} in the cluster after {:.0} s more", began.elapsed().as_secs_f64()));
            let roles = policies * (HOSTS + 2) + USERS;
            let point = |value| ScalePoint { secrets: size, roles, value };
            let resident = resident_bytes(&pids);
            let more = resident.saturating_sub(before.1) as f64 / pids.len() as f64;
            let more = more / (size - before.0) as f64;
            lines.add("memory of a node for each resource more", "bytes", point(more));
            before = (size, resident);
            measure(&client, &admin, &host, &mut lines, &point).await?;
        }
        Ok(lines.finish())
    };
    let measured = measured.await;
    cluster.stop().await;
    measured
}

/// Loads large policies into the empty cluster, each after a dry run.
async fn measure_policy_loads(
    client: &ApiClient,
    admin: &AuthHeader,
    lines: &mut StepResults,
) -> Result<(), BenchError> {
    for (load, dry, name, count) in [
        ("load 4,003 lines", "dry run of 4,003 lines", "short", 4_003),
        ("load 40,003 lines", "dry run of 40,003 lines", "long", 40_003),
    ] {
        let text = policy_with_lines(name, count);
        let point = |began: Instant| ScalePoint {
            secrets: count,
            roles: 1,
            value: began.elapsed().as_secs_f64() * 1e3,
        };
        let began = Instant::now();
        let path = format!("/policies/{}/policy/root?dryRun=true", client.account());
        client.request("POST", &path, admin, text.as_bytes()).await?;
        lines.add(dry, "ms", point(began));
        let began = Instant::now();
        client.load_policy(admin, &text).await?;
        lines.add(load, "ms", point(began));
    }
    Ok(())
}

/// A host that reads one value through its group.
struct TestHost {
    login: String,
    key: String,
    path: String,
}

async fn create_test_host(client: &ApiClient, admin: &AuthHeader) -> Result<TestHost, BenchError> {
    let text = "- !policy\n  id: reading\n  body:\n  - !variable v\n  - !host h\n  - !group g\n  \
                - !grant {role: !group g, member: !host h}\n  \
                - !permit {role: !group g, privileges: [read, execute], resource: !variable v}\n";
    let keys = client.load_policy(admin, text).await?;
    let (login, key) =
        keys.into_iter().next().ok_or_else(|| scale_error("the load made no host"))?;
    let path = format!("/secrets/{}/variable/reading%2Fv", client.account());
    client.request("POST", &path, admin, &[b'v'; 64]).await?;
    Ok(TestHost { login, key, path })
}

async fn measure(
    client: &ApiClient,
    admin: &AuthHeader,
    reader: &TestHost,
    lines: &mut StepResults,
    point: &impl Fn(f64) -> ScalePoint,
) -> Result<(), BenchError> {
    let account = client.account();
    let token = client.log_in(&reader.login, &reader.key).await?;
    let reads = client.median_request_time("GET", &reader.path, &token, READS).await?;
    lines.add("authenticated read, p50", "us", point(reads.as_secs_f64() * 1e6));
    let check = format!("/resources/{account}/variable/reading%2Fv?check=true&privilege=execute");
    let checks = client.median_request_time("GET", &check, &token, READS).await?;
    lines.add("permission check, p50", "us", point(checks.as_secs_f64() * 1e6));
    for (step, path, count) in [
        ("list with limit 1,000", format!("/resources/{account}?limit=1000"), 5),
        (
            "list a kind that there is none of",
            format!("/resources/{account}?kind=webservice&limit=10"),
            5,
        ),
        ("count of all", format!("/resources/{account}?count=true"), 3),
    ] {
        let took = client.median_request_time("GET", &path, admin, count).await?;
        lines.add(step, "ms", point(took.as_secs_f64() * 1e3));
    }
    let mut took = Vec::new();
    for turn in 0..5 {
        let size = point(0.0).secrets;
        let text = variables_policy(&format!("appended/{size}/{turn}/"), 100);
        let began = Instant::now();
        client.load_policy(admin, &text).await?;
        took.push(began.elapsed().as_secs_f64() * 1e3);
    }
    lines.add("append 100 lines", "ms", point(median(took)));
    Ok(())
}

impl ApiClient {
    /// The median time of a request, one after the other on one connection.
    pub(super) async fn median_request_time(
        &self,
        method: &str,
        path: &str,
        token: &AuthHeader,
        count: usize,
    ) -> Result<Duration, BenchError> {
        let failed = BenchError::io(format!("{method} {path}"));
        let endpoint = self.endpoint();
        let opened = Connection::open(endpoint, Protocol::Http1).await;
        let mut connection = opened.map_err(failed)?;
        let mut request = Request::http1(method, &endpoint.name, path, &[token.header()], b"");
        let mut took = Vec::with_capacity(count);
        for _ in 0..count {
            let began = Instant::now();
            let reply = connection.exchange(&mut request).await;
            match reply.map_err(BenchError::io(format!("{method} {path}")))? {
                RequestOutcome::Success => took.push(began.elapsed().as_secs_f64()),
                RequestOutcome::Failure(answer) => {
                    return Err(scale_error(format!("{method} {path}: {answer}")));
                }
            }
        }
        Ok(Duration::from_secs_f64(median(took)))
    }
}
