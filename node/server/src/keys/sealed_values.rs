//! Reads all sealed values of the state in pages, and seals the selected ones again with the newest data key.

use std::ops::ControlFlow;

use conclave_api_core::credentials::resealing::{reseal_trashed, reseal_value};
use conclave_domain::journal::rows::{attachment, ciphertext};
use conclave_domain::model::effect::RowKey;
use conclave_domain::model::journal::TrashedValue;
use conclave_domain::model::records::{ResealedValue, Sealed, SealedLocation};
use conclave_domain::rules::RESEAL_VALUES_MAX;
use conclave_domain::state::State;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::LogIndex;
use conclave_storage::seal::Cipher;
use conclave_storage::{StateStore, StorageError};

/// The number of resources in one page.
const PAGE_RESOURCES: usize = 32;
/// A page of the trash ends at this size, so that it fits into one command.
const TRASH_PAGE_BYTES: usize = 1 << 20;

/// Checks that every sealed value can be decrypted, by a pass whose results are discarded. Returns their number.
pub(crate) fn open_all_values(state: &StateStore, cipher: &Cipher) -> Result<usize, StorageError> {
    let (mut count, mut after) = (0, None);
    loop {
        let page = read_page(state, cipher, after.as_ref(), |_, _| true)?;
        count += page.values.len();
        let Some(last) = page.last else { break };
        after = Some(last);
    }
    let mut after = None;
    loop {
        let page = read_trash_page(state, cipher, after.as_ref(), |_, _| true)?;
        count += page.values.len();
        let Some(last) = page.last else { return Ok(count) };
        after = Some(last);
    }
}

/// As [`ResealPage`], for the trash.
#[derive(Default)]
pub(crate) struct TrashPage {
    pub(crate) values: Vec<TrashedValue>,
    pub(crate) last: Option<(LogIndex, RowKey)>,
}

pub(crate) fn read_trash_page(
    state: &StateStore,
    cipher: &Cipher,
    after: Option<&(LogIndex, RowKey)>,
    is_wanted: fn(&Cipher, &Sealed) -> bool,
) -> Result<TrashPage, StorageError> {
    let (mut page, mut rows, mut bytes) = (TrashPage::default(), 0, 0);
    state.read(|view| {
        view.journal().all_trash(after, |entry, mut row| {
            if ciphertext(&mut row).is_some_and(|sealed| is_wanted(cipher, sealed))
                && let Some(attachment) = attachment(&row.key())
                && let Some(sealed) = reseal_trashed(cipher, &row)?
            {
                bytes += sealed.0.len();
                page.values.push(TrashedValue { entry, attachment, sealed });
            }
            rows += 1;
            if rows < RESEAL_VALUES_MAX && bytes < TRASH_PAGE_BYTES {
                return Ok(ControlFlow::Continue(()));
            }
            page.last = Some((entry, row.key()));
            Ok(ControlFlow::Break(()))
        })
    })?;
    Ok(page)
}

/// A part of the sealed values.
pub(crate) struct ResealPage {
    /// Values that were sealed with older keys, resealed.
    pub(crate) values: Vec<ResealedValue>,
    pub(crate) looked_at: u64,
    /// The last resource that was checked; none at the end.
    pub(crate) last: Option<ResourceId>,
}

/// Checks the next resources. The first page also has all values that belong to no resource.
pub(crate) fn read_page(
    state: &StateStore,
    cipher: &Cipher,
    after: Option<&ResourceId>,
    is_wanted: fn(&Cipher, &Sealed) -> bool,
) -> Result<ResealPage, StorageError> {
    state.read(|view| {
        let mut old = Vec::new();
        if after.is_none() {
            collect_other_sealed_values(view.state, &mut old);
        }
        let (mut looked_at, mut last) = (0, None);
        for (id, _) in view.state.resources_after(after).take(PAGE_RESOURCES) {
            looked_at += 1;
            last = Some(id.clone());
            if let Some(credential) = view.state.credential(id) {
                let at = SealedLocation::ApiKey(id.clone(), credential.api_key_digest);
                old.push((at, credential.api_key.clone()));
                if let Some((factor, totp)) = credential.totp() {
                    old.push((SealedLocation::TotpSeed(id.clone(), factor), totp.seed.clone()));
                }
            }
            if let Some(webhook) = view.state.webhook(id) {
                let sealed = &webhook.receiver.secrets;
                old.push((SealedLocation::Webhook(id.clone(), sealed.clone()), sealed.clone()));
            }
            let versions =
                view.state.secret(id).into_iter().flat_map(|found| found.versions.iter());
            for (version, record) in versions {
                if let Some(sealed) = view.stored_value(id, *version)? {
                    let at = SealedLocation::Secret(id.clone(), *version, record.fingerprint);
                    old.push((at, sealed));
                }
            }
        }
        old.retain(|(_, sealed)| is_wanted(cipher, sealed));
        let mut values = Vec::with_capacity(old.len());
        for (at, sealed) in old {
            values.extend(reseal_value(cipher, view.state, at, &sealed)?);
        }
        Ok(ResealPage { values, looked_at, last })
    })
}

fn collect_other_sealed_values(state: &State, old: &mut Vec<(SealedLocation, Sealed)>) {
    for (name, account) in state.accounts() {
        let key = &account.signing_key;
        old.push((SealedLocation::SigningKey(name.clone(), key.id.clone()), key.private.clone()));
        for (key, issuer) in state.issuers(name) {
            old.push((
                SealedLocation::Issuer(key.clone(), issuer.data.clone()),
                issuer.data.clone(),
            ));
        }
    }
    for (key, record) in state.certificates() {
        let sealed = &record.certificate.key;
        // Certificates imported without a key have none.
        if !sealed.0.is_empty() {
            old.push((SealedLocation::Certificate(key.clone(), sealed.clone()), sealed.clone()));
        }
    }
    let cas = state.service_cas();
    for secret in cas.secrets() {
        let sealed = cas.sealed(&secret).filter(|sealed| !sealed.0.is_empty()).cloned();
        if let Some(sealed) = sealed {
            old.push((SealedLocation::ServiceCa(secret, sealed.clone()), sealed));
        }
    }
    for (digest, token) in state.all_host_factory_tokens() {
        old.push((SealedLocation::HostFactoryToken(*digest), token.sealed.clone()));
    }
}

pub(crate) fn is_old(cipher: &Cipher, sealed: &Sealed) -> bool {
    Cipher::generation_of(sealed).is_some_and(|generation| generation < cipher.generation())
}
