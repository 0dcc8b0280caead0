//! The rules for declaring a dynamic variable.

use conclave_domain::access::rbac::{Subject, is_allowed};
use conclave_domain::model::annotation;
use conclave_domain::model::issuer::issuer_policy;
pub use conclave_domain::model::issuer::{DYNAMIC_PREFIX, ISSUER_ANNOTATION};
use conclave_domain::model::records::{Issuer, IssuerKey};
use conclave_domain::rules::lease::{DatabaseIssuer, Terms, is_dynamic};
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, ResourceKind};

use super::error::InvalidRecord;
use super::parse::TTL_ANNOTATION;
use super::resolve::DesiredRecord;

/// The shortest lifetime of AWS credentials in seconds, which is also the default.
pub const AWS_TTL_MIN: u32 = 900;

/// How an AWS issuer obtains credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AwsMethod {
    /// With the permissions of an IAM role.
    AssumeRole,
    /// With a subset of the issuer's own permissions.
    FederationToken,
}

impl AwsMethod {
    /// Parses the annotation `dynamic/method`, which is optional.
    pub fn parse(annotation: Option<&str>) -> Option<Self> {
        match annotation {
            None | Some("assume-role") => Some(Self::AssumeRole),
            Some("federation-token") => Some(Self::FederationToken),
            Some(_) => None,
        }
    }

    /// Conjur has swapped the two limits of AWS, and its policies must load.
    const fn declared_ttl_max(self) -> u32 {
        match self {
            Self::AssumeRole => 129_600,
            Self::FederationToken => 43_200,
        }
    }
}

/// An AWS issuer exists only as long as its policy, though the state may still have its data.
pub fn aws_issuer<'a>(state: &'a State, key: &IssuerKey) -> Option<&'a Issuer> {
    state.resource(&issuer_policy(key)?).and_then(|_| state.issuer(key))
}

/// The AWS issuer of a variable.
pub fn aws_issuer_of<'a>(
    state: &'a State,
    variable: &ResourceId,
) -> Option<(IssuerKey, &'a Issuer)> {
    let key = named_issuer(state, variable)?;
    aws_issuer(state, &key).map(|issuer| (key, issuer))
}

/// The issuer that a variable below [`DYNAMIC_PREFIX`] names, whether or not it exists.
pub(super) fn named_issuer(state: &State, id: &ResourceId) -> Option<IssuerKey> {
    if id.kind() != ResourceKind::Variable || !id.identifier().starts_with(DYNAMIC_PREFIX) {
        return None;
    }
    let issuer = state.annotation(id, ISSUER_ANNOTATION)?.value.clone();
    Some(IssuerKey { account: id.account().clone(), issuer })
}

pub(super) fn issuer_exists(state: &State, key: &IssuerKey) -> bool {
    aws_issuer(state, key).is_some() || DatabaseIssuer::of(state, key).is_some()
}

pub(super) fn may_use(state: &State, actor: Subject<'_>, key: &IssuerKey) -> bool {
    issuer_policy(key).is_some_and(|policy| is_allowed(state, actor, "use", &policy))
}

/// Also the error for an issuer that the actor may not use, which must not reveal that it exists.
pub(super) fn no_such_issuer(key: IssuerKey) -> InvalidRecord {
    InvalidRecord::NoSuchIssuer { issuer: key.issuer, account: key.account.to_string() }
}

/// A text that declares a working dynamic variable again must name an issuer that the actor may use.
pub(super) fn check_redeclaration(
    state: &State,
    actor: Subject<'_>,
    record: &DesiredRecord,
) -> Result<(), InvalidRecord> {
    let id = &record.id;
    let current =
        named_issuer(state, id).filter(|key| is_dynamic(state, id) && issuer_exists(state, key));
    match (current, record.annotation(ISSUER_ANNOTATION)) {
        (Some(_), None) => Err(InvalidRecord::DynamicWithoutIssuer(id.identifier().to_owned())),
        (Some(key), Some(name)) if key.issuer == name && !may_use(state, actor, &key) => {
            Err(no_such_issuer(key))
        }
        _ => Ok(()),
    }
}

/// Checks the annotations that a variable has in `state`, after `record` has changed some of them.
pub(super) fn check_annotations(
    state: &State,
    record: &DesiredRecord,
) -> Result<(), InvalidRecord> {
    let id = &record.id;
    if state.secret(id).is_some() {
        return check_static(state, id);
    }
    let name = || id.identifier().to_owned();
    let Some(key) = named_issuer(state, id) else {
        let has_terms =
            state.annotations(id).any(|(name, _)| name.starts_with(annotation::DYNAMIC_PREFIX));
        return if state.annotation(id, ISSUER_ANNOTATION).is_some() {
            Err(InvalidRecord::IssuerOfStatic(name()))
        } else if has_terms && id.identifier().starts_with(DYNAMIC_PREFIX) {
            Err(InvalidRecord::DynamicWithoutIssuer(name()))
        } else {
            Ok(())
        };
    };
    if DatabaseIssuer::of(state, &key).is_some() {
        return Terms::of(state, id)
            .map(drop)
            .map_err(|error| InvalidRecord::annotation(id, &error));
    }
    let issuer = aws_issuer(state, &key).ok_or_else(|| no_such_issuer(key))?;
    let annotation = |name| state.annotation(id, name).map(|row| row.value.as_str());
    let method = AwsMethod::parse(annotation(annotation::DYNAMIC_METHOD))
        .ok_or_else(|| InvalidRecord::DynamicMethod(name()))?;
    let (least, most) = (AWS_TTL_MIN, method.declared_ttl_max().min(issuer.max_ttl));
    let is_quoted = record.annotation(TTL_ANNOTATION).is_some() && !record.ttl_is_number;
    let fits = |ttl: &str| ttl.parse().is_ok_and(|seconds| (least..=most).contains(&seconds));
    if is_quoted || !annotation(TTL_ANNOTATION).is_none_or(fits) {
        return Err(InvalidRecord::DynamicTtl { variable: name(), least, most });
    }
    Ok(())
}

/// A variable with a value stays static, so an issuer would be ignored.
fn check_static(state: &State, id: &ResourceId) -> Result<(), InvalidRecord> {
    if named_issuer(state, id).is_some_and(|key| issuer_exists(state, &key)) {
        return Err(InvalidRecord::DynamicWithValue(id.identifier().to_owned()));
    }
    Ok(())
}
