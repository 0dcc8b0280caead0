//! This process, as the host of the control plane.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::{Record, Spool};
use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::Host;
use conclave_domain::types::time::{Clock, Timestamp};
use futures::future::BoxFuture;
use tokio::time::Instant;

use crate::cluster_ca::inventory::CertificateReports;

pub(crate) struct ProcessHost {
    started: Instant,
    /// Commands that run a node only to create or restore it have none.
    spool: Option<Arc<Spool>>,
    reports: Arc<CertificateReports>,
}

impl ProcessHost {
    pub(crate) fn new(spool: Option<Arc<Spool>>, reports: Arc<CertificateReports>) -> Self {
        Self { started: Instant::now(), spool, reports }
    }
}

impl Host for ProcessHost {
    fn wall_clock(&self) -> Timestamp {
        SystemClock.now()
    }

    fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    fn reported_clock(&self, member: u64) -> Option<Timestamp> {
        self.reports.clock_of(member)
    }

    fn random(&self) -> Result<[u8; 16], Failure> {
        let mut bytes = [0; 16];
        aws_lc_rs::rand::fill(&mut bytes).context(Exit::Fault, "randomness")?;
        Ok(bytes)
    }

    fn process_id(&self) -> u32 {
        std::process::id()
    }

    fn spool<'a>(&'a self, records: &'a [Record]) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let spool = self.spool.as_ref();
            let spool =
                spool.ok_or_else(|| Failure::new(Exit::Fault, "there is no audit spool"))?;
            spool.append(records).await.map(drop).context(Exit::Failed, "audit spool")
        })
    }
}
