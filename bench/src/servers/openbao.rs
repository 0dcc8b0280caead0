//! Starts OpenBao: one node with integrated (Raft) storage, TLS and the KV version 2 engine.
//!
//! Requests use a token with a policy, not the root token. An audit device is enabled only for `sign` and `fleet`,
//! while Conclave always audits. Logins use AppRole with batch tokens, which are not stored, like Conclave's.

use std::net::SocketAddr;
use std::path::Path;

use serde_json::{Value, json};

use super::fleet;
use super::postgres::{self, Postgres};
use super::process::{self, ServerProcess, free_ports};
use super::running::{
    BenchConfig, KEYS_PER_CLIENT, RunningServer, Workload, request_ok, set_up_each, wait_ready,
};
use crate::error::BenchError;
use crate::load::Client;
use crate::util::scratch::ScratchDir;
use crate::util::tls::{self, SERVER_NAME, TlsFiles, signing_request};
use crate::wire::{Endpoint, Protocol, Request, SecretsApi};

const NAME: &str = "openbao";
const POLICY: &str = r#"
path "secret/data/*" { capabilities = ["create", "update", "read"] }
path "database/creds/*" { capabilities = ["read"] }
path "pki/sign/*" { capabilities = ["update"] }
"#;

pub(super) async fn start(
    setting: BenchConfig,
    scratch: &ScratchDir,
) -> Result<RunningServer, BenchError> {
    if let other @ (Workload::Jwt | Workload::Ldap) = setting.workload {
        let text = format!("openbao has no workload `{other}` to compare with");
        return Err(BenchError::Usage(text));
    }
    if setting.workload == Workload::Write {
        return Err(BenchError::Usage(
            "openbao runs as a single node here, so its writes cannot be compared with three voters"
                .to_owned(),
        ));
    }
    let program = conclave_toolbox::program("bao")?;
    let folder = scratch.subdirectory(NAME)?;
    let material = TlsFiles::create(&folder)?;
    let [port, cluster_port] = free_ports()?;
    let data = folder.join("data");
    std::fs::create_dir(&data).map_err(BenchError::path("make", &data))?;
    let file = folder.join("openbao.hcl");
    let is_audited = matches!(setting.workload, Workload::Sign | Workload::Fleet);
    let text = configuration(&folder.display().to_string(), port, cluster_port, is_audited);
    std::fs::write(&file, text).map_err(BenchError::path("write", &file))?;
    let arguments = ["server".to_owned(), format!("-config={}", file.display())];
    let mut daemons = vec![ServerProcess::start(NAME, &folder, &program, &arguments)?];
    let endpoint = Endpoint {
        address: SocketAddr::from(([127, 0, 0, 1], port)),
        name: SERVER_NAME.to_owned(),
        tls: tls::client_config(&material.ca)?,
    };
    // An uninitialized server returns 501 here, which shows that it is up.
    wait_ready(&mut daemons, async || {
        endpoint.request("GET", "/v1/sys/health", &[], b"").await.is_ok()
    })
    .await?;
    let admin = initialize(&endpoint).await?;
    wait_ready(&mut daemons, async || {
        let health = endpoint.request("GET", "/v1/sys/health", &[], b"").await;
        health.is_ok_and(|answer| answer.status == 200)
    })
    .await?;
    let policy = json!({ "policy": POLICY });
    admin.call(&endpoint, "PUT", "/v1/sys/policies/acl/bench", &policy).await?;
    let shared_by_all = |requests: Vec<Request>| {
        let clients = (0..setting.clients).map(|client| {
            // Clients begin at different keys.
            let mut requests = requests.clone();
            let begin = client * KEYS_PER_CLIENT % requests.len();
            requests.rotate_left(begin);
            Client { endpoint: endpoint.clone(), protocol: Protocol::Http1, requests }
        });
        clients.collect()
    };
    let clients = match setting.workload {
        Workload::Fleet => fleet_clients(&endpoint, &admin, setting, &mut daemons).await?,
        Workload::Authn => shared_by_all(login_requests(&endpoint, &admin, 1).await?),
        Workload::Sign => shared_by_all(sign_requests(&endpoint, &admin, setting).await?),
        Workload::Credentials => {
            let database = Postgres::start(scratch).await?;
            let request = credentials_request(&endpoint, &admin, &database).await?;
            daemons.push(database.daemon);
            shared_by_all(vec![request])
        }
        Workload::Kv | Workload::Read | Workload::Write | Workload::Jwt | Workload::Ldap => {
            shared_by_all(read_requests(&endpoint, &admin, setting, &mut daemons).await?)
        }
    };
    Ok(RunningServer {
        name: NAME,
        version: version(&program).unwrap_or_default(),
        setup: if setting.workload == Workload::Sign {
            "1 node, integrated storage, TLS, audit device `file`, certificates stored, HTTP/1.1"
        } else if is_audited {
            "1 node, integrated storage, TLS, audit device `file`, HTTP/1.1"
        } else {
            "1 node, integrated storage, TLS, no audit device, HTTP/1.1"
        },
        processes: daemons.iter().map(ServerProcess::pid).collect(),
        backends: daemons.iter().skip(1).map(ServerProcess::pid).collect(),
        clients,
        fsync_counter: None,
        cluster: None,
        daemons,
    })
}

fn version(program: &Path) -> Option<String> {
    let text = process::command_output(&program.to_string_lossy(), &["version"])?;
    text.split_ascii_whitespace().nth(1).map(str::to_owned)
}

fn configuration(folder: &str, port: u16, cluster_port: u16, is_audited: bool) -> String {
    let audit = if is_audited {
        format!(
            r#"
audit "file" "bench" {{
  options = {{ file_path = "{folder}/audit.log" }}
}}
"#
        )
    } else {
        String::new()
    };
    audit
        + &format!(
            r#"
storage "raft" {{
  path = "{folder}/data"
  node_id = "bench"
}}
listener "tcp" {{
  address = "127.0.0.1:{port}"
  cluster_address = "127.0.0.1:{cluster_port}"
  tls_cert_file = "{folder}/server.pem"
  tls_key_file = "{folder}/server.key"
}}
api_addr = "https://127.0.0.1:{port}"
cluster_addr = "https://127.0.0.1:{cluster_port}"
log_level = "error"
ui = false
"#
        )
}

/// A token and the endpoint that it is for.
struct AdminToken(String);

impl AdminToken {
    async fn call(
        &self,
        endpoint: &Endpoint,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Result<Value, BenchError> {
        let text = body.to_string();
        let headers = [("X-Vault-Token", self.0.as_str()), ("Content-Type", "application/json")];
        let body = if body.is_null() { &b""[..] } else { text.as_bytes() };
        let answer = request_ok(NAME, endpoint, method, path, &headers, body).await?;
        Ok(serde_json::from_slice(&answer).unwrap_or_default())
    }
}

fn string_at(value: &Value, pointer: &str) -> String {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
}

/// Initializes the server with one key share and unseals it.
async fn initialize(endpoint: &Endpoint) -> Result<AdminToken, BenchError> {
    let nobody = AdminToken(String::new());
    let shares = json!({ "secret_shares": 1, "secret_threshold": 1 });
    let keys = nobody.call(endpoint, "PUT", "/v1/sys/init", &shares).await?;
    let unseal = json!({ "key": string_at(&keys, "/keys_base64/0") });
    nobody.call(endpoint, "PUT", "/v1/sys/unseal", &unseal).await?;
    Ok(AdminToken(string_at(&keys, "/root_token")))
}

/// A token that may read and write secrets, and sign certificates.
async fn client_token(endpoint: &Endpoint, admin: &AdminToken) -> Result<String, BenchError> {
    let ask = json!({ "policies": ["bench"], "ttl": "1h" });
    let token = admin.call(endpoint, "POST", "/v1/auth/token/create", &ask).await?;
    Ok(string_at(&token, "/auth/client_token"))
}

/// A signing request for each client, for a root and keys of P-256.
async fn sign_requests(
    endpoint: &Endpoint,
    admin: &AdminToken,
    setting: BenchConfig,
) -> Result<Vec<Request>, BenchError> {
    let engine = json!({ "type": "pki", "config": { "max_lease_ttl": "87600h" } });
    admin.call(endpoint, "POST", "/v1/sys/mounts/pki", &engine).await?;
    let root = json!({
        "common_name": "bench", "ttl": "87600h", "key_type": "ec", "key_bits": 256,
    });
    admin.call(endpoint, "POST", "/v1/pki/root/generate/internal", &root).await?;
    let role = json!({
        "key_type": "ec", "key_bits": 256, "ttl": "72h", "require_cn": false,
        "allowed_uri_sans": ["spiffe://bench.consul/*"], "no_store": false,
    });
    admin.call(endpoint, "POST", "/v1/pki/roles/bench", &role).await?;
    let token = client_token(endpoint, admin).await?;
    let headers = [("X-Vault-Token", token.as_str())];
    let mut requests = Vec::with_capacity(setting.clients);
    for number in 0..setting.clients {
        let name = format!("spiffe://bench.consul/ns/default/dc/dc1/svc/s{number}");
        let body = json!({ "csr": signing_request(&name)? }).to_string();
        let path = "/v1/pki/sign/bench";
        requests.push(Request::http1("POST", SERVER_NAME, path, &headers, body.as_bytes()));
    }
    Ok(requests)
}

fn secret_path(id: &str) -> String {
    format!("/v1/secret/data/{id}")
}

/// Mounts the KV engine, and writes a secret for each ID.
async fn write_secrets(
    endpoint: &Endpoint,
    admin: &AdminToken,
    ids: &[String],
    value_bytes: usize,
    daemons: &mut [ServerProcess],
) -> Result<(), BenchError> {
    let engine = json!({ "type": "kv", "options": { "version": "2" } });
    admin.call(endpoint, "POST", "/v1/sys/mounts/secret", &engine).await?;
    let write = async |id: &str, value: &str| {
        let body = json!({ "data": { "value": value } });
        admin.call(endpoint, "POST", &secret_path(id), &body).await
    };
    // A new KV engine rejects requests until it has upgraded itself.
    wait_ready(daemons, async || write("probe", "probe").await.is_ok()).await?;
    for (number, id) in ids.iter().enumerate() {
        write(id, &fleet::secret_value(number, value_bytes)).await?;
    }
    Ok(())
}

async fn read_requests(
    endpoint: &Endpoint,
    admin: &AdminToken,
    setting: BenchConfig,
    daemons: &mut [ServerProcess],
) -> Result<Vec<Request>, BenchError> {
    let count = setting.clients * KEYS_PER_CLIENT;
    let ids: Vec<_> = (0..count).map(|number| format!("bench/s{number}")).collect();
    write_secrets(endpoint, admin, &ids, setting.value_bytes, daemons).await?;
    let token = client_token(endpoint, admin).await?;
    let headers = [("X-Vault-Token", token.as_str())];
    let reads =
        ids.iter().map(|id| Request::http1("GET", SERVER_NAME, &secret_path(id), &headers, b""));
    Ok(reads.collect())
}

async fn fleet_clients(
    endpoint: &Endpoint,
    admin: &AdminToken,
    setting: BenchConfig,
    daemons: &mut [ServerProcess],
) -> Result<Vec<Client>, BenchError> {
    let ids: Vec<_> = (0..fleet::SECRETS).map(fleet::secret_id).collect();
    write_secrets(endpoint, admin, &ids, setting.value_bytes, daemons).await?;
    let logins = login_requests(endpoint, admin, setting.hosts.max(setting.clients)).await?;
    Ok(fleet::clients(endpoint, SecretsApi::Vault, logins, secret_path, setting))
}

async fn credentials_request(
    endpoint: &Endpoint,
    admin: &AdminToken,
    database: &Postgres,
) -> Result<Request, BenchError> {
    const CREATE: &str =
        r#"CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"#;
    admin.call(endpoint, "POST", "/v1/sys/mounts/database", &json!({ "type": "database" })).await?;
    let url =
        format!("postgresql://{}:{}@{}", postgres::LOGIN, postgres::PASSWORD, database.address());
    let connection = json!({
        "plugin_name": "postgresql-database-plugin", "connection_url": url, "allowed_roles": "bench",
    });
    admin.call(endpoint, "POST", "/v1/database/config/bench", &connection).await?;
    let create = format!("{CREATE} IN ROLE {};", postgres::ROLE);
    let role = json!({ "db_name": "bench", "creation_statements": [create], "default_ttl": "1h" });
    admin.call(endpoint, "POST", "/v1/database/roles/bench", &role).await?;
    let token = client_token(endpoint, admin).await?;
    let path = "/v1/database/creds/bench";
    Ok(Request::http1("GET", SERVER_NAME, path, &[("X-Vault-Token", &token)], b""))
}

/// Logins to one role, with a secret ID for each host.
async fn login_requests(
    endpoint: &Endpoint,
    admin: &AdminToken,
    hosts: usize,
) -> Result<Vec<Request>, BenchError> {
    admin.call(endpoint, "POST", "/v1/sys/auth/approle", &json!({ "type": "approle" })).await?;
    let role = json!({ "token_type": "batch", "token_ttl": "8m", "token_policies": ["bench"] });
    admin.call(endpoint, "POST", "/v1/auth/approle/role/bench", &role).await?;
    let role_id =
        admin.call(endpoint, "GET", "/v1/auth/approle/role/bench/role-id", &Value::Null).await?;
    set_up_each(hosts, async |_| {
        let path = "/v1/auth/approle/role/bench/secret-id";
        let secret_id = admin.call(endpoint, "POST", path, &json!({})).await?;
        let body = json!({
            "role_id": string_at(&role_id, "/data/role_id"),
            "secret_id": string_at(&secret_id, "/data/secret_id"),
        });
        let path = "/v1/auth/approle/login";
        Ok(Request::http1("POST", SERVER_NAME, path, &[], body.to_string().as_bytes()))
    })
    .await
}
