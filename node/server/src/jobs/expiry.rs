//! Finds what will expire and what Conclave cannot renew, so that the operator hears of it weeks ahead. The cluster's own
//! imported certificates have their state in [`crate::cluster_ca::inventory`].

use std::sync::Arc;
use std::time::Duration;

use conclave_common::clock::format_time;
use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::types::id::{ResourceId, ResourceKind};
use conclave_domain::types::time::Timestamp;
use conclave_pki::CaService;
use conclave_storage::View;
use conclave_storage::seal::Cipher;
use conclave_x509::file;
use metrics::gauge;

use crate::admin::protocol::Expiring;
use crate::config::AuditOutput;
use crate::process::metrics::MANUAL_RENEWAL;
use crate::running_node::RunningNode;

const NOTICE: Duration = Duration::from_hours(30 * 24);
const INTERVAL: Duration = Duration::from_secs(10);

/// The values of [`Expiring::kind`].
const SERVICE_CA: &str = "service-ca";
const TRUSTED_CA: &str = "trusted-ca";
const AUDIT_OUTPUT: &str = "audit-output";

/// A kind, a name and an expiry.
type Item = (&'static str, String, Timestamp);

pub(super) struct Expiry {
    node: Arc<RunningNode>,
    cas: Arc<CaService>,
}

impl Expiry {
    pub(super) fn new(node: Arc<RunningNode>, cas: Arc<CaService>) -> Self {
        Self { node, cas }
    }
}

impl Job for Expiry {
    const SPEC: Spec =
        Spec::new("expiry", Scope::Member, "Check the member's log.").every(INTERVAL);

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (node, cas) = (self.node.clone(), self.cas.clone());
        let items = control.blocking(move || Ok(find(&node, &cas))).await?;
        let now = control.now();
        for kind in [SERVICE_CA, TRUSTED_CA, AUDIT_OUTPUT] {
            let first = items.iter().filter(|item| item.0 == kind).map(|item| item.2).min();
            let seconds_left =
                |at: Timestamp| at.since(now).as_secs_f64() - now.since(at).as_secs_f64();
            gauge!(MANUAL_RENEWAL, "kind" => kind).set(first.map_or(f64::INFINITY, seconds_left));
        }
        let soon = items.into_iter().filter(|(.., at)| at.since(now) < NOTICE);
        let expiring = soon.map(|(kind, name, at)| Expiring {
            kind: kind.to_owned(),
            name,
            expires_at: format_time(at),
        });
        self.node.expiring.store(Arc::new(expiring.collect()));
        Ok(Next::Idle)
    }
}

/// What cannot be read is left out, because its users report that.
fn find(node: &RunningNode, cas: &CaService) -> Vec<Item> {
    let external = conclave_pki::expiry::external_cas(node, cas).into_iter();
    let mut items: Vec<Item> = external
        .map(|(ca, at)| (SERVICE_CA, format!("{}:ca:{}", ca.account, ca.name), at))
        .collect();
    if let Some(cipher) = node.core.keys.cipher() {
        node.core.state.read(|view| {
            let expiry = |id: ResourceId| {
                Some((TRUSTED_CA, id.to_string(), trusted_until(view, &cipher, &id)?))
            };
            items.extend(trust_variables(view).filter_map(expiry));
        });
    }
    for output in &node.config().audit_outputs {
        let AuditOutput::Syslog(syslog) = output else { continue };
        let read = |path| file::certificates(&std::fs::read(path).ok()?).ok();
        let own = read(&syslog.certificate_file).and_then(|chain| Some(chain.first()?.not_after));
        let trusted = read(&syslog.ca_file).and_then(|all| all.iter().map(|ca| ca.not_after).max());
        for (path, at) in [(&syslog.certificate_file, own), (&syslog.ca_file, trusted)] {
            items.extend(at.map(|at| (AUDIT_OUTPUT, path.display().to_string(), at)));
        }
    }
    items
}

/// The variables with the CA certificates of authenticators, LDAP Sync, issuers and rotated databases.
fn trust_variables<'a>(view: &'a View<'_>) -> impl Iterator<Item = ResourceId> + 'a {
    let accounts = view.state.accounts();
    let settings = accounts.flat_map(|(name, _)| view.state.resources_with_prefix(name, "conjur/"));
    let settings = settings.map(|(id, _)| id).filter(|id| {
        let name = id.identifier().rsplit('/').next();
        id.kind() == ResourceKind::Variable && matches!(name, Some("ca-cert" | "tls-ca-cert"))
    });
    let rotated = view.state.resources_with_rotator();
    settings.cloned().chain(rotated.filter_map(|id| super::rotation::sibling(id, "ca-cert").ok()))
}

/// A bundle keeps old certificates during a change of CA, so it lasts as long as its last one.
fn trusted_until(view: &View<'_>, cipher: &Cipher, id: &ResourceId) -> Option<Timestamp> {
    let value = cipher.open(id, &view.current_value(id).ok()??).ok()?;
    file::certificates(value.expose_secret()).ok()?.iter().map(|ca| ca.not_after).max()
}
