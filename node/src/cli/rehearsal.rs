//! The exercise of `conclave backup rehearse`: restores a backup into a temporary directory, starts it, and tests it.
//!
//! One child process restores and a second one tests, because a process that has run a node keeps its directory locked.
//! Their parent only owns the directory. A restore cannot be cancelled, so the directory can be removed reliably only
//! after its process has been killed.

use std::ffi::OsString;
use std::fs::Permissions;
use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{ExitCode, ExitStatus, Stdio};
use std::time::Duration;

use conclave_api_core::credentials::api_keys::new_api_key;
use conclave_client::api::loopback::LoopbackClient;
use conclave_client::terminal::output::{OutputFormat, print_bytes, print_note};
use conclave_common::clock::SystemClock;
use conclave_common::environment::text_var;
use conclave_common::exit::{Context, Exit, Failure, exit_code};
use conclave_common::text::Text;
use conclave_domain::types::time::Clock;
use conclave_operations::{PrivateText, Unseal};
use conclave_server::admin::client as admin;
use conclave_server::audit::export::VerifiedChain;
use conclave_server::backup::{BackupInfo, OpenBackup};
use conclave_server::cluster_ca::plan;
use conclave_server::config::environment::ServerEnvironment;
use conclave_server::config::{Config, LoadPurpose};
use conclave_server::data_dir::NodeDir;
use conclave_server::runtime::lifecycle;
use conclave_server::setup::rehearsal::{Contents, examine};
use conclave_server::setup::restore::{Choices, restore};
use conclave_storage::seal::Secret;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use crate::dev::logged_in::{Login, run_logged_in};
use crate::dev::reserve_port;
use conclave_commands::audit::verify_node;
use conclave_commands::connection::Connection;

/// What `restore` and `cluster recover` say about a rehearsal.
pub(super) const NOTICE: &str = "The new cluster is a rehearsal. It changes nothing outside itself, and can never \
                                 become a production cluster.";

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// A node reads its whole state when it starts.
const START_DEADLINE: Duration = Duration::from_mins(10);
const READY_DEADLINE: Duration = Duration::from_mins(1);
const POLL: Duration = Duration::from_millis(20);
/// How far the clock of the member that created a backup can be ahead of this machine's.
const CLOCK_ERROR: Duration = Duration::from_mins(5);
const DISK_RESERVE_MB: u64 = 16;
/// Enough for a [`Handover`], so that a growing buffer leaves no copy of the passphrase.
const HANDOVER_BYTES: usize = 16 << 10;
/// Has the number of the pipe from which the second step reads it.
const HANDOVER_VARIABLE: &str = "CONCLAVE_REHEARSAL_DESCRIPTOR";

/// The result of a rehearsal in which the backup worked.
#[derive(Serialize)]
struct Report {
    /// False if the backup is too old, or its age is unknown.
    passed: bool,
    file: String,
    backup: BackupInfo,
    age_s: u64,
    restore_ms: u128,
    start_ms: u128,
    total_ms: u128,
    values: usize,
    accounts: usize,
    logins: usize,
    audit: VerifiedChain,
}

/// What the process that restores tells the one that tests. It travels through pipes.
#[derive(Serialize, Deserialize)]
struct Handover {
    /// It is never stored, so the data cannot be decrypted even if a power failure leaves it behind.
    passphrase: PrivateText,
    file: String,
    backup: BackupInfo,
    age: Duration,
    /// How far its date is in the future.
    ahead: Duration,
    restore_time: Duration,
}

/// What the operator has asked for besides the test itself.
pub(super) struct Exercise<'a> {
    pub(super) max_age: Option<Duration>,
    /// A command to run against the restored node.
    pub(super) run: &'a [OsString],
    pub(super) account: Option<&'a str>,
}

impl Exercise<'_> {
    /// The name of the restored node. A command would resolve a DNS name to the address of production.
    fn host(&self, production: &Config) -> String {
        if self.run.is_empty() { certificate_name(production) } else { LOOPBACK.to_string() }
    }

    /// Runs the command, if there is one, as the role with which the test has logged in.
    async fn run(&self, config: &Config, contents: &Contents) -> Result<ExitCode, Failure> {
        if self.run.is_empty() {
            return Ok(ExitCode::SUCCESS);
        }
        let logins = contents.logins.iter();
        let mut chosen = logins
            .clone()
            .filter(|(role, _)| self.account.is_none_or(|name| role.account().as_str() == name));
        let (Some((role, key)), None) = (chosen.next(), chosen.next()) else {
            let names: Vec<_> = logins.map(|(role, _)| role.account().as_str()).collect();
            let text =
                format!("specify one of these accounts with --account: {}", names.join(", "));
            return Err(Failure::new(Exit::Usage, text));
        };
        print_note(format_args!("Running the command as {role}."));
        let login = Login {
            url: &config.api.url,
            account: role.account().as_str(),
            name: &role.to_login(),
            api_key: key,
            cert_file: &NodeDir::new(&config.node.data).root_certificate(),
        };
        // These would direct the command to production.
        let adjust = |command: &mut Command| {
            command
                .env("CONCLAVE_CONFIG", &config.file)
                .env("CONJURRC", "/dev/null")
                .env_remove(HANDOVER_VARIABLE);
            for name in [
                "CONJUR_AUTHN_TOKEN",
                "CONJUR_AUTHN_TOKEN_FILE",
                "CONJUR_AUTHN_TYPE",
                "CONJUR_AUTHN_URL",
                "CONJUR_SERVICE_ID",
                "CONJUR_SSL_CERTIFICATE",
                "CONJUR_AUTHN_JWT_SERVICE_ID",
            ] {
                command.env_remove(name);
            }
        };
        run_logged_in(self.run, &login, adjust).await.map(exit_code)
    }
}

/// Runs both steps, and removes their directory however they end.
pub(super) async fn supervise() -> Result<ExitCode, Failure> {
    let listen = |kind| signal(kind).context(Exit::Failed, "signals");
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    let mut hang_up = listen(SignalKind::hangup())?;
    let directory = tempfile::Builder::new()
        .prefix("conclave-rehearsal-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir()
        .context(Exit::Configuration, "cannot create a temporary directory; set TMPDIR")?;
    let mut running = None;
    let ended = tokio::select! {
        biased;
        _ = interrupt.recv() => None,
        _ = terminate.recv() => None,
        _ = hang_up.recv() => None,
        ended = run_steps(directory.path(), &mut running) => Some(ended),
    };
    if let Some(mut child) = running {
        // It fails only if the process has already ended.
        child.kill().await.ok();
    }
    let what = format!("cannot remove {}", directory.path().display());
    directory.close().context(Exit::Failed, what)?;
    let ended = ended.ok_or_else(|| Failure::new(Exit::Failed, "the rehearsal was interrupted"))?;
    let status = ended.context(Exit::Failed, "cannot run the rehearsal")?;
    if status.code().is_none() {
        print_note(format_args!("conclave: the rehearsal ended with {status}"));
    }
    Ok(exit_code(status))
}

async fn run_steps(directory: &Path, running: &mut Option<Child>) -> io::Result<ExitStatus> {
    let child = running.insert(step("--restore-in", directory).stdout(Stdio::piped()).spawn()?);
    let mut handover = Zeroizing::new(Vec::with_capacity(HANDOVER_BYTES));
    child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?.read_to_end(&mut handover).await?;
    let status = child.wait().await?;
    if !status.success() {
        return Ok(status);
    }
    // Not standard input, which the command of --run may need.
    let (reader, mut writer) = io::pipe()?;
    fcntl_setfd(&reader, FdFlags::empty())?;
    let number = reader.as_raw_fd().to_string();
    let child =
        running.insert(step("--test-in", directory).env(HANDOVER_VARIABLE, number).spawn()?);
    drop(reader);
    block_in_place(move || writer.write_all(&handover))?;
    child.wait().await
}

/// This command line, with one more option.
fn step(option: &str, directory: &Path) -> Command {
    let mut arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let is_end = |one: &OsString| {
        one == "--" || one == "--run" || one.as_encoded_bytes().starts_with(b"--run=")
    };
    let options_end = arguments.iter().position(is_end).unwrap_or(arguments.len());
    arguments.splice(options_end..options_end, [option.into(), directory.into()]);
    let mut command = Command::new("/proc/self/exe");
    // The restored node must not report to the service manager of this command.
    command.args(arguments).env_remove("NOTIFY_SOCKET").kill_on_drop(true);
    command
}

/// The first step. `production` is the configuration with which the backup was found.
pub(super) async fn restore_in(
    directory: &Path,
    production: &Config,
    exercise: &Exercise<'_>,
    backup: OpenBackup,
) -> Result<(), Failure> {
    let began = Instant::now();
    let file = backup.path.display().to_string();
    let (now, made_at) = (SystemClock.now(), backup.reader.header().made_at);
    let (age, ahead) = (now.since(made_at), made_at.since(now));
    ensure_space(production, directory, backup.info.state_bytes)?;
    let config = node_config(directory, &exercise.host(production))?;
    let passphrase = new_api_key().context(Exit::Fault, "randomness")?;
    let secret = Secret::new(passphrase.as_bytes().to_vec());
    let choices = Choices { rehearsal: true, keeps_shares: true };
    let backup = restore(&config, backup, Some(secret), choices, |_, _| {}).await?.backup;
    let passphrase = PrivateText::new(passphrase.to_string());
    let handover = Handover { passphrase, file, backup, age, ahead, restore_time: began.elapsed() };
    let mut bytes = Zeroizing::new(Vec::with_capacity(HANDOVER_BYTES));
    serde_json::to_writer(&mut *bytes, &handover).context(Exit::Fault, "rehearsal")?;
    print_bytes(&bytes)
}

/// The second step, which prints the report.
pub(super) async fn test_in(
    directory: &Path,
    production: &Config,
    exercise: &Exercise<'_>,
    output: OutputFormat,
) -> Result<ExitCode, Failure> {
    let began = Instant::now();
    let Handover { passphrase, file, backup, age, ahead, restore_time } =
        read_handover().context(Exit::Fault, "result of the restore")?;
    let host = exercise.host(production);
    let config = node_config(directory, &host)?;
    let secret = Secret::new(passphrase.expose().as_bytes().to_vec());
    let contents = block_in_place(|| examine(&config, &secret, backup.missing_audit_records))?;

    let mut server = Box::pin(lifecycle::serve(&config, false, lifecycle::OnDamage::Fail));
    let tested = tokio::select! {
        biased;
        ended = &mut server => {
            ended?;
            return Err(Failure::new(Exit::Failed, "the restored node was stopped"));
        }
        tested = async {
            let tested = test_node(&config, &host, passphrase, &contents).await?;
            Ok::<_, Failure>((tested, began.elapsed(), exercise.run(&config, &contents).await?))
        } => tested,
    };
    // The node stops as any other does, and closes its stores before the process exits.
    kill_process(getpid(), Signal::TERM).context(Exit::Failed, "cannot stop the restored node")?;
    let stopped = server.await;
    let ((start, audit), test_time, code) = tested?;
    stopped?;

    let checked = exercise.max_age.map_or(Ok(()), |limit| check_age(age, ahead, limit));
    let report = Report {
        passed: checked.is_ok(),
        file,
        backup,
        age_s: age.as_secs(),
        restore_ms: restore_time.as_millis(),
        start_ms: start.as_millis(),
        total_ms: (restore_time + test_time).as_millis(),
        values: contents.values,
        accounts: contents.accounts,
        logins: contents.logins.len(),
        audit,
    };
    if exercise.run.is_empty() {
        output.show(&report, || report.to_text())?;
    } else {
        // The output of the command may lack a final line break.
        print_note(Text::line("").then(report.to_text()));
    }
    checked.map(|()| code)
}

fn read_handover() -> io::Result<Handover> {
    let number = text_var(HANDOVER_VARIABLE).ok_or(io::ErrorKind::NotFound)?;
    Ok(serde_json::from_reader(std::fs::File::open(format!("/proc/self/fd/{number}"))?)?)
}

/// A backup from the future would pass until that date, even if no other one is ever created.
fn check_age(age: Duration, ahead: Duration, limit: Duration) -> Result<(), Failure> {
    let show = |duration: Duration| duration_text(duration.as_secs());
    let problem = if ahead > CLOCK_ERROR {
        format!(
            "its date is {} in the future, so its age is unknown; check the clocks, and that",
            show(ahead)
        )
    } else if age > limit {
        format!("its age of {} exceeds --max-age {}; check that", show(age), show(limit))
    } else {
        return Ok(());
    };
    let text = format!("the backup works, but {problem} scheduled backups are running");
    Err(Failure::new(Exit::Failed, text))
}

/// A production node on the same disk would refuse writes if the rehearsal used up its reserve.
fn ensure_space(production: &Config, directory: &Path, state_bytes: u64) -> Result<(), Failure> {
    let disk = rustix::fs::statvfs(directory).context(Exit::Configuration, directory.display())?;
    let reserve =
        production.node.disk_reserve.min(disk.f_blocks.saturating_mul(disk.f_frsize) / 10);
    // The state, and a snapshot of it.
    let needed = state_bytes.saturating_mul(2).saturating_add(reserve + (DISK_RESERVE_MB << 20));
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    if free >= needed {
        return Ok(());
    }
    let text = format!(
        "the rehearsal needs {} MiB in {}, but only {} MiB are free; set TMPDIR to a directory on \
         a larger disk",
        needed >> 20,
        directory.parent().unwrap_or(directory).display(),
        free >> 20
    );
    Err(Failure::new(Exit::Configuration, text))
}

/// A DNS name of the production node if it has one, because a CA with name constraints permits no loopback address.
fn certificate_name(production: &Config) -> String {
    let hosts = plan::hosts(&production.api.url, &production.peer.advertise);
    let mut names = hosts.into_iter().chain(production.tls.names.iter().cloned());
    let name = names.find(|name| name.parse::<IpAddr>().is_err() && !name.starts_with('*'));
    name.unwrap_or_else(|| LOOPBACK.to_string())
}

/// Stands in for that of production on a machine without a node. Its data directory cannot exist.
pub(super) fn config_without_node() -> Result<Config, Failure> {
    let text = config_text(&LOOPBACK.to_string(), 7443, 443);
    let path = Path::new("/dev/null/conclave.toml");
    Ok(Config::parse(&text, path, ServerEnvironment::default(), LoadPurpose::Command)?)
}

/// A configuration that shares no file, port or environment variable with production.
fn node_config(directory: &Path, host: &str) -> Result<Config, Failure> {
    let port = || reserve_port(LOOPBACK).context(Exit::Failed, "cannot find a free port");
    let (text, path) = (config_text(host, port()?, port()?), directory.join("conclave.toml"));
    std::fs::write(&path, &text).context(Exit::Failed, path.display())?;
    Ok(Config::parse(&text, &path, ServerEnvironment::default(), LoadPurpose::Command)?)
}

fn config_text(host: &str, peer: u16, api: u16) -> String {
    format!(
        r#"
        node = {{ name = "rehearsal", data = "data", disk_reserve_mb = {DISK_RESERVE_MB} }}
        unseal = {{ by = "passphrase" }}
        peer = {{ listen = "{LOOPBACK}:{peer}", advertise = "{host}:{peer}" }}
        api = {{ listen = "{LOOPBACK}:{api}", url = "https://{host}:{api}", proxy_protocol_from = [] }}
        tls = {{ names = ["{host}"] }}
        log = {{ level = "error" }}
        "#
    )
}

/// Unseals the starting node and tests it. Returns how long it took to become ready, and its audit chain.
async fn test_node(
    config: &Config,
    host: &str,
    passphrase: PrivateText,
    contents: &Contents,
) -> Result<(Duration, VerifiedChain), Failure> {
    let (began, data) = (Instant::now(), &config.node.data);
    wait_for("start", READY_DEADLINE, || async { admin::status(data).await.map(drop) }).await?;
    admin::send(data, &Unseal { passphrase }).await?;
    let has_leader = || async {
        let leader = admin::status(data).await?.leader;
        leader.map(drop).ok_or_else(|| Failure::new(Exit::Failed, "it has no leader"))
    };
    wait_for("start", START_DEADLINE, has_leader).await?;
    let address = SocketAddr::new(LOOPBACK, config.api.listen.port());
    let client = LoopbackClient::new(host, address, &NodeDir::new(data).root_certificate())?;
    wait_for("become ready", READY_DEADLINE, || client.check_ready()).await?;
    let start = began.elapsed();
    for (role, key) in &contents.logins {
        let checked = client.check_login(role.account().as_str(), &role.to_login(), key).await;
        checked.context(Exit::Failed, format!("cannot log in as {role}"))?;
    }
    let chain =
        verify_node(&mut Connection::Socket(data.clone()), None, contents.audit_start).await?;
    let broken =
        |error| Failure::new(Exit::Failed, format!("the audit chain is not intact: {error}"));
    Ok((start, chain.map_err(broken)?))
}

async fn wait_for<F: Future<Output = Result<(), Failure>>>(
    goal: &str,
    within: Duration,
    check: impl Fn() -> F,
) -> Result<(), Failure> {
    let deadline = Instant::now() + within;
    loop {
        let checked = check().await;
        if checked.is_ok() || Instant::now() >= deadline {
            return checked.context(Exit::Failed, format!("the restored node did not {goal}"));
        }
        sleep(POLL).await;
    }
}

impl Report {
    fn to_text(&self) -> Text {
        let Self { backup, audit, values, logins, accounts, .. } = self;
        let seconds = |ms: u128| format!("{}.{} s", ms / 1000, ms % 1000 / 100);
        Text::lines([
            format!("backup   {}", self.file),
            format!("cluster  {} at index {}", backup.cluster_id, backup.index),
            format!("age      {} (created at {})", duration_text(self.age_s), backup.made_at),
            format!("values   {values} decrypted"),
            format!("logins   {logins} of {accounts} accounts"),
            format!("audit    records {} to {} are intact", audit.first, audit.last),
            format!(
                "time     {} to restore, {} to start, {} in total",
                seconds(self.restore_ms),
                seconds(self.start_ms),
                seconds(self.total_ms)
            ),
        ])
        .then(Text::lines(
            shortfall(backup).map(|text| format!("warning  the backup is incomplete: {text}")),
        ))
    }
}

/// What an incomplete backup lacks.
pub(super) fn shortfall(backup: &BackupInfo) -> Option<String> {
    let count = backup.missing_audit_records?;
    Some(format!("it lacks {count} audit records that no reachable member had"))
}

fn duration_text(seconds: u64) -> String {
    match (seconds / 3600, seconds / 60 % 60) {
        (0, 0) => format!("{seconds}s"),
        (0, minutes) => format!("{minutes}m"),
        (hours, minutes) => format!("{hours}h{minutes}m"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn max_age_refuses_old_backups_and_those_from_the_future() {
        let check = |age, ahead| {
            let [age, ahead, limit] = [age, ahead, 60].map(Duration::from_mins);
            check_age(age, ahead, limit).map_err(|failure| failure.exit)
        };
        assert_eq!([check(60, 0), check(0, 1)], [Ok(()); 2]);
        assert_eq!([check(61, 0), check(0, 30)], [Err(Exit::Failed); 2]);
    }
}
