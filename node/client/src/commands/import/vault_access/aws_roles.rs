//! Translates the roles of an AWS secrets engine into dynamic variables.

use conclave_domain::model::annotation;
use conclave_policy::dynamic::AWS_TTL_MIN;
use serde_json::{Value, json};

use super::document::{Credential, Draft, annotations, has_parent_segment};
use super::inventory::{IssuingMount, number, text, texts};
use super::report::Report;
use super::{drafts, lifetimes};

/// The greatest `max_ttl` of an issuer.
const TTL_MAX: u64 = 43_200;
/// The TTL of STS credentials if neither the role nor the request has one. Vault does not use the mount's default.
const TTL_DEFAULT: u64 = 3600;
/// Settings that restrict or identify a session, and that an issuer cannot send.
const UNSUPPORTED: [&str; 5] =
    ["policy_arns", "iam_groups", "session_tags", "external_id", "mfa_serial_number"];

pub(super) fn translate(
    mount: &IssuingMount,
    issuer: &str,
    report: &mut Report,
) -> Vec<Credential> {
    for name in mount.static_roles.keys() {
        let message = "left out, because Conclave does not rotate access keys";
        report.add(&format!("{}/static-roles/{name}", mount.path), message);
    }
    let credentials: Vec<Credential> = mount
        .roles
        .iter()
        .map(|(name, role)| credential(mount, issuer, name, role, report))
        .collect();
    if credentials.iter().any(|one| one.draft.is_none()) {
        let data =
            json!({"access_key_id": "ACCESS_KEY_ID", "secret_access_key": "SECRET_ACCESS_KEY"});
        let body = json!({"id": issuer, "type": "aws", "max_ttl": TTL_MAX, "data": data});
        report.aws_issuers.push(body);
        if !text(&mount.root, "sts_endpoint").is_empty() {
            let message =
                "sts_endpoint is not imported; if it is a private endpoint, set api.sts_uri";
            report.add(&format!("{}/config/root", mount.path), message);
        }
    }
    credentials
}

fn credential(
    mount: &IssuingMount,
    issuer: &str,
    name: &str,
    role: &Value,
    report: &mut Report,
) -> Credential {
    let source = format!("{}/roles/{name}", mount.path);
    let requested = Some(number(role, "default_sts_ttl")).filter(|seconds| *seconds > 0);
    let (ttl, max) = (requested.unwrap_or(TTL_DEFAULT), number(role, "max_sts_ttl"));
    let (ttl, _) = lifetimes::effective(&mount.tuning, ttl, max);
    let regions = ["sts_region", "region"].map(|field| text(&mount.root, field));
    let region = regions.into_iter().find(|region| !region.is_empty()).unwrap_or("us-east-1");
    let is_federated = text(role, "credential_type") == "federation_token";
    let mut terms = annotations([
        (annotation::DYNAMIC_ISSUER, issuer),
        (annotation::DYNAMIC_METHOD, if is_federated { "federation-token" } else { "assume-role" }),
        (annotation::DYNAMIC_REGION, region),
        (annotation::DYNAMIC_TTL, &ttl.clamp(AWS_TTL_MIN.into(), TTL_MAX).to_string()),
    ]);
    if !is_federated {
        let first = texts(role, "role_arns").into_iter().next();
        let arn = first.unwrap_or_else(|| "IAM_ROLE_ARN".to_owned());
        terms.insert(annotation::DYNAMIC_ROLE_ARN.to_owned(), arn);
    }
    let policy = text(role, "policy_document");
    if !policy.is_empty() {
        terms.insert(annotation::DYNAMIC_INLINE_POLICY.to_owned(), policy.to_owned());
    }
    let draft = refusal(role, ttl).map(|reason| {
        let others = ["credential_type", "role_arns", "permissions_boundary_arn"];
        let others: Vec<&Value> =
            UNSUPPORTED.iter().chain(&others).map(|name| &role[*name]).collect();
        let group = drafts::group_id(&source, &json!([terms, ttl, others]));
        Draft { reason, issuer: None, group, is_static: false }
    });
    if draft.is_none() && ttl.max(max) > ttl.min(TTL_MAX) {
        let limit = ttl.min(TTL_MAX);
        let message = format!("its credentials are limited to {limit} seconds, also on request");
        report.add(&source, message);
    }
    let mut credential = Credential::dynamic(source, &mount.path, name, terms);
    credential.paths.push(format!("{}/sts/{name}", mount.path));
    Credential { has_parameters: true, draft, ..credential }
}

fn refusal(role: &Value, ttl: u64) -> Option<String> {
    let is_set = |field: &&str| match &role[*field] {
        Value::String(value) => !value.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => !members.is_empty(),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    };
    let (kind, policy) = (text(role, "credential_type"), text(role, "policy_document"));
    let arns = texts(role, "role_arns");
    Some(if !matches!(kind, "assumed_role" | "federation_token") {
        format!("its credential_type is {kind:?}; create an IAM role with its permissions")
    } else if let Some(field) = UNSUPPORTED.into_iter().find(is_set) {
        format!("an issuer cannot send {field}; use an IAM role that does not depend on it")
    } else if kind == "assumed_role" && arns.len() != 1 {
        "a variable has exactly one role ARN; declare one for each of its role_arns".to_owned()
    } else if kind == "federation_token" && policy.is_empty() {
        "it has no policy_document; add dynamic/inline-policy".to_owned()
    } else if policy.contains("{{") || has_parent_segment(policy) {
        "its policy_document contains a template or the path segment ..; remove it".to_owned()
    } else if ttl < AWS_TTL_MIN.into() {
        format!("its TTL is below the minimum of {AWS_TTL_MIN} seconds")
    } else {
        return None;
    })
}
