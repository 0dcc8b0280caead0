//! The rows of service CAs in memory, and queries on them.

pub mod acme;

use crate::model::effect::{CaRow, CaRowKey};
use crate::model::pki::issuance::{
    Declaration, Issuance, JwtKey, JwtKeyId, KeyDigest, SigningRequest,
};
use crate::model::pki::records::{
    CaGeneration, CaId, CertificateId, GenerationId, GenerationStatus, Intention, IntentionId,
    IssuedCertificate, Leaf, LeafId, RevocationList, Serial, ServiceCa,
};
use crate::model::pki::rows::CaSecret;
use crate::state::pki::acme::AcmeState;
use crate::types::id::{AccountName, ResourceId, RoleId};
use crate::types::persistent::{InlineMap, Map, Set};
use crate::types::sealed::Sealed;
use crate::types::time::Timestamp;

/// All service CAs and intentions.
#[derive(Debug, Default, Clone)]
pub struct CaState {
    cas: Map<CaId, CaEntry>,
    intentions: Map<IntentionId, Intention>,
    declarations: Map<ResourceId, Declaration>,
    acme: AcmeState,
}

/// Everything of one CA. Rows arrive in any order, so each part may exist before the others.
#[derive(Debug, Default, Clone)]
struct CaEntry {
    ca: Option<ServiceCa>,
    generations: Map<u32, CaGeneration>,
    certificates: Map<Serial, IssuedCertificate>,
    /// The certificates by generation and end.
    by_end: Set<(u32, Timestamp, Serial)>,
    revoked: Set<Serial>,
    /// How many of the certificates each role has requested.
    counts: InlineMap<RoleId, usize>,
    leaves: Map<String, Leaf>,
    lists: Map<u32, RevocationList>,
    issuances: Map<Serial, Issuance>,
    by_key: Set<(KeyDigest, Serial)>,
    /// Which certificate was replaced by which.
    replaced: InlineMap<Serial, Serial>,
    jwt_keys: Map<u32, JwtKey>,
    signing_request: Option<SigningRequest>,
}

impl CaEntry {
    fn is_empty(&self) -> bool {
        self.ca.is_none()
            && self.generations.is_empty()
            && self.certificates.is_empty()
            && self.leaves.is_empty()
            && self.lists.is_empty()
            && self.issuances.is_empty()
            && self.jwt_keys.is_empty()
            && self.signing_request.is_none()
    }

    fn remove_issuance(&mut self, serial: &Serial) {
        if let Some(before) = self.issuances.remove(serial) {
            self.by_key.remove(&(before.key, *serial));
            if let Some(replaced) = before.replaces {
                self.replaced.remove(&replaced);
            }
        }
    }

    /// The generations that have certificates.
    fn generation_numbers(&self) -> impl Iterator<Item = u32> {
        let first = self.by_end.first().map(|(generation, ..)| *generation);
        std::iter::successors(first, |before| {
            let next = (before.checked_add(1)?, Timestamp(i64::MIN), Serial([0; 20]));
            self.by_end.range(next..).next().map(|(generation, ..)| *generation)
        })
    }

    fn remove_certificate(&mut self, serial: &Serial) {
        if let Some(before) = self.certificates.remove(serial) {
            self.by_end.remove(&(before.generation, before.not_after, *serial));
            self.revoked.remove(serial);
            if let Some(role) = &before.requested_by {
                let count = self.counts.get_or_default(role.clone());
                *count -= 1;
                if *count == 0 {
                    self.counts.remove(role);
                }
            }
        }
    }
}

/// Queries.
impl CaState {
    /// How many certificates of a CA the inventory has, and how many of them are revoked.
    pub fn certificate_counts(&self, ca: &CaId) -> (usize, usize) {
        self.cas.get(ca).map_or((0, 0), |entry| (entry.certificates.len(), entry.revoked.len()))
    }

    /// How many certificates in the inventory of a CA a role has requested.
    pub fn certificate_count_of(&self, ca: &CaId, role: &RoleId) -> usize {
        self.cas.get(ca).and_then(|entry| entry.counts.get(role)).copied().unwrap_or(0)
    }

    /// A CA.
    pub fn ca(&self, id: &CaId) -> Option<&ServiceCa> {
        self.cas.get(id)?.ca.as_ref()
    }

    /// All CAs, by id.
    pub fn cas(&self) -> impl Iterator<Item = (&CaId, &ServiceCa)> {
        self.cas.iter().filter_map(|(id, entry)| Some((id, entry.ca.as_ref()?)))
    }

    /// The generations of a CA, oldest first.
    pub fn generations(&self, ca: &CaId) -> impl Iterator<Item = (u32, &CaGeneration)> {
        let entry = self.cas.get(ca).into_iter();
        entry.flat_map(|entry| entry.generations.iter().map(|(number, one)| (*number, one)))
    }

    /// A generation.
    pub fn generation(&self, id: &GenerationId) -> Option<&CaGeneration> {
        self.cas.get(&id.ca)?.generations.get(&id.number)
    }

    /// The generation that signs.
    pub fn active_generation(&self, ca: &CaId) -> Option<(u32, &CaGeneration)> {
        self.generations(ca).find(|(_, one)| one.status == GenerationStatus::Active)
    }

    /// A certificate in the inventory.
    pub fn certificate(&self, id: &CertificateId) -> Option<&IssuedCertificate> {
        self.cas.get(&id.ca)?.certificates.get(&id.serial)
    }

    /// The inventory of a CA, by serial number.
    pub fn certificates(&self, ca: &CaId) -> impl Iterator<Item = (&Serial, &IssuedCertificate)> {
        self.cas.get(ca).into_iter().flat_map(|entry| entry.certificates.iter())
    }

    /// When the last certificate of a generation ends.
    pub fn last_end(&self, id: &GenerationId) -> Option<Timestamp> {
        let lowest = (id.number, Timestamp(i64::MIN), Serial([0; 20]));
        let highest = (id.number, Timestamp(i64::MAX), Serial([0xff; 20]));
        let by_end = &self.cas.get(&id.ca)?.by_end;
        by_end.range(lowest..=highest).next_back().map(|(_, end, _)| *end)
    }

    /// Certificates that ended before a time.
    pub fn ended_before(&self, ca: &CaId, at: Timestamp) -> impl Iterator<Item = Serial> {
        let entry = self.cas.get(ca).into_iter();
        entry.flat_map(move |entry| {
            entry.generation_numbers().flat_map(move |generation| {
                let lowest = (generation, Timestamp(i64::MIN), Serial([0; 20]));
                let ended = entry.by_end.range(lowest..(generation, at, Serial([0; 20])));
                ended.map(|(_, _, serial)| *serial)
            })
        })
    }

    /// The revoked certificates of a CA, by serial number.
    pub fn revoked(&self, ca: &CaId) -> impl Iterator<Item = (&Serial, &IssuedCertificate)> {
        let entry = self.cas.get(ca).into_iter();
        entry.flat_map(|entry| {
            entry.revoked.iter().filter_map(|serial| entry.certificates.get_key_value(serial))
        })
    }

    /// The current certificate of a profile whose key the cluster keeps.
    pub fn leaf(&self, id: &LeafId) -> Option<&Leaf> {
        self.cas.get(&id.ca)?.leaves.get(&id.profile)
    }

    /// All such certificates of a CA, by profile.
    pub fn leaves(&self, ca: &CaId) -> impl Iterator<Item = (&str, &Leaf)> {
        let entry = self.cas.get(ca).into_iter();
        entry.flat_map(|entry| entry.leaves.iter().map(|(profile, leaf)| (&**profile, leaf)))
    }

    /// Number of such certificates.
    pub fn leaf_count(&self, ca: &CaId) -> usize {
        self.cas.get(ca).map_or(0, |entry| entry.leaves.len())
    }

    /// The revocation list of a generation.
    pub fn revocation_list(&self, id: &GenerationId) -> Option<&RevocationList> {
        self.cas.get(&id.ca)?.lists.get(&id.number)
    }

    /// How a certificate was issued; `None` for those of the service mesh.
    pub fn issuance(&self, id: &CertificateId) -> Option<&Issuance> {
        self.cas.get(&id.ca)?.issuances.get(&id.serial)
    }

    /// The certificate that replaced another one.
    pub fn replacement(&self, id: &CertificateId) -> Option<Serial> {
        self.cas.get(&id.ca)?.replaced.get(&id.serial).copied()
    }

    /// The certificates in an account with a public key.
    pub fn certificates_with_key<'a>(
        &'a self,
        account: &'a AccountName,
        key: KeyDigest,
    ) -> impl Iterator<Item = &'a IssuedCertificate> {
        self.cas_of_account(account).flat_map(move |(_, entry)| {
            let range = (key, Serial([0; 20]))..=(key, Serial([0xff; 20]));
            entry.by_key.range(range).filter_map(|(_, serial)| entry.certificates.get(serial))
        })
    }

    fn cas_of_account<'a>(
        &'a self,
        account: &'a AccountName,
    ) -> impl Iterator<Item = (&'a CaId, &'a CaEntry)> {
        let first = CaId { account: account.clone(), name: String::new() };
        self.cas.range(first..).take_while(move |(id, _)| id.account == *account)
    }

    /// The CAs of an account, by name.
    pub fn cas_in<'a>(
        &'a self,
        account: &'a AccountName,
    ) -> impl Iterator<Item = (&'a CaId, &'a ServiceCa)> {
        self.cas_of_account(account).filter_map(|(id, entry)| Some((id, entry.ca.as_ref()?)))
    }

    /// The certificates of a CA that end at or after a time, the first to end first.
    pub fn certificates_by_end(
        &self,
        ca: &CaId,
        from: (Timestamp, Serial),
    ) -> impl Iterator<Item = (Timestamp, &Serial, &IssuedCertificate)> {
        let entry = self.cas.get(ca).into_iter();
        entry.flat_map(move |entry| {
            let ranges = entry.generation_numbers().map(|generation| {
                let first = (generation, from.0, from.1);
                let last = (generation, Timestamp(i64::MAX), Serial([0xff; 20]));
                entry.by_end.range(first..=last).peekable()
            });
            let mut ranges: Vec<_> = ranges.collect();
            std::iter::from_fn(move || {
                let next = ranges.iter_mut().filter_map(|range| {
                    let (_, end, serial) = range.peek()?;
                    Some(((*end, *serial), range))
                });
                let (_, range) = next.min_by_key(|(key, _)| *key)?;
                let (_, end, serial) = range.next()?;
                Some((*end, serial))
            })
            .filter_map(|(end, serial)| Some((end, serial, entry.certificates.get(serial)?)))
        })
    }

    /// Whether a CA has certificates that have not ended.
    pub fn has_valid_certificate(&self, ca: &CaId, at: Timestamp) -> bool {
        self.certificates_by_end(ca, (at, Serial([0; 20]))).next().is_some()
    }

    /// What a policy's declared certificate has got.
    pub fn declaration(&self, policy: &ResourceId) -> Option<&Declaration> {
        self.declarations.get(policy)
    }

    /// All declared certificates, by policy.
    pub fn declarations(&self) -> impl Iterator<Item = (&ResourceId, &Declaration)> {
        self.declarations.iter()
    }

    /// A key for tokens of workloads.
    pub fn jwt_key(&self, id: &JwtKeyId) -> Option<&JwtKey> {
        self.cas.get(&id.ca)?.jwt_keys.get(&id.number)
    }

    /// All such keys of a CA, oldest first.
    pub fn jwt_keys(&self, ca: &CaId) -> impl Iterator<Item = (u32, &JwtKey)> {
        let entry = self.cas.get(ca).into_iter();
        entry.flat_map(|entry| entry.jwt_keys.iter().map(|(number, key)| (*number, key)))
    }

    /// A CA's signing request to another one.
    pub fn signing_request(&self, ca: &CaId) -> Option<&SigningRequest> {
        self.cas.get(ca)?.signing_request.as_ref()
    }

    /// Accounts, orders and bindings of ACME.
    pub fn acme(&self) -> &AcmeState {
        &self.acme
    }

    /// A sealed value.
    pub fn sealed(&self, secret: &CaSecret) -> Option<&Sealed> {
        match secret {
            CaSecret::Settings(id) => Some(&self.ca(id)?.config.sealed_settings),
            CaSecret::GenerationKey(id) => Some(&self.generation(id)?.material.key),
            CaSecret::LeafKey(id) => Some(&self.leaf(id)?.key),
            CaSecret::JwtKey(id) => Some(&self.jwt_key(id)?.key),
            CaSecret::RequestKey(id) => Some(&self.signing_request(id)?.key),
            CaSecret::BindingKey(id) => Some(&self.acme.binding(id)?.key),
        }
    }

    /// All sealed values.
    pub fn secrets(&self) -> Vec<CaSecret> {
        let mut secrets = Vec::new();
        for (ca, _) in self.cas() {
            secrets.push(CaSecret::Settings(ca.clone()));
            let generations = self.generations(ca);
            secrets.extend(generations.map(|(number, _)| {
                CaSecret::GenerationKey(GenerationId { ca: ca.clone(), number })
            }));
            secrets.extend(self.leaves(ca).map(|(profile, _)| {
                CaSecret::LeafKey(LeafId { ca: ca.clone(), profile: profile.to_owned() })
            }));
            secrets.extend(
                self.jwt_keys(ca)
                    .map(|(number, _)| CaSecret::JwtKey(JwtKeyId { ca: ca.clone(), number })),
            );
        }
        let requests = self.cas.iter().filter(|(_, entry)| entry.signing_request.is_some());
        secrets.extend(requests.map(|(ca, _)| CaSecret::RequestKey(ca.clone())));
        secrets.extend(self.acme.bindings.iter().map(|(id, _)| CaSecret::BindingKey(id.clone())));
        secrets
    }

    /// An intention.
    pub fn intention(&self, id: &IntentionId) -> Option<&Intention> {
        self.intentions.get(id)
    }

    /// The intentions of an account, by destination and source.
    pub fn intentions(
        &self,
        account: &AccountName,
    ) -> impl Iterator<Item = (&IntentionId, &Intention)> {
        let first = IntentionId {
            account: account.clone(),
            destination: String::new(),
            source: String::new(),
        };
        let account = account.clone();
        self.intentions.range(first..).take_while(move |(id, _)| id.account == account)
    }

    /// The rows in memory, in no particular order.
    pub(crate) fn rows(&self) -> impl Iterator<Item = CaRow> {
        let of_cas = self.cas.iter().flat_map(|(ca, entry)| {
            let generation = |number: &u32| GenerationId { ca: ca.clone(), number: *number };
            let mut rows: Vec<CaRow> =
                entry.ca.iter().map(|one| CaRow::Ca(ca.clone(), one.clone())).collect();
            for (number, one) in entry.generations.iter() {
                rows.push(CaRow::Generation(generation(number), one.clone()));
            }
            for (serial, one) in entry.certificates.iter() {
                let id = CertificateId { ca: ca.clone(), serial: *serial };
                rows.push(CaRow::Certificate(id, one.clone()));
            }
            for (profile, one) in entry.leaves.iter() {
                let id = LeafId { ca: ca.clone(), profile: profile.clone() };
                rows.push(CaRow::Leaf(id, one.clone()));
            }
            for (number, one) in entry.lists.iter() {
                rows.push(CaRow::RevocationList(generation(number), one.clone()));
            }
            for (serial, one) in entry.issuances.iter() {
                let id = CertificateId { ca: ca.clone(), serial: *serial };
                rows.push(CaRow::Issuance(id, *one));
            }
            for (number, one) in entry.jwt_keys.iter() {
                let id = JwtKeyId { ca: ca.clone(), number: *number };
                rows.push(CaRow::JwtKey(id, one.clone()));
            }
            let request = entry.signing_request.iter();
            rows.extend(request.map(|one| CaRow::SigningRequest(ca.clone(), one.clone())));
            rows
        });
        let intentions = self.intentions.iter();
        let intentions = intentions.map(|(id, one)| CaRow::Intention(id.clone(), one.clone()));
        let declarations = self.declarations.iter();
        let declarations =
            declarations.map(|(policy, one)| CaRow::Declaration(policy.clone(), one.clone()));
        of_cas.chain(intentions).chain(declarations).chain(self.rows_of_acme())
    }

    fn rows_of_acme(&self) -> impl Iterator<Item = CaRow> {
        let bindings = self.acme.bindings.iter();
        let bindings = bindings.map(|(id, one)| CaRow::AcmeBinding(id.clone(), one.clone()));
        let accounts = self.acme.accounts.iter();
        let accounts = accounts.map(|(id, one)| CaRow::AcmeAccount(id.clone(), one.clone()));
        let orders = self.acme.orders.iter();
        let orders = orders.map(|(id, one)| CaRow::AcmeOrder(id.clone(), one.clone()));
        let spent = self.acme.spent.iter().map(|(id, end)| CaRow::Spent(id.clone(), *end));
        bindings.chain(accounts).chain(orders).chain(spent)
    }

    /// The keys of all rows of a CA, also of those on disk only.
    pub(crate) fn keys_of_ca(&self, ca: &CaId) -> Vec<CaRowKey> {
        let mut keys = self.keys_of_account(&ca.account);
        keys.retain(|key| ca_of(key) == Some(ca));
        keys
    }

    /// The keys of all rows of an account, also of those on disk only.
    pub(crate) fn keys_of_account(&self, account: &AccountName) -> Vec<CaRowKey> {
        let mut keys: Vec<CaRowKey> =
            self.rows().map(|row| row.key()).filter(|key| account_of(key) == account).collect();
        let on_disk = keys.iter().filter_map(|key| {
            let CaRowKey::Certificate(id) = key else { return None };
            Some(CaRowKey::CertificateDer(id.clone()))
        });
        let on_disk: Vec<CaRowKey> = on_disk.collect();
        keys.extend(on_disk);
        keys
    }
}

fn account_of(key: &CaRowKey) -> &AccountName {
    match key {
        CaRowKey::Intention(id) => &id.account,
        CaRowKey::Declaration(policy) => policy.account(),
        CaRowKey::AcmeBinding(id) | CaRowKey::AcmeAccount(id) | CaRowKey::AcmeOrder(id) => {
            &id.account
        }
        CaRowKey::Spent(id) => &id.account,
        CaRowKey::Ca(id) | CaRowKey::SigningRequest(id) => &id.account,
        CaRowKey::Generation(id) | CaRowKey::RevocationList(id) => &id.ca.account,
        CaRowKey::Certificate(id) | CaRowKey::CertificateDer(id) | CaRowKey::Issuance(id) => {
            &id.ca.account
        }
        CaRowKey::Leaf(id) => &id.ca.account,
        CaRowKey::JwtKey(id) => &id.ca.account,
    }
}

/// The CA that a row belongs to, if it is one of a CA.
fn ca_of(key: &CaRowKey) -> Option<&CaId> {
    match key {
        CaRowKey::Ca(id) | CaRowKey::SigningRequest(id) => Some(id),
        CaRowKey::Generation(id) | CaRowKey::RevocationList(id) => Some(&id.ca),
        CaRowKey::Certificate(id) | CaRowKey::CertificateDer(id) | CaRowKey::Issuance(id) => {
            Some(&id.ca)
        }
        CaRowKey::Leaf(id) => Some(&id.ca),
        CaRowKey::JwtKey(id) => Some(&id.ca),
        CaRowKey::Intention(_)
        | CaRowKey::Declaration(_)
        | CaRowKey::AcmeBinding(_)
        | CaRowKey::AcmeAccount(_)
        | CaRowKey::AcmeOrder(_)
        | CaRowKey::Spent(_) => None,
    }
}

/// Writes.
impl CaState {
    pub(crate) fn put(&mut self, row: &CaRow) {
        match row {
            CaRow::Ca(id, ca) => self.entry(id).ca = Some(ca.clone()),
            CaRow::Generation(id, generation) => {
                self.entry(&id.ca).generations.insert(id.number, generation.clone());
            }
            CaRow::Certificate(id, certificate) => {
                let entry = self.entry(&id.ca);
                entry.remove_certificate(&id.serial);
                entry.by_end.insert((certificate.generation, certificate.not_after, id.serial));
                if certificate.revocation.is_some() {
                    entry.revoked.insert(id.serial);
                }
                if let Some(role) = &certificate.requested_by {
                    *entry.counts.get_or_default(role.clone()) += 1;
                }
                entry.certificates.insert(id.serial, certificate.clone());
            }
            CaRow::CertificateDer(..) => {}
            CaRow::Leaf(id, leaf) => {
                self.entry(&id.ca).leaves.insert(id.profile.clone(), leaf.clone());
            }
            CaRow::RevocationList(id, list) => {
                self.entry(&id.ca).lists.insert(id.number, list.clone());
            }
            CaRow::Intention(id, intention) => {
                self.intentions.insert(id.clone(), intention.clone());
            }
            CaRow::Issuance(id, issuance) => {
                let entry = self.entry(&id.ca);
                entry.remove_issuance(&id.serial);
                entry.by_key.insert((issuance.key, id.serial));
                if let Some(replaced) = issuance.replaces {
                    entry.replaced.insert(replaced, id.serial);
                }
                entry.issuances.insert(id.serial, *issuance);
            }
            CaRow::Declaration(policy, declaration) => {
                self.declarations.insert(policy.clone(), declaration.clone());
            }
            CaRow::JwtKey(id, key) => {
                self.entry(&id.ca).jwt_keys.insert(id.number, key.clone());
            }
            CaRow::SigningRequest(ca, request) => {
                self.entry(ca).signing_request = Some(request.clone());
            }
            CaRow::AcmeBinding(id, binding) => {
                self.acme.put_binding(id, binding);
            }
            CaRow::AcmeAccount(id, account) => self.acme.put_account(id, account),
            CaRow::AcmeOrder(id, order) => self.acme.put_order(id, order),
            CaRow::Spent(id, expires_at) => self.acme.put_spent(id, *expires_at),
        }
    }

    pub(crate) fn delete(&mut self, key: &CaRowKey) {
        match key {
            CaRowKey::Ca(id) => self.change(id, |entry| entry.ca = None),
            CaRowKey::Generation(id) => self.change(&id.ca, |entry| {
                entry.generations.remove(&id.number);
            }),
            CaRowKey::Certificate(id) => {
                self.change(&id.ca, |entry| entry.remove_certificate(&id.serial));
            }
            CaRowKey::CertificateDer(_) => {}
            CaRowKey::Leaf(id) => self.change(&id.ca, |entry| {
                entry.leaves.remove(&id.profile);
            }),
            CaRowKey::RevocationList(id) => self.change(&id.ca, |entry| {
                entry.lists.remove(&id.number);
            }),
            CaRowKey::Intention(id) => {
                self.intentions.remove(id);
            }
            CaRowKey::Issuance(id) => {
                self.change(&id.ca, |entry| entry.remove_issuance(&id.serial));
            }
            CaRowKey::Declaration(policy) => {
                self.declarations.remove(policy);
            }
            CaRowKey::JwtKey(id) => self.change(&id.ca, |entry| {
                entry.jwt_keys.remove(&id.number);
            }),
            CaRowKey::SigningRequest(ca) => self.change(ca, |entry| entry.signing_request = None),
            CaRowKey::AcmeBinding(id) => self.acme.delete_binding(id),
            CaRowKey::AcmeAccount(id) => self.acme.delete_account(id),
            CaRowKey::AcmeOrder(id) => self.acme.delete_order(id),
            CaRowKey::Spent(id) => self.acme.delete_spent(id),
        }
    }

    fn entry(&mut self, id: &CaId) -> &mut CaEntry {
        self.cas.get_or_default(id.clone())
    }

    fn change(&mut self, id: &CaId, change: impl FnOnce(&mut CaEntry)) {
        let Some(entry) = self.cas.get_mut(id) else { return };
        change(entry);
        if entry.is_empty() {
            self.cas.remove(id);
        }
    }
}
