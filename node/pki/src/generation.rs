//! Creates and publishes new generations of a CA. Nothing is published that clients would reject.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::pki::port::{CaCaller, CaError};
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::model::pki::records::{CaId, CrossCertificate, GenerationId, SigningMaterial};
use conclave_domain::model::records::Sealed;
use conclave_domain::rules::pki::policy::profile::KeyType;
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;
use conclave_x509::file::stored_certificates;
use conclave_x509::{Certificate, Path, PathError, PrivateKey, Trust};
use tokio::sync::Semaphore;

use super::authority::{first_certificate, open_signer, validate_chain};
use super::cluster::{commit, seal_key};
use super::error::failed;
use crate::port::Node;

/// Cross-signed certificates start this much before they are made.
const CROSS_BACKDATING: Duration = Duration::from_mins(1);

/// A generation before it is published.
pub(super) struct NewGeneration {
    pub(super) provider: &'static str,
    pub(super) root_pem: String,
    pub(super) intermediate_pem: String,
    pub(super) cross_certificates: Vec<CrossCertificate>,
    /// `None` if a Vault has the key.
    pub(super) key: Option<Arc<PrivateKey>>,
}

impl NewGeneration {
    /// A generation in which the root itself signs. `root_pem` may continue with the root's own chain.
    pub(super) fn of_root(provider: &'static str, root_pem: String, key: Arc<PrivateKey>) -> Self {
        Self {
            provider,
            root_pem,
            intermediate_pem: String::new(),
            cross_certificates: Vec::new(),
            key: Some(key),
        }
    }

    pub(super) fn chain_pem(&self) -> String {
        [&*self.intermediate_pem, &*self.root_pem].concat()
    }

    /// Publishes it as the next generation, which does not sign yet. Returns its id and the log index.
    pub(super) async fn publish(
        self,
        node: &Node,
        caller: Option<&CaCaller>,
        ca: &CaId,
    ) -> Result<(GenerationId, u64), CaError> {
        let newest = node
            .state()
            .read(|view| view.state.service_cas().generations(ca).map(|(number, _)| number).last());
        let id = GenerationId { ca: ca.clone(), number: newest.unwrap_or_default() + 1 };
        Ok((id.clone(), self.publish_as(node, caller, id).await?))
    }

    /// As [`NewGeneration::publish`], with a number that the log refuses unless it is the next one.
    pub(super) async fn publish_as(
        self,
        node: &Node,
        caller: Option<&CaCaller>,
        id: GenerationId,
    ) -> Result<u64, CaError> {
        let path = validate_chain(&id.ca, &self.chain_pem(), node.now())?;
        let key = self.key.map(|key| seal_key(node, &id.key_label(), &key.to_pem())).transpose()?;
        let material = SigningMaterial {
            provider: self.provider.to_owned(),
            root_pem: self.root_pem,
            intermediate_pem: self.intermediate_pem,
            cross_certificates: self.cross_certificates,
            key: key.unwrap_or(Sealed(Vec::new())),
            not_after: path.not_after(),
        };
        commit(node, caller, CaCommand::PublishGeneration { id, material }).await
    }

    /// Checks that the clients which accept the CA's certificates now also accept those of this generation,
    /// whichever of the CA's roots they trust.
    pub(super) fn check_cross_signatures(
        &self,
        state: &State,
        ca: &CaId,
        now: Timestamp,
    ) -> Result<(), CaError> {
        let cas = state.service_cas();
        let Some((active_number, active)) = cas.active_generation(ca) else { return Ok(()) };
        let present =
            active.material.chain_pem() + &active.material.cross_pems(now).collect::<String>();
        let crosses: String =
            self.cross_certificates.iter().map(|cross| cross.pem.as_str()).collect();
        let next = self.chain_pem() + &crosses;
        for (number, generation) in cas.generations(ca) {
            let trusted = &generation.material.root_pem;
            let Some(error) = rejection(&next, trusted, now)? else { continue };
            // A chain has a limited number of cross-signed certificates, so the oldest roots drop out.
            let has_dropped_out =
                number != active_number && matches!(error, PathError::UnknownIssuer { .. });
            if !has_dropped_out && rejection(&present, trusted, now)?.is_none() {
                return Err(cannot_cross_sign(&error));
            }
        }
        Ok(())
    }
}

/// Why a client that trusts `trusted_pem` would reject the certificates of the first CA in `sent_pem`.
fn rejection(
    sent_pem: &str,
    trusted_pem: &str,
    now: Timestamp,
) -> Result<Option<PathError>, CaError> {
    let roots = Path::highest(&stored_certificates(trusted_pem));
    let all = stored_certificates(&[sent_pem, trusted_pem].concat());
    let trust = Trust { roots: &roots, intermediates: &all, now, accepts_legacy_roots: true };
    // A client may take any certificate with the CA's name and key as the issuer, such as a cross-signed one.
    let ca = first_certificate(sent_pem)?;
    let copies =
        all.iter().filter(|one| one.subject == ca.subject && one.public_key == ca.public_key);
    let errors: Option<Vec<PathError>> = copies.map(|one| trust.validate_ca(one).err()).collect();
    Ok(errors.and_then(|mut errors| errors.pop()))
}

/// The error for a root change that would cut off the clients of the present root.
pub(super) fn cannot_cross_sign(error: &PathError) -> CaError {
    failed(format!(
        "clients that trust only an earlier root would reject the new certificates: {error}; distribute the \
         new root to all clients, then use -force-without-cross-signing (ForceWithoutCrossSigning)"
    ))
}

/// Signs a new root with a generation whose key is in the state.
pub(super) fn cross_sign(
    node: &Node,
    (id, material): (&GenerationId, &SigningMaterial),
    root: &Certificate,
    lifetime: Duration,
    crl_url: Option<&str>,
) -> Result<CrossCertificate, CaError> {
    let now = node.now();
    let signed = open_signer(node, id, material)?.cross_sign(
        root,
        now.before(CROSS_BACKDATING),
        now.after(lifetime),
        crl_url,
    );
    let signed = signed.map_err(failed)?;
    Ok(CrossCertificate { pem: signed.to_pem(), not_after: signed.not_after })
}

/// Generates a private key. RSA keys take a second, so one at a time is generated on another thread.
pub(super) async fn generate_key(kind: KeyType) -> Result<Arc<PrivateKey>, CaError> {
    static TURN: Semaphore = Semaphore::const_new(1);
    let generate = move || {
        PrivateKey::generate(kind).map(Arc::new).map_err(|_| failed("cannot generate a key"))
    };
    if !matches!(kind, KeyType::Rsa(_)) {
        return generate();
    }
    let _turn = TURN.acquire().await.map_err(failed)?;
    tokio::task::spawn_blocking(generate).await.map_err(failed)?
}

/// Random bytes.
pub(super) fn random<const N: usize>() -> Result<[u8; N], CaError> {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes)
        .map_err(|_| failed("the system random number generator failed"))?;
    Ok(bytes)
}

/// Eight random letters and digits. Every CA needs a distinct subject, or clients cannot build its chain.
pub(super) fn random_name() -> Result<String, CaError> {
    const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
    Ok(random::<8>()?.iter().map(|byte| char::from(ALPHABET[usize::from(byte % 32)])).collect())
}

/// How much earlier than now a certificate starts, for clients whose clocks are behind.
pub(super) fn backdating(ttl: Duration) -> Duration {
    let usual = Duration::from_mins(1).max(ttl / 20).min(Duration::from_hours(1));
    usual.min(ttl / 4)
}
