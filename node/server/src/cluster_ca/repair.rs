//! What `restore` and `recover` replace if the cluster's CA cannot issue certificates, and what that means for
//! clients.

use std::path::Path;

use conclave_common::text::Text;
use conclave_domain::model::cluster_ca::{CLUSTER_CA, EDGE_PREFIX};
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;
use serde::Serialize;

use super::check::path_of_ca;
use super::plan::{self, CertificateStep};

/// A new root is published, and then used.
pub const STEPS_MAX: usize = 2;

/// The next step toward a usable CA. The root is kept if possible. Otherwise, one that a rotation has already
/// published is preferred, because clients may have it.
pub fn next_step(state: &State, now: Timestamp) -> Option<CertificateStep> {
    let (_, ca) = state.newest_certificate(CLUSTER_CA)?;
    if path_of_ca(&plan::roots_pem(state), &ca.certificate.chain_pem, now).is_ok() {
        return None;
    }
    if plan::active_root(state).is_some_and(|root| plan::can_sign_with(state, root, now)) {
        return Some(CertificateStep::Issue {
            name: CLUSTER_CA.to_owned(),
            reason: "it is not valid",
        });
    }
    let unused = plan::unused_root(state, now).filter(|root| plan::can_sign_with(state, root, now));
    Some(unused.cloned().map_or(CertificateStep::PublishRoot, CertificateStep::UseRoot))
}

/// Whether the repair ends with another root.
pub fn replaces_root(state: &State, now: Timestamp) -> bool {
    matches!(
        next_step(state, now),
        Some(CertificateStep::PublishRoot | CertificateStep::UseRoot(_))
    )
}

/// What has changed for the clients of a restored or recovered cluster.
#[derive(Debug, Serialize)]
pub struct ClientTrust {
    /// Whether they need a new root certificate.
    pub root_replaced: bool,
    /// The imported certificates that are not served, because they have expired or are not yet valid.
    pub invalid_certificates: Vec<String>,
}

impl ClientTrust {
    pub(crate) fn new(state: &State, root_replaced: bool, now: Timestamp) -> Self {
        let invalid = state
            .certificates()
            .map(|(key, _)| key)
            .filter(|key| key.name.starts_with(EDGE_PREFIX) && !plan::is_valid_at(state, key, now));
        Self { root_replaced, invalid_certificates: invalid.map(|key| key.name.clone()).collect() }
    }

    /// Says what clients must trust. `roots` is the file with the root certificates.
    pub fn to_text(&self, roots: &Path) -> Text {
        let roots = roots.display();
        let root = if self.root_replaced {
            format!(
                "The cluster has a new root certificate, because its CA was not valid. Clients, load \
                 balancers and Prometheus must trust {roots}."
            )
        } else {
            format!("Clients can continue to trust {roots}.")
        };
        Text::line(root).then(Text::lines(self.invalid_certificates.iter().map(|name| {
            format!(
                "The imported certificate {name} has expired or is not yet valid. Until you import \
                 another one, its clients must trust {roots}."
            )
        })))
    }
}
