//! Joining a cluster. The joining side (`conclave cluster join`) sends its one-use token to any
//! voter over mutual TLS and receives its id, the root key, its certificate and the members. The answering side is
//! [`JoinService`], on every voter: it commits the admission, which uses up the token in the same
//! log entry. The leader then adds the new member to Raft ([`crate::jobs`]).

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_common::clock::{SystemClock, format_time};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_control::{Change, Control};
use conclave_domain::model::command::Actor;
use conclave_domain::model::command::Command;
use conclave_domain::model::outcome::{Outcome, Rejection, reason};
use conclave_domain::model::records::{ClusterMember, Digest};
use conclave_domain::state::State;
use conclave_domain::types::digest::{hex, unhex};
use conclave_domain::types::time::{Clock, Timestamp};
use conclave_raft::transport::Tls;
use conclave_raft::{Identity, NodeKey, ServiceError, join_call};
use conclave_storage::seal::{Cipher, RootKey, Secret};
use conclave_storage::{Datadir, FailPoints};
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, watch};
use zeroize::{Zeroize, Zeroizing};

use crate::audit::events::{self, ClusterAuditEvent};
use crate::cluster_ca::node_names::check_new_member;
use crate::cluster_ca::tls::peer_material;
use crate::cluster_ca::{CertificateWithKey, check, issuer, plan};
use crate::config::{Config, SettingDifference, SharedSettings};
use crate::data_dir::{NodeDir, NodeFile};
use crate::keys::KeyProvider;
use crate::membership::members::{KnownMemberRecord, known_members};
use crate::membership::seed::{Seed, SeedRole};
use crate::unseal::sealing::create_master_key;

/// Version of the join messages.
const VERSION: u32 = 1;
/// Maximum length of a name or address from a joining node.
pub(crate) const FIELD_BYTES_MAX: usize = 255;
/// Join requests that are handled at a time; others wait.
const CONCURRENT_JOINS_MAX: usize = 4;
/// How long one attempt to join may take.
const DEADLINE: Duration = Duration::from_secs(15);

/// The request of a joining node. Its node key is proven by the connection.
#[derive(Serialize, Deserialize)]
struct JoinRequest {
    version: u32,
    token: String,
    name: String,
    role: SeedRole,
    peer_address: String,
    api_url: String,
    /// The newest feature level that it supports; older versions do not send it.
    #[serde(default)]
    level: u32,
}

/// The response to it.
#[derive(Serialize, Deserialize)]
struct JoinResponse {
    version: u32,
    node_id: u64,
    /// The cluster's root key, base64. The connection is encrypted, and the node has been admitted.
    root_key: String,
    members: Vec<KnownMemberRecord>,
    /// The settings of the voter; older versions do not send them in this form.
    #[serde(default, rename = "shared_settings")]
    settings: Option<SharedSettings>,
    /// Older versions do not send it, and the node keeps the certificate of its seed.
    #[serde(default)]
    certificate: Option<MemberCertificate>,
}

/// The certificate that a new member presents until it has the state, and the roots that it trusts: PEM.
#[derive(Serialize, Deserialize)]
struct MemberCertificate {
    roots: String,
    chain: String,
    key: String,
}

impl MemberCertificate {
    fn of(state: &State, cipher: &Cipher, member: &ClusterMember) -> Result<Self, Failure> {
        const WHAT: &str = "cannot read the new member's certificate";
        let presented = plan::presented_by(state, member);
        let (key, record) = presented.ok_or_else(|| Failure::new(Exit::Fault, WHAT))?;
        let issued = issuer::open(cipher, key, &record.certificate).context(Exit::Fault, WHAT)?;
        let key = issued.key_pem.to_string();
        Ok(Self { roots: plan::roots_pem(state), chain: issued.certificate_pem, key })
    }

    fn with_key(&self) -> CertificateWithKey {
        CertificateWithKey { certificate_pem: self.chain.clone(), key_pem: self.key.clone().into() }
    }
}

impl Drop for MemberCertificate {
    fn drop(&mut self) {
        self.key.zeroize();
    }
}

/// The result of `cluster join`.
#[derive(Debug, Serialize, Deserialize)]
pub struct JoinResult {
    /// The cluster.
    pub cluster_id: String,
    /// This node's name.
    pub name: String,
    /// Its role.
    pub role: SeedRole,
    /// Its id.
    pub node_id: u64,
    /// How its settings differ from those of the voter that admitted it; `None` if that voter sent none.
    pub differing_settings: Option<Vec<SettingDifference>>,
}

impl JoinResult {
    /// What the operator should review before the node starts, if anything.
    pub fn settings_warning(&self) -> Option<Text> {
        let Some(differences) = &self.differing_settings else {
            return Some(Text::line(
                "warning: the voter that admitted this node did not report its settings; compare \
                 the configuration files manually",
            ));
        };
        if differences.is_empty() {
            return None;
        }
        let mut rows = vec![["SETTING", "THIS NODE", "CLUSTER"].map(str::to_owned).to_vec()];
        for SettingDifference { key, local, cluster } in differences {
            rows.push(vec![key.clone(), local.clone(), cluster.clone()]);
        }
        let heading =
            "warning: these settings differ from those of the voter that admitted this node:";
        let advice =
            "If a difference is unintended, edit the configuration before you start the node.";
        Some(Text::line(heading).then(Text::table(&rows)).then(advice))
    }
}

/// Joins the cluster of a seed with the configured data directory. `passphrase` is set if a person
/// typed it.
///
/// # Errors
/// When the seed is for another node or was used before, or no voter responds.
pub async fn join(
    config: &Config,
    seed: &Seed,
    passphrase: Option<Secret>,
) -> Result<JoinResult, Failure> {
    if seed.name != config.node.name {
        return Err(Failure::new(
            Exit::Configuration,
            format!(
                "the seed is for a node named {:?}, but node.name is {:?}",
                seed.name, config.node.name
            ),
        ));
    }
    let cluster: [u8; 16] = unhex(&seed.cluster_id).ok_or_else(|| {
        Failure::new(Exit::Configuration, "invalid seed: cluster_id is not 32 hex digits")
    })?;
    let data = &config.node.data;
    let folder = NodeDir::new(data);
    folder.ensure_not_set_up()?;
    // The voters decide whether the seed has expired, because this machine's clock may be wrong.
    let chain = check::parse_chain(&seed.certificate_pem).context(Exit::Configuration, "seed")?;
    let (now, expires_at) = (SystemClock.now(), chain[0].not_after);
    let last_valid = Timestamp(expires_at.0 - 1000);
    check::verify_chain(&seed.root_pem, &seed.certificate_pem, now.min(last_valid))
        .context(Exit::Configuration, "seed")?;
    folder.begin_setup()?;
    let _datadir = Datadir::open(data, FailPoints::new()).context(Exit::Fault, "data directory")?;
    let (master, sealing) = create_master_key(config, passphrase).await?;

    let issued = CertificateWithKey {
        certificate_pem: seed.certificate_pem.clone(),
        key_pem: Zeroizing::new(seed.key_pem.clone()),
    };
    let (node_key, pkcs8) = NodeKey::generate().context(Exit::Fault, "node key")?;
    let material = peer_material(&seed.cluster_id, &seed.root_pem, &issued)?;
    let tls = Tls::new(material).context(Exit::Configuration, "seed")?;
    let identity = Identity { cluster, node_id: 0, key: node_key, disk_state: bytes::Bytes::new() };
    let request = JoinRequest {
        version: VERSION,
        token: seed.token.clone(),
        name: config.node.name.clone(),
        role: seed.role,
        peer_address: config.peer.advertise.clone(),
        api_url: config.api.url.clone(),
        level: config.cluster.level_max,
    };
    let body = serde_json::to_vec(&request).context(Exit::Failed, "join request")?;
    let refused = if now > expires_at {
        format!("the seed expired at {}, so create a new one", format_time(expires_at))
    } else {
        "no voter admitted this node".to_owned()
    };
    let answer = join_call(&tls, identity, &seed.peers, body, DEADLINE)
        .await
        .context(Exit::Unavailable, refused)?;
    let answer = Zeroizing::new(answer);
    let answer: JoinResponse =
        serde_json::from_slice(&answer).context(Exit::Failed, "join response")?;
    if answer.version != VERSION {
        return Err(Failure::new(
            Exit::Failed,
            format!(
                "the cluster uses join version {}, but this binary uses {VERSION}",
                answer.version
            ),
        ));
    }
    let root_key = Zeroizing::new(answer.root_key);
    let root_key = STANDARD.decode(root_key.as_bytes()).context(Exit::Failed, "join response")?;
    let root_key =
        RootKey::from_secret(&Secret::new(root_key)).context(Exit::Failed, "join response")?;

    folder.write_voter_addresses(&seed.peers)?;
    let (roots_pem, issued) = match &answer.certificate {
        Some(own) => (&own.roots, own.with_key()),
        None => (&seed.root_pem, issued),
    };
    folder.write_keys((&master, &sealing), pkcs8, &root_key, roots_pem, &issued)?;
    let node = NodeFile::new(
        seed.cluster_id.clone(),
        answer.node_id,
        config.node.name.clone(),
        seed.role,
        answer.members,
    );
    folder.write_node(&node)?;
    Ok(JoinResult {
        cluster_id: node.cluster_id,
        name: node.name,
        role: node.role,
        node_id: node.node_id,
        differing_settings: answer.settings.map(|cluster| {
            SharedSettings::of(config).differences(cluster, seed.role == SeedRole::Voter)
        }),
    })
}

/// SHA-256 of a join token, as stored in the log.
pub fn token_digest(token: &str) -> Digest {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, token.as_bytes());
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest.as_ref());
    Digest(bytes)
}

/// A new join token: 256 random bits.
///
/// # Errors
/// When the system has no randomness.
pub fn new_token() -> Result<Zeroizing<String>, Failure> {
    let mut bytes = Zeroizing::new([0_u8; 32]);
    aws_lc_rs::rand::fill(&mut *bytes).context(Exit::Fault, "randomness")?;
    Ok(Zeroizing::new(hex(&*bytes)))
}

/// Admits joining nodes; called by [`super::peer_service`].
///
/// Tokens are checked here before anything is proposed, so that a refused node causes no log entry.
pub struct JoinService {
    control: Control,
    keys: Arc<KeyProvider>,
    slots: Semaphore,
    /// Set once the node serves.
    pub(super) config: OnceLock<watch::Receiver<Arc<Config>>>,
}

impl JoinService {
    /// A service that hands out the root key and records join attempts in the spool.
    pub fn new(control: Control, keys: Arc<KeyProvider>) -> Self {
        Self { control, keys, slots: Semaphore::new(CONCURRENT_JOINS_MAX), config: OnceLock::new() }
    }

    /// Handles one join request from a node whose node key the connection has proven.
    ///
    /// # Errors
    /// Why the node may not join.
    pub async fn admit(
        &self,
        node_key: [u8; 32],
        from: Option<SocketAddr>,
        body: Vec<u8>,
    ) -> Result<Vec<u8>, ServiceError> {
        // Refused nodes count too, so that they cannot cause many audit records at a time.
        let turn = self.slots.acquire().await;
        let _turn = turn.map_err(|error| ServiceError(error.to_string()))?;
        let mut subject = Vec::new();
        // The canonical form, as in CIDR ranges: a dual-stack socket reports IPv4 addresses as
        // IPv6.
        let from = from.map_or_default(|from| from.ip().to_canonical().to_string());
        let answer = self.try_admit(node_key, &from, body, &mut subject).await;
        let field = |name| subject.iter().find(|(known, _)| *known == name);
        let name = field("name").map_or("a node", |(_, name)| name.as_str());
        let text = match &answer {
            Ok(_) => format!("{name} joined from {from}"),
            Err(_) => format!("{name} tried to join from {from}"),
        };
        let refused = answer.as_ref().err().map(ToString::to_string);
        let event = ClusterAuditEvent {
            operation: "join",
            subject: subject.clone(),
            client_ip: from,
            message: text,
            error: refused,
        };
        events::record(&self.control, event).await;
        answer
    }

    /// Fills `subject` with what is known about the node, even if it is refused.
    async fn try_admit(
        &self,
        node_key: [u8; 32],
        from: &str,
        body: Vec<u8>,
        subject: &mut Vec<(&'static str, String)>,
    ) -> Result<Vec<u8>, ServiceError> {
        let refuse = |text: String| ServiceError(text);
        let body = Zeroizing::new(body);
        let mut request: JoinRequest = serde_json::from_slice(&body)
            .map_err(|error| refuse(format!("invalid join request: {error}")))?;
        if request.version != VERSION {
            return Err(refuse(format!(
                "join version {} is not supported; the supported version is {VERSION}",
                request.version
            )));
        }
        let digest = token_digest(&request.token);
        request.token.zeroize();
        let level = self.control.state().read(|view| view.state.feature_level());
        if request.level < level {
            return Err(refuse(format!(
                "the cluster is at feature level {level}, but the joining node supports only {}: \
                 install the version that the cluster runs",
                request.level
            )));
        }
        let fields = [
            ("name", &request.name),
            ("peer_address", &request.peer_address),
            ("api_url", &request.api_url),
        ];
        for (field, text) in fields {
            if text.len() > FIELD_BYTES_MAX {
                let found = text.len();
                return Err(refuse(format!(
                    "{field} has {found} bytes, but at most {FIELD_BYTES_MAX} are allowed"
                )));
            }
        }
        subject.push(("name", request.name.clone()));
        subject.push(("role", request.role.as_str().to_owned()));
        let is_allowed = || {
            self.control.state().read(|view| {
                view.state.join_token(&digest).is_some()
                    || view
                        .state
                        .cluster_members()
                        .values()
                        .any(|member| member.node_key == node_key)
            })
        };
        if !is_allowed() {
            // The token may be so new that this node does not have it yet.
            self.control.raft().read_barrier().await.map_err(|error| refuse(error.to_string()))?;
            if !is_allowed() {
                let rejection = Rejection::JoinTokenRefused(reason::join_token_unknown());
                return Err(refuse(rejection.to_string()));
            }
        }
        let member = ClusterMember {
            name: request.name.clone(),
            role: request.role.into(),
            node_key,
            peer_address: request.peer_address,
            api_url: request.api_url,
        };
        let permitted = self
            .control
            .state()
            .read(|view| check_new_member(view.state, &member, self.control.now()));
        permitted.map_err(|error| refuse(error.to_string()))?;
        let admit = Command::AdmitMember { token: Some(digest), member };
        let admit = Change::from(admit).by(Actor::Node, from.to_owned());
        let (_, outcome) =
            self.control.commit(admit).await.map_err(|error| refuse(error.to_string()))?;
        let Outcome::MemberAdmitted { node: node_id } = outcome else {
            return Err(refuse("unexpected reply to the admission request".to_owned()));
        };
        subject.push(("node", node_id.to_string()));
        tracing::info!(node_id, name = request.name, role = request.role.as_str(), "node.admitted");
        // The new node has no envelope from a rotation before its admission, whose log index is its ID.
        self.control
            .raft()
            .wait_applied(node_id, DEADLINE)
            .await
            .map_err(|error| refuse(error.to_string()))?;
        let keys = self.keys.current().map_err(|failure| refuse(failure.message))?;
        // Checked last, so that a node that was removed meanwhile cannot receive a later key.
        let certificate = self.control.state().read(|view| {
            let member = view.state.cluster_members().get(&node_id).ok_or_else(|| {
                refuse(format!("node {node_id} was removed while it was joining"))
            })?;
            MemberCertificate::of(view.state, &keys.cipher(), member)
                .map_err(|failure| refuse(failure.message))
        })?;
        let root_key = keys.root.to_secret();
        let answer = JoinResponse {
            version: VERSION,
            node_id,
            root_key: STANDARD.encode(root_key.expose_secret()),
            members: known_members(self.control.raft()),
            settings: self.config.get().map(|config| SharedSettings::of(&config.borrow())),
            certificate: Some(certificate),
        };
        let bytes = serde_json::to_vec(&answer).map_err(|error| refuse(error.to_string()));
        drop(Zeroizing::new(answer.root_key));
        bytes
    }
}
