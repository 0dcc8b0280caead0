//! What the host of an account may have by the profile in the path.

use conclave_api_core::acme::problem::{problem, unauthorized};
use conclave_api_core::error::ApiError;
use conclave_api_core::pki::rules::{self, Grant, Refusal};
use conclave_api_core::request::context::RequestContext;
use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::rules::pki::policy::profile::ChallengeType;

use super::signed::caller_of;
use crate::acme::urls::Directory;

fn refused(refusal: Refusal) -> ApiError {
    match refusal {
        Refusal::UnknownCa | Refusal::UnknownProfile => ApiError::NOT_FOUND,
        Refusal::Forbidden => {
            unauthorized("the host is not authorized to request certificates with this profile")
        }
        Refusal::Name(name) => problem(
            400,
            "rejectedIdentifier",
            format!("policy does not allow the host to request the name {name}"),
        ),
        Refusal::ReservedName(name) => {
            problem(400, "rejectedIdentifier", rules::reserved_name_text(&name))
        }
        Refusal::Policy(text) => problem(500, "serverInternal", text),
    }
}

/// Checks the rights of a host, and its names.
pub(super) fn check(
    call: &mut RequestContext,
    directory: &Directory,
    host: &conclave_domain::types::id::RoleId,
    names: &[SubjectName],
) -> Result<Grant, ApiError> {
    let caller = caller_of(call, host);
    call.with_view(|view, _| {
        let (ca, profile) = (&directory.ca, &directory.profile);
        let grant =
            rules::check_profile(view.state, &caller, ca, profile, "sign").map_err(refused)?;
        rules::check_names(view.state, &grant, host, names).map_err(refused)?;
        Ok(grant)
    })
}

/// The challenges by which a name can be proven.
pub(super) fn challenges_for(
    name: &SubjectName,
    of_profile: &[ChallengeType],
) -> Vec<ChallengeType> {
    let is_possible = |challenge: &ChallengeType| match name {
        SubjectName::Dns(dns) if dns.starts_with("*.") => *challenge == ChallengeType::Dns01,
        SubjectName::Dns(_) => true,
        SubjectName::Address(_) => *challenge != ChallengeType::Dns01,
        SubjectName::Uri(_) => false,
    };
    of_profile.iter().copied().filter(is_possible).collect()
}
