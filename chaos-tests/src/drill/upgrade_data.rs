//! The data that must survive an upgrade: policy, API keys, access tokens, secret versions and the audit chain.

use bytes::Bytes;
use conclave_domain::model::audit::AuditRecord;
use conclave_operations::ReadAudit;
use conclave_server::admin::client::send;
use conclave_server::audit::page::AuditPage;
use futures::future::{join_all, try_join_all};
use http::{Method, StatusCode};

use super::report::DrillReport;
use super::steps::RECOVERY_TIMEOUT;
use crate::checker::Violation;
use crate::node_client::{ApiResponse, Asked, Identity, NodeClient, result_summary};
use crate::process::cluster::{ACCOUNT, Cluster, run_conclave};
use crate::process::command::HarnessError;
use crate::process::node::{NodeSpec, Program};
use crate::process::poll::poll_until;

const BRANCH_PREFIX: &str = "stored-";
const VERSIONS: [u32; 2] = [1, 2];

/// Everything that was written so far.
#[derive(Default)]
pub(super) struct StoredData(Vec<Branch>);

/// A policy branch whose host may read one of its two secrets.
struct Branch {
    id: String,
    /// Keeps the access token from the node that the branch was written through.
    host: Identity,
}

impl StoredData {
    pub(super) async fn add_through_each_voter(
        &mut self,
        cluster: &Cluster,
    ) -> Result<(), HarnessError> {
        let round = self.0.len();
        let write = async |position: usize| {
            let name = &cluster.nodes[position].spec.name;
            let id = format!("{BRANCH_PREFIX}{round}-through-{name}");
            let client = cluster.client(position)?;
            let branch = Branch::write(id, &cluster.admin, &client).await;
            branch.map_err(|error| HarnessError(format!("write to {name}: {error}")))
        };
        self.0.extend(try_join_all(cluster.voters().into_iter().map(write)).await?);
        Ok(())
    }

    /// Reads everything from every node.
    pub(super) async fn check(
        &self,
        cluster: &Cluster,
        report: &mut DrillReport,
    ) -> Result<(), HarnessError> {
        for (position, node) in cluster.nodes.iter().enumerate() {
            let client = cluster.client(position)?;
            let checks = self.0.iter().map(|branch| branch.check(&cluster.admin, &client));
            for (branch, result) in self.0.iter().zip(join_all(checks).await) {
                report.add_violations(result.err().map(|error| Violation {
                    invariant: "data survives an upgrade",
                    detail: format!("{} on {}: {error}", branch.id, node.spec.name),
                }));
            }
        }
        Ok(())
    }
}

impl Branch {
    async fn write(
        id: String,
        admin: &Identity,
        client: &NodeClient,
    ) -> Result<Self, HarnessError> {
        let policy = format!(
            "- !policy
  id: {id}
  body:
  - !host app
  - !group readers
  - !variable {{id: shared, annotations: {{purpose: purpose of {id}}}}}
  - !variable private
  - !grant {{role: !group readers, member: !host app}}
  - !permit {{role: !group readers, privileges: [read, execute], resource: !variable shared}}
"
        );
        expect(client, admin.policy_request(policy), StatusCode::CREATED).await?;
        for secret in ["shared", "private"] {
            for version in VERSIONS {
                let write = admin.write_request(&format!("{id}/{secret}"), value(&id, version));
                let write = write.with_idempotency_key(format!("{id}-{secret}-{version}"));
                expect(client, write, StatusCode::CREATED).await?;
            }
        }
        let path = format!("/authn/{ACCOUNT}/api_key?role=host:{id}%2Fapp");
        let rotation = Asked::new(Method::PUT, path, Bytes::new());
        let rotation = admin.authorize(rotation).with_idempotency_key(format!("{id}-api-key"));
        let api_key = expect(client, rotation, StatusCode::OK).await?.text();
        let host = Identity::new(ACCOUNT, &format!("host/{id}/app"), &api_key);
        host.store_token(&expect(client, host.login_request(), StatusCode::OK).await?);
        Ok(Self { id, host })
    }

    async fn check(&self, admin: &Identity, client: &NodeClient) -> Result<(), HarnessError> {
        let Self { id, host } = self;
        // The key was written last, so a follower that accepts it has the whole branch.
        expect(client, host.login_request(), StatusCode::OK).await?;
        let (shared, private) = (format!("{id}/shared"), format!("{id}/private"));
        for version in VERSIONS {
            for (reader, secret) in [(host, &shared), (admin, &private)] {
                let read = reader.read_request(secret, Some(version));
                let found = expect(client, read, StatusCode::OK).await?.text();
                if found != value(id, version) {
                    return Err(HarnessError(format!(
                        "version {version} of {secret} is {found:?}"
                    )));
                }
            }
        }
        expect(client, host.read_request(&private, None), StatusCode::NOT_FOUND).await?;
        let path = format!("/resources/{ACCOUNT}/variable/{id}%2Fshared");
        let show = host.authorize(Asked::new(Method::GET, path, Bytes::new()));
        let resource = expect(client, show, StatusCode::OK).await?.text();
        if !resource.contains(&format!("purpose of {id}")) {
            return Err(HarnessError(format!("the annotation is missing: {resource}")));
        }
        Ok(())
    }
}

fn value(branch: &str, version: u32) -> String {
    format!("version {version} in {branch}")
}

/// Retries, because there may be no leader for a moment, and a follower may lag behind. A success that was not expected
/// is final.
async fn expect(
    client: &NodeClient,
    request: Asked,
    status: StatusCode,
) -> Result<ApiResponse, HarnessError> {
    poll_until(RECOVERY_TIMEOUT, async || {
        let result = client.request(request.clone()).await;
        let error = HarnessError(format!("expected {status}, got {}", result_summary(&result)));
        match result {
            Ok(response) if response.status == status => Ok(Ok(response)),
            Ok(response) if response.status.is_success() => Ok(Err(error)),
            Ok(_) | Err(_) => Err(error),
        }
    })
    .await?
}

/// Reads a node's audit chain once it has a record of the stored data.
pub(super) async fn wait_for_audit_chain(
    node: &NodeSpec,
) -> Result<Vec<(u64, AuditRecord)>, HarnessError> {
    poll_until(RECOVERY_TIMEOUT, async || {
        let chain = read_audit_chain(node).await?;
        let has_record = chain.iter().any(|(_, record)| record.text.contains(BRANCH_PREFIX));
        let missing = || HarnessError::new("the audit chain has no record of the stored data");
        has_record.then_some(chain).ok_or_else(missing)
    })
    .await
}

async fn read_audit_chain(node: &NodeSpec) -> Result<Vec<(u64, AuditRecord)>, HarnessError> {
    let mut records: Vec<(u64, AuditRecord)> = Vec::new();
    loop {
        let from = records.last().map_or(1, |(number, _)| number + 1);
        let page =
            AuditPage::try_from(send(&node.data(), &ReadAudit { from, first: None }).await?)?;
        if page.records.is_empty() {
            return Ok(records);
        }
        records.extend(page.records);
    }
}

/// Every node's chain must begin with the one that the old version had, and pass `audit verify`.
pub(super) async fn check_audit_chain(
    cluster: &Cluster,
    old_chain: &[(u64, AuditRecord)],
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    for node in &cluster.nodes {
        let mut problems = Vec::new();
        if !read_audit_chain(&node.spec).await?.starts_with(old_chain) {
            problems.push(format!("its first {} records have changed", old_chain.len()));
        }
        let config = node.spec.config();
        let verify = ["audit", "verify", "--config", &config.to_string_lossy()];
        let verified = run_conclave(&node.spec, &Program::this()?, &verify).await;
        problems.extend(verified.err().map(|error| error.0));
        report.add_violations(problems.into_iter().map(|problem| Violation {
            invariant: "I5 the chain is whole",
            detail: format!("{}: {problem}", node.spec.name),
        }));
    }
    Ok(())
}
