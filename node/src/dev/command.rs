//! `conclave dev`: starts a development cluster, loads a sample policy, prints how to use the cluster, and runs until
//! Ctrl-C or until the command of `--run` has ended. Nodes that die are restarted after some seconds, so that you can
//! try failover with `kill -9`. A site stays down while its outage file exists, so that you can try a promotion.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{ExitCode, ExitStatus};
use std::time::Duration;

use conclave_client::api::LoadPurpose;
use conclave_client::api::{HttpsClient, Token, TrustedRoots};
use conclave_client::config::settings::replace_private_file;
use conclave_client::terminal::output::{OutputFormat, print, print_document, print_note};
use conclave_common::clock::monotonic;
use conclave_common::exit::{Context, Exit, Failure, exit_code};
use conclave_common::text::Text;
use conclave_server::config::environment;
use reqwest::Method;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::banner::Banner;
use super::cluster::{DevCluster, NodeSnapshot};
use super::logged_in::{Login, run_logged_in};
use super::options::{ClusterOptions, Reexec};

/// The policy that is loaded at the first start.
const SAMPLE_POLICY: &str = include_str!("../../deploy/sample-policy.yml");
/// A variable of the sample policy and its initial value.
const SAMPLE_SECRET: (&str, &str) = ("app/db/password", "correct horse battery staple");
/// Pause before a dead node is restarted.
const RESTART_DELAY: Duration = Duration::from_secs(5);
/// How often the nodes are checked.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);
/// How long to retry loading the sample policy if there is no leader.
const LOAD_DEADLINE: Duration = Duration::from_secs(15);

/// The options of `conclave dev`.
#[derive(Debug)]
pub struct DevOptions {
    /// Directory for all data.
    pub data: Option<PathBuf>,
    /// Number of sites, 1 or 2.
    pub sites: u8,
    /// Number of voters per site.
    pub voters: u8,
    /// Number of followers.
    pub followers: u8,
    /// Minimum number of edges.
    pub edges: u8,
    /// A directory with the files of the web console.
    pub console: Option<PathBuf>,
    /// Command to run; its exit code is returned.
    pub run: Vec<OsString>,
    /// Output format.
    pub output: OutputFormat,
}

/// Runs `conclave dev`.
///
/// # Errors
/// When the cluster does not start, or the command of `--run` cannot be started.
pub async fn command(options: DevOptions) -> Result<ExitCode, Failure> {
    let mut terminated =
        signal(SignalKind::terminate()).context(Exit::Failed, "cannot install a signal handler")?;
    let mut interrupted =
        signal(SignalKind::interrupt()).context(Exit::Failed, "cannot install a signal handler")?;
    let stop = async move {
        tokio::select! {
            _ = terminated.recv() => {}
            _ = interrupted.recv() => {}
        }
    };
    tokio::pin!(stop);

    let started = monotonic();
    let reexec = Reexec::current(Vec::new());
    let layout =
        if options.sites > 1 { ClusterOptions::two_sites } else { ClusterOptions::loopback };
    let mut cluster_options = ClusterOptions {
        dir: options.data.clone(),
        console_files: options
            .console
            .as_ref()
            .map(std::path::absolute)
            .transpose()
            .context(Exit::Usage, "--console")?,
        ..layout(options.voters, options.followers, reexec)
    };
    if environment::ServerEnvironment::read().get(environment::CONNECT_ACCOUNT).is_none() {
        let account = cluster_options.account.clone();
        cluster_options.environment.push((environment::CONNECT_ACCOUNT.into(), account.into()));
    }
    let mut cluster = tokio::select! {
        cluster = DevCluster::start(cluster_options) => cluster?,
        () = &mut stop => return Ok(ExitCode::from(130)),
    };
    let result = tokio::select! {
        result = run_until_done(&mut cluster, &options, started) => result,
        () = &mut stop => {
            if options.run.is_empty() {
                print_note(Text::lines(["", "Stopping the cluster."]));
                Ok(ExitCode::SUCCESS)
            } else {
                Ok(ExitCode::from(130))
            }
        }
    };
    cluster.stop().await;
    result
}

/// Everything between start and stop of the cluster. Dropping the future kills the command of `--run`.
async fn run_until_done(
    cluster: &mut DevCluster,
    options: &DevOptions,
    started: std::time::Instant,
) -> Result<ExitCode, Failure> {
    load_sample(cluster).await?;
    for edge in cluster.join_edges(options.edges).await? {
        // The user may have deleted the sample policy in an earlier run.
        if let Err(failure) = permit_sample(cluster, &edge).await {
            print_note(format_args!(
                "{edge} has no access to the sample secrets: {failure}. Run `conclave grant \
                 host:{edge} FOLDER/` and `conclave grant host:{edge} policy:BRANCH --privilege serve`."
            ));
        }
    }
    cluster.start_edges().await?;
    let cluster = &*cluster;
    let nodes = cluster.write_nodes_file().await?;
    if options.run.is_empty() {
        match options.output {
            OutputFormat::Text => {
                let banner = Banner {
                    cluster,
                    nodes: &nodes,
                    took: started.elapsed(),
                    keeps_data: options.data.is_some(),
                    secret: SAMPLE_SECRET.0,
                    restart_delay: RESTART_DELAY,
                };
                print(banner.to_text())?;
            }
            OutputFormat::Json => print_document(
                serde_json::to_string(&json!({
                    "folder": cluster.dir(),
                    "account": cluster.account(),
                    "login": "admin",
                    "api_key": cluster.admin_key(),
                    "cert_file": cluster.cert_file(),
                    "nodes": nodes,
                    "edges": cluster.edges(),
                }))
                .context(Exit::Failed, "cannot write JSON")?
                .as_bytes(),
            )?,
        }
        return supervise(cluster, true).await;
    }
    tokio::select! {
        status = run(cluster, &options.run) => Ok(exit_code(status?)),
        failure = supervise(cluster, false) => failure,
    }
}

/// Loads the sample policy and a secret value, unless this was done in an earlier run.
async fn load_sample(cluster: &DevCluster) -> Result<(), Failure> {
    if cluster.policy_loaded() {
        return Ok(());
    }
    replace_private_file(&cluster.dir().join("policy.yml"), SAMPLE_POLICY.as_bytes())?;
    let deadline = Instant::now() + LOAD_DEADLINE;
    loop {
        let result = try_load_sample(cluster).await;
        match result {
            Ok(()) => return cluster.set_policy_loaded(),
            Err(failure) if failure.exit == Exit::Unavailable && Instant::now() < deadline => {
                sleep(WATCH_INTERVAL).await;
            }
            Err(failure) => {
                return Err(Failure::new(
                    failure.exit,
                    format!("cannot load the sample policy: {failure}"),
                ));
            }
        }
    }
}

async fn log_in(cluster: &DevCluster) -> Result<(HttpsClient, Token), Failure> {
    let leader = cluster.leader().await.unwrap_or(0);
    let roots = TrustedRoots::File(cluster.cert_file());
    let api = HttpsClient::new(&cluster.url(leader), cluster.account(), roots)?;
    let token = api.authenticate("admin", cluster.admin_key()).await?;
    Ok((api, token))
}

/// Gives an edge the secrets and the hosts of the sample application.
async fn permit_sample(cluster: &DevCluster, edge: &str) -> Result<(), Failure> {
    let (api, token) = log_in(cluster).await?;
    let policy = format!(
        "- !permit {{role: !host {edge}, privileges: [read, execute], resource: !folder app}}\n\
         - !permit {{role: !host {edge}, privilege: serve, resource: !policy app}}\n"
    );
    let text = Zeroizing::new(policy.into_bytes());
    let loaded = api.load_policy(&token, Method::POST, "root", text, LoadPurpose::Apply).await?;
    loaded.success().map(drop)
}

async fn try_load_sample(cluster: &DevCluster) -> Result<(), Failure> {
    let (api, token) = log_in(cluster).await?;
    let text = Zeroizing::new(SAMPLE_POLICY.as_bytes().to_vec());
    let loaded = api.load_policy(&token, Method::POST, "root", text, LoadPurpose::Apply).await?;
    let created = loaded.success()?;
    // Save the API keys of the new users and hosts, which cannot be shown again.
    let path = cluster.dir().join("created_roles.json");
    if has_new_roles(&created) || !path.exists() {
        replace_private_file(&path, &created)?;
    }
    let (id, value) = SAMPLE_SECRET;
    api.set_secret(&token, id, value.as_bytes()).await
}

/// Whether the response to a policy load has API keys.
fn has_new_roles(response: &[u8]) -> bool {
    let document = serde_json::from_slice::<serde_json::Value>(response).unwrap_or_default();
    document["created_roles"].as_object().is_some_and(|roles| !roles.is_empty())
}

/// Restarts dead nodes, reports changes, and keeps `nodes.json` and `edges.json` current. Returns only on failure.
async fn supervise(cluster: &DevCluster, verbose: bool) -> Result<ExitCode, Failure> {
    let mut before = cluster.nodes().await;
    let mut down_since: Vec<Option<Instant>> = vec![None; cluster.len()];
    let mut edges_down_since: Vec<Option<Instant>> = vec![None; cluster.edges().len()];
    loop {
        sleep(WATCH_INTERVAL).await;
        restart_edges(cluster, &mut edges_down_since, verbose)?;
        for (index, since) in down_since.iter_mut().enumerate() {
            if let Some(file) = cluster.outage_file(index).filter(|file| file.exists()) {
                if cluster.kill(index).await.is_ok() && verbose {
                    let (name, file) = (cluster.name(index), file.display());
                    print_note(format_args!("{name} is down until you delete {file}"));
                }
                since.get_or_insert_with(Instant::now);
                continue;
            }
            if cluster.pid(index).is_some() {
                *since = None;
                continue;
            }
            if is_restart_due(since, cluster.name(index), verbose) {
                cluster.launch(index)?;
            }
        }
        let now = cluster.nodes().await;
        if now != before {
            cluster.write_nodes_file().await?;
            if verbose {
                note_changes(&before, &now);
            }
            before = now;
        }
    }
}

fn restart_edges(
    cluster: &DevCluster,
    down_since: &mut [Option<Instant>],
    verbose: bool,
) -> Result<(), Failure> {
    for (index, (edge, since)) in cluster.edges().iter().zip(down_since).enumerate() {
        let was_down = since.is_some();
        if let Some(pid) = edge.pid {
            if since.take().is_some() && verbose {
                print_note(format_args!("{} has restarted (PID {pid})", edge.name));
            }
        } else if is_restart_due(since, &edge.name, verbose) {
            cluster.launch_edge(index)?;
        }
        if was_down != since.is_some() {
            cluster.write_edges_file()?;
        }
    }
    Ok(())
}

/// Starts the pause if the process has only just died.
fn is_restart_due(down_since: &mut Option<Instant>, name: &str, verbose: bool) -> bool {
    if down_since.is_none() && verbose {
        print_note(format_args!("{name} is down; restarting it in {} s", RESTART_DELAY.as_secs()));
    }
    down_since.get_or_insert_with(Instant::now).elapsed() >= RESTART_DELAY
}

fn note_changes(before: &[NodeSnapshot], now: &[NodeSnapshot]) {
    for (before, now) in before.iter().zip(now) {
        let pid = now.pid.map_or_else(|| "-".to_owned(), |pid| pid.to_string());
        if now.part == "leader" && before.part != "leader" {
            print_note(format_args!("{} is now the leader (PID {pid})", now.name));
        } else if before.pid != now.pid && now.pid.is_some() {
            print_note(format_args!("{} has restarted (PID {pid})", now.name));
        }
    }
}

/// Runs the command of `--run` with the environment variables of Conjur clients.
async fn run(cluster: &DevCluster, argv: &[OsString]) -> Result<ExitStatus, Failure> {
    let leader = cluster.leader().await.unwrap_or(0);
    let login = Login {
        url: &cluster.url(leader),
        account: cluster.account(),
        name: "admin",
        api_key: cluster.admin_key(),
        cert_file: &cluster.cert_file(),
    };
    let edge_urls: Vec<_> = cluster.edges().into_iter().map(|edge| edge.url).collect();
    run_logged_in(argv, &login, |command| {
        command.env("CONCLAVE_EDGE_URLS", edge_urls.join(" "));
        command.env("CONCLAVE_DEV_DIR", cluster.dir());
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_responses_with_created_roles_replace_the_saved_keys() {
        let padding = " ".repeat(100);
        let without = format!(r#"{{"created_roles": {{}},{padding} "version": 2}}"#);
        assert!(!has_new_roles(without.as_bytes()));
        assert!(has_new_roles(br#"{"created_roles":{"a":{}}}"#));
        assert!(!has_new_roles(b""));
    }
}
