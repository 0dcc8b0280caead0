//! Test fixture: a cluster of one real node in a temporary directory.

use std::net::{TcpListener, UdpSocket};
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::package::ensure_package;

pub(crate) const MASTER_KEY_SETTING: &str = "master_key_file = \"master.key\"";

/// A cluster of one node in a temporary directory.
pub(crate) struct SingleNode {
    folder: tempfile::TempDir,
    pub(crate) api: u16,
    health: u16,
    peer: u16,
    pub(crate) child: Option<Child>,
}

impl SingleNode {
    pub(crate) fn new(unseal: &str) -> Self {
        ensure_package("curl", &["curl", "--version"], "this test asks over HTTPS");
        // Keep both open until the end, so that the ports differ.
        let free = || TcpListener::bind("127.0.0.1:0").unwrap();
        let ports = [free(), free()];
        let [api, health] = ports.each_ref().map(|one| one.local_addr().unwrap().port());
        let peer = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let node = Self { folder: tempfile::tempdir().unwrap(), api, health, peer, child: None };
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
    fn command_through(&self, runner: &[&str], args: &[&str]) -> Command {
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

    /// Runs a command on a terminal and types these lines; returns its exit code and the terminal output.
    pub(crate) fn run_on_terminal(&self, args: &[&str], lines: &[&str]) -> (Option<i32>, String) {
        ensure_package("python3", &["python3", "--version"], "this test types on a terminal");
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/one_node/terminal.py");
        let lines = self.write_secret("typed", &lines.join("\n"));
        let mut command = self.command_through(&["python3", script], args);
        let output = command.stdin(std::fs::File::open(lines).unwrap()).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.is_empty(), "{args:?}: {error}");
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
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
        let header = |more: &str| self.write_secret("curl", &format!("insecure\nsilent\n{more}"));
        header("header = \"Accept-Encoding: base64\"\n");
        let (_, token) = self.send("authn/acme/admin/authenticate", key);
        header(&format!("header = \"Authorization: Token token=\\\"{}\\\"\"\n", token.trim()));
        let (status, body) = self.send("policies/acme/policy/root", "- !variable v\n");
        assert_eq!(status, "201", "{body}");
        assert_eq!(self.send("secrets/acme/variable/v", "a value").0, "201");
    }

    /// Sends a POST request with the current login; returns status and body.
    pub(crate) fn send(&self, path: &str, body: &str) -> (String, String) {
        let body = self.write_secret("body", body);
        self.curl(path, &["--data-binary".as_ref(), format!("@{}", body.display()).as_ref()])
    }

    fn curl(&self, path: &str, more: &[&std::ffi::OsStr]) -> (String, String) {
        let mut curl = Command::new("curl");
        curl.arg("-K").arg(self.path("curl")).args(["--max-time", "5", "-w", "\n%{http_code}"]);
        curl.args(more).arg(format!("https://127.0.0.1:{}/{path}", self.api));
        let text = String::from_utf8_lossy(&curl.output().unwrap().stdout).into_owned();
        let (body, status) = text.rsplit_once('\n').unwrap();
        (status.to_owned(), body.to_owned())
    }

    /// Runs `work` while another thread keeps reading the secret; also returns the statuses of these reads.
    pub(crate) fn while_reading<T>(&self, work: impl FnOnce() -> T) -> (T, Vec<String>) {
        let done = AtomicBool::new(false);
        std::thread::scope(|threads| {
            let reader = threads.spawn(|| {
                let mut answers = Vec::new();
                while !done.load(Ordering::Relaxed) {
                    answers.push(self.curl("secrets/acme/variable/v", &[]).0);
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
    let mut curl = Command::new("curl");
    curl.args(["-sk", "-i", "--max-time", "5", "-w", "\n%{http_code}", url]);
    let text = String::from_utf8_lossy(&curl.output().unwrap().stdout).into_owned();
    let (body, status) = text.rsplit_once('\n').unwrap();
    (status.to_owned(), body.to_owned())
}

impl Drop for SingleNode {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().ok();
            child.wait().ok();
        }
    }
}
