//! The variables that one rotation reads, and the values that it stores.

use std::time::Duration;

use conclave_databases::{DatabaseError, Passwords, Settings};
use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level::{PARTNERS, SECRET_DELIVERY};
use conclave_domain::model::issuer::ISSUERS_POLICY;
use conclave_domain::model::records::{NewValue, RotatedValue, SecretVersion, Version};
use conclave_domain::state::{ROTATOR_ANNOTATION, State};
use conclave_domain::types::id::{ResourceId, ResourceKind};
use conclave_domain::types::time::Timestamp;
use conclave_storage::View;
use conclave_storage::seal::{Cipher, Secret};
use zeroize::Zeroizing;

use super::passwords::{Derivation, Seed};
use super::rotator::{ALTERNATE, Rotator};
use crate::running_node::rotations::RotationError;

/// A statement reaches the database within this time, or its connection has been closed as idle.
const DELAY_MAX: Duration = Duration::from_mins(1);
/// Each earlier version causes failed logins while the stored password is wrong.
const EARLIER_MAX: usize = 3;

/// Everything that a rotation needs, from one consistent view.
pub(super) struct Plan {
    pub(super) rotator: Rotator,
    level: u32,
    url: Variable,
    ca_cert: Option<Variable>,
    /// The user that clients read.
    active: User,
    /// The user that takes its place, if two alternate.
    spare: Option<User>,
    /// The versions of the password to be changed that were replaced last, newest first.
    earlier: Vec<Seed>,
}

struct User {
    name: Variable,
    password: Variable,
}

impl Plan {
    pub(super) fn read(
        view: &View<'_>,
        cipher: &Cipher,
        resource: &ResourceId,
    ) -> Result<Self, RotationError> {
        let password = Variable::read(view, cipher, resource.clone())?
            .ok_or_else(|| RotationError::new("the variable no longer has a value"))?;
        let annotations = view.state.annotations(resource);
        let rotator =
            Rotator::parse(&annotations.map(|(name, one)| (name, one.value.as_str())).collect())?;
        let optional = |name| Variable::read(view, cipher, sibling(resource, name)?);
        let required = |name| {
            optional(name)?.ok_or_else(|| {
                RotationError::new(format!("the sibling variable {name} has no value"))
            })
        };
        let (url, ca_cert) = (required("url")?, optional("ca-cert")?);
        let active = User { name: required("username")?, password };
        let spare = if rotator.alternates {
            let spare =
                User { name: required("spare-username")?, password: required("spare-password")? };
            check_swap(view.state, &active, &spare)?;
            Some(spare)
        } else {
            None
        };
        let earlier = recently_replaced(view.state, &spare.as_ref().unwrap_or(&active).password);
        let level = view.state.feature_level();
        Ok(Self { rotator, level, url, ca_cert, active, spare, earlier })
    }

    /// The user whose password changes.
    fn target(&self) -> &User {
        self.spare.as_ref().unwrap_or(&self.active)
    }

    /// Whether the usernames and passwords are still those that were read.
    pub(super) fn is_current(&self, state: &State) -> bool {
        let users = std::iter::once(&self.active).chain(&self.spare);
        users.flat_map(|user| [&user.name, &user.password]).all(|read| {
            let newest = state.secret(&read.id).and_then(|one| one.versions.last_key_value());
            newest.is_some_and(|(version, record)| {
                (*version, record.created_at) == (read.seed.version, read.seed.created_at)
            })
        })
    }

    pub(super) fn settings(&self) -> Settings<'_> {
        Settings {
            url: &self.url.value,
            username: &self.target().name.value,
            password: &self.target().password.value,
            ca_cert: self.ca_cert.as_ref().map(|variable| variable.value.as_str()),
        }
    }

    /// Adds the remedy for a rejected password, and names the variable that an error is about if it is not the rotated
    /// one.
    pub(super) fn explain(&self, error: DatabaseError) -> DatabaseError {
        let remedy = format!(
            "relax the policy and request a rotation with ?expirations, or set the annotation {} \
             to more than {}",
            self.rotator.length_annotation, self.rotator.length
        );
        let error = error.with_password_remedy(if self.level < PARTNERS {
            "passwords contain no symbols below feature level 20: finish the upgrade of the \
             cluster"
        } else {
            remedy.as_str()
        });
        match self.spare {
            Some(_) => {
                DatabaseError::new(error.kind(), format!("variable spare-password: {error}"))
            }
            None => error,
        }
    }

    /// The earliest time at which this rotation can have been attempted.
    pub(super) fn possible_since(&self) -> Timestamp {
        self.target().password.seed.created_at
    }

    pub(super) fn passwords(
        &self,
        cipher: &Cipher,
        retired: &[Cipher],
        now: Timestamp,
    ) -> Passwords {
        let current = &self.target().password;
        let derivation = Derivation {
            engine: self.rotator.engine,
            length: self.rotator.length,
            variable: &current.id,
            seed: current.seed,
        };
        let active = &self.active.password.value;
        derivation.passwords(self.level, (cipher, retired), &self.earlier, active, now)
    }

    /// Stores the password that the database has accepted, and swaps the users if there are two.
    pub(super) fn command(
        &self,
        cipher: &Cipher,
        next: &str,
        now: Timestamp,
    ) -> Result<Command, RotationError> {
        let (active, expires_at) = (&self.active, now.after(self.rotator.ttl));
        let (resource, password) = active.password.replace(cipher, next)?;
        let Some(spare) = &self.spare else {
            return Ok(Command::RotateSecret {
                resource,
                expected_version: password.expected_version,
                value: password.value.sealed,
                fingerprint: password.value.fingerprint,
                expires_at,
            });
        };
        let values = [
            (resource, RotatedValue { expires_at: Some(expires_at), ..password }),
            active.name.replace(cipher, &spare.name.value)?,
            spare.name.replace(cipher, &active.name.value)?,
            spare.password.replace(cipher, &active.password.value)?,
        ];
        Ok(Command::RotateSecrets(values.into()))
    }
}

/// Refuses a swap that would do harm or that the log would reject, before the database is changed.
fn check_swap(state: &State, active: &User, spare: &User) -> Result<(), RotationError> {
    let is_rotated =
        |one: &Variable| state.annotations(&one.id).any(|(name, _)| name == ROTATOR_ANNOTATION);
    let problem = if state.feature_level() < SECRET_DELIVERY {
        "is not supported by every member: finish the upgrade of the cluster"
    } else if active.password.id.identifier().starts_with(&format!("{ISSUERS_POLICY}/")) {
        // Since PostgreSQL 16, neither login could drop the users that the other one has created.
        "is not supported for an issuer's login: remove the annotation"
    } else if active.name.value.trim() == spare.name.value.trim() {
        "requires two different users: set spare-username to a second user"
    } else if active.password.value == spare.password.value {
        "requires two different passwords: change the spare user's password in the database and in \
         spare-password"
    } else if [&active.name, &spare.name, &spare.password].into_iter().any(is_rotated) {
        "also updates username, spare-username and spare-password: remove rotation/rotator from \
         these variables"
    } else {
        return Ok(());
    };
    Err(RotationError::new(format!("{ALTERNATE} {problem}")))
}

fn recently_replaced(state: &State, password: &Variable) -> Vec<Seed> {
    let versions = state.secret(&password.id).into_iter().flat_map(|secret| secret.versions.iter());
    // A destroyed version has lost its fingerprint, so its lock would be predictable.
    let stored = versions.filter(|(_, record)| record.is_stored());
    let seeds: Vec<Seed> = stored.map(|(version, record)| seed_of(*version, record)).collect();
    let since = password.seed.created_at.before(DELAY_MAX);
    let recent = seeds.windows(2).rev().take_while(|pair| pair[1].created_at >= since);
    recent.map(|pair| pair[0]).take(EARLIER_MAX).collect()
}

fn seed_of(version: Version, record: &SecretVersion) -> Seed {
    Seed { version, created_at: record.created_at, fingerprint: record.fingerprint }
}

/// The current version of a variable.
struct Variable {
    id: ResourceId,
    seed: Seed,
    value: Zeroizing<String>,
}

impl Variable {
    fn read(
        view: &View<'_>,
        cipher: &Cipher,
        id: ResourceId,
    ) -> Result<Option<Self>, RotationError> {
        let newest = view.state.secret(&id).and_then(|secret| secret.versions.last_key_value());
        let Some((&version, record)) = newest else { return Ok(None) };
        let Some(sealed) = view.current_value(&id).map_err(RotationError::new)? else {
            return Ok(None);
        };
        let secret = cipher.open(&id, &sealed).map_err(RotationError::new)?;
        let text = std::str::from_utf8(secret.expose_secret())
            .map_err(|_| RotationError::new(format!("the value of {id} is not valid UTF-8")))?;
        let value = Zeroizing::new(text.to_owned());
        Ok(Some(Self { id, seed: seed_of(version, record), value }))
    }

    fn replace(
        &self,
        cipher: &Cipher,
        text: &str,
    ) -> Result<(ResourceId, RotatedValue), RotationError> {
        let secret = Secret::new(text.as_bytes().to_vec());
        let sealed = cipher.seal(&self.id, &secret).map_err(RotationError::new)?;
        let value = NewValue { sealed, fingerprint: cipher.fingerprint(&self.id, &secret) };
        Ok((
            self.id.clone(),
            RotatedValue { expected_version: self.seed.version, value, expires_at: None },
        ))
    }
}

/// The variable of that name in the same policy path.
pub(in crate::jobs) fn sibling(
    resource: &ResourceId,
    name: &str,
) -> Result<ResourceId, RotationError> {
    let identifier = match resource.identifier().rsplit_once('/') {
        Some((folder, _)) => format!("{folder}/{name}"),
        None => name.to_owned(),
    };
    ResourceId::new(resource.account().clone(), ResourceKind::Variable, &identifier)
        .map_err(RotationError::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sibling_is_in_the_same_policy_path() {
        let beside = |text: &str| sibling(&text.parse().unwrap(), "url").unwrap().to_string();
        assert_eq!(beside("demo:variable:a/b/password"), "demo:variable:a/b/url");
        assert_eq!(beside("demo:variable:password"), "demo:variable:url");
    }
}
