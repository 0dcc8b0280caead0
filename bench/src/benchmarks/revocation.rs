//! Measures how long watchers delay a revocation while a large policy is loaded, in a cluster of three voters.

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use clap::value_parser;
use conclave::dev::DevCluster;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::error::BenchError;
use crate::metrics::calibrate::to_millis;
use crate::report::figures::Figure;
use crate::servers::conclave::{ApiClient, AuthHeader, start_cluster};
use crate::util::scratch::ScratchDir;
use crate::util::tls::SERVER_NAME;
use crate::wire::{EventStream, Request};

/// The pause between two revocations.
const PAUSE: Duration = Duration::from_millis(50);
/// Time for the audit records of the preceding step, and for closed streams.
const SETTLE: Duration = Duration::from_secs(2);

/// How much is measured.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// Number of hosts, each with one event stream.
    #[arg(long, default_value_t = 2000, value_parser = value_parser!(u16).range(1..=10_000))]
    pub watchers: u16,
    /// Number of variables in each load. Each has two permits.
    #[arg(long, default_value_t = 20_000, value_parser = value_parser!(u16).range(1..=50_000))]
    pub variables: u16,
    /// Number of rounds. Each has one load with the watchers and one without.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..=20))]
    pub rounds: u8,
    /// Permit the watchers to see the variables of the load.
    #[arg(long)]
    pub visible: bool,
}

/// Measures all figures.
pub async fn run(
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
) -> Result<Vec<Figure>, BenchError> {
    let (cluster, leader) = start_cluster(server, scratch).await?;
    let figures = measure(&cluster, &leader, sizes).await;
    cluster.stop().await;
    figures
}

async fn measure(
    cluster: &DevCluster,
    leader: &ApiClient,
    sizes: Sizes,
) -> Result<Vec<Figure>, BenchError> {
    let admin = leader.log_in("admin", cluster.admin_key()).await?;
    let hosts = leader.load_policy(&admin, &base_policy(sizes)).await?;
    let mut session = Session { leader, admin, revocations: Cell::new(0) };
    let [mut with, mut without, mut deliveries] = [const { Vec::new() }; 3];
    for round in 0..sizes.rounds {
        // The order alternates, so that the growth of the account favors neither.
        for has_watchers in [round % 2 == 1, round % 2 == 0] {
            session.admin = leader.log_in("admin", cluster.admin_key()).await?;
            let branch = format!("wide{}", with.len() + without.len());
            leader.load_policy(&session.admin, &format!("- !policy {branch}")).await?;
            let opening = stream::iter(hosts.iter().filter(|_| has_watchers));
            let opening = opening.map(|(login, key)| subscribe(leader, login, key));
            let mut streams: Vec<_> = opening.buffer_unordered(16).try_collect().await?;
            sleep(SETTLE).await;
            let load = session.load(&branch, sizes, &mut streams);
            let (delivery, wait) = session.revoke_during(load).await?;
            if has_watchers {
                with.push(wait);
                deliveries.push(delivery);
            } else {
                without.push(wait);
            }
        }
    }
    let delays = with.iter().zip(&without).map(|(with, without)| with - without).collect();
    Ok(vec![
        Figure::worst("revocation delay due to watchers, worst round (ms)", delays).below(1000.0),
        Figure::median("slowest revocation with watchers (ms)", with),
        Figure::median("slowest revocation without watchers (ms)", without),
        Figure::median("from the load until all watchers caught up (ms)", deliveries),
    ])
}

fn base_policy(sizes: Sizes) -> String {
    let mut text = String::from(
        "- !group fleet
- !group others
- !variable marker
- !permit {role: !group fleet, privilege: read, resource: !variable marker}
- !policy {id: pay, body: [!group leaver, !variable key,
    !permit {role: !group leaver, privilege: p0, resource: !variable key}]}
- &hosts
",
    );
    text.extend((0..sizes.watchers).map(|at| format!("  - !host h{at}\n")));
    text + "- !grant {role: !group fleet, members: *hosts}\n"
}

fn wide_policy(sizes: Sizes) -> String {
    let mut text = String::from("- &variables\n");
    text.extend((0..sizes.variables).map(|at| format!("  - !variable app/db/password{at}\n")));
    let role = if sizes.visible { "fleet" } else { "others" };
    format!(
        "{text}- !permit {{role: !group /{role}, privileges: [read, execute], resources: *variables}}\n"
    )
}

/// Opens an unfiltered stream as a host, and waits for its first message.
async fn subscribe(node: &ApiClient, login: &str, key: &str) -> Result<EventStream, BenchError> {
    let token = node.log_in(login, key).await?;
    let headers = [token.header(), ("Accept", "text/event-stream")];
    let request = Request::http1("GET", SERVER_NAME, "/events", &headers, b"");
    let opened = node.endpoint().subscribe(&request).await;
    let mut stream = opened.map_err(BenchError::io("cannot open a stream"))?;
    stream.wait_for("progress").await.map_err(BenchError::io("the stream did not start"))?;
    Ok(stream)
}

struct Session<'a> {
    leader: &'a ApiClient,
    admin: AuthHeader,
    revocations: Cell<u32>,
}

impl Session<'_> {
    async fn send_policy(&self, method: &str, branch: &str, text: &str) -> Result<(), BenchError> {
        let path = format!("/policies/{}/policy/{branch}", self.leader.account());
        self.leader.request(method, &path, &self.admin, text.as_bytes()).await.map(drop)
    }

    /// Loads the large policy, and returns how long the streams then take to deliver a later write.
    async fn load(
        &self,
        branch: &str,
        sizes: Sizes,
        streams: &mut [EventStream],
    ) -> Result<f64, BenchError> {
        self.send_policy("POST", branch, &wide_policy(sizes)).await?;
        let loaded = Instant::now();
        let marker = self.leader.secret_path("marker");
        self.leader.request("POST", &marker, &self.admin, branch.as_bytes()).await?;
        for stream in streams {
            for _ in 0..=u8::from(sizes.visible) {
                let change = stream.wait_for("change").await;
                change.map_err(BenchError::io("an event did not arrive"))?;
            }
        }
        let delivery = to_millis(loaded.elapsed());
        sleep(SETTLE).await;
        Ok(delivery)
    }

    /// Revokes one privilege after another until the work is done. Also returns the longest that a revocation took.
    async fn revoke_during(
        &self,
        work: impl Future<Output = Result<f64, BenchError>>,
    ) -> Result<(f64, f64), BenchError> {
        let is_done = Cell::new(false);
        let work = async {
            let outcome = work.await;
            is_done.set(true);
            outcome
        };
        let revocations = async {
            let mut longest = Duration::ZERO;
            while !is_done.get() {
                sleep(PAUSE).await;
                let number = self.revocations.replace(self.revocations.get() + 1);
                let text = format!(
                    "- !deny {{role: !group leaver, privilege: p{number}, resource: !variable key}}
- !permit {{role: !group leaver, privilege: p{}, resource: !variable key}}",
                    number + 1
                );
                let began = Instant::now();
                self.send_policy("PATCH", "pay", &text).await?;
                longest = longest.max(began.elapsed());
            }
            Ok(to_millis(longest))
        };
        futures::future::try_join(work, revocations).await
    }
}
