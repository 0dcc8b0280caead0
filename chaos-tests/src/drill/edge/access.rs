//! What the edge refuses, how it loses access, and what the audit chain says about it.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use http::{Method, StatusCode};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::check::ensure;
use super::clients::Answered;
use super::fixture::{
    APPROLE_HOST, COUNTER, EDGE, IDLE_HOST, KEY_HOST, OUTSIDE, PAIR, ROTATED, RUN_HOST, SPLIT,
    kv_read, role_id,
};
use super::{EDGE_KILLS_PER_TRIAL, Scene};
use crate::drill::audit::read_chain;
use crate::drill::results::AuditResult;
use crate::drill::steps::write_secret;
use crate::node_client::{Asked, Identity, NodeClient, result_summary};
use crate::process::cluster::{ACCOUNT, HEALTH_TIMEOUT, run_conclave};
use crate::process::command::HarnessError;
use crate::process::edge_relay::LinkState;
use crate::process::node::Program;
use crate::process::poll::poll_until;

const REVOCATIONS_ARRIVE: &str = "edge: revocations arrive";

impl Scene<'_> {
    /// A client would take a 404 for a deletion.
    pub(super) async fn check_boundary(&mut self) -> Result<(), HarnessError> {
        let (edge, voter) = (Arc::clone(&self.edge.client), self.cluster.client(0)?);
        let (host, token) = self.log_in(&voter).await?;
        for request in reads_outside(&host, &token) {
            voter.succeed(request).await?;
        }
        let (host, token) = self.log_in(&edge).await?;
        let missing =
            [host.read_request("shop/missing/key", None), kv_read(&token, "shop/missing")];
        for request in reads_outside(&host, &token).into_iter().chain(missing) {
            let result = expect_status(&edge, request, &[StatusCode::FORBIDDEN]).await;
            self.require("edge: 403 outside its part", result);
        }
        Ok(())
    }

    pub(super) async fn check_tokens(&mut self) -> Result<(), HarnessError> {
        let edge = Arc::clone(&self.edge.client);
        for target in self.cluster.targets()? {
            for (issuer, other) in [(&edge, &target.client), (&target.client, &edge)] {
                let (host, token) = self.log_in(issuer).await?;
                let lookup = Asked::new(Method::GET, "/v1/auth/token/lookup-self".to_owned(), "");
                for (request, refusal) in [
                    (host.read_request(COUNTER, None), StatusCode::UNAUTHORIZED),
                    (kv_read(&token, PAIR), StatusCode::FORBIDDEN),
                    (lookup.with_header("x-vault-token", &token), StatusCode::FORBIDDEN),
                ] {
                    issuer.succeed(request.clone()).await?;
                    let result = expect_status(other, request, &[refusal]).await;
                    self.require("edge: it shares no tokens with members", result);
                }
            }
        }
        Ok(())
    }

    /// The edge loses two secrets while it is cut off. Then a host loses its access.
    pub(super) async fn check_withdrawal(&mut self) -> Result<(), HarnessError> {
        let (edge, fixture) = (Arc::clone(&self.edge.client), self.fixture);
        let (host, _) = self.log_in(&edge).await?;
        edge.succeed(host.read_request(ROTATED, None)).await?;
        ensure(self.is_on_disk(&fixture.withdrawn_key)?, "the search finds no name on the disk")?;
        self.relay.set(LinkState::Down);
        for id in [ROTATED.to_owned(), format!("shop/withdrawn/{}", fixture.withdrawn_key)] {
            let permit =
                format!("role: !host {EDGE}, privilege: execute, resource: !variable {id}");
            self.revoke(&format!("- !deny {{{permit}}}")).await?;
        }
        write_secret(self.cluster, ROTATED, "after").await?;
        self.relay.set(LinkState::Up);
        let read = host.read_request(ROTATED, None);
        let result = wait_for_status(&edge, read, &[StatusCode::FORBIDDEN]).await;
        self.require(REVOCATIONS_ARRIVE, result);
        let result = self.wait_until_deleted(&fixture.withdrawn_key).await;
        self.require("edge: it deletes what is withdrawn", result);

        let read = host.read_request(COUNTER, None);
        edge.succeed(read.clone()).await?;
        let group = &fixture.group;
        self.revoke(&format!("- !revoke {{role: !group {group}, member: !host apps/key}}")).await?;
        // Within the part, the edge hides a secret as a voter does.
        let refusals = [StatusCode::FORBIDDEN, StatusCode::NOT_FOUND];
        let result = wait_for_status(&edge, read, &refusals).await;
        self.require(REVOCATIONS_ARRIVE, result);
        Ok(())
    }

    pub(super) async fn check_audit(&mut self, answered: &Answered) -> Result<(), HarnessError> {
        let (data, deadline) = (self.cluster.nodes[0].spec.data(), Instant::now() + HEALTH_TIMEOUT);
        let (edge, run_host) = (role_id(&format!("host/{EDGE}")), role_id(RUN_HOST));
        let (chain, missing, runs) = loop {
            let chain = read_chain(&data).await?;
            let reported =
                || chain.iter().filter(|record| record["subject"]["reported_by"] == edge);
            let ids: BTreeSet<_> =
                reported().filter_map(|one| one["request_id"].as_str()).collect();
            let missing =
                answered.request_ids.iter().filter(|id| !ids.contains(id.as_str())).count();
            let runs = reported().filter(|one| one["user"] == run_host && one["msgid"] == "fetch");
            let runs: BTreeSet<_> = runs.filter_map(|one| one["request_id"].as_str()).collect();
            let runs = runs.len() as u64;
            if missing == 0 && runs >= answered.runs || Instant::now() > deadline {
                break (chain, missing, runs);
            }
            sleep(self.cluster.poll_interval).await;
        };
        let (total, repeated) = (answered.request_ids.len(), repeated_records(&chain));
        for (holds, problem) in [
            (missing == 0, format!("{missing} of {total} requests have no record from the edge")),
            (runs >= answered.runs, format!("{runs} of {} runs have a record", answered.runs)),
            (repeated == 0, format!("{repeated} records are repeated")),
        ] {
            self.require("edge: each read is audited once", ensure(holds, problem));
        }
        self.report.audited.push(AuditResult {
            durability: "os",
            kills: EDGE_KILLS_PER_TRIAL * u64::from(self.report.trials),
            power_cuts: 0,
            answers: total,
            missing,
            repeated,
            records: chain.len() as u64,
        });
        Ok(())
    }

    pub(super) async fn check_revoke(&mut self) -> Result<(), HarnessError> {
        let (edge, fixture) = (Arc::clone(&self.edge.client), self.fixture);
        let (_, token) = self.log_in(&edge).await?;
        ensure(self.is_on_disk(&fixture.inside_key)?, "the search finds no name on the disk")?;
        let member = &self.cluster.nodes[0].spec;
        let (id, config) =
            (role_id(&format!("host/{EDGE}")), member.config().display().to_string());
        let args = ["--output", "json", "edge", "revoke", &id, "--config", &config];
        let output = run_conclave(member, &Program::this()?, &args).await?;
        let listed: Value = serde_json::from_str(&output)
            .map_err(|error| HarnessError(format!("edge revoke printed {output:?}: {error}")))?;
        let secrets = [
            COUNTER.to_owned(),
            format!("{PAIR}/first"),
            format!("{PAIR}/second"),
            format!("{SPLIT}/given"),
            format!("shop/prod/{}", fixture.inside_key),
            format!("shop/withdrawn/{}", fixture.withdrawn_key),
        ];
        for (list, expected) in [
            ("secrets", BTreeSet::from(secrets.map(|id| format!("{ACCOUNT}:variable:{id}")))),
            ("hosts", BTreeSet::from([KEY_HOST, APPROLE_HOST, RUN_HOST, IDLE_HOST].map(role_id))),
            ("services", BTreeSet::new()),
        ] {
            let found = serde_json::from_value::<BTreeSet<String>>(listed[list].clone());
            let problem = format!("{list}: {} instead of {expected:?}", listed[list]);
            let is_exact = found.is_ok_and(|found| found == expected);
            self.require("edge: revoke lists what to rotate", ensure(is_exact, problem));
        }
        for request in [fixture.approle_login(), kv_read(&token, PAIR)] {
            let result = wait_for_status(&edge, request, &[StatusCode::SERVICE_UNAVAILABLE]).await;
            self.require("edge: it stops serving when it is revoked", result);
        }
        let result = self.wait_until_deleted(&fixture.inside_key).await;
        self.require("edge: it deletes its copy when it is revoked", result);
        Ok(())
    }

    /// A host with an access token, and the Vault token of another host.
    async fn log_in(&self, node: &NodeClient) -> Result<(Identity, String), HarnessError> {
        let host = self.fixture.identity(KEY_HOST);
        host.store_token(&node.succeed(host.login_request()).await?);
        let response = node.succeed(self.fixture.approle_login()).await?;
        Ok((host, response.text_at("/auth/client_token")?))
    }

    async fn revoke(&mut self, policy: &str) -> Result<(), HarnessError> {
        let load = || self.cluster.admin.load_request(Method::PATCH, "root", policy.to_owned());
        self.cluster.request_leader("revocation", load).await?;
        self.report.revocations += 1;
        Ok(())
    }

    async fn wait_until_deleted(&self, name: &str) -> Result<(), HarnessError> {
        let check = async || ensure(!self.is_on_disk(name)?, format!("{name} is on its disk"));
        poll_until(HEALTH_TIMEOUT, check).await
    }
}

/// Reads that succeed at a voter.
fn reads_outside(host: &Identity, token: &str) -> [Asked; 4] {
    [
        host.read_request(OUTSIDE, None),
        host.read_request(&format!("{SPLIT}/kept"), None),
        kv_read(token, "shop/other"),
        kv_read(token, SPLIT),
    ]
}

/// A request has several records if it reads several secrets.
fn repeated_records(chain: &[Value]) -> usize {
    let mut counts: HashMap<_, usize> = HashMap::new();
    for record in chain.iter().filter(|record| record["subject"]["reported_by"].is_string()) {
        let key = ["request_id", "operation", "subject"].map(|field| record[field].to_string());
        *counts.entry(key).or_default() += 1;
    }
    counts.into_values().filter(|count| *count > 1).count()
}

pub(super) async fn expect_status(
    node: &NodeClient,
    request: Asked,
    expected: &[StatusCode],
) -> Result<(), HarnessError> {
    let path = request.path().to_owned();
    let result = node.request(request).await;
    ensure(
        result.as_ref().is_ok_and(|response| expected.contains(&response.status)),
        format!(
            "{path} at {}: {} instead of {expected:?}",
            node.address(),
            result_summary(&result)
        ),
    )
}

async fn wait_for_status(
    node: &NodeClient,
    request: Asked,
    expected: &[StatusCode],
) -> Result<(), HarnessError> {
    poll_until(HEALTH_TIMEOUT, async || expect_status(node, request.clone(), expected).await).await
}
