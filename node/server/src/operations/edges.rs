//! The operations that add, list, revoke and remove edges.

use std::time::Duration;

use conclave_admin::names::is_valid_name;
use conclave_api::EdgeExposure;
use conclave_api_core::credentials::api_keys::{new_api_key, seal_api_key};
use conclave_common::clock::format_time;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::access::governance::governs;
use conclave_domain::access::rbac::{is_allowed, root_policy};
use conclave_domain::model::command::Command;
use conclave_domain::model::edge::{Edge, EdgeCommand, EdgePhase, NAMES_MAX};
use conclave_domain::model::records::MemberRole;
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, ResourceKind, RoleId};
use conclave_operations::edge::{EdgeList, EdgeSeed, RevokedEdge, SEED_MINUTES, SEED_MINUTES_MAX};
use conclave_operations::results::Done;
use conclave_operations::{AddEdge, ListEdges, RemoveEdge, RevokeEdge};
use http::uri::Authority;
use tokio::time::timeout;

use super::call::{Call, Outcome, Perform};
use super::change::sealed_failure;
use super::keys::find_account;
use super::seeds::ensure_not_exposed;
use crate::cluster::join::{new_token, token_digest};
use crate::cluster_ca::issuer::ClusterIssuer;
use crate::cluster_ca::plan;
use crate::edge_status::overview;
use crate::running_node::RunningNode;

const BARRIER_DEADLINE: Duration = Duration::from_secs(2);

impl Perform for AddEdge {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        const WHAT: &str = "cannot generate the API key of the host";
        let node = call.node;
        let Self { host, account, names, urls, minutes, replace } = self;
        check_names(&names)?;
        let urls: Vec<String> = urls.iter().map(|url| parse_url(url)).collect::<Result<_, _>>()?;
        let lifetime = seed_lifetime(minutes)?;
        let (host, known) = select(call, &host, account.as_deref()).await?;
        if let Some(remote) = call.remote() {
            node.core.state.read(|view| check_remote_caller(view.state, &remote.role, &host))?;
        }
        if !replace && known.is_some_and(|edge| edge.phase == EdgePhase::Joined) {
            let text = format!(
                "a machine has already joined as the edge {host}; to revoke its key and set up another one, add --replace"
            );
            return Err(Failure::new(Exit::Refused, text));
        }
        let cipher = node.core.keys.cipher().ok_or_else(sealed_failure)?;
        let (cluster_id, now) = (&node.identity.cluster_id, node.core.control.now());
        // Otherwise, a name would be refused only on the edge's machine, after the seed has been used.
        let trial = node.core.state.read(|view| {
            let issuer = ClusterIssuer { cluster_id, state: view.state, cipher: &cipher, now };
            issuer.for_edge(&names).map(drop)
        });
        trial.context(Exit::Refused, "cannot issue a certificate for the edge")?;
        let (token, api_key) = (new_token()?, new_api_key().context(Exit::Fault, WHAT)?);
        let command = EdgeCommand::Add {
            names: names.clone(),
            token: token_digest(&token),
            expires_at: now.after(lifetime),
            api_key: seal_api_key(&cipher, &host, &api_key).context(Exit::Fault, WHAT)?,
            replaces: replace,
        };
        call.commit(Command::Edge(host.clone(), command)).await?;
        Ok(node.core.state.read(|view| EdgeSeed {
            version: EdgeSeed::VERSION,
            cluster_id: cluster_id.clone(),
            host: host.to_text(),
            names,
            urls: if urls.is_empty() { member_urls(view.state) } else { urls },
            root_pem: plan::roots_pem(view.state),
            token: token.to_string(),
            index: view.applied.0,
        }))
    }
}

impl Perform for ListEdges {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let mut edges = overview(call.node).await;
        if let Some(only) = call.only_account() {
            edges.retain(|edge| edge.host.split(':').next() == Some(only.as_str()));
        }
        Ok(EdgeList { edges })
    }
}

impl Perform for RevokeEdge {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let (host, known) = select(call, &self.host, self.account.as_deref()).await?;
        let mut report = RevokedEdge { host: host.to_text(), ..RevokedEdge::default() };
        let may_audit = call.remote().is_none_or(|remote| remote.may_audit);
        if let Some(before) = known {
            call.commit(Command::Edge(host.clone(), EdgeCommand::Revoke)).await?;
            // It may have renewed its certificate just before the revocation.
            let edge = stored_edge(node, &host).unwrap_or(before);
            report.names = edge.names;
            report.certificate_expires_at = edge.certificate_expires_at.map(format_time);
        } else if !may_audit {
            return Err(not_found(&host));
        }
        if !may_audit {
            let text = "no secrets, hosts or services are listed, because you lack the read privilege on \
                        webservice:conjur/audit; repeat the command with that privilege, or on a node with --config FILE";
            report.warnings.push(text.to_owned());
            return Ok(report);
        }
        // Anyone else could store a guess in a variable of the edge, and learn which secrets have that value.
        let may_compare = call.remote().is_none_or(|remote| {
            let root = root_policy(host.account());
            node.core.state.read(|view| is_allowed(view.state, &remote.role, "update", &root))
        });
        let app = node.app.clone();
        let exposure = EdgeExposure::prepare(&app, may_compare).await;
        let list = move || match exposure.list(&app, &host, &mut report) {
            Ok(true) => Ok(report),
            Ok(false) => Err(not_found(&host)),
            Err(error) => {
                let reason = error.reason();
                let text =
                    format!("revoked the edge {host}, but cannot list what to rotate: {reason}");
                Err(Failure::new(Exit::Failed, text))
            }
        };
        node.core.control.blocking(list).await
    }
}

impl Perform for RemoveEdge {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let (host, known) = select(call, &self.host, self.account.as_deref()).await?;
        if known.ok_or_else(|| not_found(&host))?.phase == EdgePhase::Joined && !self.force {
            let text = format!(
                "the edge {host} has joined and is not revoked; run `conclave edge revoke` first to see what to \
                 rotate, or add --force"
            );
            return Err(Failure::new(Exit::Refused, text));
        }
        call.commit(Command::Edge(host, EdgeCommand::Remove)).await?;
        Ok(Done {})
    }
}

/// Finds the host that a request names, and its edge if it has one.
async fn select(
    call: &mut Call<'_>,
    text: &str,
    account: Option<&str>,
) -> Result<(RoleId, Option<Edge>), Failure> {
    let node = call.node;
    // If there is no leader, the commit says so.
    drop(timeout(BARRIER_DEADLINE, node.core.raft.read_barrier()).await);
    let host = parse_host(text, || match account {
        Some(name) => AccountName::new(name).context(Exit::Usage, "invalid account name"),
        None => default_account(call),
    })?;
    if let Some(name) = account.filter(|name| *name != host.account().as_str()) {
        return Err(Failure::new(Exit::Usage, format!("{host} is not in the account {name}")));
    }
    if call.only_account().is_some_and(|only| only != host.account()) {
        let text = "over HTTPS, you can manage only the edges of your own account";
        return Err(Failure::new(Exit::Forbidden, text));
    }
    find_account(node, host.account().as_str())?;
    call.note("role", host.to_text());
    let edge = stored_edge(node, &host);
    Ok((host, edge))
}

fn stored_edge(node: &RunningNode, host: &RoleId) -> Option<Edge> {
    node.core.state.read(|view| view.state.edge(host).cloned())
}

fn not_found(host: &RoleId) -> Failure {
    Failure::new(Exit::NotFound, format!("edge {host} not found; see `conclave edge list`"))
}

/// Accepts `ID`, `host:ID` and `ACCOUNT:host:ID`.
fn parse_host(
    text: &str,
    account: impl FnOnce() -> Result<AccountName, Failure>,
) -> Result<RoleId, Failure> {
    let host = if let Ok(full) = RoleId::parse(text, None) {
        full
    } else {
        let account = account()?;
        let parsed = RoleId::parse(text, Some(&account))
            .or_else(|_| RoleId::new(account, ResourceKind::Host, text));
        parsed.context(Exit::Usage, "invalid host ID")?
    };
    if host.kind() != ResourceKind::Host {
        return Err(Failure::new(Exit::Usage, format!("{text} is not a host; specify a host ID")));
    }
    Ok(host)
}

fn default_account(call: &Call<'_>) -> Result<AccountName, Failure> {
    if let Some(remote) = call.remote() {
        return Ok(remote.role.account().clone());
    }
    let names: Vec<AccountName> = call.node.core.state.read(|view| {
        let names = view.state.accounts().map(|(name, _)| name);
        names.filter(|name| !name.is_internal()).cloned().collect()
    });
    let [only] = &names[..] else {
        let text = format!("the cluster has {} accounts; specify one with --account", names.len());
        return Err(Failure::new(Exit::Usage, text));
    };
    Ok(only.clone())
}

/// Operating the cluster must give no access to secrets. A seed is as good as the API key of its host, and a host that
/// does not exist yet may be declared later.
fn check_remote_caller(state: &State, caller: &RoleId, host: &RoleId) -> Result<(), Failure> {
    ensure_not_exposed(state, caller).map_err(|reason| Failure::new(Exit::Refused, reason))?;
    if caller != host && governs(state, caller.into(), host) {
        return Ok(());
    }
    let text = format!(
        "the edge would receive the secrets of {host}; obtain the update privilege on that host or on a policy \
         above it, or run the command on a node with --config FILE"
    );
    Err(Failure::new(Exit::Forbidden, text))
}

fn check_names(names: &[String]) -> Result<(), Failure> {
    let text = if !(1..=NAMES_MAX).contains(&names.len()) {
        format!("an edge must have 1 to {NAMES_MAX} names, got {}", names.len())
    } else if let Some(name) = names.iter().find(|name| !is_valid_name(name)) {
        format!(
            "{name:?} is not valid in --names; specify a DNS name without a wildcard, or an IP address"
        )
    } else {
        return Ok(());
    };
    Err(Failure::new(Exit::Usage, text))
}

fn parse_url(text: &str) -> Result<String, Failure> {
    // The message is audited, so it must not repeat a password.
    if text.contains('@') {
        return Err(Failure::new(Exit::Usage, "--url must not contain a username or password"));
    }
    let url = text.trim_end_matches('/');
    let authority = url.strip_prefix("https://").and_then(|rest| rest.parse::<Authority>().ok());
    if authority.is_some_and(|one| {
        !one.host().is_empty() && (one.port_u16().is_some() || one.host() == one.as_str())
    }) {
        return Ok(url.to_owned());
    }
    let message =
        format!("{text:?} is not valid in --url; specify https://HOST or https://HOST:PORT");
    Err(Failure::new(Exit::Usage, message))
}

fn seed_lifetime(minutes: Option<u32>) -> Result<Duration, Failure> {
    let minutes = minutes.unwrap_or(SEED_MINUTES);
    if !(1..=SEED_MINUTES_MAX).contains(&minutes) {
        let text = format!("minutes must be from 1 to {SEED_MINUTES_MAX}, got {minutes}");
        return Err(Failure::new(Exit::Usage, text));
    }
    Ok(Duration::from_mins(minutes.into()))
}

/// Voters first. Members behind one load balancer can have the same URL.
fn member_urls(state: &State) -> Vec<String> {
    let mut members: Vec<_> = state.cluster_members().values().collect();
    members.sort_by_key(|member| member.role != MemberRole::Voter);
    let mut urls = Vec::new();
    for member in members {
        if !urls.contains(&member.api_url) {
            urls.push(member.api_url.clone());
        }
    }
    urls
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_is_accepted_with_or_without_kind_and_account() {
        let parse = |text| parse_host(text, || Ok(AccountName::new("acme").unwrap()));
        for text in ["shop/branch", "host:shop/branch", "acme:host:shop/branch"] {
            assert_eq!(parse(text).unwrap().to_text(), "acme:host:shop/branch");
        }
        for text in ["", "user:alice", "acme:group:ops"] {
            assert_eq!(parse(text).unwrap_err().exit, Exit::Usage, "{text}");
        }
    }

    #[test]
    fn url_must_be_an_https_origin() {
        assert_eq!(parse_url("https://lb.example.com/").unwrap(), "https://lb.example.com");
        assert_eq!(parse_url("https://[::1]:8443").unwrap(), "https://[::1]:8443");
        for text in ["http://lb", "lb:8443", "https://", "https://lb:x", "https://lb/path"] {
            assert!(parse_url(text).is_err(), "{text}");
        }
        assert!(!parse_url("https://a:canary@lb").unwrap_err().message.contains("canary"));
    }
}
