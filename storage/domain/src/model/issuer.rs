//! The policies that control who may use an issuer of dynamic secrets.

use crate::model::annotation;
use crate::model::records::IssuerKey;
use crate::types::id::{ResourceId, ResourceKind};

/// The parent of all issuer policies. A role needs `use` on `conjur/issuers/NAME` to use an issuer.
pub const ISSUERS_POLICY: &str = "conjur/issuers";
/// Only variables with this prefix can be dynamic.
pub const DYNAMIC_PREFIX: &str = "data/dynamic/";
/// The annotation that names the issuer of a variable.
pub const ISSUER_ANNOTATION: &str = annotation::DYNAMIC_ISSUER;

/// The issuer whose use a policy controls.
pub fn issuer_key(policy: &ResourceId) -> Option<IssuerKey> {
    let name = policy.identifier().strip_prefix(ISSUERS_POLICY)?.strip_prefix('/')?;
    let is_its_own = policy.kind() == ResourceKind::Policy && !name.contains('/');
    is_its_own.then(|| IssuerKey { account: policy.account().clone(), issuer: name.to_owned() })
}

/// The policy of an issuer.
pub fn issuer_policy(key: &IssuerKey) -> Option<ResourceId> {
    let name = format!("{ISSUERS_POLICY}/{}", key.issuer);
    ResourceId::new(key.account.clone(), ResourceKind::Policy, &name)
        .ok()
        .filter(|_| !key.issuer.contains('/'))
}

/// A variable in the policy of an issuer.
pub fn issuer_variable(key: &IssuerKey, name: &str) -> Option<ResourceId> {
    let name = format!("{ISSUERS_POLICY}/{}/{name}", key.issuer);
    ResourceId::new(key.account.clone(), ResourceKind::Variable, &name).ok()
}
