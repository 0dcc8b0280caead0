//! Measures what folder permits add to a read, and whether a grant on a large folder takes longer than one on a
//! variable. All requests that are compared take turns on one node.

use std::ops::Range;
use std::path::Path;

use clap::value_parser;
use conclave::dev::DevCluster;
use conclave_operations::CreateAccount;
use conclave_server::admin::client as admin;
use serde::Serialize;
use tokio::time::Instant;

use super::steps::scale_error;
use crate::error::BenchError;
use crate::metrics::calibrate::to_millis;
use crate::report::figures::Figure;
use crate::servers::conclave::{ApiClient, AuthHeader, start_node};
use crate::util::scratch::ScratchDir;

const VARIABLES_PER_LOAD: u32 = 10_000;
const READS_PER_ROUND: usize = 100;
const SECRET: &str = "shop/prod/db/password";
const READER: &str = "
- !variable shop/prod/db/password
- !group readers
- !host shop
- !grant {role: !group readers, member: !host shop}
";

/// How much is measured.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// Number of variables in the account when grants are measured.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(1..))]
    pub variables: u32,
    /// Number of those variables that are in the folder that is granted.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..))]
    pub in_folder: u32,
    /// Number of folder permits, each on a folder of its own.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..=50_000))]
    pub permits: u32,
    /// Number of rounds for each measurement.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u16).range(1..=1000))]
    pub rounds: u16,
}

/// Measures all figures, and reports progress through `say`.
pub async fn run(
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: impl Fn(String),
) -> Result<Vec<Figure>, BenchError> {
    if sizes.in_folder > sizes.variables {
        return Err(BenchError::Usage(format!(
            "--in-folder {} must not exceed --variables {}",
            sizes.in_folder, sizes.variables
        )));
    }
    let (cluster, client) = start_node(server, scratch).await?;
    let figures = async {
        let mut figures = reads(&cluster, &client, sizes).await?;
        fill(&cluster, &client, sizes, say).await?;
        figures.extend(grants(&cluster, &client, sizes).await?);
        Ok(figures)
    };
    let figures = figures.await;
    cluster.stop().await;
    figures
}

fn permit(verb: &str, role: &str, resource: &str) -> String {
    format!("- !{verb} {{role: {role}, privilege: execute, resource: {resource}}}\n")
}

/// Compares a read through a folder with a read through a permit on the variable, in an account without folders.
async fn reads(
    cluster: &DevCluster,
    client: &ApiClient,
    sizes: Sizes,
) -> Result<Vec<Figure>, BenchError> {
    let creation = CreateAccount { name: "plain".to_owned() };
    let created = admin::send(&cluster.data_dir(0), &creation).await.map_err(scale_error)?;
    let plain = client.in_account(&created.account);
    let on_variable = permit("permit", "!group readers", &format!("!variable {SECRET}"));
    let mut on_folders = permit("permit", "!group readers", "!folder shop");
    on_folders.extend(
        (1..sizes.permits).map(|number| {
            permit("permit", "!group readers", &format!("!folder shop/tenant{number}"))
        }),
    );
    let readers = [
        (&plain, add_reader(&plain, &created.api_key, &on_variable).await?),
        (client, add_reader(client, cluster.admin_key(), &on_folders).await?),
    ];
    let mut times = [Vec::new(), Vec::new()];
    for round in 0..sizes.rounds {
        for side in turns(round) {
            let (client, token) = &readers[side];
            let path = client.secret_path(SECRET);
            let took = client.median_request_time("GET", &path, token, READS_PER_ROUND).await?;
            times[side].push(to_millis(took) * 1e3);
        }
    }
    let [without, with] = times;
    let ratio = Figure::median("read with folder permits, ratio", ratios(&with, &without));
    Ok(vec![
        Figure::median("read without folder permits (us)", without),
        Figure::median("read with folder permits (us)", with),
        ratio.below(1.05),
    ])
}

/// Returns the token of a host that reads [`SECRET`] through `permits`.
async fn add_reader(
    client: &ApiClient,
    admin_key: &str,
    permits: &str,
) -> Result<AuthHeader, BenchError> {
    let admin = client.log_in("admin", admin_key).await?;
    let host = client.load_policy(&admin, &format!("{READER}{permits}")).await?.pop();
    let (login, key) = host.ok_or_else(|| scale_error("the load created no host"))?;
    client.request("POST", &client.secret_path(SECRET), &admin, &[b'v'; 256]).await?;
    client.log_in(&login, &key).await
}

async fn fill(
    cluster: &DevCluster,
    client: &ApiClient,
    sizes: Sizes,
    say: impl Fn(String),
) -> Result<(), BenchError> {
    let began = Instant::now();
    let policy = |numbers: Range<u32>| -> String {
        let folder = |number| if number < sizes.in_folder { "large" } else { "other" };
        let lines = numbers.map(|number| format!("- !variable {}/v{number}", folder(number)));
        lines.collect::<Vec<_>>().join("\n")
    };
    for first in (0..sizes.variables).step_by(VARIABLES_PER_LOAD as usize) {
        let admin = client.log_in("admin", cluster.admin_key()).await?;
        let end = sizes.variables.min(first.saturating_add(VARIABLES_PER_LOAD));
        client.load_policy(&admin, &policy(first..end)).await?;
    }
    say(format!("{} variables after {:.0} s", sizes.variables, began.elapsed().as_secs_f64()));
    Ok(())
}

async fn grants(
    cluster: &DevCluster,
    client: &ApiClient,
    sizes: Sizes,
) -> Result<Vec<Figure>, BenchError> {
    let admin = client.log_in("admin", cluster.admin_key()).await?;
    let path = format!("/policies/{}/policy/root", client.account());
    let resources = ["!variable large/v0", "!folder large"];
    let mut times = [const { [Vec::new(), Vec::new()] }; 2];
    for round in 0..sizes.rounds {
        for side in turns(round) {
            let changes = [("POST", "permit"), ("PATCH", "deny")];
            for ((method, verb), times) in changes.into_iter().zip(&mut times) {
                let text = permit(verb, "!host shop", resources[side]);
                let began = Instant::now();
                client.request(method, &path, &admin, text.as_bytes()).await?;
                times[side].push(to_millis(began.elapsed()));
            }
        }
    }
    let [[grant_variable, grant_folder], [revoke_variable, revoke_folder]] = times;
    let grant = ratios(&grant_folder, &grant_variable);
    let revocation = ratios(&revoke_folder, &revoke_variable);
    Ok(vec![
        Figure::median("grant on a variable (ms)", grant_variable),
        Figure::median("grant on the folder (ms)", grant_folder),
        Figure::median("grant on the folder, ratio", grant).below(1.1),
        Figure::median("revocation on a variable (ms)", revoke_variable),
        Figure::median("revocation on the folder (ms)", revoke_folder),
        Figure::median("revocation on the folder, ratio", revocation).below(1.1),
    ])
}

/// Each side goes first in every other round.
fn turns(round: u16) -> [usize; 2] {
    if round.is_multiple_of(2) { [0, 1] } else { [1, 0] }
}

fn ratios(times: &[f64], baselines: &[f64]) -> Vec<f64> {
    times.iter().zip(baselines).map(|(time, baseline)| time / baseline).collect()
}
