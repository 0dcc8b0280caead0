//! Names that no service gets, whatever a profile says: those of the cluster itself.

use crate::model::pki::names::{SubjectName, stands_for};
use crate::state::State;

/// Nodes expect names below this domain in each other's certificates.
const CLUSTER_DOMAIN: &str = "conclave.internal";
/// The end of the trust domain of nodes.
const CLUSTER_TRUST_DOMAIN: &str = ".conclave";

/// Whether a name belongs to the cluster: to its nodes, or to its API.
pub fn is_reserved(state: &State, name: &SubjectName) -> bool {
    let is_of_api = |wanted: &dyn Fn(&str) -> bool| {
        state.certificates().any(|(_, record)| {
            record.certificate.names.iter().any(|known| wanted(&known.to_ascii_lowercase()))
        })
    };
    match name {
        SubjectName::Dns(name) => {
            let base = name.strip_prefix("*.").unwrap_or(name);
            let is_inside = |base: &str| {
                base == CLUSTER_DOMAIN
                    || base.strip_suffix(CLUSTER_DOMAIN).is_some_and(|rest| rest.ends_with('.'))
            };
            // Everybody has this name, so nobody can be taken for somebody else by it.
            is_inside(base)
                || base != "localhost"
                    && is_of_api(&|known| known == name || stands_for(name, known))
        }
        SubjectName::Address(address) => {
            !address.is_loopback() && is_of_api(&|known| known.parse().ok() == Some(*address))
        }
        SubjectName::Uri(uri) => {
            let rest = uri.strip_prefix("spiffe://").unwrap_or_default();
            rest.split('/').next().is_some_and(|domain| domain.ends_with(CLUSTER_TRUST_DOMAIN))
        }
    }
}
