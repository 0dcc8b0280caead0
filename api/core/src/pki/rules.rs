//! Checks a request for a certificate by what policy says, before anything is signed. The log checks the
//! same again.

use std::time::Duration;

use conclave_domain::access::rbac::{Subject, is_allowed};
use conclave_domain::model::feature_level;
use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::model::pki::records::{CaId, CertificateId};
use conclave_domain::rules::pki::policy::profile::{
    COMMON_NAME_CHARS_MAX, CaSettings, OWN_NAMES, Profile,
};
use conclave_domain::rules::pki::policy::reserved::is_reserved;
use conclave_domain::rules::pki::policy::trust::guardian_of_removed;
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;

use super::port::{CaCaller, Lifetime};
use crate::error::ApiError;

/// The response to a CSR that asks for `CA:TRUE`.
pub const NO_CA: &str = "the CSR requests CA:TRUE, but only end-entity certificates can be issued";

/// The response to a request for one of the cluster's own names.
pub fn reserved_name_text(name: &str) -> String {
    format!(
        "the name {name} belongs to the cluster itself, so no profile can allow it; for the load balancer of a \
         follower group, run `conclave cluster cert issue-balancer` on a voter"
    )
}

/// Why no certificate is issued.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// Policy declares no such CA.
    UnknownCa,
    /// Policy declares no such profile.
    UnknownProfile,
    /// The caller is no host, or lacks the privilege.
    Forbidden,
    /// A name is invalid, or not for this host.
    Name(String),
    /// A name belongs to the cluster itself, so no policy can allow it.
    ReservedName(String),
    /// What policy says about the CA or the profile cannot be read.
    Policy(String),
}

/// What a caller may ask for.
#[derive(Debug, Clone)]
pub struct Grant {
    /// The profile that permits the request.
    pub profile: Profile,
    pub(crate) settings: CaSettings,
}

impl Grant {
    /// The longest lifetime that the profile and the CA allow.
    pub fn max_ttl(&self) -> Duration {
        self.settings.max_ttl.map_or(self.profile.max_ttl, |max| max.min(self.profile.max_ttl))
    }

    /// The requested lifetime or else the profile's, capped at the maximum.
    pub fn lifetime(&self, wanted: Option<Lifetime>, now: Timestamp) -> Lifetime {
        let max = self.max_ttl();
        match wanted {
            Some(Lifetime::Until(end)) if end.since(now) <= max => Lifetime::Until(end),
            Some(Lifetime::Until(_)) => Lifetime::For(max),
            Some(Lifetime::For(ttl)) => Lifetime::For(ttl.min(max)),
            Some(Lifetime::OfMesh) | None => Lifetime::For(self.profile.ttl.min(max)),
        }
    }
}

/// The settings of a CA that policy declares.
pub fn ca_settings(state: &State, ca: &CaId) -> Result<CaSettings, Refusal> {
    CaSettings::read(state, ca)
        .ok_or(Refusal::UnknownCa)?
        .map_err(String::from)
        .map_err(Refusal::Policy)
}

/// Whether a role has a privilege on a CA or on one of its profiles.
pub fn has_privilege(
    state: &State,
    subject: Subject<'_>,
    privilege: &str,
    ca: &CaId,
    profile: &str,
) -> bool {
    let resources = [ca.resource(), ca.profile_resource(profile)];
    let mut resources = resources.into_iter().flatten();
    resources.any(|resource| is_allowed(state, subject, privilege, &resource))
}

/// Whether a CA has been removed from policy, and a role is in charge of what it has left behind.
pub fn is_guardian(state: &State, subject: Subject<'_>, ca: &CaId) -> bool {
    guardian_of_removed(state, ca)
        .is_some_and(|policy| is_allowed(state, subject, "update", &policy))
}

/// Refuses to revoke a known certificate unless the caller has requested it or has the privilege.
pub fn check_revocation(
    state: &State,
    subject: Subject<'_>,
    id: &CertificateId,
) -> Result<(), ApiError> {
    let may = state.service_cas().certificate(id).is_none_or(|record| {
        record.requested_by.as_ref() == Some(subject.role)
            || has_privilege(state, subject, "revoke", &id.ca, &record.profile)
            || state.feature_level() >= feature_level::REVOCATION
                && is_guardian(state, subject, &id.ca)
    });
    if may { Ok(()) } else { Err(ApiError::FORBIDDEN) }
}

/// Checks that a host has a privilege on a profile.
pub fn check_profile(
    state: &State,
    caller: &CaCaller,
    ca: &CaId,
    profile: &str,
    privilege: &str,
) -> Result<Grant, Refusal> {
    let settings = ca_settings(state, ca)?;
    let webservice = ca.profile_resource(profile).map_err(|_too_long| Refusal::UnknownProfile)?;
    if state.resource(&webservice).is_none() {
        return Err(Refusal::UnknownProfile);
    }
    let subject = Subject { role: &caller.role, groups: &caller.groups };
    let is_host = caller.role.kind() == ResourceKind::Host;
    if !is_host || !is_allowed(state, subject, privilege, &webservice) {
        return Err(Refusal::Forbidden);
    }
    let profile =
        Profile::read(state, &webservice).map_err(String::from).map_err(Refusal::Policy)?;
    Ok(Grant { profile, settings })
}

/// Checks that a host may get each of the names.
pub fn check_names(
    state: &State,
    grant: &Grant,
    host: &RoleId,
    names: &[SubjectName],
) -> Result<(), Refusal> {
    if let Some(name) = names.iter().find(|name| name.is_valid() && is_reserved(state, name)) {
        return Err(Refusal::ReservedName(name.value()));
    }
    let own = state.annotation(host, OWN_NAMES).map(|own| own.value.as_str());
    let refused = names.iter().find(|name| {
        !name.is_valid()
            || !grant.profile.allows(name, Some(host), own)
            || !grant.settings.allows(name)
    });
    refused.map_or(Ok(()), |name| Err(Refusal::Name(name.value())))
}

/// The common name of a certificate: the one asked for, if it is one of its names.
pub fn common_name(wanted: Option<&str>, names: &[SubjectName]) -> Option<String> {
    let wanted = wanted?.to_ascii_lowercase();
    let is_name = names.iter().any(|name| match name {
        SubjectName::Dns(dns) => *dns == wanted,
        SubjectName::Address(address) => address.to_string() == wanted,
        SubjectName::Uri(_) => false,
    });
    (is_name && wanted.len() <= COMMON_NAME_CHARS_MAX).then_some(wanted)
}
