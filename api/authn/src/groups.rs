//! Groups from an identity provider: while their token is valid, users are members of each group of
//! the service that policy has and the provider names.
//!
//! These groups lie below the service, as `conjur/authn-oidc/okta/groups/ops`, so whoever can set
//! its variables cannot name others. Policy grants them their permissions.

use conclave_api_core::request::context::RequestContext;
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, ResourceId, ResourceKind, RoleId};
use serde_json::Value;

use crate::attempt::Denied;
use crate::claim_rules::ClaimPath;
use crate::jwt_verification::Claims;
use crate::variables::Variables;

/// Longest list of groups in one token, in bytes: it must fit into a header line of 8 KiB.
const GROUPS_BYTES_MAX: usize = 3000;

/// The claim with the groups, if the service's variables name one. Policy may declare the variable
/// without a value, since groups only add permissions.
pub(super) fn groups_claim(variables: &Variables) -> Result<Option<ClaimPath>, Denied> {
    let Some(text) = variables.non_empty("groups-claim") else { return Ok(None) };
    let invalid = || Denied::new("CONJ00117E groups-claim is not a valid claim name");
    ClaimPath::parse(text.trim()).map(Some).ok_or_else(invalid)
}

/// Sets the groups for the new access token from a claim.
pub(super) fn set_groups_from_claim(
    call: &mut RequestContext,
    webservice: &ResourceId,
    claim: Option<&ClaimPath>,
    claims: &Claims,
) -> Result<(), Denied> {
    let named: Vec<&str> = match claim.and_then(|claim| claim.find(claims)) {
        Some(Value::Array(all)) => all.iter().filter_map(Value::as_str).collect(),
        Some(Value::String(one)) => vec![one],
        _ => Vec::new(),
    };
    // Keycloak names its groups by paths from the root.
    let named: Vec<&str> =
        named.into_iter().map(|name| name.trim().trim_start_matches('/')).collect();
    let version = call.version();
    let groups =
        named.iter().filter_map(|name| declared_group(version.view().state, webservice, name));
    set_groups(call, groups.collect())
}

/// Sets the groups for the new access token.
pub(super) fn set_groups(call: &mut RequestContext, mut groups: Vec<RoleId>) -> Result<(), Denied> {
    groups.sort_unstable();
    groups.dedup();
    // Their length in the token's JSON, where non-ASCII characters take six bytes.
    let length = |text: &str| -> usize {
        text.encode_utf16().map(|unit| if unit < 0x80 { 1 } else { 6 }).sum()
    };
    let bytes: usize = groups.iter().map(|group| length(group.identifier()) + 3).sum();
    if bytes > GROUPS_BYTES_MAX {
        let reason = format!(
            "The provider returned {} groups that are declared in policy, which is too many for \
             an access token: {bytes} bytes over the limit of {GROUPS_BYTES_MAX}",
            groups.len()
        );
        return Err(Denied::new(reason));
    }
    call.token_groups = groups;
    Ok(())
}

/// The policy group for a group of the provider, if policy has it.
pub(super) fn declared_group(state: &State, webservice: &ResourceId, name: &str) -> Option<RoleId> {
    let id = format!("{}/groups/{name}", webservice.identifier());
    let group = Id::new(webservice.account().clone(), ResourceKind::Group, &id).ok();
    group.filter(|group| !name.is_empty() && state.role(group).is_some())
}
