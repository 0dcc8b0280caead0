//! Translates the bounds of a role of Vault's `aws` method into the ARN patterns of `authn-iam`.

use conclave_domain::model::annotation::value::aws_principals;
use serde_json::{Value, json};

use super::inventory::{text, texts};

const EC2_BOUNDS: [&str; 8] = [
    "bound_account_id",
    "bound_ami_id",
    "bound_ec2_instance_id",
    "bound_iam_instance_profile_arn",
    "bound_iam_role_arn",
    "bound_region",
    "bound_subnet_id",
    "bound_vpc_id",
];

#[derive(Default)]
pub(super) struct Principals {
    pub(super) patterns: Vec<String>,
    pub(super) differences: Vec<String>,
    /// Why the patterns would admit more than Vault does, if they would.
    pub(super) widening: Option<String>,
}

/// The error says why the role must be left out.
pub(super) fn translate(role: &Value) -> Result<Principals, String> {
    if text(role, "auth_type") != "iam" {
        return Err("only the auth_type iam is supported".to_owned());
    }
    if !text(role, "inferred_entity_type").is_empty()
        || EC2_BOUNDS.iter().any(|field| !texts(role, field).is_empty())
    {
        return Err("its bounds on EC2 instances cannot be enforced".to_owned());
    }
    let resolves = role["resolve_aws_unique_ids"] == true;
    let mut found = Principals::default();
    for arn in texts(role, "bound_iam_principal_arn") {
        let resource = arn.splitn(6, ':').nth(5).unwrap_or_default();
        let has_path = resource.matches('/').count() > 1;
        let role_prefix = resource.strip_prefix("role/").and_then(|name| name.strip_suffix('*'));
        let is_exact = !arn.ends_with('*');
        let reason = if aws_principals(&json!([arn]).to_string()).is_none() {
            "it does not begin with arn:, or has a wildcard that is not its last character"
        } else if role_prefix.is_some() && has_path {
            "STS does not reveal the path of a role"
        } else if is_exact && has_path && !resolves {
            "Vault never matches an ARN with a path unless resolve_aws_unique_ids is true"
        } else {
            if role_prefix.is_some_and(|prefix| !prefix.is_empty()) {
                found.widening = Some(format!(
                    "{arn} would also match such a role name under any path, which STS does not reveal"
                ));
            }
            if is_exact && resolves {
                found.differences.push(format!(
                    "unique IDs are not resolved, so {arn} also matches a principal that is deleted \
                     and created again"
                ));
            }
            found.patterns.push(arn);
            continue;
        };
        found.differences.push(format!("{arn} is left out, because {reason}"));
    }
    if found.patterns.is_empty() {
        found.differences.insert(0, "it has no principal that can be matched".to_owned());
        return Err(found.differences.join("; "));
    }
    Ok(found)
}
