//! Renews the cluster's certificates, and takes the steps of a root's rotation, as [`crate::cluster_ca::plan`] says.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::cluster_ca::ROOT_CA;
use conclave_domain::model::command::Command;
use conclave_domain::types::time::Timestamp;

use crate::cluster::certificates::install;
use crate::cluster_ca::inventory::REPORT_TTL;
use crate::cluster_ca::issuer::ClusterIssuer;
use crate::cluster_ca::plan::{self, CertificateStep};
use crate::cluster_ca::retry::back_off;
use crate::running_node::member::Member;

pub(super) struct CertificateRenewal(pub(super) Arc<dyn Member>);

impl Job for CertificateRenewal {
    const SPEC: Spec = Spec::new(
        "certificate-renewal",
        Scope::Leader,
        "Run `conclave cluster cert list` to see how long the certificates remain valid.",
    )
    .every(Duration::from_millis(500))
    .retry(Duration::from_secs(2), Duration::from_secs(2));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let local = control.now();
        match self.due_step(control, local) {
            // Nothing is issued under an invalid CA, but only this node's clock may say that it is.
            None if control.state().read(|view| plan::has_invalid_signer(view.state, local)) => {}
            None => return Ok(Next::Idle),
            Some(CertificateStep::Retire(key)) => {
                control.commit(Command::RetireCertificate { key: key.clone() }).await?;
                tracing::info!(%key, "certificates.retired");
                return Ok(Next::Idle);
            }
            Some(_) => {}
        }
        // A jump of this node's clock may be all that has made the step due.
        let now = control.clock().confirm().await?;
        let Some(step) = self.due_step(control, now) else { return Ok(Next::Idle) };
        if let Err(failure) = self.issue(control, &step, now).await {
            if failure.exit != Exit::Unavailable {
                record_failure(control, &step, failure.message.clone(), now).await?;
            }
            return Err(failure);
        }
        tracing::info!(?step, "certificates.step");
        Ok(Next::Idle)
    }
}

impl CertificateRenewal {
    fn due_step(&self, control: &Control, now: Timestamp) -> Option<CertificateStep> {
        let (config, reports) =
            (self.0.config(), self.0.certificate_reports().snapshot(REPORT_TTL));
        let retention = control.clock().known_retention_time().unwrap_or_default();
        let state = control.state();
        state.read(|view| plan::next_step(view.state, &config.tls.names, &reports, now, retention))
    }

    async fn issue(
        &self,
        control: &Control,
        step: &CertificateStep,
        now: Timestamp,
    ) -> Result<(), Failure> {
        // Taken last, so that a step caused by a key rotation seals with the new key.
        let cipher = self.0.cipher();
        let cipher =
            cipher.ok_or_else(|| Failure::new(Exit::Unavailable, "this node is sealed"))?;
        let cluster_id = &self.0.identity().cluster_id;
        let certificates = control.state().read(|view| {
            ClusterIssuer { cluster_id, state: view.state, cipher: &cipher, now }
                .for_step(step, &self.0.config().tls.names)
        });
        let certificates = certificates.context(Exit::Failed, "issue")?;
        if certificates.is_empty() {
            Ok(())
        } else {
            install(control, &cipher, &certificates).await
        }
    }
}

/// Records in the state that a renewal has failed, and when it is tried again.
async fn record_failure(
    control: &Control,
    step: &CertificateStep,
    reason: String,
    now: Timestamp,
) -> Result<(), Failure> {
    let name = if let CertificateStep::Issue { name, .. } = step { name } else { ROOT_CA };
    let command = control.state().read(|view| {
        let (key, record) = view.state.newest_certificate(name)?;
        let status = back_off(&record.renewal, reason, now);
        Some(Command::MarkCertificate { key: key.clone(), status })
    });
    if let Some(command) = command {
        control.commit(command).await?;
    }
    Ok(())
}
