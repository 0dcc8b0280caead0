//! The copy of a member's files in the drill `theft`: the credentials created from it, and what its keys decrypt.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_api_core::console::session::Session;
use conclave_api_core::credentials::access_token::Provenance;
use conclave_api_core::credentials::resealing::reseal_value;
use conclave_api_core::credentials::token_service::TokenService;
use conclave_common::clock::SystemClock;
use conclave_domain::model::records::{MemberRole, SealedLocation};
use conclave_domain::types::digest::unhex;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::Clock as _;
use conclave_raft::transport::{Identity, Tls, join_call};
use conclave_raft::{CallError, NodeKey, apply_committed};
use conclave_server::cluster_ca::issuer::{self, ClusterIssuer};
use conclave_server::cluster_ca::{CertificateWithKey, check, tls::peer_material};
use conclave_server::data_dir::NodeDir;
use conclave_server::keys::KeySet;
use conclave_storage::seal::{Keyring, MasterKey, Secret};
use conclave_storage::{Datadir, FailPoints, LogStore, StateStore};
use http::{Method, StatusCode};

use crate::node_client::{Asked, NodeClient};
use crate::process::cluster::ACCOUNT;
use crate::process::command::{HarnessError, run_command};
use crate::process::node::{NodeSpec, PEER_PORT};

/// Longer than the drill, so that a refusal is not due to expiry.
const TOKEN_SECONDS: u32 = 3600;
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

/// What was tried, and whether it worked.
pub(super) type Attempt = (&'static str, bool);

pub(super) struct StolenCopy {
    cluster_id: String,
    keys: KeySet,
    node_key: NodeKey,
    token_key: Secret,
    token: Asked,
    cookie: Asked,
    certificate: CertificateWithKey,
}

impl StolenCopy {
    /// Copies the files of a stopped node.
    pub(super) async fn take(node: &NodeSpec) -> Result<Self, HarnessError> {
        let copy = node.folder.with_extension("copy");
        run_command(&[Path::new("cp"), Path::new("-a"), &node.folder, &copy])?;
        let master = MasterKey::load(&copy.join("master.key")).map_err(failed)?;
        let files = NodeDir::new(&copy.join("data"));
        let (cluster_id, node_key) =
            (files.read_node(&node.name)?.cluster_id, files.node_key(&master)?);
        let state = open_state(files.root())?.read(|view| view.state.clone());
        let keys =
            KeySet::open(&state, &Arc::new(files.root_key(&master)?), &node_key).map_err(failed)?;
        let (cipher, now) = (keys.cipher(), SystemClock.now());

        let admin: RoleId = format!("{ACCOUNT}:user:admin").parse().map_err(failed)?;
        let account = state.account(admin.account()).ok_or_else(|| failed("no account"))?;
        let token_key = cipher
            .open_labelled(&format!("token-signing key of {ACCOUNT}"), &account.signing_key.private)
            .map_err(failed)?;
        let tokens = TokenService::new(1, 1)?;
        let token = tokens
            .mint(
                &cipher,
                &admin,
                Provenance::of(&state, &admin),
                &account.signing_key,
                now,
                TOKEN_SECONDS,
            )
            .await;
        let token = STANDARD.encode(&token.map_err(failed)?.envelope);
        let token = Asked::new(Method::GET, "/whoami", "")
            .with_authorization(format!("Token token=\"{token}\""));

        let session = Session::begin(&cipher, &state, &admin, &[], "password".to_owned(), now);
        let header =
            session.map_err(failed)?.cookie(&cipher, now).ok_or_else(|| failed("no cookie"))?;
        let cookie = Asked::new(Method::GET, "/ui/api/whoami", "")
            .with_header(
                "cookie",
                header.to_str().map_err(failed)?.split(';').next().unwrap_or_default(),
            )
            .with_header("x-conclave-console", "1");

        let issuer = ClusterIssuer { cluster_id: &cluster_id, state: &state, cipher: &cipher, now };
        let certificate = issuer.stopgap(MemberRole::Voter, &node.name).map_err(failed)?;
        Ok(Self { cluster_id, keys, node_key, token_key, token, cookie, certificate })
    }

    pub(super) fn root_key(&self) -> Secret {
        self.keys.root.to_secret()
    }

    /// The private key that signs the account's tokens, as PKCS #8.
    pub(super) fn token_key(&self) -> &Secret {
        &self.token_key
    }

    /// Presents each credential to a running member. Only an explicit refusal counts as one.
    pub(super) async fn try_credentials(
        &self,
        node: &NodeSpec,
        client: &NodeClient,
        roots: &str,
    ) -> Result<[Attempt; 4], HarnessError> {
        let chain =
            check::verify_chain(roots, &self.certificate.certificate_pem, SystemClock.now());
        Ok([
            ("token", accepts(client, &self.token).await?),
            ("cookie", accepts(client, &self.cookie).await?),
            ("certificate at the peer port", self.passes_peer_tls(node, roots).await?),
            ("certificate with the exported roots", chain.is_ok()),
        ])
    }

    /// Trusts the current roots, so that only the member can fail the handshake.
    async fn passes_peer_tls(&self, node: &NodeSpec, roots: &str) -> Result<bool, HarnessError> {
        let tls =
            Tls::new(peer_material(&self.cluster_id, roots, &self.certificate)?).map_err(failed)?;
        let cluster = unhex(&self.cluster_id).ok_or_else(|| failed("invalid cluster ID"))?;
        let (key, _) = NodeKey::generate().map_err(failed)?;
        let identity = Identity { cluster, node_id: 0, key, disk_state: bytes::Bytes::new() };
        let peers = [format!("{}:{PEER_PORT}", node.address)];
        match join_call(&tls, identity, &peers, Vec::new(), PEER_TIMEOUT).await {
            Err(error) if error.to_string().contains("invalid peer certificate") => Ok(false),
            // The empty request is refused after the handshake.
            Ok(_) | Err(CallError::Refused { .. }) => Ok(true),
            Err(error) => Err(failed(error)),
        }
    }

    /// Tries the keys on the state of a stopped member.
    pub(super) fn try_keys(&self, node: &NodeSpec) -> Result<Vec<Attempt>, HarnessError> {
        let (cipher, root) = (self.keys.cipher(), &self.keys.root);
        open_state(&node.data())?.read(|view| {
            let state = view.state;
            let keyring = state.keyring().ok_or_else(|| failed("no keyring"))?;
            let mut envelopes = state.root_keys().into_iter().flat_map(|keys| &keys.envelopes);
            let has_envelope = envelopes.any(|one| one.node_key == self.node_key.public_key());
            let mut attempts = vec![
                ("keyring", Keyring::unwrap(keyring, root).is_ok()),
                ("root key", has_envelope || KeySet::open(state, root, &self.node_key).is_ok()),
            ];
            for (name, account) in state.accounts() {
                let at = SealedLocation::SigningKey(name.clone(), account.signing_key.id.clone());
                let opened = reseal_value(&cipher, state, at, &account.signing_key.private);
                attempts.push(("token-signing key", opened.is_ok()));
            }
            for (key, record) in state.certificates() {
                attempts.push((
                    "certificate key",
                    issuer::open(&cipher, key, &record.certificate).is_ok(),
                ));
            }
            for (id, _) in state.resources_after(None) {
                if let Some(credential) = state.credential(id) {
                    attempts.push(("stored API key", cipher.open(id, &credential.api_key).is_ok()));
                }
                for (version, _) in
                    state.secret(id).into_iter().flat_map(|found| found.versions.iter())
                {
                    let sealed = view.secret_value(id, *version).map_err(failed)?;
                    attempts
                        .extend(sealed.map(|sealed| ("value", cipher.open(id, &sealed).is_ok())));
                }
            }
            Ok(attempts)
        })
    }
}

async fn accepts(client: &NodeClient, request: &Asked) -> Result<bool, HarnessError> {
    let response = client.request(request.clone()).await.map_err(failed)?;
    match response.status {
        StatusCode::OK => Ok(true),
        StatusCode::UNAUTHORIZED => Ok(false),
        _ => Err(HarnessError(response.summary())),
    }
}

fn open_state(data: &Path) -> Result<StateStore, HarnessError> {
    let datadir = Datadir::open(data, FailPoints::new()).map_err(failed)?;
    let (log, _) = LogStore::open(&datadir).map_err(failed)?;
    let state = StateStore::open(&datadir).map_err(failed)?;
    apply_committed(&log, &state).map_err(failed)?;
    Ok(state)
}

fn failed(error: impl std::fmt::Debug) -> HarnessError {
    HarnessError(format!("the copy: {error:?}"))
}
