//! The test server: the HTTP API over an in-memory state store. Consensus is a counter and a lock;
//! tests can make the node a follower, take its leader away or lose its replies.

pub(crate) mod acme;
pub(crate) mod authenticators;
mod changes;
mod consensus;
pub(crate) mod console;
pub(crate) mod example;
mod lease_port;
pub(crate) mod pki;
pub(crate) mod request_text;
mod sites;
pub(crate) mod tls_client;
pub(crate) mod totp;

use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use axum::body::Body;
use base64::Engine;
use conclave_api::{
    App, Dependencies, Durability, HttpService, Peer, Settings, Spool, api_service, health_service,
    openapi,
};
use conclave_api_core::credentials::api_keys::new_account;
use conclave_api_core::ports::{Cipher, Clock, StateStore};
use conclave_domain::model::audit::AuditTexts;
use conclave_domain::model::command::{self, Actor, Command, Envelope};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::records::{ClusterMember, MemberRole, RequestId};
use conclave_domain::types::id::AccountName;
use conclave_storage::Datadir;
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::seal::{Keyring, RootKey};
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::BodyExt;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::pki_types::CertificateDer;
use serde_json::Value;

use self::consensus::{SingleNodeConsensus, TestClock, TestSeedService};

/// The time at which the clock of every test server starts, in seconds.
pub(crate) const NOW: i64 = 1_700_000_000;

/// The cipher and accounts that all test servers share, because RSA keys are slow to generate.
struct SharedAccounts {
    cipher: Arc<Cipher>,
    accounts: [SharedAccount; 3],
}

struct SharedAccount {
    name: &'static str,
    creation: Command,
    admin_key: String,
}

fn shared_accounts() -> &'static SharedAccounts {
    static SHARED: OnceLock<SharedAccounts> = OnceLock::new();
    SHARED.get_or_init(|| {
        let root = RootKey::generate().unwrap();
        let cipher = Arc::new(Cipher::new(&root, &Keyring::generate().unwrap()));
        let accounts = ["demo", "other", "!"].map(|name| {
            let account = AccountName::new(name).unwrap();
            let (creation, key) = new_account(&cipher, &account).unwrap();
            SharedAccount { name, creation, admin_key: key.to_string() }
        });
        SharedAccounts { cipher, accounts }
    })
}

/// A response with its whole body.
#[derive(Debug, Clone)]
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Vec<u8>,
}

impl Reply {
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|_| panic!("not JSON: {}", self.text()))
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }
}

/// The HTTP API with everything behind it.
pub(crate) struct TestServer {
    pub(crate) service: HttpService,
    pub(crate) app: Arc<App>,
    /// The health routes that are served without TLS.
    pub(crate) health_service: HttpService,
    pub(crate) state: StateStore,
    pub(crate) clock: Arc<TestClock>,
    pub(crate) consensus: Arc<SingleNodeConsensus>,
    pub(crate) cipher: Arc<ArcSwapOption<Cipher>>,
    pub(crate) spool_dir: tempfile::TempDir,
    /// API keys by `account/login`.
    pub(crate) api_keys: Mutex<HashMap<String, String>>,
    /// Texts that no audit record of a refused login may contain.
    secrets: Vec<&'static str>,
    /// How much of the spool is in the audit chain.
    shipped_bytes: AtomicUsize,
}

/// A client on this machine, without a certificate.
pub(crate) fn local_peer() -> Peer {
    Peer { address: ([127, 0, 0, 1], 5000).into(), is_proxied: false, certificates: Arc::default() }
}

impl TestServer {
    /// Sends a request from this machine, and accepts any response.
    pub(crate) async fn send_unchecked(&self, request: Request<Body>) -> http::Response<Body> {
        self.service.call(request, local_peer()).await
    }

    pub(crate) fn new() -> Self {
        Self::with_settings(|_| {})
    }

    pub(crate) fn with_settings(adjust: impl FnOnce(&mut Settings)) -> Self {
        Self::at_level(NEWEST, adjust)
    }

    /// A server whose cluster was created at this feature level, for tests of earlier rules and of upgrades.
    pub(crate) fn at_level(level: u32, adjust: impl FnOnce(&mut Settings)) -> Self {
        let state = empty_store();
        let clock = Arc::new(TestClock::new());
        let consensus = Arc::new(SingleNodeConsensus::new(state.clone()));
        let shared = shared_accounts();
        let cipher = Arc::new(ArcSwapOption::from(Some(shared.cipher.clone())));
        let spool_dir = tempfile::tempdir().unwrap();
        let spool = Spool::open(spool_dir.path(), Durability::Os, clock.now()).unwrap();
        let mut settings = Settings {
            request_time_max: Duration::from_millis(1500),
            index_wait_max: Duration::from_millis(50),
            trusted_proxies: vec!["10.9.0.0/16".parse().unwrap()],
            ..Settings::default()
        };
        adjust(&mut settings);
        let parts = Dependencies {
            state: state.clone(),
            proposer: consensus.clone(),
            ciphers: cipher.clone(),
            clock: clock.clone(),
            spool: Arc::new(spool),
            metrics_text: Some(Arc::new(|| "# metrics\n".to_owned())),
            settings,
        };
        let app = App::new(parts, "0123456789abcdef").unwrap();
        app.set_seed_issuer(Arc::new(TestSeedService {
            consensus: consensus.clone(),
            clock: clock.clone(),
        }));
        let job = lease_port::IdleLeaseJob { state: state.clone(), clock: clock.clone() };
        app.set_lease_port(Arc::new(job));
        let server = Self {
            health_service: health_service(&app),
            service: api_service(app.clone()),
            app,
            state,
            clock,
            consensus,
            cipher,
            spool_dir,
            api_keys: Mutex::default(),
            secrets: Vec::new(),
            shipped_bytes: AtomicUsize::new(0),
        };
        if level > 0 {
            server.propose(Actor::Node, Command::RaiseLevel { level });
        }
        for SharedAccount { name, creation, admin_key } in &shared.accounts {
            server.api_keys.lock().unwrap().insert(format!("{name}/admin"), admin_key.clone());
            server.propose(Actor::Node, creation.clone());
        }
        server
    }

    /// Raises the feature level to the newest, as the leader does when all members are upgraded.
    pub(crate) fn upgrade(&self) {
        self.propose(Actor::Node, Command::RaiseLevel { level: NEWEST });
    }

    pub(crate) fn envelope(&self, actor: Actor, body: Command) -> Vec<u8> {
        static NEXT: AtomicU32 = AtomicU32::new(1);
        let mut id = [0xee; 16];
        id[..4].copy_from_slice(&NEXT.fetch_add(1, Ordering::SeqCst).to_be_bytes());
        command::codec::encode(&Envelope {
            request_id: RequestId(id),
            actor,
            at: self.clock.now(),
            client_ip: String::new(),
            body,
        })
    }

    pub(crate) fn propose(&self, actor: Actor, body: Command) {
        let reply = self.consensus.commit(self.envelope(actor, body)).reply;
        conclave_domain::model::outcome::codec::decode(&reply).unwrap().unwrap();
    }

    /// Puts records into the audit chain, as if this cluster's only node had shipped them.
    pub(crate) fn append_audit_records(&self, records: &[String]) {
        if self.state.read(|view| view.state.cluster_members().is_empty()) {
            self.propose(Actor::Node, Command::AdmitMember { token: None, member: only_member() });
        }
        for records in records.chunks(1000) {
            let first = self.state.read(|view| view.state.last_audit_sequence(1)) + 1;
            let texts = AuditTexts::compressed(records);
            self.propose(Actor::Node, Command::ChainAudit { node: 1, first, lost: 0, texts });
        }
    }

    /// Puts the records that were spooled since the last call into the audit chain.
    pub(crate) fn ship_audit_records(&self) {
        let spooled = self.spooled();
        let shipped = self.shipped_bytes.swap(spooled.len(), Ordering::SeqCst);
        self.append_audit_records(
            &spooled[shipped..].lines().map(str::to_owned).collect::<Vec<_>>(),
        );
    }

    /// Gets a report about the account `demo`, with all earlier requests in the audit chain.
    pub(crate) async fn report_as(&self, login: &str, uri: &str) -> Value {
        let header = self.auth_header(&format!("demo/{login}")).await;
        self.ship_audit_records();
        let reply = self.send(&Method::GET, uri, &[("authorization", &header)], "").await;
        assert_eq!(reply.status, StatusCode::OK, "{uri}: {}", reply.text());
        reply.json()
    }

    /// Sends a request from an address.
    pub(crate) async fn send_from(
        &self,
        peer: &str,
        method: &Method,
        uri: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> Reply {
        self.send_with_certificates(peer, Arc::default(), method, uri, headers, body).await
    }

    /// Like [`TestServer::send_from`], over a connection with these client certificates.
    pub(crate) async fn send_with_certificates(
        &self,
        peer: &str,
        certificates: Arc<[CertificateDer<'static>]>,
        method: &Method,
        uri: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> Reply {
        let reply = self.send_unlisted(peer, certificates, method, uri, headers, body).await;
        let uri: http::Uri = uri.parse().unwrap();
        let (path, query) = (uri.path(), uri.query().unwrap_or_default());
        let media = reply
            .headers
            .get("content-type")
            .map(|value| str::from_utf8(value.as_bytes()).unwrap());
        let problem = openapi::undocumented_response(method, path, query, reply.status, media);
        assert_eq!(problem, None, "{method} {uri}: fix the response or api/src/openapi/");
        reply
    }

    /// Like [`TestServer::send_with_certificates`], but accepts responses that OpenAPI does not list.
    pub(crate) async fn send_unlisted(
        &self,
        peer: &str,
        certificates: Arc<[CertificateDer<'static>]>,
        method: &Method,
        uri: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> Reply {
        let mut request = Request::builder().method(method).uri(uri);
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        let request = request.body(body.into()).unwrap();
        let address = format!("{peer}:5000").parse().unwrap();
        let peer = Peer { address, is_proxied: false, certificates };
        let response = self.service.call(request, peer).await;
        let (parts, body) = response.into_parts();
        let body = body.collect().await.unwrap().to_bytes().to_vec();
        Reply { status: parts.status, headers: parts.headers, body }
    }

    pub(crate) async fn send(
        &self,
        method: &Method,
        uri: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> Reply {
        self.send_from("192.0.2.7", method, uri, headers, body).await
    }

    /// An `Authorization` header for `account/login`.
    pub(crate) async fn auth_header(&self, who: &str) -> String {
        let (account, login) = who.split_once('/').unwrap();
        let key = self.api_key(who);
        let login = utf8_percent_encode(login, NON_ALPHANUMERIC);
        let uri = format!("/authn/{account}/{login}/authenticate");
        let reply = self.send(&Method::POST, &uri, &[], key).await;
        assert_eq!(reply.status, StatusCode::OK, "authenticating {who}: {}", reply.text());
        token_header(&reply.body)
    }

    pub(crate) fn api_key(&self, who: &str) -> String {
        self.api_keys
            .lock()
            .unwrap()
            .get(who)
            .unwrap_or_else(|| panic!("no API key for {who}"))
            .clone()
    }

    /// Sends a request with the token of `account/login`.
    pub(crate) async fn send_as(
        &self,
        who: &str,
        method: &Method,
        uri: &str,
        body: impl Into<Body>,
    ) -> Reply {
        let token = self.auth_header(who).await;
        self.send(method, uri, &[("authorization", &token)], body).await
    }

    /// Loads a policy as admin and remembers the API keys of the roles that it created.
    pub(crate) async fn load_policy(&self, account: &str, text: &str) {
        let uri = format!("/policies/{account}/policy/root");
        let admin = format!("{account}/admin");
        let reply = self.send_as(&admin, &Method::POST, &uri, text.to_owned()).await;
        assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
        self.remember_api_keys(&reply);
    }

    pub(crate) fn remember_api_keys(&self, reply: &Reply) {
        let Ok(document) = serde_json::from_slice::<Value>(&reply.body) else { return };
        let Some(roles) = document["created_roles"].as_object() else { return };
        for (id, role) in roles {
            let mut tokens = id.splitn(3, ':');
            let (account, kind, name) =
                (tokens.next().unwrap(), tokens.next().unwrap(), tokens.next().unwrap());
            let login = if kind == "user" { name.to_owned() } else { format!("{kind}/{name}") };
            let key = role["api_key"].as_str().unwrap().to_owned();
            self.api_keys.lock().unwrap().insert(format!("{account}/{login}"), key);
        }
    }

    /// All audit records so far.
    pub(crate) fn audit_records(&self) -> Vec<Value> {
        self.audit_records_after(0)
    }

    /// The audit records that follow this many bytes of [`Self::spooled`].
    pub(crate) fn audit_records_after(&self, bytes: usize) -> Vec<Value> {
        self.spooled()[bytes..].lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// The complete lines of the spool.
    pub(crate) fn spooled(&self) -> String {
        let mut files: Vec<_> = std::fs::read_dir(self.spool_dir.path())
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .collect();
        files.sort();
        let read = |path| {
            let mut bytes = std::fs::read(path).unwrap();
            // A request that outlives its client may be writing the last line.
            bytes.truncate(bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1));
            String::from_utf8(bytes).unwrap()
        };
        files.iter().map(read).collect()
    }
}

/// `Token token="…"` for an envelope.
pub(crate) fn token_header(envelope: &[u8]) -> String {
    let encoded = base64::engine::general_purpose::STANDARD.encode(envelope);
    format!("Token token=\"{encoded}\"")
}

/// `Basic …` for a login and password.
pub(crate) fn basic_header(login: &str, password: &str) -> String {
    let encoded = base64::engine::general_purpose::STANDARD.encode(format!("{login}:{password}"));
    format!("Basic {encoded}")
}

/// A state store on a simulated disk.
pub(crate) fn empty_store() -> StateStore {
    let disk = Arc::new(SimDisk::new(1));
    let datadir = Datadir::on_disk(disk, Path::new("/node"), no_fail_points()).unwrap();
    StateStore::open(&datadir).unwrap()
}

/// Turns fail points off, whether this build has them or not.
fn no_fail_points<T: Default>() -> T {
    T::default()
}

pub(crate) fn only_member() -> ClusterMember {
    ClusterMember {
        name: "n1".to_owned(),
        role: MemberRole::Voter,
        node_key: [1; 32],
        peer_address: "127.0.0.1:1".to_owned(),
        api_url: "https://localhost:1".to_owned(),
    }
}
