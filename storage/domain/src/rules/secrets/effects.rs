//! The writes for the versions of a secret.

use crate::model::effect::{Effect, Row, RowKey};
use crate::model::records::{
    Availability, Fingerprint, RejectedRotation, Sealed, SecretVersion, Version,
};
use crate::rules::writer::EffectWriter;
use crate::types::id::ResourceId;
use crate::types::time::Timestamp;

impl EffectWriter<'_> {
    pub(crate) fn secret_version_added(
        &mut self,
        resource: &ResourceId,
        version: Version,
        fingerprint: Fingerprint,
        value: Option<&Sealed>,
        expires_at: Option<Timestamp>,
    ) {
        self.forget_rejected_rotation(resource);
        if let Some(secret) = self.state.secret(resource) {
            // By number rather than by count: after a gap, two versions could share a slot on disk.
            for old in secret.versions.keys().take_while(|old| Some(**old) <= version.evicted()) {
                // On disk the new version overwrites this one, as in a ring buffer.
                let is_displaced = version.evicted() == Some(*old);
                if !is_displaced {
                    self.delete(RowKey::SecretVersion(resource.clone(), *old));
                }
                if !is_displaced || value.is_none() {
                    self.delete(RowKey::SecretValue(resource.clone(), *old));
                }
            }
        }
        let record = SecretVersion { fingerprint, expires_at, created_at: self.at };
        self.put(Row::SecretVersion(resource.clone(), version, record));
        if let Some(value) = value {
            self.put(Row::SecretValue(resource.clone(), version, value.clone()));
        }
    }

    pub(crate) fn secret_expired(&mut self, resource: &ResourceId) {
        self.forget_rejected_rotation(resource);
        let versions = self.state.secret(resource).into_iter();
        for (version, record) in versions.flat_map(|secret| secret.versions.iter()) {
            if record.expires_at.is_some() {
                let record = SecretVersion { expires_at: None, ..record.clone() };
                self.put(Row::SecretVersion(resource.clone(), *version, record));
            }
        }
    }

    pub(crate) fn value_destroyed(&mut self, id: &ResourceId, version: Version) {
        if let Some(record) = self.state.secret(id).and_then(|secret| secret.versions.get(&version))
        {
            self.extend(destruction_effects(id, version, record));
        }
    }

    pub(crate) fn availability_changed(
        &mut self,
        id: &ResourceId,
        version: Version,
        new: Availability,
    ) {
        if let Some(record) = self.state.secret(id).and_then(|one| one.versions.get(&version)) {
            let fingerprint = record.fingerprint.with_availability(new);
            let record = SecretVersion { fingerprint, ..record.clone() };
            self.put(Row::SecretVersion(id.clone(), version, record));
        }
    }

    pub(crate) fn forget_rejected_rotation(&mut self, variable: &ResourceId) {
        if self.state.rejected_rotation(variable).is_some() {
            self.delete(RowKey::RejectedRotation(variable.clone()));
        }
    }

    pub(crate) fn rotation_rejected(
        &mut self,
        variable: &ResourceId,
        rejection: &RejectedRotation,
    ) {
        self.put(Row::RejectedRotation(variable.clone(), rejection.clone()));
    }
}

/// The writes that leave only the number of a version.
pub(crate) fn destruction_effects(
    id: &ResourceId,
    version: Version,
    record: &SecretVersion,
) -> [Effect; 2] {
    let tombstone = SecretVersion { fingerprint: Fingerprint::DESTROYED, ..record.clone() };
    [
        Effect::put(Row::SecretVersion(id.clone(), version, tombstone)),
        Effect::Delete(RowKey::SecretValue(id.clone(), version)),
    ]
}
