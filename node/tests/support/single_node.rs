//! Test fixture: a cluster of one real node in a temporary directory.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use reqwest::Method;

pub(crate) const MASTER_KEY_SETTING: &str = "master_key_file = \"master.key\"";
pub(crate) const PASSPHRASE: &str = "correct horse battery staple";

/// A cluster of one node in a temporary directory.
pub(crate) struct SingleNode {
    folder: tempfile::TempDir,
    pub(crate) api: u16,
    health: u16,
    peer: u16,
    authorization: OnceLock<String>,
    pub(crate) child: Option<Child>,
}

impl SingleNode {
    pub(crate) fn new(unseal: &str) -> Self {
        let [api, health, peer] =
            [(); 3].map(|()| conclave::dev::reserve_port(Ipv4Addr::LOCALHOST.into()).unwrap());
        let node = Self {
            folder: tempfile::tempdir().unwrap(),
            api,
            health,
            peer,
            authorization: OnceLock::new(),
            child: None,
        };
        node.configure(unseal);
        node
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes the configuration; `unseal` is `master_key_file = …` or a section of its own.
    pub(crate) fn configure(&self, unseal: &str) {
        self.configure_with(unseal, "");
    }

    /// The same, with additional sections.
    pub(crate) fn configure_with(&self, unseal: &str, more: &str) {
        let Self { api, health, peer, .. } = self;
        let (in_node, section) =
            if unseal.starts_with("master_key_file") { (unseal, "") } else { ("", unseal) };
        let text = format!(
            "[node]\ndisk_reserve_mb = 64\n\
             name = \"n1\"\ndata = \"data\"\n{in_node}\n{section}\n[api]\n\
             listen = \"127.0.0.1:{api}\"\nurl = \"https://localhost:{api}\"\n\
             health_listen = \"127.0.0.1:{health}\"\n[peer]\nlisten = \"127.0.0.1:{peer}\"\n\
             [tls]\nnames = [\"localhost\"]\n{more}"
        );
        std::fs::write(self.path("conclave.toml"), text).unwrap();
    }

    /// Adds lines to the section `[api]` of the configuration.
    pub(crate) fn add_api_settings(&self, lines: &str) {
        let path = self.path("conclave.toml");
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(path, text.replace("[api]\n", &format!("[api]\n{lines}\n"))).unwrap();
    }

    /// The log of the server since its last start.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    /// Writes a file with mode 0600.
    pub(crate) fn write_secret(&self, name: &str, text: &str) -> PathBuf {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text).unwrap();
        let mut chmod = Command::new("chmod");
        assert!(chmod.arg("600").arg(&path).status().unwrap().success());
        path
    }

    /// A command with a credentials directory and an open file descriptor, as systemd would provide them.
    fn command(&self, args: &[&str]) -> Command {
        self.command_through(&[], args)
    }

    /// The same, started through another program.
    pub(crate) fn command_through(&self, runner: &[&str], args: &[&str]) -> Command {
        // The shell opens the file descriptor and then replaces itself by the program.
        let hand_over = "test -e handed && exec \"$0\" \"$@\" 3<handed; exec \"$0\" \"$@\"";
        let shell = ["sh", "-c", hand_over, env!("CARGO_BIN_EXE_conclave")];
        let mut all = runner.iter().chain(&shell).chain(args);
        let mut command = Command::new(all.next().unwrap());
        command.args(all);
        command.args(["--config", "conclave.toml"]).current_dir(self.folder.path());
        command.env("CREDENTIALS_DIRECTORY", self.path("credentials"));
        command.env("CONCLAVE_MASTER_KEY_FD", "3");
        command.env("SOFTHSM2_CONF", self.path("softhsm2.conf"));
        command.stdin(Stdio::null());
        command
    }

    pub(crate) fn run(&self, args: &[&str]) -> Output {
        // Stop a server that starts although it should not.
        self.command_through(&["timeout", "60"], args).output().unwrap()
    }

    pub(crate) fn run_ok(&self, args: &[&str]) -> String {
        let output = self.run(args);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{args:?}: {error}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs a command that must fail with this exit code, and returns its error output.
    pub(crate) fn run_err(&self, args: &[&str], code: i32) -> String {
        let output = self.run(args);
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{args:?}: {error}");
        error
    }

    pub(crate) fn start(&mut self) {
        let log = std::fs::File::create(self.path("log")).unwrap();
        self.child = Some(self.command(&["server"]).stderr(log).spawn().unwrap());
    }

    pub(crate) fn kill(&mut self) {
        let mut child = self.child.take().unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// Logs in as the admin from the output of `cluster init`, and creates a secret.
    pub(crate) fn log_in(&self, founded: &str) {
        let founded: serde_json::Value = serde_json::from_str(founded).unwrap();
        let key = founded["account"]["api_key"].as_str().unwrap();
        let (_, token) = self.send("authn/acme/admin/authenticate", key);
        self.authorization.set(format!("Token token=\"{}\"", STANDARD.encode(token))).unwrap();
        let (status, body) = self.send("policies/acme/policy/root", "- !variable v\n");
        assert_eq!(status, "201", "{body}");
        assert_eq!(self.send("secrets/acme/variable/v", "a value").0, "201");
    }

    /// Uses the token of another node, whose backup this one has restored.
    pub(crate) fn share_login_of(&self, other: &Self) {
        self.authorization.set(other.authorization.get().unwrap().clone()).unwrap();
    }

    /// The body of the response for the secret that [`Self::log_in`] has created.
    pub(crate) fn read_secret(&self) -> String {
        self.call(Method::GET, "secrets/acme/variable/v", "").1
    }

    /// Sends a POST request with the current login; returns status and body.
    pub(crate) fn send(&self, path: &str, body: &str) -> (String, String) {
        self.call(Method::POST, path, body)
    }

    fn call(&self, method: Method, path: &str, body: &str) -> (String, String) {
        let url = format!("https://127.0.0.1:{}/{path}", self.api);
        let (status, _, body) = request(method, &url, self.authorization.get(), body);
        (status, body)
    }

    /// Runs `work` while another thread keeps reading the secret; also returns the statuses of these reads.
    pub(crate) fn while_reading<T>(&self, work: impl FnOnce() -> T) -> (T, Vec<String>) {
        let done = AtomicBool::new(false);
        std::thread::scope(|threads| {
            let reader = threads.spawn(|| {
                let mut answers = Vec::new();
                while !done.load(Ordering::Relaxed) {
                    answers.push(self.call(Method::GET, "secrets/acme/variable/v", "").0);
                }
                answers
            });
            // Stop the reader also if `work` panics, because the scope waits for it.
            let guard = SetOnDrop(&done);
            let result = work();
            drop(guard);
            (result, reader.join().unwrap())
        })
    }

    pub(crate) fn health(&self) -> (String, String) {
        get(&format!("http://127.0.0.1:{}/health", self.health))
    }

    /// Waits until a condition is true.
    pub(crate) fn wait_until(&self, what: &str, mut holds: impl FnMut() -> bool) {
        for _ in 0..600 {
            if holds() {
                return;
            }
            std::thread::park_timeout(Duration::from_millis(50));
        }
        panic!("{what} did not come true; health {:?}, log {}", self.health(), self.log());
    }

    pub(crate) fn wait_until_healthy(&self) {
        self.wait_until("service", || self.health().0 == "200");
    }

    /// Asserts that no file in the data directory contains this secret.
    pub(crate) fn assert_not_in_data_dir(&self, secret: &str) {
        let mut grep = Command::new("grep");
        let found = grep.args(["-rlF", "--", secret]).arg(self.path("data")).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&found.stdout), "", "{secret} is in the data directory");
    }
}

struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Sends a GET request without verifying the certificate; returns the status, and headers with body.
pub(crate) fn get(url: &str) -> (String, String) {
    let (status, headers, body) = request(Method::GET, url, None, "");
    (status, format!("{headers}\n{body}"))
}

/// Returns status, headers and body. Without a response, the status is `none` and the body is the error.
fn request(
    method: Method,
    url: &str,
    authorization: Option<&String>,
    body: &str,
) -> (String, String, String) {
    conclave::install_crypto();
    let client = reqwest::Client::builder().tls_danger_accept_invalid_certs(true).no_proxy();
    let client = client.timeout(Duration::from_secs(5)).build().unwrap();
    let mut request = client.request(method, url).body(body.to_owned());
    if let Some(authorization) = authorization {
        request = request.header("authorization", authorization);
    }
    let exchange = async {
        let response = request.send().await?;
        let headers = response.headers().iter();
        let headers = headers.map(|(name, value)| format!("{name}: {}", value.to_str().unwrap()));
        let headers = headers.collect::<Vec<_>>().join("\n");
        Ok((response.status().as_str().to_owned(), headers, response.text().await?))
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let result: reqwest::Result<_> = runtime.block_on(exchange);
    result.unwrap_or_else(|error| ("none".to_owned(), String::new(), error.to_string()))
}

pub(crate) fn random_hex_key() -> String {
    let mut bytes = [0; 32];
    aws_lc_rs::rand::fill(&mut bytes).unwrap();
    conclave_domain::types::digest::hex(&bytes)
}

/// Creates a cluster, then starts and kills its node twice without any input.
pub(crate) fn assert_restarts_unattended(node: &mut SingleNode, secrets: &[&str]) {
    node.run_ok(&["cluster", "init", "--account", "acme"]);
    for _ in 0..2 {
        node.start();
        node.wait_until_healthy();
        let status = node.run_ok(&["keys", "status"]);
        assert!(status.contains("unseal     "), "{status}");
        node.kill();
    }
    for secret in secrets {
        node.assert_not_in_data_dir(secret);
    }
}

impl Drop for SingleNode {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().ok();
            child.wait().ok();
        }
    }
}
