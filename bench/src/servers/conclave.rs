//! Starts Conclave: a development cluster of three voters, run by this program or by the given `conclave`, with a
//! policy loaded through the API. All settings are those of `conclave dev`.
//!
//! Clients are hosts with one access token each. They get their privileges through a group, and send all requests to
//! the leader, as the clients of the other servers do.

use std::fmt::Write;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;

use conclave::dev::{ClusterOptions, DevCluster, Reexec};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::fleet;
use super::jwt::{self, JwtIssuer};
use super::ldap::{self, LdapServer};
use super::postgres::{self, Postgres};
use super::process::ServerProcess;
use super::running::{
    BenchConfig, KEYS_PER_CLIENT, RunningServer, Workload, generate_value, request_ok, set_up_each,
    sum_metric, wait_ready,
};
use crate::error::BenchError;
use crate::load::Client;
use crate::metrics::usage::ThreadTimes;
use crate::util::scratch::ScratchDir;
use crate::util::tls::{self, SERVER_NAME, signing_request};
use crate::wire::{Endpoint, Protocol, Request, SecretsApi};

const NAME: &str = "conclave";
const VOTERS: u8 = 3;
/// The environment variable that turns the service mesh on, for an account.
const MESH_ACCOUNT: &str = "CONCLAVE_CONNECT_ACCOUNT";
/// Hosts, users or variables in one policy load.
const RECORDS_PER_LOAD: usize = 512;

const KV_POLICY: &str = "
- !policy {id: secret, annotations: {kv/version: '2'}, body: [!group writers]}
- !host app
- !grant {role: !group secret/writers, member: !host app}
";
const ISSUER_POLICY: &str = "
- !policy
  id: conjur/issuers/bench
  annotations: {issuer/type: postgresql, issuer/roles: app}
  body: [!variable url, !variable username, !variable password]
";
const DYNAMIC_POLICY: &str = "
- !variable
  id: data/dynamic/database/bench
  annotations: {dynamic/issuer: bench, dynamic/role: app, dynamic/max-leases: 1000000}
- !host app
- !permit {role: !host app, privilege: execute, resource: !variable data/dynamic/database/bench}
";

/// Starts a cluster of the `conclave` at a path, or of the one in this program, and connects to its leader.
pub(crate) async fn start_cluster(
    server: Option<&Path>,
    scratch: &ScratchDir,
) -> Result<(DevCluster, ApiClient), BenchError> {
    start_for(Workload::Read, server, scratch).await
}

/// As [`start_cluster`], with one node.
pub(crate) async fn start_node(
    server: Option<&Path>,
    scratch: &ScratchDir,
) -> Result<(DevCluster, ApiClient), BenchError> {
    start_for(Workload::Sign, server, scratch).await
}

/// These workloads are compared with a peer of one node.
fn is_one_node(workload: Workload) -> bool {
    matches!(workload, Workload::Sign | Workload::Kv | Workload::Credentials | Workload::Fleet)
}

/// As [`start_cluster`], with the service mesh enabled.
pub(crate) async fn start_mesh_cluster(
    server: Option<&Path>,
    scratch: &ScratchDir,
) -> Result<(DevCluster, ApiClient), BenchError> {
    start_members(VOTERS, 0, true, server, scratch).await
}

/// As [`start_cluster`], with followers as the last nodes.
pub(crate) async fn start_with_followers(
    followers: u8,
    server: Option<&Path>,
    scratch: &ScratchDir,
) -> Result<(DevCluster, ApiClient), BenchError> {
    start_members(VOTERS, followers, false, server, scratch).await
}

async fn start_for(
    workload: Workload,
    server: Option<&Path>,
    scratch: &ScratchDir,
) -> Result<(DevCluster, ApiClient), BenchError> {
    let voters = if is_one_node(workload) { 1 } else { VOTERS };
    start_members(voters, 0, workload == Workload::Sign, server, scratch).await
}

/// The `conclave` at a path, or the one in this program.
pub(crate) fn program(server: Option<&Path>) -> Reexec {
    match server {
        Some(path) => Reexec { program: path.to_owned(), prefix_args: Vec::new() },
        None => Reexec::current(vec!["conclave".into()]),
    }
}

async fn start_members(
    voters: u8,
    followers: u8,
    has_mesh: bool,
    server: Option<&Path>,
    scratch: &ScratchDir,
) -> Result<(DevCluster, ApiClient), BenchError> {
    let mut options = ClusterOptions::loopback(voters, followers, program(server));
    if has_mesh {
        options.environment.push((MESH_ACCOUNT.into(), options.account.clone().into()));
    }
    options.dir = Some(scratch.subdirectory(NAME)?);
    let cluster = DevCluster::start(options).await.map_err(|failure| server_error(&failure))?;
    let client = ApiClient::of_leader(&cluster).await?;
    Ok((cluster, client))
}

pub(super) async fn start(
    server: Option<&Path>,
    setting: BenchConfig,
    scratch: &ScratchDir,
) -> Result<RunningServer, BenchError> {
    let (cluster, client) = start_for(setting.workload, server, scratch).await?;
    let admin = client.log_in("admin", cluster.admin_key()).await?;
    let mut daemons = Vec::new();
    let clients = match setting.workload {
        Workload::Ldap => {
            let people = setting.hosts.max(setting.clients);
            let directory = LdapServer::start(people, setting.hash, scratch).await?;
            let clients = client.ldap_clients(&admin, setting, people, &directory).await?;
            daemons.push(directory.daemon);
            clients
        }
        Workload::Credentials => {
            let database = Postgres::start(scratch).await?;
            let token = client.add_issuer(&admin, &database).await?;
            daemons.push(database.daemon);
            let path = "/v1/database/creds/bench";
            let request = Request::http1("GET", SERVER_NAME, path, &[token.header()], b"");
            vec![client.client(vec![request]); setting.clients]
        }
        Workload::Kv => client.kv_clients(&admin, setting).await?,
        Workload::Authn => client.api_key_clients(&admin, setting).await?,
        Workload::Fleet => client.fleet_clients(&admin, setting).await?,
        Workload::Jwt => client.jwt_clients(&admin, setting).await?,
        Workload::Write | Workload::Read => client.secret_clients(&admin, setting).await?,
        Workload::Sign => client.signing_clients(&admin, setting).await?,
    };
    let of_cluster = (0..cluster.len()).filter_map(|index| cluster.pid(index));
    Ok(RunningServer {
        name: NAME,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        setup: if is_one_node(setting.workload) {
            "1 voter, fsync, TLS, audit of every decision, HTTP/1.1"
        } else {
            "3 voters, fsync, TLS, audit of every decision, HTTP/1.1 to the leader"
        },
        processes: of_cluster.chain(daemons.iter().map(ServerProcess::pid)).collect(),
        backends: daemons.iter().map(ServerProcess::pid).collect(),
        clients,
        fsync_counter: None,
        cluster: Some(Box::new(cluster)),
        daemons,
    })
}

pub(crate) fn server_error(what: &impl std::fmt::Display) -> BenchError {
    BenchError::Server { name: NAME.to_owned(), what: what.to_string(), log: String::new() }
}

/// The indexes of a cluster's nodes, by their current role.
#[derive(PartialEq, Eq)]
pub(crate) struct Roles {
    pub(crate) leader: usize,
    pub(crate) standbys: Vec<usize>,
    pub(crate) followers: Vec<usize>,
}

impl Roles {
    pub(crate) async fn of(cluster: &DevCluster) -> Result<Self, BenchError> {
        let leader = cluster.leader().await.ok_or_else(|| server_error(&"has no leader"))?;
        let others = (0..cluster.len()).filter(|node| *node != leader);
        let (standbys, followers) = others.partition(|node| *node < usize::from(VOTERS));
        Ok(Self { leader, standbys, followers })
    }
}

/// The process IDs of nodes, which must be running.
pub(crate) fn pids(cluster: &DevCluster, nodes: &[usize]) -> Result<Vec<u32>, BenchError> {
    let exited = |node| server_error(&format!("node {} has exited", cluster.name(node)));
    nodes.iter().map(|&node| cluster.pid(node).ok_or_else(|| exited(node))).collect()
}

/// The CPU time of the threads of some nodes.
pub(crate) fn thread_times(
    cluster: &DevCluster,
    nodes: &[usize],
) -> Result<ThreadTimes, BenchError> {
    ThreadTimes::of(&pids(cluster, nodes)?).ok_or_else(|| {
        BenchError::Usage(
            "/proc has no schedstat files: use a kernel with CONFIG_SCHED_INFO".to_owned(),
        )
    })
}

/// A client of one node's HTTP API.
pub(crate) struct ApiClient {
    endpoint: Endpoint,
    account: String,
}

/// An `Authorization` header.
pub(crate) struct AuthHeader(String);

impl AuthHeader {
    pub(crate) fn header(&self) -> (&'static str, &str) {
        ("Authorization", &self.0)
    }
}

pub(crate) fn encode_segment(id: &str) -> String {
    utf8_percent_encode(id, NON_ALPHANUMERIC).to_string()
}

impl ApiClient {
    /// The client of the node at an index.
    pub(crate) fn of_node(cluster: &DevCluster, index: usize) -> Result<Self, BenchError> {
        let trust = tls::client_config(&cluster.cert_file())?;
        let url = cluster.url(index);
        let address: SocketAddr = url
            .trim_start_matches("https://")
            .parse()
            .map_err(|_error| server_error(&format!("{url} is not an address")))?;
        let endpoint = Endpoint { address, name: SERVER_NAME.to_owned(), tls: trust };
        Ok(Self { endpoint, account: cluster.account().to_owned() })
    }

    /// The client of the current leader.
    pub(crate) async fn of_leader(cluster: &DevCluster) -> Result<Self, BenchError> {
        let leader = cluster.leader().await.ok_or_else(|| server_error(&"has no leader"))?;
        Self::of_node(cluster, leader)
    }

    /// A client of the same node for another account.
    pub(crate) fn in_account(&self, account: &str) -> Self {
        Self { endpoint: self.endpoint.clone(), account: account.to_owned() }
    }

    /// A client of another server of the same cluster.
    pub(crate) fn at(&self, address: SocketAddr) -> Self {
        let endpoint = Endpoint { address, ..self.endpoint.clone() };
        Self { endpoint, account: self.account.clone() }
    }

    /// Where it is.
    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The account that everything is in.
    pub(crate) fn account(&self) -> &str {
        &self.account
    }

    /// One request that must succeed.
    pub(crate) async fn request(
        &self,
        method: &str,
        path: &str,
        token: &AuthHeader,
        body: &[u8],
    ) -> Result<Vec<u8>, BenchError> {
        request_ok(NAME, &self.endpoint, method, path, &[token.header()], body).await
    }

    /// The values of metrics; `None` for those that this server does not export.
    pub(crate) async fn metrics<const COUNT: usize>(
        &self,
        names: [&str; COUNT],
    ) -> Result<[Option<f64>; COUNT], BenchError> {
        let body = request_ok(NAME, &self.endpoint, "GET", "/metrics", &[], b"").await?;
        let text = String::from_utf8_lossy(&body);
        Ok(names.map(|name| sum_metric(&text, name)))
    }

    /// Visits the records on all pages of an audit search, and returns the number of requests. `cursor` is the
    /// parameter that selects the next page.
    pub(crate) async fn search_audit(
        &self,
        token: &AuthHeader,
        path: &str,
        cursor: &str,
        mut visit: impl FnMut(&Value),
    ) -> Result<u32, BenchError> {
        let (mut page_path, mut requests) = (path.to_owned(), 0);
        loop {
            let page = self.request("GET", &page_path, token, b"").await?;
            requests += 1;
            let page: Value =
                serde_json::from_slice(&page).map_err(|error| server_error(&error))?;
            page["records"].as_array().into_iter().flatten().for_each(&mut visit);
            let Some(next) = page["next"].as_u64() else { return Ok(requests) };
            page_path = format!("{path}&{cursor}={next}");
        }
    }

    fn authenticate_path(&self, login: &str) -> String {
        format!("/authn/{}/{}/authenticate", self.account, encode_segment(login))
    }

    pub(crate) fn login_request(&self, login: &str, key: &str) -> Request {
        Request::http1("POST", SERVER_NAME, &self.authenticate_path(login), &[], key.as_bytes())
    }

    pub(crate) fn secret_path(&self, id: &str) -> String {
        format!("/secrets/{}/variable/{}", self.account, encode_segment(id))
    }

    pub(crate) async fn log_in(&self, login: &str, key: &str) -> Result<AuthHeader, BenchError> {
        let path = self.authenticate_path(login);
        let token = request_ok(NAME, &self.endpoint, "POST", &path, &[], key.as_bytes()).await?;
        Ok(AuthHeader(SecretsApi::Conjur.authorization(&token)))
    }

    /// Appends to the root policy. Returns login and API key of each host that was created.
    pub(crate) async fn load_policy(
        &self,
        admin: &AuthHeader,
        policy: &str,
    ) -> Result<Vec<(String, String)>, BenchError> {
        let path = format!("/policies/{}/policy/root", self.account);
        let headers = [admin.header(), ("Content-Type", "application/x-yaml")];
        let answer =
            request_ok(NAME, &self.endpoint, "POST", &path, &headers, policy.as_bytes()).await?;
        let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
        let prefix = format!("{}:host:", self.account);
        let roles = answer.get("created_roles").and_then(Value::as_object);
        let keys = roles.into_iter().flatten().filter_map(|(role, created)| {
            let key = created.get("api_key")?.as_str()?;
            Some((format!("host/{}", role.strip_prefix(&prefix)?), key.to_owned()))
        });
        Ok(keys.collect())
    }

    /// As [`ApiClient::load_policy`], for `count` records that are spread over several loads.
    async fn load_in_parts(
        &self,
        admin: &AuthHeader,
        count: usize,
        policy: fn(Range<usize>) -> String,
    ) -> Result<Vec<(String, String)>, BenchError> {
        let mut hosts = Vec::new();
        for first in (0..count).step_by(RECORDS_PER_LOAD) {
            let text = policy(first..count.min(first + RECORDS_PER_LOAD));
            hosts.extend(self.load_policy(admin, &text).await?);
        }
        Ok(hosts)
    }

    /// Creates secrets, and hosts that may read all of them. Returns the login and API key of each host.
    pub(crate) async fn create_fleet(
        &self,
        admin: &AuthHeader,
        hosts: usize,
        secrets: usize,
        value_bytes: usize,
    ) -> Result<Vec<(String, String)>, BenchError> {
        self.load_policy(admin, fleet::GROUP_POLICY).await?;
        self.load_in_parts(admin, secrets, fleet::secrets_policy).await?;
        set_up_each(secrets, async |number| {
            let value = fleet::secret_value(number, value_bytes);
            self.set_secret(admin, &fleet::secret_id(number), &value).await
        })
        .await?;
        self.load_in_parts(admin, hosts, fleet::hosts_policy).await
    }

    async fn fleet_clients(
        &self,
        admin: &AuthHeader,
        setting: BenchConfig,
    ) -> Result<Vec<Client>, BenchError> {
        let count = setting.hosts.max(setting.clients);
        let hosts = self.create_fleet(admin, count, fleet::SECRETS, setting.value_bytes).await?;
        let logins = hosts.iter().map(|(login, key)| self.login_request(login, key));
        let path = |id: &str| self.secret_path(id);
        Ok(fleet::clients(&self.endpoint, SecretsApi::Conjur, logins, path, setting))
    }

    /// A host and some variables of its own for each client; all hosts may use all variables.
    pub(crate) async fn secret_clients(
        &self,
        admin: &AuthHeader,
        setting: BenchConfig,
    ) -> Result<Vec<Client>, BenchError> {
        let keys = self.load_policy(admin, &secrets_policy(setting.clients)).await?;
        let mut clients = Vec::with_capacity(keys.len());
        for (number, (login, key)) in keys.iter().enumerate() {
            let token = self.log_in(login, key).await?;
            let mut requests = Vec::with_capacity(KEYS_PER_CLIENT);
            for index in 0..KEYS_PER_CLIENT {
                let path = self.secret_path(&format!("bench/v{number}-{index}"));
                let value = generate_value(setting.value_bytes, number as u64);
                request_ok(NAME, &self.endpoint, "POST", &path, &[token.header()], &value).await?;
                let is_read = setting.workload == Workload::Read;
                let (method, body) = if is_read { ("GET", &b""[..]) } else { ("POST", &value[..]) };
                let request = Request::http1(method, SERVER_NAME, &path, &[token.header()], body);
                requests.push(if body.is_empty() { request } else { request.stamped() });
            }
            clients.push(self.client(requests));
        }
        Ok(clients)
    }

    /// Loads a policy that declares one host, and logs that host in through Vault's API.
    async fn vault_host(&self, admin: &AuthHeader, policy: &str) -> Result<AuthHeader, BenchError> {
        let (login, key) = self.load_policy(admin, policy).await?.pop().unwrap_or_default();
        self.log_in_to_vault(&login, &key).await
    }

    pub(crate) async fn log_in_to_vault(
        &self,
        login: &str,
        key: &str,
    ) -> Result<AuthHeader, BenchError> {
        let body = json!({ "role_id": login, "secret_id": key }).to_string();
        let path = "/v1/auth/approle/login";
        let response = request_ok(NAME, &self.endpoint, "POST", path, &[], body.as_bytes()).await?;
        Ok(AuthHeader(SecretsApi::Vault.authorization(&response)))
    }

    async fn kv_clients(
        &self,
        admin: &AuthHeader,
        setting: BenchConfig,
    ) -> Result<Vec<Client>, BenchError> {
        let token = self.vault_host(admin, KV_POLICY).await?;
        let mut requests = Vec::new();
        for number in 0..setting.clients * KEYS_PER_CLIENT {
            let path = format!("/v1/secret/data/bench/s{number}");
            let value = generate_value(setting.value_bytes, number as u64);
            let body = json!({ "data": { "value": String::from_utf8_lossy(&value) } });
            self.request("POST", &path, &token, body.to_string().as_bytes()).await?;
            requests.push(Request::http1("GET", SERVER_NAME, &path, &[token.header()], b""));
        }
        Ok(self.distribute(requests, setting.clients))
    }

    /// Declares the issuer and the dynamic variable, and returns the token of the host that may use them.
    pub(crate) async fn add_issuer(
        &self,
        admin: &AuthHeader,
        database: &Postgres,
    ) -> Result<AuthHeader, BenchError> {
        self.load_policy(admin, ISSUER_POLICY).await?;
        for (name, value) in [
            ("url", database.address().as_str()),
            ("username", postgres::LOGIN),
            ("password", postgres::PASSWORD),
        ] {
            self.set_secret(admin, &format!("conjur/issuers/bench/{name}"), value).await?;
        }
        self.vault_host(admin, DYNAMIC_POLICY).await
    }

    pub(crate) async fn set_secret(
        &self,
        token: &AuthHeader,
        id: &str,
        value: &str,
    ) -> Result<(), BenchError> {
        self.request("POST", &self.secret_path(id), token, value.as_bytes()).await.map(drop)
    }

    /// A host and a signing request of its own for each client; all hosts may sign for all services.
    async fn signing_clients(
        &self,
        admin: &AuthHeader,
        setting: BenchConfig,
    ) -> Result<Vec<Client>, BenchError> {
        let hosts = self.load_policy(admin, &signers_policy(setting.clients)).await?;
        // The cluster creates the CA a moment after its account.
        let mut roots = Vec::new();
        wait_ready(&mut [], async || {
            let found = self.request("GET", "/v1/connect/ca/roots", admin, b"").await;
            found.is_ok_and(|found| {
                roots = found;
                true
            })
        })
        .await?;
        let settings = json!({ "Provider": "consul", "Config": { "CSRMaxPerSecond": 0 } });
        let path = "/v1/connect/ca/configuration";
        self.request("PUT", path, admin, settings.to_string().as_bytes()).await?;
        let roots: Value = serde_json::from_slice(&roots).unwrap_or_default();
        let domain = roots.get("TrustDomain").and_then(Value::as_str).unwrap_or_default();
        let mut clients = Vec::with_capacity(hosts.len());
        for (number, (login, key)) in hosts.iter().enumerate() {
            let token = self.log_in(login, key).await?;
            let name = format!("spiffe://{domain}/ns/default/dc/dc1/svc/s{number}");
            let body = json!({ "CSR": signing_request(&name)? }).to_string();
            let path = "/v1/connect/ca/sign";
            let request =
                Request::http1("POST", SERVER_NAME, path, &[token.header()], body.as_bytes());
            clients.push(self.client(vec![request]));
        }
        Ok(clients)
    }

    /// Gives each client its own hosts, so that no host logs in twice in a second.
    async fn api_key_clients(
        &self,
        admin: &AuthHeader,
        setting: BenchConfig,
    ) -> Result<Vec<Client>, BenchError> {
        let count = setting.hosts.max(setting.clients);
        let hosts = self.load_in_parts(admin, count, hosts_policy).await?;
        let requests = hosts.iter().map(|(login, key)| self.login_request(login, key));
        Ok(self.distribute(requests.collect(), setting.clients))
    }

    /// As [`ApiClient::api_key_clients`], but with JWTs. The issuer's keys are stored in a variable.
    async fn jwt_clients(
        &self,
        admin: &AuthHeader,
        setting: BenchConfig,
    ) -> Result<Vec<Client>, BenchError> {
        let issuer = JwtIssuer::new()?;
        self.load_policy(admin, &jwt::service_policy()).await?;
        for (variable, value) in issuer.variables()? {
            let id = format!("conjur/authn-jwt/{}/{variable}", jwt::SERVICE);
            self.set_secret(admin, &id, &value).await?;
        }
        let service = format!("/authn-jwt/{}/{}", jwt::SERVICE, self.account);
        self.request("PATCH", &service, admin, b"enabled=true").await?;
        let path = format!("{service}/authenticate");
        let hosts = setting.hosts.max(setting.clients);
        self.load_in_parts(admin, hosts, jwt::hosts_policy).await?;
        let mut requests = Vec::with_capacity(hosts);
        let form = ("Content-Type", "application/x-www-form-urlencoded");
        for host in 0..hosts {
            let body = format!("jwt={}", issuer.token(host)?);
            requests.push(Request::http1("POST", SERVER_NAME, &path, &[form], body.as_bytes()));
        }
        Ok(self.distribute(requests, setting.clients))
    }

    /// As [`ApiClient::api_key_clients`], but with users and passwords of an LDAP server.
    async fn ldap_clients(
        &self,
        admin: &AuthHeader,
        setting: BenchConfig,
        people: usize,
        directory: &LdapServer,
    ) -> Result<Vec<Client>, BenchError> {
        self.load_policy(admin, &directory.service_policy()).await?;
        self.load_in_parts(admin, people, ldap::users_policy).await?;
        for (variable, value) in
            [("tls-ca-cert", directory.ca_pem.as_str()), ("bind-password", ldap::PASSWORD)]
        {
            let id = format!("conjur/authn-ldap/{}/{variable}", ldap::SERVICE);
            self.set_secret(admin, &id, value).await?;
        }
        let service = format!("/authn-ldap/{}/{}", ldap::SERVICE, self.account);
        self.request("PATCH", &service, admin, b"enabled=true").await?;
        let requests = (0..people).map(|person| {
            let path = format!("{service}/u{person}/authenticate");
            Request::http1("POST", SERVER_NAME, &path, &[], ldap::PASSWORD.as_bytes())
        });
        Ok(self.distribute(requests.collect(), setting.clients))
    }

    /// Distributes the requests over the clients.
    fn distribute(&self, requests: Vec<Request>, clients: usize) -> Vec<Client> {
        Client::distribute(&self.endpoint, Protocol::Http1, requests, clients)
    }

    fn client(&self, requests: Vec<Request>) -> Client {
        Client { endpoint: self.endpoint.clone(), protocol: Protocol::Http1, requests }
    }
}

/// Variables, a group that may use them, and hosts in the group.
fn secrets_policy(clients: usize) -> String {
    let mut text = String::from("- !policy\n  id: bench\n  body:\n  - &variables\n");
    let mut line = |args: std::fmt::Arguments<'_>| {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{args}");
    };
    for client in 0..clients {
        for index in 0..KEYS_PER_CLIENT {
            line(format_args!("    - !variable v{client}-{index}"));
        }
    }
    line(format_args!("  - !group clients"));
    line(format_args!("  - !permit"));
    line(format_args!("    role: !group clients"));
    line(format_args!("    privileges: [read, execute, update]"));
    line(format_args!("    resource: *variables"));
    for client in 0..clients {
        line(format_args!("  - !host h{client}"));
    }
    line(format_args!("  - !grant\n    role: !group clients\n    members:"));
    for client in 0..clients {
        line(format_args!("    - !host h{client}"));
    }
    text
}

/// Hosts that may get certificates for all services.
fn signers_policy(clients: usize) -> String {
    let mut text = String::from("- !webservice conjur/connect/ca\n");
    for client in 0..clients {
        let _ = writeln!(text, "- !host h{client}");
        let _ = writeln!(
            text,
            "- !permit {{role: !host h{client}, privileges: [sign], resource: !webservice conjur/connect/ca}}"
        );
    }
    text
}

fn hosts_policy(numbers: Range<usize>) -> String {
    let mut text = String::from("- !policy\n  id: bench\n  body:\n");
    for number in numbers {
        let _ = writeln!(text, "  - !host h{number}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_policy_declares_each_variable_and_host_once() {
        let text = secrets_policy(2);
        assert_eq!(text.matches("!variable v1-3").count(), 1);
        assert_eq!(text.matches("- !host h1").count(), 2);
        assert_eq!(hosts_policy(5..7).lines().count(), 5);
    }

    #[test]
    fn login_with_slashes_is_encoded_as_one_path_segment() {
        assert_eq!(encode_segment("host/bench/h1"), "host%2Fbench%2Fh1");
    }
}
