//! Issues and verifies access tokens.
//!
//! The account of a token comes from the key that signed it, never from the request. Signing runs
//! on its own threads, with a limited queue. RS256 is deterministic, so a second login of a role in
//! the same second gets the same token without another signature. Verified signatures are cached
//! until the token expires; the key and the role are looked up in the state at every use.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, mpsc};

use arc_swap::ArcSwap;
use aws_lc_rs::rsa::KeyPair as RsaKeyPair;
use aws_lc_rs::signature::{ParsedPublicKey, RSA_PKCS1_2048_8192_SHA256};
use conclave_domain::model::records::SigningKey;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::id::{AccountName, RoleId};
use conclave_domain::types::time::Timestamp;
use tokio::sync::{OnceCell, oneshot};

use crate::credentials::access_token::{
    IssuedToken, PresentedToken, Provenance, TokenError, TokenParts, TokenRestrictions,
    VerifiedToken, header_and_payload, parse_authorization, parse_claims, sign,
};
use crate::credentials::seal_labels::signing_key_label;
use crate::error::ApiError;
use crate::ports::Cipher;
use crate::quota::{Client, Quota};

/// Longest token accepted, in bytes.
const TOKEN_BYTES_MAX: usize = 16 << 10;
/// Most tokens that a thread signs before it answers.
const GROUP_MAX: usize = 16;
const SHARDS: usize = 32;
/// Most verified tokens cached in one shard.
const SHARD_ENTRIES_MAX: usize = 2048;

type Shard<K, V> = Mutex<HashMap<K, V>>;

/// Issues and verifies tokens.
pub struct TokenService {
    /// Tokens with a valid signature, by SHA-256 of the token text in the header.
    checked: Vec<Shard<[u8; 32], Arc<VerifiedToken>>>,
    /// Tokens issued in the current second.
    minted: Vec<Mutex<IssuedThisSecond>>,
    signers: ArcSwap<HashMap<String, Arc<RsaKeyPair>>>,
    verifiers: ArcSwap<HashMap<String, Arc<ParsedPublicKey>>>,
    jobs: mpsc::Sender<SigningJob>,
    /// Its places are in `jobs`, where each thread finds two full groups.
    quota: Quota,
}

type Signed = OnceCell<Arc<IssuedToken>>;

#[derive(Default)]
struct IssuedThisSecond {
    second: i64,
    /// By role: its provenance, the id of the signing key, and the token once it is signed.
    tokens: HashMap<RoleId, (Option<Provenance>, String, Arc<Signed>)>,
}

/// A token to sign, and the channel for the result.
struct SigningJob {
    signer: Arc<RsaKeyPair>,
    protected: Vec<u8>,
    payload: Vec<u8>,
    /// Logins that waited when it was queued.
    waiting: usize,
    reply: oneshot::Sender<Option<IssuedToken>>,
}

/// Signs until the queue is closed. Signing uses its own threads: a signature takes long enough to
/// block the async runtime, and the blocking pool costs two more context switches.
///
/// While many logins wait, a thread answers several together. Their requests then share one wake-up
/// of the runtime and one write of audit records.
fn sign_loop(jobs: &Mutex<mpsc::Receiver<SigningJob>>, threads: usize) {
    loop {
        let group: Vec<SigningJob> = {
            let jobs = jobs.lock().unwrap_or_else(PoisonError::into_inner);
            let Ok(first) = jobs.recv() else { return };
            let size = (first.waiting / (2 * threads)).clamp(1, GROUP_MAX);
            std::iter::once(first).chain(jobs.try_iter()).take(size).collect()
        };
        // Skip those whose caller has disconnected.
        let wanted = group.into_iter().filter(|job| !job.reply.is_closed());
        let signed: Vec<_> = wanted
            .map(|job| (sign(&job.signer, &job.protected, &job.payload), job.reply))
            .collect();
        for (token, reply) in signed {
            drop(reply.send(token));
        }
    }
}

impl TokenService {
    /// Starts `parallel_max` signing threads; at most `waiting_max` logins wait for them.
    pub fn new(parallel_max: usize, waiting_max: usize) -> std::io::Result<Self> {
        let (jobs, queue) = mpsc::channel();
        let queue = Arc::new(Mutex::new(queue));
        for number in 0..parallel_max {
            let queue = queue.clone();
            std::thread::Builder::new()
                .name(format!("token-sign-{number}"))
                .spawn(move || sign_loop(&queue, parallel_max))?;
        }
        Ok(Self {
            checked: (0..SHARDS).map(|_| Mutex::default()).collect(),
            minted: (0..SHARDS).map(|_| Mutex::default()).collect(),
            signers: ArcSwap::default(),
            verifiers: ArcSwap::default(),
            jobs,
            quota: Quota::new(2 * GROUP_MAX * parallel_max, waiting_max),
        })
    }

    /// Verifies the signature of a token, but not its expiry, which depends on the state. `keys` looks up the
    /// account and public key (DER) by key id.
    pub fn check_signature(
        &self,
        header: &[u8],
        now: Timestamp,
        keys: impl FnOnce(&str) -> Option<(AccountName, Vec<u8>)>,
    ) -> Result<Arc<VerifiedToken>, TokenError> {
        let token = parse_authorization(header).ok_or(TokenError::Missing)?;
        let (PresentedToken::Envelope(text) | PresentedToken::Compact(text)) = &token;
        if text.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::Malformed);
        }
        let digest = sha256(text);
        let shard = &self.checked[usize::from(digest[0]) % SHARDS];
        let known = shard.lock().unwrap_or_else(PoisonError::into_inner).get(&digest).cloned();
        if let Some(known) = known {
            return Ok(known);
        }
        let parts = match token {
            PresentedToken::Envelope(text) => TokenParts::from_envelope_header(text)?,
            PresentedToken::Compact(text) => TokenParts::from_compact(text)?,
        };
        let key_id = parts.key_id()?;
        let (account, public) = keys(&key_id).ok_or(TokenError::Invalid)?;
        let key = self.verifying_key(&key_id, &public).ok_or(TokenError::Invalid)?;
        if !parts.is_signed_by(&key) {
            return Err(TokenError::Invalid);
        }
        let revocation_id = Some(parts.revocation_id(account.clone()));
        let claims = parse_claims(&parts.payload, account, key_id)?;
        let verified = Arc::new(VerifiedToken { revocation_id, ..claims });
        let mut shard = shard.lock().unwrap_or_else(PoisonError::into_inner);
        if shard.len() >= SHARD_ENTRIES_MAX {
            shard.retain(|_, known| now.seconds() < known.expires_at);
            if shard.len() >= SHARD_ENTRIES_MAX {
                shard.clear();
            }
        }
        shard.insert(digest, verified.clone());
        Ok(verified)
    }

    fn verifying_key(&self, key_id: &str, public: &[u8]) -> Option<Arc<ParsedPublicKey>> {
        if let Some(known) = self.verifiers.load().get(key_id) {
            return Some(known.clone());
        }
        let key = Arc::new(ParsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, public).ok()?);
        self.verifiers.rcu(|known| {
            let mut known = HashMap::clone(known);
            known.insert(key_id.to_owned(), key.clone());
            known
        });
        Some(key)
    }

    /// Issues a token for a role, valid from this second on for `life` seconds.
    pub async fn mint(
        &self,
        cipher: &Cipher,
        role: &RoleId,
        provenance: Option<Provenance>,
        key: &SigningKey,
        now: Timestamp,
        life: u32,
    ) -> Result<Arc<IssuedToken>, ApiError> {
        let second = now.seconds();
        let cell = self.cached_token(role, provenance, &key.id, second);
        let token = cell.get_or_try_init(|| async {
            let signer = self.signing_key(cipher, role.account(), key)?;
            let expires_at = second + i64::from(life);
            let life = (second, expires_at);
            let bounds = TokenRestrictions { provenance, ..TokenRestrictions::default() };
            let (protected, payload) = header_and_payload(&key.id, &role.to_login(), life, &bounds);
            self.sign(role, signer, protected, payload).await.map(Arc::new)
        });
        token.await.cloned()
    }

    /// Issues a token with its own expiry, address restriction or groups, which cannot be shared
    /// with other logins. `life` is the seconds of issue and expiry.
    pub async fn mint_restricted(
        &self,
        cipher: &Cipher,
        role: &RoleId,
        key: &SigningKey,
        life: (i64, i64),
        bounds: &TokenRestrictions<'_>,
    ) -> Result<IssuedToken, ApiError> {
        let signer = self.signing_key(cipher, role.account(), key)?;
        let (protected, payload) = header_and_payload(&key.id, &role.to_login(), life, bounds);
        self.sign(role, signer, protected, payload).await
    }

    fn cached_token(
        &self,
        role: &RoleId,
        provenance: Option<Provenance>,
        key_id: &str,
        second: i64,
    ) -> Arc<Signed> {
        let shard = shard_of(role);
        let mut minted = self.minted[shard].lock().unwrap_or_else(PoisonError::into_inner);
        if minted.second != second {
            minted.second = second;
            minted.tokens.clear();
        }
        match minted.tokens.get(role) {
            Some((of, id, cell)) if *of == provenance && id == key_id => cell.clone(),
            _ => {
                let cell = Arc::new(OnceCell::new());
                minted.tokens.insert(role.clone(), (provenance, key_id.to_owned(), cell.clone()));
                cell
            }
        }
    }

    fn signing_key(
        &self,
        cipher: &Cipher,
        account: &AccountName,
        key: &SigningKey,
    ) -> Result<Arc<RsaKeyPair>, ApiError> {
        if let Some(known) = self.signers.load().get(&key.id) {
            return Ok(known.clone());
        }
        #[expect(clippy::disallowed_methods, reason = "the key only signs, and never leaves")]
        let private =
            cipher.open_labelled(&signing_key_label(account), &key.private).map_err(|fault| {
                ApiError::Internal(format!(
                    "cannot decrypt the token-signing key of {account}: {fault}"
                ))
            })?;
        let pair = RsaKeyPair::from_pkcs8(private.expose_secret()).map_err(|rejected| {
            ApiError::Internal(format!("invalid token-signing key for {account}: {rejected}"))
        })?;
        let pair = Arc::new(pair);
        self.signers.rcu(|known| {
            let mut known = HashMap::clone(known);
            known.insert(key.id.clone(), pair.clone());
            known
        });
        Ok(pair)
    }

    async fn sign(
        &self,
        role: &RoleId,
        signer: Arc<RsaKeyPair>,
        protected: Vec<u8>,
        payload: Vec<u8>,
    ) -> Result<IssuedToken, ApiError> {
        let _place = self.quota.acquire(Client::of_role(role)).await.ok_or_else(|| {
            ApiError::unavailable("too many logins are waiting for a token signature")
        })?;
        let (answer, token) = oneshot::channel();
        let waiting = self.quota.used();
        let queued =
            self.jobs.send(SigningJob { signer, protected, payload, waiting, reply: answer });
        queued.map_err(|_no_signer| {
            ApiError::Internal("all token-signing threads have stopped".into())
        })?;
        token
            .await
            .ok()
            .flatten()
            .ok_or_else(|| ApiError::Internal("cannot sign the access token".into()))
    }
}

fn shard_of(role: &RoleId) -> usize {
    let bytes = role.identifier().as_bytes();
    let sum = bytes
        .iter()
        .fold(0_usize, |sum, byte| sum.wrapping_mul(31).wrapping_add(usize::from(*byte)));
    sum % SHARDS
}
