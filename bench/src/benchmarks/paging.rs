//! Measures how the CPU time for paging through a policy change grows with the size of the change.

use std::path::Path;
use std::time::Duration;

use clap::value_parser;
use conclave::dev::DevCluster;
use futures::future::try_join_all;
use serde::Serialize;
use serde_json::Value;
use tokio::time::sleep;

use super::stalls::writer::exchange;
use crate::error::BenchError;
use crate::metrics::calibrate::to_millis;
use crate::report::figures::Figure;
use crate::report::median;
use crate::servers::conclave::{ApiClient, AuthHeader, server_error, start_node, thread_times};
use crate::util::scratch::ScratchDir;
use crate::util::tls::SERVER_NAME;
use crate::wire::{Connection, Protocol, Request};

const FACTOR: usize = 10;
const RATIO_LIMIT: f64 = 12.0;
const WRITERS: usize = 32;
/// A node is quiet if it uses less than a twentieth of a core for this long.
const QUIET: Duration = Duration::from_millis(500);
const BASE: &str = "[!policy big, !host outsider, !webservice conjur/audit]";
/// The names of each job's figures: the CPU time at the larger size, and its growth.
const FIGURES: [[&str; 2]; 6] = [
    ["diff (ms)", "diff, growth"],
    ["rows of a change (ms)", "rows of a change, growth"],
    ["trash (ms)", "trash, growth"],
    ["refused undo (ms)", "refused undo, growth"],
    ["history of one variable (ms)", "history of one variable, growth"],
    ["history of a change (ms)", "history of a change, growth"],
];

/// How much is measured.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// Number of variables in the smaller change. The larger one has ten times as many.
    #[arg(long, default_value_t = 5_000, value_parser = value_parser!(u16).range(1..=5_000))]
    pub variables: u16,
    /// Number of rounds. Each starts a new node for each size.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..=20))]
    pub rounds: u8,
}

/// Measures all jobs at both sizes, and reports progress through `say`.
pub async fn run(
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: impl Fn(String),
) -> Result<Vec<Figure>, BenchError> {
    let (mut small, mut large) = (Vec::new(), Vec::new());
    for _ in 0..sizes.rounds {
        for (factor, rounds) in [(1, &mut small), (FACTOR, &mut large)] {
            let variables = usize::from(sizes.variables) * factor;
            let (cluster, node) = start_node(server, scratch).await?;
            let times = measure(&cluster, &node, variables).await;
            cluster.stop().await;
            let times = times?;
            say(format!("{variables} variables: {times:.0?} ms"));
            rounds.push(times);
        }
    }
    let figures = FIGURES.into_iter().enumerate().flat_map(|(job, [time, growth])| {
        let time = Figure::median(time, large.iter().map(|round| round[job]).collect());
        let ratio = time.value / median(small.iter().map(|round| round[job]));
        [time, Figure::single(growth, ratio).below(RATIO_LIMIT)]
    });
    Ok(figures.collect())
}

/// The CPU time of each job in milliseconds, in the order of [`FIGURES`].
async fn measure(
    cluster: &DevCluster,
    node: &ApiClient,
    variables: usize,
) -> Result<[f64; FIGURES.len()], BenchError> {
    let (admin, account) = (node.log_in("admin", cluster.admin_key()).await?, node.account());
    let outsider = node.load_policy(&admin, BASE).await?.pop();
    let (login, key) = outsider.ok_or_else(|| server_error(&"created no host"))?;
    let outsider = node.log_in(&login, &key).await?;
    let session = Session { cluster, node, admin };

    let loaded = session.change("POST", "big", &policy(variables)).await?;
    session.set_values(variables).await?;
    let (path, from) = (format!("/diff/{account}?limit=5000"), loaded - 1);
    let to = session.get(&format!("{path}&from={loaded}&prefix=none")).await?["to"].take();
    let diff = session.by_offset(&format!("{path}&from={from}&to={to}"), 5000).await?;
    let rows = session.by_offset(&format!("/undo/{account}/{loaded}?limit=1000"), 1000).await?;

    let deletion = "- !delete {record: !policy big}";
    let deleted = session.change("PATCH", "root", deletion).await?;
    let next_cursor = |page: &Value| Some(format!("&cursor={}", page["next"].as_str()?));
    let trash = session.pages(&format!("/trash/{account}?limit=1000"), next_cursor).await?;
    let undo = format!("/undo/{account}/{deleted}");
    let refusal = session.cpu_time(async {
        match node.request("POST", &undo, &outsider, b"").await {
            Ok(_) => Err(server_error(&"let a role without privileges undo a change")),
            Err(_) => Ok(()),
        }
    });
    let refusal = refusal.await?;

    node.request("POST", &undo, &session.admin, b"").await?;
    let next_event = |page: &Value| {
        let event = page["next_event"].as_u64().unwrap_or(0);
        Some(format!("&from={}&from_event={event}", page["next"].as_u64()?))
    };
    let of_variable = session.pages("/history?about=big/v0", next_event).await?;
    let of_change = session.pages(&format!("/history?to={loaded}"), next_event).await?;
    Ok([diff, rows, trash, refusal, of_variable, of_change])
}

/// Variables with an annotation and two permits each.
fn policy(variables: usize) -> String {
    let variable = |at| format!("  - !variable {{id: v{at}, annotations: {{a: b}}}}\n");
    let mut text = String::from("- !group r\n- &all\n");
    text.extend((0..variables).map(variable));
    text + "- !permit {role: !group r, privileges: [read, execute], resources: *all}\n"
}

struct Session<'a> {
    cluster: &'a DevCluster,
    node: &'a ApiClient,
    admin: AuthHeader,
}

impl Session<'_> {
    async fn get(&self, path: &str) -> Result<Value, BenchError> {
        let body = self.node.request("GET", path, &self.admin, b"").await?;
        serde_json::from_slice(&body).map_err(|error| server_error(&error))
    }

    /// Loads a policy, and returns the index of the change.
    async fn change(&self, method: &str, branch: &str, text: &str) -> Result<u64, BenchError> {
        let account = self.node.account();
        let path = format!("/policies/{account}/policy/{branch}");
        self.node.request(method, &path, &self.admin, text.as_bytes()).await?;
        let list = self.get(&format!("/undo/{account}?limit=1")).await?;
        list["entries"][0]["index"].as_u64().ok_or_else(|| server_error(&"listed no change"))
    }

    async fn set_values(&self, variables: usize) -> Result<(), BenchError> {
        let writers = (0..WRITERS).map(async |first| {
            let opened = Connection::open(self.node.endpoint(), Protocol::Http1).await;
            let mut connection = opened.map_err(BenchError::io("connect"))?;
            for at in (first..variables).step_by(WRITERS) {
                let (path, headers) =
                    (self.node.secret_path(&format!("big/v{at}")), [self.admin.header()]);
                let mut request = Request::http1("POST", SERVER_NAME, &path, &headers, &[b'v'; 64]);
                exchange(&mut connection, &mut request).await?;
            }
            Ok(())
        });
        try_join_all(writers).await.map(drop)
    }

    /// The CPU time for all pages of a list. `next` returns the parameters of the page after a given one.
    async fn pages(
        &self,
        path: &str,
        mut next: impl FnMut(&Value) -> Option<String>,
    ) -> Result<f64, BenchError> {
        let read = async {
            let mut position = Some(String::new());
            while let Some(query) = position {
                position = next(&self.get(&format!("{path}{query}")).await?);
            }
            Ok(())
        };
        self.cpu_time(read).await
    }

    async fn by_offset(&self, path: &str, limit: u64) -> Result<f64, BenchError> {
        let mut offset = 0;
        let next = |page: &Value| {
            offset += limit;
            (offset < page["count"].as_u64()?).then(|| format!("&offset={offset}"))
        };
        self.pages(path, next).await
    }

    /// Waits for the background work of earlier requests, and then returns the CPU time of a job in milliseconds.
    async fn cpu_time(
        &self,
        job: impl Future<Output = Result<(), BenchError>>,
    ) -> Result<f64, BenchError> {
        let now = || thread_times(self.cluster, &[0]);
        loop {
            let earlier = now()?;
            sleep(QUIET).await;
            let start = now()?;
            if start.since(&earlier) < QUIET / 20 {
                job.await?;
                return Ok(to_millis(now()?.since(&start)));
            }
        }
    }
}
