//! The gauges of one issuer. They return to 0 when it is deleted or the leader changes.

use conclave_domain::model::lease::Phase;
use conclave_domain::model::records::IssuerKey;
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;
use metrics::{Gauge, gauge};

use crate::process::metrics::{
    ISSUER_FAILING, ISSUER_LEFTOVER_USERS, LEASE_REVOCATION_AGE, LEASES,
};
use crate::running_node::issuers::{Findings, oldest_revoking_seconds, saturate};

const PHASES: [Phase; 3] = [Phase::Creating, Phase::Active, Phase::Revoking];

pub(super) struct Gauges {
    key: IssuerKey,
    leases: [Gauge; PHASES.len()],
    revocation_age: Gauge,
    leftovers: Gauge,
    failing: Gauge,
}

impl Gauges {
    pub(super) fn new(key: IssuerKey) -> Self {
        let labels = [("account", key.account.to_string()), ("issuer", key.issuer.clone())];
        Self {
            key,
            leases: PHASES.map(|phase| {
                let labels = [&labels[..], &[("state", phase.as_str().to_owned())]].concat();
                gauge!(LEASES, &labels)
            }),
            revocation_age: gauge!(LEASE_REVOCATION_AGE, &labels),
            leftovers: gauge!(ISSUER_LEFTOVER_USERS, &labels),
            failing: gauge!(ISSUER_FAILING, &labels),
        }
    }

    pub(super) fn publish(&self, state: &State, findings: &Findings, now: Timestamp) {
        for (gauge, phase) in self.leases.iter().zip(PHASES) {
            gauge.set(saturate(state.leases().count_of_issuer(&self.key, phase)));
        }
        self.revocation_age.set(oldest_revoking_seconds(state, &self.key, now).unwrap_or(0));
        self.leftovers.set(saturate(findings.leftovers.len()));
        self.failing.set(u8::from(findings.is_failing));
    }
}

impl Drop for Gauges {
    fn drop(&mut self) {
        for gauge in
            self.leases.iter().chain([&self.revocation_age, &self.leftovers, &self.failing])
        {
            gauge.set(0);
        }
    }
}
