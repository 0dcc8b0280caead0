//! How the commands that only read reach a node: by its admin socket if there is a configuration, otherwise by
//! HTTPS. Both return the same types, so a command does not know which one it uses.

use std::path::PathBuf;
use std::time::Duration;

use conclave_api_core::audit::filter::{AuditFilter, ChainPage, HistoryFilter};
use conclave_client::reports::{AUDIT, CLUSTER, Reports};
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use conclave_server::admin::client;
use conclave_server::admin::cluster_history::ClusterHistory;
use conclave_server::admin::protocol::{
    AdminStatus, CertificateInfo, ClockOffset, ClusterCertificates, HistoryPage, Request, Response,
};

use super::config_arg::ConfigArg;

pub(super) const CLUSTER_HELP: &str = "\
With --config or CONCLAVE_CONFIG, this command uses the node's admin socket. Otherwise, it uses HTTPS with
your saved login and requires the read privilege on webservice:conjur/cluster.";

pub(super) const AUDIT_HELP: &str = "\
With --config or CONCLAVE_CONFIG, this command uses the node's admin socket and shows all records.
Otherwise, it uses HTTPS with your saved login, requires the read privilege on webservice:conjur/audit,
and shows only the records of your account.";

/// The shortest time between two checks for new audit records.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(500);

pub(super) enum Connection {
    /// The data directory of the node.
    Socket(PathBuf),
    Https(Box<Reports>),
}

impl Connection {
    pub(super) async fn open(config: &ConfigArg) -> Result<Self, Failure> {
        if config.path().is_some() {
            return Ok(Self::Socket(config.load()?.node.data));
        }
        let reports = Reports::open().await.map_err(|failure| {
            let hint = "To use a node's admin socket instead of HTTPS, pass --config FILE or set \
                        CONCLAVE_CONFIG.";
            Failure::with_text(failure.exit, &Text::document(&failure.message).then(hint))
        })?;
        Ok(Self::Https(Box::new(reports)))
    }

    pub(super) async fn status(&mut self) -> Result<AdminStatus, Failure> {
        match self {
            Self::Socket(data) => client::status(data).await,
            Self::Https(reports) => reports.get(CLUSTER, "/cluster/status", &()).await,
        }
    }

    pub(super) async fn cluster_history(&mut self) -> Result<ClusterHistory, Failure> {
        match self {
            Self::Socket(data) => {
                let response = client::send(data, &Request::ClusterHistory).await?;
                let Response::ClusterHistory(history) = response else {
                    return Err(response.into_failure());
                };
                Ok(history)
            }
            Self::Https(reports) => reports.get(CLUSTER, "/cluster/history", &()).await,
        }
    }

    pub(super) async fn certificates(
        &mut self,
    ) -> Result<(Vec<CertificateInfo>, Vec<ClockOffset>), Failure> {
        match self {
            Self::Socket(data) => {
                let response = client::send(data, &Request::Certificates).await?;
                let Response::Certificates { rows, clocks } = response else {
                    return Err(response.into_failure());
                };
                Ok((rows, clocks))
            }
            Self::Https(reports) => {
                let ClusterCertificates { certificates, clocks } =
                    reports.get(CLUSTER, "/cluster/certificates", &()).await?;
                Ok((certificates, clocks))
            }
        }
    }

    pub(super) async fn history(&mut self, filter: &HistoryFilter) -> Result<HistoryPage, Failure> {
        match self {
            Self::Socket(data) => client::history(data, filter).await,
            Self::Https(reports) => reports.get(AUDIT, "/history", filter).await,
        }
    }

    pub(super) async fn audit(&mut self, filter: &AuditFilter) -> Result<ChainPage, Failure> {
        match self {
            Self::Socket(data) => {
                let response =
                    client::send(data, &Request::SearchAudit(Box::new(filter.clone()))).await?;
                let Response::AuditRecords(page) = response else {
                    return Err(response.into_failure());
                };
                Ok(page)
            }
            Self::Https(reports) => reports.get(AUDIT, "/audit/records", filter).await,
        }
    }

    /// Returns when there may be new audit records.
    pub(super) async fn wait_for_audit_records(&mut self) -> Result<(), Failure> {
        loop {
            tokio::time::sleep(FOLLOW_INTERVAL).await;
            let Self::Https(reports) = self else { return Ok(()) };
            if reports.wait_for_audit_records().await? {
                return Ok(());
            }
        }
    }
}
