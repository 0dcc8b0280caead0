//! A cluster of three voters that is filled with secrets, and a host that writes them through one route.

use std::ops::Range;
use std::path::Path;

use conclave::dev::DevCluster;
use serde::Serialize;
use tokio::time::Instant;

use super::fill::Filler;
use super::steps::scale_error;
use crate::error::BenchError;
use crate::load::Client;
use crate::servers::conclave::{ApiClient, AuthHeader, start_cluster};
use crate::servers::edge::secret_value;
use crate::servers::wait;
use crate::util::scratch::ScratchDir;
use crate::util::tls::SERVER_NAME;
use crate::wire::{Protocol, Request};

const SECRETS_PER_STEP: usize = 10_000;
/// What follows the value in the body of a KV request.
const KV_BODY_END: &str = r#""}}"#;
/// Permits on each variable would make the setup several times as long.
const POLICY: &str = "
- !policy {id: secret, annotations: {kv/version: '2'}}
- !host app
- !permit {role: !host app, privileges: [read, execute, update], resource: !folder bench}
- !permit {role: !host app, privileges: [read, execute, update, create], resource: !folder secret/bench}
";

/// The API through which secrets are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Route {
    /// Conjur's API for variables.
    Conjur,
    /// Version 2 of Vault's KV API.
    Kv,
}

pub(super) struct FilledCluster {
    pub(super) cluster: DevCluster,
    pub(super) secrets: usize,
    route: Route,
    /// The login and API key of the host.
    host: (String, String),
    value: String,
}

impl FilledCluster {
    pub(super) async fn start(
        secrets: usize,
        route: Route,
        server: Option<&Path>,
        scratch: &ScratchDir,
        say: &impl Fn(String),
    ) -> Result<Self, BenchError> {
        let (cluster, leader) = start_cluster(server, scratch).await?;
        wait::for_highest_level(&cluster).await?;
        let admin = leader.log_in("admin", cluster.admin_key()).await?;
        let host = leader.load_policy(&admin, POLICY).await?.pop();
        let host = host.ok_or_else(|| scale_error("the load created no host"))?;
        let filled = Self { cluster, secrets, route, host, value: secret_value(0) };
        filled.fill(&leader, say).await?;
        Ok(filled)
    }

    /// Clients of the current leader that write the secrets with these numbers. Their token is new.
    pub(super) async fn writers(
        &self,
        numbers: impl Iterator<Item = usize>,
        clients: usize,
    ) -> Result<Vec<Client>, BenchError> {
        let leader = ApiClient::of_leader(&self.cluster).await?;
        let token = self.log_in(&leader).await?;
        let requests = numbers.map(|number| self.write(&leader, &token, number));
        Ok(Client::distribute(leader.endpoint(), Protocol::Http1, requests, clients))
    }

    async fn fill(&self, leader: &ApiClient, say: &impl Fn(String)) -> Result<(), BenchError> {
        let began = Instant::now();
        let mut filler = Filler::connect(leader.endpoint()).await?;
        for first in (0..self.secrets).step_by(SECRETS_PER_STEP) {
            let end = self.secrets.min(first + SECRETS_PER_STEP);
            // A KV write creates its variable.
            if self.route == Route::Conjur {
                self.declare(leader, first..end).await?;
            }
            let token = self.log_in(leader).await?;
            filler.write(first..end, |number| self.write(leader, &token, number)).await?;
            if end == self.secrets || end.is_multiple_of(100_000) {
                say(format!("{end} secrets after {:.0} s", began.elapsed().as_secs_f64()));
            }
        }
        Ok(())
    }

    async fn declare(&self, leader: &ApiClient, numbers: Range<usize>) -> Result<(), BenchError> {
        let admin = leader.log_in("admin", self.cluster.admin_key()).await?;
        let mut policy = String::new();
        policy.extend(numbers.map(|number| format!("- !variable {}\n", secret_id(number))));
        leader.load_policy(&admin, &policy).await.map(drop)
    }

    async fn log_in(&self, leader: &ApiClient) -> Result<AuthHeader, BenchError> {
        let (login, key) = &self.host;
        match self.route {
            Route::Conjur => leader.log_in(login, key).await,
            Route::Kv => leader.log_in_to_vault(login, key).await,
        }
    }

    fn write(&self, leader: &ApiClient, token: &AuthHeader, number: usize) -> Request {
        let post = |path: &str, body: &str| {
            Request::http1("POST", SERVER_NAME, path, &[token.header()], body.as_bytes())
        };
        let id = secret_id(number);
        match self.route {
            Route::Conjur => post(&leader.secret_path(&id), &self.value).stamped(),
            Route::Kv => {
                let body = [r#"{"data":{"value":""#, self.value.as_str(), KV_BODY_END].concat();
                post(&format!("/v1/secret/data/{id}"), &body).stamped_before(KV_BODY_END.len())
            }
        }
    }
}

fn secret_id(number: usize) -> String {
    format!("bench/a{}/v{}", number / 1_000, number % 1_000)
}
