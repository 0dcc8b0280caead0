//! Follows the values that a user has seen: in their variables, into the trash, and into other variables.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Cipher;
use conclave_api_core::request::secret_value::{comparable, comparable_version};
use conclave_domain::model::effect::Row;
use conclave_domain::model::records::Version;
use conclave_domain::rules::lease::is_dynamic;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{AccountName, Id, ResourceKind};
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_storage::View;

use crate::routes::journal::unreadable;

/// Settings of authenticators and LDAP Sync that give no access, and that nobody could rotate.
const PUBLIC_SETTINGS: [&str; 29] = [
    "allowed-redirect-uris",
    "audience",
    "bundle-uri",
    "ca-cert",
    "ca/cert",
    "claim-aliases",
    "claim-mapping",
    "claim-patterns",
    "client-id",
    "crl",
    "enforced-claims",
    "groups-claim",
    "id-token-user-property",
    "identity-path",
    "issuer",
    "jwks-uri",
    "kubernetes/api-url",
    "kubernetes/ca-cert",
    "name",
    "provider-scope",
    "provider-uri",
    "public-keys",
    "redirect-uri",
    "response-type",
    "tls-ca-cert",
    "token-app-property",
    "token-ttl",
    "trust-domain",
    "userinfo-groups",
];

pub(super) fn is_public_setting(variable: &Id) -> bool {
    let segments: Vec<_> = variable.identifier().splitn(4, '/').collect();
    matches!(segments[..], ["conjur", kind, _, name]
        if (kind.starts_with("authn-") || kind == "ldap-sync") && PUBLIC_SETTINGS.contains(&name))
}

/// The last request with which the user read or set a variable.
#[derive(Clone, Copy)]
pub(super) struct Sighting {
    pub(super) at: Timestamp,
    /// The values that were set until then count as seen.
    pub(super) until: Timestamp,
    /// Whether the secret has since been moved to another name, and has taken its versions along.
    pub(super) has_moved: bool,
}

/// Variables, each with the time at which the user saw its value.
#[derive(Default)]
pub(super) struct Exposure {
    /// They have a value that the user has seen.
    pub(super) current: BTreeMap<Id, Timestamp>,
    /// They have lost such a value, and nothing shows that it was replaced.
    pub(super) deleted: BTreeMap<Id, Timestamp>,
    /// They have been rotated, but such a value is no longer stored, so its copies cannot be found.
    pub(super) untraced: BTreeMap<Id, Timestamp>,
}

#[derive(Clone, Copy, Default)]
struct Value {
    set_at: Timestamp,
    digest: Option<[u8; 32]>,
}

impl Value {
    fn may_equal(&self, other: &Self) -> bool {
        self.digest.zip(other.digest).is_none_or(|(one, other)| one == other)
    }
}

/// The deleted values of variables, oldest first.
type Trash = BTreeMap<Id, BTreeMap<(LogIndex, Version), Value>>;

pub(super) struct Values<'a> {
    pub(super) view: &'a View<'a>,
    pub(super) cipher: &'a Cipher,
    pub(super) budget: Budget<'a>,
}

impl Values<'_> {
    /// With `copies_in`, the result includes all variables of that account that have one of the values.
    pub(super) fn exposure(
        &self,
        seen: &BTreeMap<Id, Sighting>,
        copies_in: Option<&AccountName>,
    ) -> Result<Exposure, ApiError> {
        let (state, mut exposure) = (self.view.state, Exposure::default());
        if seen.is_empty() {
            return Ok(exposure);
        }
        let mut trash = self.trash(seen)?;
        let mut digests: BTreeMap<[u8; 32], Timestamp> = BTreeMap::new();
        for (id, &Sighting { at, until, has_moved }) in seen {
            self.budget.check()?;
            let trashed = trash.remove(id).unwrap_or_default();
            let stored: Vec<Value> = self.stored(id).collect();
            let all = || trashed.values().chain(&stored);
            let known: Vec<&Value> = all().filter(|one| one.set_at <= until).collect();
            if has_moved && known.is_empty() {
                continue;
            }
            digests.extend(known.iter().filter_map(|one| Some((one.digest?, at))));
            let is_known =
                all().next_back().is_some_and(|last| known.iter().any(|one| one.may_equal(last)));
            let is_recreated = state.resource(id).is_some_and(|row| row.created_at > at);
            let is_gone = is_recreated || stored.is_empty() && !is_dynamic(state, id);
            if is_known && !stored.is_empty() {
                exposure.current.insert(id.clone(), at);
            } else if is_known || known.is_empty() && is_gone {
                exposure.deleted.insert(id.clone(), at);
            } else if known.is_empty() && !stored.is_empty() || self.is_destroyed(id, until) {
                exposure.untraced.insert(id.clone(), at);
            }
        }
        if copies_in.is_some() && !digests.is_empty() {
            for (id, _) in state.resources(copies_in, Some(ResourceKind::Variable)) {
                self.budget.check()?;
                let digest = self.stored(id).next_back().and_then(|one| one.digest);
                if let Some(at) = digest.and_then(|digest| digests.get(&digest))
                    && !is_public_setting(id)
                {
                    exposure.current.entry(id.clone()).or_insert(*at);
                }
            }
        }
        Ok(exposure)
    }

    /// Whether the version that was current at a time has been destroyed.
    fn is_destroyed(&self, id: &Id, at: Timestamp) -> bool {
        let mut versions =
            self.view.state.secret(id).into_iter().flat_map(|one| one.versions.iter());
        versions
            .rfind(|(_, record)| record.created_at <= at)
            .is_some_and(|(_, record)| record.is_destroyed())
    }

    /// Oldest first. The stored fingerprints cannot be compared, because they depend on the variable and the root key.
    fn stored(&self, id: &Id) -> impl DoubleEndedIterator<Item = Value> {
        let versions = self.view.state.secret(id).into_iter().flat_map(|one| one.versions.iter());
        versions.filter(|(_, record)| record.is_stored()).map(move |(version, record)| Value {
            set_at: record.created_at,
            digest: comparable_version(self.view, self.cipher, id, *version),
        })
    }

    fn trash(&self, seen: &BTreeMap<Id, Sighting>) -> Result<Trash, ApiError> {
        let (mut trash, retention) = (Trash::new(), self.view.state.retention());
        let scanned = self.view.journal().all_trash(None, |entry, row| {
            let is_wanted = |id: &Id| {
                seen.contains_key(id)
                    && retention.is_none_or(|one| !one.predates(entry, id.account()))
            };
            if let Row::SecretVersion(id, version, record) = &row
                && record.is_stored()
                && is_wanted(id)
            {
                let values = trash.entry(id.clone()).or_default();
                values.entry((entry, *version)).or_default().set_at = record.created_at;
            } else if let Row::SecretValue(id, version, sealed) = &row
                && is_wanted(id)
            {
                let values = trash.entry(id.clone()).or_default();
                values.entry((entry, *version)).or_default().digest =
                    comparable(self.cipher, id, sealed);
            }
            Ok(if self.budget.check().is_ok() {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            })
        });
        scanned.map_err(unreadable)?;
        self.budget.check()?;
        Ok(trash)
    }
}
