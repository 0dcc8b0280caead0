//! Lists the secrets that are recognized by a mark, both to record the marks and to find them again.
//!
//! A private key is marked by its public key, so it remains exposed when it gets a new certificate.

use conclave_api_core::credentials::seal_labels::{issuer_label, webhook_label};
use conclave_api_core::wire::json::{SecretJson, to_zeroizing_vec};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::cluster_ca::{CLUSTER_CA, CSR_PREFIX, CertificateOrigin, EDGE_PREFIX};
use conclave_domain::model::command::Command;
use conclave_domain::model::keys::{KeyCommand, Mark};
use conclave_domain::model::pki::certificate_command::CertificateCommand;
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::model::pki::records::{
    CaGeneration, CaId, CertificateId, GenerationId, GenerationStatus, LeafId,
};
use conclave_domain::model::pki::rows::CaSecret;
use conclave_domain::model::records::Sealed;
use conclave_domain::model::webhook::Format;
use conclave_domain::state::State;
use conclave_domain::types::id::ResourceKind;
use conclave_domain::types::time::Timestamp;
use conclave_pki::mesh::settings::vault_credentials;
use conclave_pki::{BY_CLUSTER, BY_OUTSIDE};
use conclave_storage::seal::Cipher;
use conclave_x509::{Csr, file};
use serde_json::Value;

use super::derived;
use super::item::Item;
use crate::admin::exposure::Kind;
use crate::cluster_ca::plan;
use crate::keys::key_set::KeySet;

pub(super) fn secrets(
    state: &State,
    keys: &KeySet,
    now: Timestamp,
) -> Result<Vec<(Mark, Item)>, Failure> {
    let cipher = keys.retired_ciphers(Timestamp(i64::MIN)).next().unwrap_or_else(|| keys.cipher());
    let mut inventory = Inventory { state, cipher, now, found: Vec::new() };
    inventory.add_login_secrets();
    inventory.found.extend(derived::credentials(state, now));
    inventory.add_issuers()?;
    inventory.add_webhooks()?;
    inventory.add_cluster_certificates()?;
    for secret in state.service_cas().secrets() {
        inventory.add_ca_secret(secret)?;
    }
    Ok(inventory.found)
}

struct Inventory<'a> {
    state: &'a State,
    /// Has all data keys, but the first root key, so that its tags are the same after every rotation.
    cipher: Cipher,
    now: Timestamp,
    found: Vec<(Mark, Item)>,
}

impl Inventory<'_> {
    fn add_login_secrets(&mut self) {
        for (user, _) in self.state.resources(None, Some(ResourceKind::User)) {
            let Some(credential) = self.state.credential(user) else { continue };
            if let Some((factor, _)) = credential.totp() {
                let item = Item::new(Kind::TotpSeed, Some(user.account()), user.identifier());
                self.found.push((Mark::of(&factor), item));
            }
            if let Some(hash) = &credential.password_hash {
                let item = Item::new(Kind::Password, Some(user.account()), user.identifier())
                    .revoked_by(Command::Keys(KeyCommand::RemovePassword(user.clone())));
                self.found.push((Mark::of(hash.as_bytes()), item));
            }
        }
    }

    fn add_issuers(&mut self) -> Result<(), Failure> {
        let state = self.state;
        for (key, issuer) in state.accounts().flat_map(|(account, _)| state.issuers(account)) {
            let data = self.open(&issuer_label(key), &issuer.data)?;
            if let Some(secret) = data.0.get("secret_access_key") {
                self.add_guessable(
                    secret,
                    Item::new(Kind::Issuer, Some(&key.account), &key.issuer),
                );
            }
        }
        Ok(())
    }

    /// A chat service trusts whoever knows the URL, and a program whoever can sign.
    fn add_webhooks(&mut self) -> Result<(), Failure> {
        for (group, webhook, _) in self.state.webhooks() {
            let secrets = self.open(&webhook_label(group), &webhook.receiver.secrets)?;
            let field = if webhook.receiver.format == Format::Json { "signing_key" } else { "url" };
            let item = Item::new(Kind::Webhook, Some(group.account()), group.identifier());
            self.add_guessable(&secrets.0[field], item);
        }
        Ok(())
    }

    /// Adds those that the cluster does not replace by itself.
    fn add_cluster_certificates(&mut self) -> Result<(), Failure> {
        for (key, record) in self.state.certificates() {
            let retire = Command::RetireCertificate { key: key.clone() };
            let item = if let Some(name) = key.name.strip_prefix(EDGE_PREFIX) {
                Item::new(Kind::EdgeCertificate, None, name)
            } else if key.name.starts_with(CSR_PREFIX) && key.name != plan::PREPARED_CA {
                Item::new(Kind::Csr, None, &key.name).revoked_by(retire)
            } else if plan::prepared_root(self.state) == Some(key) {
                Item::new(Kind::PreparedRoot, None, &key.name).revoked_by(retire)
            } else if key.name == CLUSTER_CA
                && record.certificate.origin == CertificateOrigin::Imported
            {
                Item::new(Kind::ClusterCa, None, &key.name)
            } else {
                continue;
            };
            self.add_key(&record.certificate.chain_pem, item)?;
        }
        Ok(())
    }

    fn add_ca_secret(&mut self, secret: CaSecret) -> Result<(), Failure> {
        let cas = self.state.service_cas();
        let Some(sealed) = cas.sealed(&secret).filter(|sealed| !sealed.0.is_empty()) else {
            return Ok(());
        };
        let command = |command: CertificateCommand| {
            Command::ServiceCa(CaCommand::Certificate(Box::new(command)))
        };
        match secret {
            CaSecret::Settings(ca) => {
                let settings = self.open(&ca.settings_label(), sealed)?;
                for (name, secret) in vault_credentials(&settings.0) {
                    self.add_guessable(
                        secret,
                        Item::new(Kind::VaultCredentials, Some(&ca.account), name),
                    );
                }
            }
            CaSecret::GenerationKey(id) => {
                if let Some(generation) = cas.generation(&id) {
                    self.add_generation(id, generation)?;
                }
            }
            CaSecret::LeafKey(id) => self.found.extend(self.valid_leaf(&id)),
            CaSecret::JwtKey(id) => {
                if let Some(key) = cas.jwt_key(&id) {
                    let item = numbered(Kind::JwtKey, &id.ca, id.number)
                        .revoked_by(command(CertificateCommand::RemoveJwtKey { id }));
                    self.found.push((Mark::of(&key.public_key), item));
                }
            }
            CaSecret::RequestKey(ca) => {
                if let Some(request) = cas.signing_request(&ca) {
                    let item = Item::new(Kind::Csr, Some(&ca.account), &ca.name);
                    let discard = CertificateCommand::SetSigningRequest { ca, request: None };
                    self.add_key(&request.pem, item.revoked_by(command(discard)))?;
                }
            }
            // A derived credential.
            CaSecret::BindingKey(_) => {}
        }
        Ok(())
    }

    fn add_generation(
        &mut self,
        id: GenerationId,
        generation: &CaGeneration,
    ) -> Result<(), Failure> {
        let material = &generation.material;
        let (kind, pem) = match material.provider.as_str() {
            _ if id.ca.is_mesh() => (Kind::MeshCa, material.chain_pem()),
            _ if id.ca.is_root() => (Kind::ServiceRoot, material.chain_pem()),
            // Even a new key keeps its exposed root in the trust bundle.
            BY_CLUSTER => (Kind::ServiceCa, material.root_pem.clone()),
            BY_OUTSIDE => (Kind::ExternalCa, material.chain_pem()),
            _ => (Kind::VariableCa, material.chain_pem()),
        };
        let item = if generation.status == GenerationStatus::Active {
            Item::new(kind, Some(&id.ca.account), &id.ca.name)
        } else {
            numbered(Kind::InactiveCaKey, &id.ca, id.number)
                .revoked_by(Command::ServiceCa(CaCommand::RemoveGeneration { id, force: true }))
        };
        self.add_key(&pem, item)
    }

    fn valid_leaf(&self, id: &LeafId) -> Option<(Mark, Item)> {
        let cas = self.state.service_cas();
        let serial = cas.leaf(id)?.serial;
        let certificate = cas.certificate(&CertificateId { ca: id.ca.clone(), serial })?;
        cas.generation(&GenerationId { ca: id.ca.clone(), number: certificate.generation })?;
        let item = Item::new(Kind::MeshCertificate, Some(&id.ca.account), serial.to_string());
        (certificate.revocation.is_none() && self.now < certificate.not_after)
            .then(|| (Mark::of(&serial.0), item))
    }

    /// Adds the key of a CSR, or of the first certificate in a chain.
    fn add_key(&mut self, pem: &str, item: Item) -> Result<(), Failure> {
        let key = match file::certificates(pem.as_bytes()).unwrap_or_default().first() {
            Some(certificate) => certificate.public_key.clone(),
            None => {
                Csr::read(pem.as_bytes())
                    .context(Exit::Fault, "cannot read a stored certificate or CSR")?
                    .public_key
            }
        };
        self.found.push((Mark::of(key.der()), item));
        Ok(())
    }

    fn add_guessable(&mut self, secret: &Value, item: Item) {
        let tag = self.cipher.hmac_tag("exposure mark", &[&to_zeroizing_vec(secret)]);
        self.found.push((Mark::of(&*tag), item));
    }

    fn open(&self, label: &str, sealed: &Sealed) -> Result<SecretJson, Failure> {
        let opened = self
            .cipher
            .open_labelled(label, sealed)
            .context(Exit::Fault, "cannot read stored credentials")?;
        let json = serde_json::from_slice(opened.expose_secret());
        json.map(SecretJson)
            .map_err(|_| Failure::new(Exit::Fault, format!("cannot parse the {label}")))
    }
}

fn numbered(kind: Kind, ca: &CaId, number: u32) -> Item {
    Item::new(kind, Some(&ca.account), format!("{}@{number}", ca.name))
}
