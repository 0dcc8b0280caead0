//! The policies that control who may use an issuer of dynamic secrets.

use crate::id::{ResourceId, ResourceKind};
use crate::records::IssuerKey;

/// The parent of all issuer policies. A role needs `use` on `conjur/issuers/NAME` to use an issuer.
pub const ISSUERS_POLICY: &str = "conjur/issuers";

/// The issuer whose use a policy controls.
pub fn issuer_key(policy: &ResourceId) -> Option<IssuerKey> {
    let name = policy.identifier().strip_prefix(ISSUERS_POLICY)?.strip_prefix('/')?;
    let is_its_own = policy.kind() == ResourceKind::Policy && !name.contains('/');
    is_its_own.then(|| IssuerKey { account: policy.account().clone(), issuer: name.to_owned() })
}
