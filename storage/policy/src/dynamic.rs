//! Validates the annotations of dynamic secrets in policies.

use conclave_domain::id::{Id, ResourceKind};
use conclave_domain::issuer::ISSUERS_POLICY;
use conclave_domain::rbac::{Subject, is_allowed};
use conclave_domain::records::IssuerKey;
use conclave_domain::state::State;

use super::error::{InvalidRecord, PolicyError};
use super::parse::TTL_ANNOTATION;
use super::resolve::DesiredRecord;

/// Variables with this prefix are dynamic: an issuer creates their values.
pub const DYNAMIC_PREFIX: &str = "data/dynamic/";
/// The annotation that names the issuer of a variable.
pub const ISSUER_ANNOTATION: &str = "dynamic/issuer";
/// The annotation with the method by which the issuer creates the value.
const METHOD_ANNOTATION: &str = "dynamic/method";

const TTL_MIN: u32 = 900;
const TTL_MAX_ASSUME_ROLE: u32 = 129_600;
const TTL_MAX_FEDERATION_TOKEN: u32 = 43_200;

/// Checks the annotations of a record about its issuer. `actor` needs `use` on the issuer's policy.
pub(super) fn validate_record(
    state: &State,
    actor: Subject<'_>,
    record: &DesiredRecord,
) -> Result<(), PolicyError> {
    let id = &record.id;
    if id.kind() != ResourceKind::Variable {
        return Ok(());
    }
    let refuse = |object| Err(PolicyError::Invalid { object, location: Some(record.location) });
    let name = || id.identifier().to_owned();
    let issuer =
        match (record.annotation(ISSUER_ANNOTATION), id.identifier().starts_with(DYNAMIC_PREFIX)) {
            (None, false) => return Ok(()),
            (None, true) => return refuse(InvalidRecord::DynamicWithoutIssuer(name())),
            (Some(_), false) => return refuse(InvalidRecord::IssuerOfStatic(name())),
            (Some(issuer), true) => issuer,
        };
    // Do not reveal whether an issuer exists that the actor may not use.
    let key = IssuerKey { account: id.account().clone(), issuer: issuer.to_owned() };
    let policy =
        Id::new(id.account().clone(), ResourceKind::Policy, &format!("{ISSUERS_POLICY}/{issuer}"));
    let may = policy.is_ok_and(|policy| is_allowed(state, actor, "use", &policy));
    let Some(found) = state.issuer(&key).filter(|_| may) else {
        let (issuer, account) = (key.issuer, id.account().to_string());
        return refuse(InvalidRecord::NoSuchIssuer { issuer, account });
    };
    let ttl_max = match record.annotation(METHOD_ANNOTATION) {
        None | Some("assume-role") => TTL_MAX_ASSUME_ROLE,
        Some("federation-token") => TTL_MAX_FEDERATION_TOKEN,
        Some(_) => return refuse(InvalidRecord::DynamicMethod(name())),
    };
    let most = ttl_max.min(found.max_ttl);
    let fits = match record.annotation(TTL_ANNOTATION) {
        None => true,
        Some(ttl) => {
            let seconds = ttl.parse().ok().filter(|_| record.ttl_is_number);
            seconds.is_some_and(|seconds: u32| (TTL_MIN..=most).contains(&seconds))
        }
    };
    if fits {
        Ok(())
    } else {
        refuse(InvalidRecord::DynamicTtl { variable: name(), least: TTL_MIN, most })
    }
}
