//! Reads and runs the examples of the pages in `node/docs/login/`.

use std::fs;
use std::path::{Path, PathBuf};

use http::{Method, StatusCode};

use super::TestServer;

const SERVER: &str = "https://secrets.example.com";

pub(crate) fn pages_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("node/docs/login")
}

/// An example of a page: its first policy, and the commands after it.
pub(crate) struct Example {
    pub(crate) policy: String,
    pub(crate) commands: Vec<String>,
    /// The path of the login, with the account of the test.
    pub(crate) login: String,
}

impl Example {
    /// Reads the first example of a page, or the first below a heading.
    pub(crate) fn read(page: &str, heading: Option<&str>) -> Self {
        let text = fs::read_to_string(pages_dir().join(page)).unwrap();
        let text = match heading {
            Some(heading) => text.split_once(&format!("\n## {heading}\n")).unwrap().1,
            None => &text,
        };
        let (_, rest) = text.split_once("```yaml\n").unwrap();
        let (policy, rest) = rest.split_once("```").unwrap();
        let rest = rest.split("\n## ").next().unwrap();
        let commands = rest.lines().filter(|line| line.starts_with("conclave "));
        let urls = rest.split(SERVER).skip(1).filter_map(|rest| rest.split_whitespace().next());
        let login = urls
            .map(|path| path.trim_end_matches(')'))
            .filter(|path| path.ends_with("/authenticate"))
            .last();
        Self {
            policy: policy.to_owned(),
            commands: commands.map(str::to_owned).collect(),
            login: login.unwrap_or_default().replace("/acme/", "/demo/"),
        }
    }

    /// Runs the commands. `values` has the values of variables that come from files, and replaces
    /// addresses by those of the test's servers.
    pub(crate) async fn run(&self, server: &TestServer, values: &[(&str, &str)]) {
        for command in &self.commands {
            let words: Vec<&str> = command.split_whitespace().collect();
            match words[1..] {
                ["policy", "load", "-b", "root", "-f", _] => {
                    server.load_policy("demo", &self.policy).await;
                }
                ["secret", "set", "-i", id, source, value, ..] => {
                    let replaced =
                        values.iter().find(|(name, _)| id.ends_with(&format!("/{name}")));
                    let value = match (replaced, source) {
                        (Some((_, value)), _) => value,
                        (None, "-v") => value,
                        _ => panic!("the test has no file for: {command}"),
                    };
                    server.set_variable(id, value).await;
                }
                ["authenticator", "enable", "-i", service] => {
                    let path = format!("/{service}/demo");
                    let reply =
                        server.send_as("demo/admin", &Method::PATCH, &path, "enabled=true").await;
                    assert_eq!(reply.status, StatusCode::NO_CONTENT, "{command}");
                }
                ["authenticator", "status", "-i", service] => {
                    let path = format!("/{service}/demo/status");
                    let reply = server.send_as("demo/admin", &Method::GET, &path, "").await;
                    assert_eq!(reply.status, StatusCode::OK, "{command}: {}", reply.text());
                }
                // The page's test enrolls or logs in over HTTP instead.
                ["init" | "login" | "whoami", ..]
                | ["app", "hostfactory", ..]
                | ["authenticator", "try", ..] => {}
                _ => panic!("unknown command: {command}"),
            }
        }
    }
}
