//! The operations on the cluster's own certificates.

use super::call::{Call, Outcome, Perform};
use std::time::Duration;

use conclave_api_core::wire::time::whole_seconds;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::cluster_ca::{
    BALANCER_PREFIX, CLUSTER_CA, CertificateKey, CertificateOrigin, ROOT_CA, RenewalStatus,
};
use conclave_domain::model::command::Command;
use conclave_domain::types::time::Timestamp;
use conclave_operations::results::{
    BalancerCertificate, ClusterCertificates, Done, Imported, Pem, Renewal,
};
use conclave_operations::{
    ActivateRoot, ExportRoots, ImportAuthority, ImportCertificate, IssueBalancerCertificate,
    ListCertificates, PrepareAuthority, PrivateText, RemoveCertificate, RemoveCertificateName,
    RenewCertificate, RequestAuthority,
};
use tokio::time::{Instant, sleep};

use super::change::{CHANGE_DEADLINE, CHANGE_POLL_INTERVAL, sealed_failure};
use crate::cluster::certificates::installation;
use crate::cluster_ca::issuer::{ClusterIssuer, NewCertificate, split_prepared};
use crate::cluster_ca::{import, inventory, plan};
use crate::running_node::{RunningNode, peer_client};

/// How long to wait for the leader's report of which member has loaded which certificate.
const REPORT_DEADLINE: Duration = Duration::from_secs(5);

impl Perform for ListCertificates {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        read_inventory(call.node, REPORT_DEADLINE).await
    }
}

impl Perform for ExportRoots {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let mut pem = call.node.core.state.read(|view| plan::roots_pem(view.state));
        if let Some((_, root)) = prepared_import(call.node)?
            && !pem.contains(&root)
        {
            pem.push_str(&root);
        }
        Ok(Pem { pem })
    }
}

/// The chain and the root of a CA whose import is prepared: PEM.
fn prepared_import(node: &RunningNode) -> Result<Option<(String, String)>, Failure> {
    let prepared =
        node.core.state.read(|view| plan::prepared_import(view.state).map(split_prepared));
    prepared.transpose().context(Exit::Fault, "cannot read the prepared CA")
}

/// Waits at most `timeout` for the leader to report which members have loaded them.
pub(super) async fn read_inventory(
    node: &RunningNode,
    timeout: Duration,
) -> Result<ClusterCertificates, Failure> {
    let reports = peer_client::certificate_reports(node, timeout).await;
    let (rows, clocks) = node.core.state.read(|view| {
        let rows = inventory::list_certificates(view.state, &reports, node.core.control.now());
        (rows, inventory::clock_offsets(view.state, &reports))
    });
    let certificates = rows.context(Exit::Fault, "cannot read the stored certificates")?;
    Ok(ClusterCertificates { certificates, clocks })
}

/// Asks the leader for a new generation of a certificate, and waits for it.
impl Perform for RenewCertificate {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let name = &*self.name;
        let newest = || {
            node.core
                .state
                .read(|view| view.state.newest_certificate(name).map(|(key, _)| key.clone()))
        };
        let key = newest()
            .ok_or_else(|| Failure::new(Exit::NotFound, format!("certificate {name} not found")))?;
        if name.starts_with(BALANCER_PREFIX) {
            let text = format!("to replace {name}, run `conclave cluster cert issue-balancer`");
            return Err(Failure::new(Exit::Refused, text));
        }
        let is_outside = node.core.state.read(|view| {
            let record = view.state.certificate_by_key(&key);
            record.is_some_and(|record| record.certificate.origin == CertificateOrigin::Imported)
        });
        // Renewing an external root replaces it by one of the cluster's own.
        if is_outside && name != ROOT_CA {
            let text = format!(
                "{name} was issued by an external CA and cannot be renewed; import a new one \
            with `conclave cluster cert import`"
            );
            return Err(Failure::new(Exit::Refused, text));
        }
        let prepared = || {
            node.core
                .state
                .read(|view| plan::prepared_root(view.state).filter(|_| name == ROOT_CA).cloned())
        };
        let revision = match prepared() {
            Some(root) => root.generation,
            None => reissue(call, &key).await?,
        };
        Ok(Renewal { revision, prepared: prepared().is_some() })
    }
}

/// Marks a certificate for renewal, and returns the generation that the leader has issued.
async fn reissue(call: &mut Call<'_>, key: &CertificateKey) -> Result<u32, Failure> {
    let (node, name) = (call.node, &key.name);
    // The leader would wait for this without telling the operator why.
    node.core.control.clock().confirm().await?;
    let command = Command::MarkCertificate { key: key.clone(), status: RenewalStatus::Issuing };
    call.commit(command).await?;
    let deadline = Instant::now() + CHANGE_DEADLINE;
    loop {
        let (now, failed) = node
            .core
            .state
            .read(|view| {
                let (now, record) = view.state.newest_certificate(name)?;
                let failed = match &record.renewal {
                    RenewalStatus::Failed { reason, .. } => Some(reason.clone()),
                    RenewalStatus::Ready | RenewalStatus::Issuing => None,
                };
                Some((now.generation, failed))
            })
            .unwrap_or((0, None));
        if now > key.generation {
            return Ok(now);
        }
        if let Some(reason) = failed {
            return Err(Failure::new(Exit::Failed, format!("{name} was not issued: {reason}")));
        }
        if Instant::now() >= deadline {
            let text = format!(
                "the leader has not issued {name} yet, and may wait up to five minutes for members \
                that are down; check later with \
                `conclave cluster cert list`"
            );
            return Err(Failure::new(Exit::Unavailable, text));
        }
        sleep(CHANGE_POLL_INTERVAL).await;
    }
}

/// Commits the certificates that `issue` creates, and returns the keys. It is called again if the leader has renewed or
/// retired one of these names in the meantime.
async fn install(
    call: &mut Call<'_>,
    now: Timestamp,
    mut issue: impl FnMut(&mut Call<'_>, &ClusterIssuer<'_>) -> Result<Vec<NewCertificate>, Failure>,
) -> Result<Vec<CertificateKey>, Failure> {
    let node = call.node;
    let cipher = node.core.keys.cipher().ok_or_else(sealed_failure)?;
    let (cluster_id, deadline) = (&node.identity.cluster_id, Instant::now() + CHANGE_DEADLINE);
    loop {
        let issued = node.core.state.read(|view| {
            issue(call, &ClusterIssuer { cluster_id, state: view.state, cipher: &cipher, now })
        })?;
        let keys: Vec<_> = issued.iter().map(|one| one.key().clone()).collect();
        let Err(failure) = call.commit(installation(&cipher, &issued)?).await else {
            return Ok(keys);
        };
        let is_outdated = |key: &CertificateKey| {
            let newest = node.core.state.read(|view| {
                view.state.newest_certificate(&key.name).map_or(0, |(key, _)| key.generation)
            });
            key.generation != newest + 1
        };
        if failure.exit != Exit::Refused
            || Instant::now() >= deadline
            || node.core.raft.read_barrier().await.is_err()
            || !keys.iter().any(is_outdated)
        {
            return Err(failure);
        }
    }
}

fn first_key(keys: Vec<CertificateKey>) -> Result<CertificateKey, Failure> {
    keys.into_iter().next().ok_or_else(|| Failure::new(Exit::Failed, "no certificate was created"))
}

impl Perform for ImportCertificate {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let Self { name, chain_pem, key_pem, roots_pem } = &self;
        let (mut names, mut root) = Default::default();
        let keys = install(call, call.node.core.control.now(), |_, issuer| {
            let imported = import::check(chain_pem, key_pem.expose(), roots_pem, issuer.now)
                .context(Exit::Refused, "certificate")?;
            (names, root) = (imported.names.clone(), imported.root.clone());
            Ok(vec![issuer.imported(name, imported).context(Exit::Refused, "certificate")?])
        });
        let CertificateKey { name, generation } = first_key(keys.await?)?;
        Ok(Imported { name, revision: generation, names, root })
    }
}

impl Perform for IssueBalancerCertificate {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let now = call.node.core.control.clock().confirm().await?;
        let mut result = None;
        install(call, now, |call, issuer| {
            let (certificate, key_pem) = issuer
                .for_balancer(&self.group, self.days)
                .context(Exit::Refused, "cannot issue the certificate")?;
            let names = certificate.names().to_vec();
            let not_after = whole_seconds(certificate.validity().not_after);
            if result.is_none() {
                call.note("names", names.join(" "));
                call.note("not-after", not_after.clone());
            }
            let pem = [certificate.issued().certificate_pem.as_str(), &key_pem].concat();
            result = Some(BalancerCertificate { pem: PrivateText::new(pem), names, not_after });
            Ok(vec![certificate])
        })
        .await?;
        result.ok_or_else(|| Failure::new(Exit::Failed, "no certificate was created"))
    }
}

impl Perform for RequestAuthority {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let mut pem = String::new();
        install(call, call.node.core.control.now(), |_, issuer| {
            let request = issuer.request().context(Exit::Failed, "request")?;
            pem.clone_from(&request.issued().certificate_pem);
            Ok(vec![request])
        })
        .await?;
        Ok(Pem { pem })
    }
}

impl Perform for ImportAuthority {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let keys = install(call, call.node.core.control.now(), |call, issuer| {
            let certificates = issuer
                .import_signed_authority(&self.chain_pem, &self.roots_pem)
                .context(Exit::Refused, "certificate")?;
            // Nodes accept each other by this root, so its owner could pose as a voter.
            if call.remote().is_some() && certificates.iter().any(|one| one.key().name == ROOT_CA) {
                let text = "the certificate has a root that the cluster does not trust yet, which cannot be added over HTTPS; run the command on a voter with --config";
                return Err(Failure::new(Exit::Forbidden, text));
            }
            Ok(certificates)
        });
        let key = first_key(keys.await?)?;
        let root =
            if key.name == ROOT_CA { key.to_string() } else { "the current root".to_owned() };
        let revision = key.generation;
        Ok(Imported { name: CLUSTER_CA.to_owned(), revision, names: Vec::new(), root })
    }
}

impl Perform for PrepareAuthority {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        install(call, call.node.core.control.now(), |_, issuer| {
            let prepared = issuer.prepare_signed_authority(&self.chain_pem, &self.roots_pem);
            Ok(vec![prepared.context(Exit::Refused, "certificate")?])
        })
        .await?;
        Ok(Done {})
    }
}

impl Perform for RemoveCertificate {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let Self { name, generation } = self;
        let found = node.core.state.read(|view| {
            let newest = view.state.newest_certificate(&name).map(|(key, _)| key.generation);
            let key = CertificateKey { generation: generation.or(newest)?, name: name.clone() };
            view.state.certificate_by_key(&key).map(|_| key)
        });
        let key = found
            .ok_or_else(|| Failure::new(Exit::NotFound, format!("certificate {name} not found")))?;
        call.note("generation", key.generation.to_string());
        call.commit(Command::RetireCertificate { key }).await?;
        Ok(Done {})
    }
}

/// Issues a node certificate again without one of its names.
impl Perform for RemoveCertificateName {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let now = call.node.core.control.clock().confirm().await?;
        let keys = install(call, now, |call, issuer| {
            let configured = &call.node.config().tls.names;
            let issued = issuer.without_name(&self.certificate, &self.name, configured);
            Ok(vec![issued.context(Exit::Refused, "cannot remove the name")?])
        });
        Ok(Renewal { revision: first_key(keys.await?)?.generation, prepared: false })
    }
}

/// Lets the prepared root sign. If the cluster cannot issue certificates, no client depends on the old root any more,
/// so a new one need not have been prepared. A repeated call waits for the activation that is in progress.
impl Perform for ActivateRoot {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let state = &node.core.state;
        let now = node.core.control.clock().confirm().await?;
        if let Some((chain_pem, root_pem)) = prepared_import(node)? {
            let revision = activate_import(call, &chain_pem, &root_pem, now).await?;
            return Ok(Renewal { revision, prepared: false });
        }
        let newest = |name: &str| {
            let key =
                state.read(|view| view.state.newest_certificate(name).map(|(key, _)| key.clone()));
            key.ok_or_else(|| Failure::new(Exit::NotFound, format!("certificate {name} not found")))
        };
        let root = newest(ROOT_CA)?;
        let is_prepared = || state.read(|view| plan::prepared_root(view.state).is_some());
        let (is_down, has_unused_root) = state.read(|view| {
            (plan::needs_new_root(view.state, now), plan::unused_root(view.state, now).is_some())
        });
        if !is_down && !has_unused_root && !is_prepared() {
            let text = "no root is prepared; run `conclave cluster cert rotate-ca` first";
            return Err(Failure::new(Exit::Refused, text));
        }
        if is_down && !has_unused_root {
            reissue(call, &root).await?;
        }
        if is_prepared() {
            reissue(call, &newest(CLUSTER_CA)?).await?;
        }
        let root = newest(ROOT_CA)?;
        wait_until_active(node, &root).await?;
        Ok(Renewal { revision: root.generation, prepared: false })
    }
}

/// Waits until the cluster's CA is one that this root has signed.
async fn wait_until_active(node: &RunningNode, root: &CertificateKey) -> Result<(), Failure> {
    let deadline = Instant::now() + CHANGE_DEADLINE;
    while !node.core.state.read(|view| plan::active_root(view.state) == Some(root)) {
        if Instant::now() >= deadline {
            let text = format!(
                "the cluster does not use {root} yet, and may be waiting for members that are down; \
                start them, and check the progress with `conclave cluster cert list`"
            );
            return Err(Failure::new(Exit::Unavailable, text));
        }
        sleep(CHANGE_POLL_INTERVAL).await;
    }
    Ok(())
}

/// Returns the generation of the root. This works over HTTPS, because the root was prepared on a voter.
async fn activate_import(
    call: &mut Call<'_>,
    chain_pem: &str,
    root_pem: &str,
    now: Timestamp,
) -> Result<u32, Failure> {
    let node = call.node;
    let remove = format!("`conclave cluster cert remove {}`", plan::PREPARED_CA);
    if node.core.state.read(|view| plan::prepared_root(view.state).is_some()) {
        let text = format!(
            "both a generated root and an imported CA are prepared; to use the generated root, run \
             {remove} first, and to use the imported CA, import it without --prepare"
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    let keys = install(call, now, |_, issuer| {
        let what = format!("cannot activate the prepared CA (discard it with {remove})");
        issuer.import_signed_authority(chain_pem, root_pem).context(Exit::Refused, what)
    });
    if let Some(root) = keys.await?.iter().find(|key| key.name == ROOT_CA) {
        wait_until_active(node, root).await?;
        return Ok(root.generation);
    }
    let root = node.core.state.read(|view| plan::active_root(view.state).cloned());
    Ok(root.map_or(0, |key| key.generation))
}
