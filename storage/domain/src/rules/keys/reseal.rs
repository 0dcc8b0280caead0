//! Replaces a ciphertext in the row that contains it.

use crate::model::cluster_ca::{Certificate, CertificateRecord};
use crate::model::effect::Row;
use crate::model::records::{
    Account, Credential, HostFactoryToken, Issuer, ResealedValue, SealedLocation, SigningKey,
};
use crate::rules::mfa;
use crate::rules::writer::EffectWriter;

impl EffectWriter<'_> {
    pub(crate) fn reseal(&mut self, value: &ResealedValue) {
        let sealed = value.sealed.clone();
        let state = self.state;
        match &value.location {
            SealedLocation::SigningKey(name, _) => {
                if let Some(account) = state.account(name) {
                    let signing_key = SigningKey { private: sealed, ..account.signing_key.clone() };
                    self.put(Row::Account(
                        name.clone(),
                        Account { signing_key, ..account.clone() },
                    ));
                }
            }
            SealedLocation::ApiKey(role, _) => {
                if let Some(credential) = state.credential(role) {
                    let record = Credential { api_key: sealed, ..credential.clone() };
                    self.put(Row::Credential(role.clone(), record));
                }
            }
            SealedLocation::TotpSeed(user, _) => {
                self.extend(mfa::reseal(state, user, sealed));
            }
            SealedLocation::Secret(resource, version, _) => {
                self.put(Row::SecretValue(resource.clone(), *version, sealed));
            }
            SealedLocation::HostFactoryToken(digest) => {
                if let Some(token) = state.host_factory_token(digest) {
                    let record = HostFactoryToken { sealed, ..token.clone() };
                    self.put(Row::HostFactoryToken(*digest, record));
                }
            }
            SealedLocation::Issuer(key, _) => {
                if let Some(issuer) = state.issuer(key) {
                    let record = Issuer { data: sealed, ..issuer.clone() };
                    self.put(Row::Issuer(key.clone(), record));
                }
            }
            SealedLocation::Webhook(group, _) => {
                if let Some(mut webhook) = state.webhook(group).cloned() {
                    webhook.receiver.secrets = sealed;
                    self.put(Row::Webhook(group.clone(), webhook));
                }
            }
            SealedLocation::Certificate(key, _) => {
                if let Some(record) = state.certificate_by_key(key) {
                    let certificate = Certificate { key: sealed, ..record.certificate.clone() };
                    let record = CertificateRecord { certificate, ..record.clone() };
                    self.put(Row::Certificate(key.clone(), record));
                }
            }
            SealedLocation::ServiceCa(secret, _) => {
                self.write_ca(|writer| writer.reseal(secret, &sealed));
            }
        }
    }
}
