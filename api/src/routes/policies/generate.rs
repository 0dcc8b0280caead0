//! `POST /policy-edits/{account}`: generates the policy for common changes, without loading it.

use std::collections::BTreeMap;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize::require_visible;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::path::canonical;
use conclave_api_types::policy_edits::{
    GeneratedLoad, MemberEdit, PolicyEdit, PolicyEdits, PrivilegesEdit,
};
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::model::command::LoadMode;
use conclave_domain::model::records::{MembershipKey, PermissionKey};
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, ResourceId, ResourceKind};
use conclave_policy::edit::{self, Declaration, Edit, Member, Privileges};

const BODY_BYTES_MAX: usize = 256 << 10;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let account = call.account()?.clone();
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let request: PolicyEdits = call
        .parse_json(&body)
        .map_err(|error| invalid(format_args!("the request body is invalid: {error}")))?;
    let branch = request.branch.map(|name| Id::new(account.clone(), ResourceKind::Policy, &name));
    let branch = branch.transpose().map_err(invalid)?;
    let edits = parse_edits(request.edits)?;
    let loads = call.scan(|view, caller, budget| {
        let (state, viewer) = (view.state, caller.as_subject());
        let (mut others, mut removals) = (Vec::new(), Vec::new());
        for edit in edits {
            budget.check()?;
            match edit {
                Edit::Deny(privileges) => removals.extend(denials(state, viewer, &privileges)?),
                Edit::Revoke(member) => removals.push(revocation(state, viewer, member)?),
                Edit::Declare(_) | Edit::Delete(_) | Edit::Permit(_) | Edit::Grant(_) => {
                    others.push(edit);
                }
            }
        }
        let mut by_policy = BTreeMap::new();
        if !others.is_empty() {
            let mut enclosing = edit::enclosing_policies(&others).into_iter();
            let policy =
                branch.or_else(|| enclosing.find(|id| rbac::is_visible(state, viewer, id)));
            by_policy.insert(policy.unwrap_or_else(|| rbac::root_policy(&account)), others);
        }
        for (policy, removal) in removals {
            by_policy.entry(policy).or_default().push(removal);
        }
        by_policy.iter().map(|(policy, edits)| render(policy, edits)).collect::<Result<Vec<_>, _>>()
    });
    Ok(ApiResponse::json(&loads.await?))
}

fn render(policy: &ResourceId, edits: &[Edit]) -> Result<GeneratedLoad, ApiError> {
    Ok(GeneratedLoad {
        branch: policy.identifier().to_owned(),
        mode: if edit::load_mode(edits) == LoadMode::Append { "load" } else { "update" },
        policy: edit::render(policy, edits).map_err(invalid)?,
    })
}

fn denials(
    state: &State,
    viewer: Subject<'_>,
    unwanted: &Privileges,
) -> Result<Vec<(ResourceId, Edit)>, ApiError> {
    let Privileges { role, names, resource } = unwanted;
    require_visible(state, viewer, resource)?;
    let granted = names.iter().cloned().filter_map(|privilege| {
        let key = PermissionKey { resource: resource.clone(), role: role.clone(), privilege };
        state.permission(&key).map(|row| (key.privilege, row.policy))
    });
    let denials = edit::denials(unwanted, granted).map_err(invalid)?;
    if denials.is_empty() {
        let mut inherited = state.inherited_permissions(resource).into_iter().map(|(key, _)| key);
        let inherited = inherited.find(|key| key.role == *role && names.contains(&key.privilege));
        let advice = inherited.map(|key| {
            format!(
                "; revoke it on the folder {}/, from which it is inherited",
                key.resource.identifier()
            )
        });
        let (names, advice) = (names.join(" or "), advice.unwrap_or_default());
        return Err(invalid(format_args!(
            "{role} has no direct {names} privilege on {resource}{advice}"
        )));
    }
    Ok(denials)
}

fn revocation(
    state: &State,
    viewer: Subject<'_>,
    unwanted: Member,
) -> Result<(ResourceId, Edit), ApiError> {
    let Member { role, member } = &unwanted;
    require_visible(state, viewer, role)?;
    let key = MembershipKey { role: role.clone(), member: member.clone(), ownership: false };
    let policy = state.membership(&key).and_then(|row| row.policy).ok_or_else(|| {
        invalid(format_args!("no policy makes {member} a direct member of {role}"))
    })?;
    Ok((policy, Edit::Revoke(unwanted)))
}

fn parse_edits(edits: Vec<PolicyEdit>) -> Result<Vec<Edit>, ApiError> {
    edits.into_iter().map(parse_edit).collect()
}

fn parse_edit(edit: PolicyEdit) -> Result<Edit, ApiError> {
    let parse = |text: &str| Id::parse(text, None).and_then(canonical).map_err(invalid);
    let privileges = |edit: PrivilegesEdit| -> Result<_, ApiError> {
        let (role, resource) = (parse(&edit.role)?, parse(&edit.resource)?);
        Ok(Privileges { role, names: edit.privileges, resource })
    };
    let member = |edit: MemberEdit| -> Result<_, ApiError> {
        Ok(Member { role: parse(&edit.role)?, member: parse(&edit.member)? })
    };
    Ok(match edit {
        PolicyEdit::Declare { id, annotations, body } => {
            let id = parse(&id)?;
            if !body.is_empty() && id.kind() != ResourceKind::Policy {
                return Err(invalid(format_args!("{id} is not a policy; remove its 'body'")));
            }
            Edit::Declare(Declaration { id, annotations, body: parse_edits(body)? })
        }
        PolicyEdit::Delete { id } => Edit::Delete(parse(&id)?),
        PolicyEdit::Permit(edit) => Edit::Permit(privileges(edit)?),
        PolicyEdit::Deny(edit) => Edit::Deny(privileges(edit)?),
        PolicyEdit::Grant(edit) => Edit::Grant(member(edit)?),
        PolicyEdit::Revoke(edit) => Edit::Revoke(member(edit)?),
    })
}

fn invalid(reason: impl std::fmt::Display) -> ApiError {
    ApiError::InvalidArgument(reason.to_string())
}
