//! Handles the requests of the admin socket. They need no further authentication: the socket is in the
//! data directory with mode 0600, so whoever can open it could read the data as well.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::filter::{PAGE_BYTES_MAX, PAGE_RECORDS_MAX};
use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::command::{Actor, Command};
use conclave_domain::digest::hex;
use conclave_domain::id::AccountName;
use conclave_domain::time::Clock;
use conclave_policy::parse_range;
use conclave_raft::ChangeError;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::certificates::{
    activate_root, import_authority, import_certificate, list_certificates, remove_certificate,
    remove_name, renew_certificate, request_authority,
};
use super::change::{CHANGE_DEADLINE, CHANGE_POLL_INTERVAL, sealed_failure};
use super::reload::reload;
use super::seeds::{self, SeedRequest};
use super::status::status;
use super::{exposure, history, keys, rewrap, sites, time};
use crate::admin::protocol::{self, Request, Response};
use crate::admin::socket::{listen, reply};
use crate::audit::events::{self, ClusterAuditEvent};
use crate::cluster_ca::plan;
use crate::running_node::{RunningNode, peer_client};
use crate::setup::bootstrap::create_account;
use crate::{backup, backup_store, lost};

/// Handles requests until the node stops.
///
/// # Errors
/// When the socket cannot be created.
pub async fn serve(node: Arc<RunningNode>, stopped: watch::Receiver<bool>) -> Result<(), Failure> {
    let data = node.dir.root().to_owned();
    let handler = move |request, mut write| {
        let node = node.clone();
        async move {
            if request == Request::Backup {
                return backup::send(&node, &mut write).await;
            }
            reply(&mut write, handle(&node, request).await).await
        }
    };
    listen(&data, stopped, handler).await
}

async fn handle(node: &RunningNode, request: Request) -> Result<Response, Failure> {
    match request {
        Request::Status => Ok(Response::Status(Box::new(status(node).await))),
        Request::ClusterHistory => Ok(Response::ClusterHistory(node.cluster_monitor.history())),
        Request::Seed { name, role, life_s, group, names, cidr, site } => {
            let mut subject = vec![("name", name.clone()), ("role", role.as_str().to_owned())];
            let mut text = format!("the operator issued a seed for the {} {name}", role.as_str());
            if let Some(site) = &site {
                subject.push(("site", site.clone()));
                text.extend([format!(" in site {site}")]);
            }
            if !cidr.is_empty() {
                subject.push(("cidr", cidr.join(", ")));
                text.extend([format!(" at {}", cidr.join(", "))]);
            }
            let cidr: Result<_, _> = cidr.iter().map(|range| parse_range(range)).collect();
            let cidr = cidr.context(Exit::Usage, "invalid --cidr")?;
            let life = Duration::from_secs(u64::from(life_s));
            let groups = Vec::new();
            let seed_request =
                SeedRequest { name, role, valid_for: life, group, names, cidr, groups, site };
            let done = seeds::issue(node, Actor::Node, String::new(), seed_request).await;
            let done = done.map(|seed| Response::Seed(Box::new(seed))).map_err(Failure::from);
            record_operation(node, "issue-seed", subject, text, done).await
        }
        Request::Sites => sites::survey(node).await.map(Response::Sites),
        Request::SiteLost => lost::report(node).await.map(Response::SiteLost),
        Request::NameSite { name } => {
            let subject = vec![("site", name.clone())];
            let text = format!("the operator named the site {name}");
            record_operation(node, "name-site", subject, text, sites::name(node, name).await).await
        }
        Request::SwitchSite { site } => {
            let done = sites::switch(node, &site).await;
            let text = format!("the operator requested a switch to site {site}");
            record_operation(node, "switch-site", vec![("site", site)], text, done).await
        }
        Request::SetSiteLease { seconds } => {
            let subject = vec![("seconds", seconds.to_string())];
            let text = format!("the operator set the site lease to {seconds} seconds");
            let done = sites::set_lease(node, seconds).await;
            record_operation(node, "set-site-lease", subject, text, done).await
        }
        Request::PlanPromotion => match sites::plan_promotion(node).await {
            Ok(plan) => Ok(plan),
            Err(refusal) => record_promotion(node, Err(refusal)).await,
        },
        Request::PromoteSite(plan) => {
            record_promotion(node, sites::promote(node, &plan).await).await
        }
        Request::AwaitPromotion => sites::await_promotion(node).await,
        Request::Remove { member } => {
            let subject = vec![("name", member.clone())];
            let text = format!("the operator removed {member}");
            record_operation(
                node,
                "remove-member",
                subject,
                text,
                remove_member(node, &member).await,
            )
            .await
        }
        Request::TransferLeader { to } => {
            let target = to.as_deref().unwrap_or("the most up-to-date voter");
            let subject = vec![("heir", target.to_owned())];
            let text = format!("the operator transferred leadership to {target}");
            let done = transfer_leadership(node, to.as_deref()).await;
            record_operation(node, "transfer-leader", subject, text, done).await
        }
        Request::Drain { undo } => {
            let subject = vec![("name", node.identity.name.clone())];
            let (operation, text) = if undo {
                ("undrain", format!("the operator returned {} to service", node.identity.name))
            } else {
                ("drain", format!("the operator took {} out of service", node.identity.name))
            };
            record_operation(node, operation, subject, text, drain(node, undo).await).await
        }
        Request::CreateAccount { name } => {
            let name = AccountName::new(&name).context(Exit::Usage, "invalid account name")?;
            let cipher = node.core.keys.cipher().ok_or_else(sealed_failure)?;
            create_account(&node.core.control, &cipher, name).await.map(Response::Account)
        }
        Request::DeleteAccount { name } => {
            let account = AccountName::new(&name).context(Exit::Usage, "invalid account name")?;
            // The command does not report a missing account, so check first.
            let known = node.core.state.read(|view| view.state.account(&account).is_some());
            if !known {
                return Err(Failure::new(Exit::NotFound, format!("account {name} not found")));
            }
            node.core.control.commit(Command::DeleteAccount { account }).await?;
            Ok(Response::Done)
        }
        Request::Accounts => {
            let names = node
                .core
                .state
                .read(|view| view.state.accounts().map(|(name, _)| name.to_string()).collect());
            Ok(Response::Accounts { names })
        }
        Request::StateHash => {
            let state = node.core.state.clone();
            let hash = tokio::task::spawn_blocking(move || state.state_hash())
                .await
                .context(Exit::Failed, "cannot compute the state hash")?
                .context(Exit::Fault, "cannot compute the state hash")?;
            Ok(Response::StateHash(protocol::StateHash {
                node_id: node.identity.node_id,
                applied: hash.index,
                state_hash: hex(&hash.hash),
            }))
        }
        Request::Snapshot => {
            node.core
                .raft
                .create_snapshot(CHANGE_DEADLINE)
                .await
                .context(Exit::Failed, "cannot create a snapshot")?;
            Ok(Response::Done)
        }
        Request::RotateKeys => keys::rotate_data_key(node).await,
        Request::RotateRootKey => keys::rotate_root_key(node).await,
        Request::RotateTokenKeys { account } => {
            keys::rotate_token_keys(node, account.as_deref()).await
        }
        Request::RotateAllKeys { members } => keys::rotate_all(node, &members).await,
        Request::Exposed { filter, limit } => exposure::report(node, &filter, limit).await,
        Request::DismissExposed(selection) => exposure::dismiss(node, &selection).await,
        Request::RevokeExposed(selection) => exposure::revoke(node, &selection).await,
        Request::ResetAdmin { name } => exposure::reset_admin(node, name).await,
        Request::Keys => keys::status(node).await,
        // This node is unsealed already.
        Request::Unseal { passphrase } => {
            drop(passphrase);
            Ok(Response::Done)
        }
        Request::Reload => Ok(Response::Reloaded(reload(node).await?)),
        Request::Rewrap { secret } => {
            rewrap::rewrap(node, secret).await?;
            keys::status(node).await
        }
        Request::History(filter) => {
            let state = node.core.state.clone();
            let page =
                tokio::task::spawn_blocking(move || history::read_page(&state, None, &filter));
            let page = page.await.context(Exit::Failed, "cannot read the history")?;
            Ok(Response::History(page.context(Exit::Fault, "cannot read the history")?))
        }
        Request::Audit { from } => {
            let page = audit_page(node, from).await?;
            Ok(Response::Audit(Box::new(page.into())))
        }
        Request::SearchAudit(filter) => {
            let version = node.core.state.current();
            let page = tokio::task::spawn_blocking(move || {
                filter.search(version.view().audit_chain(), None)
            });
            let page = page.await.context(Exit::Failed, "cannot search the audit chain")?;
            Ok(Response::AuditRecords(page.context(Exit::Fault, "cannot read the audit chain")?))
        }
        Request::Certificates => list_certificates(node).await,
        Request::RenewCertificate { name } => renew_certificate(node, &name).await,
        Request::ActivateRoot => activate_root(node).await,
        Request::RemoveCertificateName { certificate, name } => {
            remove_name(node, &certificate, &name).await
        }
        Request::TrustBundle => {
            let pem = node.core.state.read(|view| plan::roots_pem(view.state));
            Ok(Response::TrustBundle { pem })
        }
        Request::ImportCertificate { name, chain_pem, key_pem, roots_pem } => {
            import_certificate(node, &name, &chain_pem, &key_pem, &roots_pem).await
        }
        Request::RequestAuthority => request_authority(node).await,
        Request::ImportAuthority { chain_pem, roots_pem } => {
            import_authority(node, &chain_pem, &roots_pem).await
        }
        Request::RemoveCertificate { name, generation } => {
            remove_certificate(node, name, generation).await
        }
        Request::ConfirmTime { date, after_downtime } => {
            time::confirm(node, &date, after_downtime).await
        }
        Request::StoreBackup => backup_store::back_up_now(node).await,
        Request::Backup => {
            Err(Failure::new(Exit::Usage, "a backup cannot be sent as a single response"))
        }
    }
}

/// Writes an audit event for an operator's action, whether it succeeded or not.
async fn record_operation(
    node: &RunningNode,
    operation: &'static str,
    subject: Vec<(&'static str, String)>,
    text: String,
    outcome: Result<Response, Failure>,
) -> Result<Response, Failure> {
    let refused = outcome.as_ref().err().map(|failure| failure.message.clone());
    let event = ClusterAuditEvent {
        operation,
        subject,
        client_ip: String::new(),
        message: text,
        error: refused,
    };
    events::record(&node.core.control, event).await;
    outcome
}

async fn record_promotion(
    node: &RunningNode,
    outcome: Result<Response, Failure>,
) -> Result<Response, Failure> {
    let (subject, text) = if let Ok(Response::Promotion(promotion)) = &outcome {
        let (site, index) = (&promotion.site, promotion.kept_index);
        let text =
            format!("the operator promoted site {site}, keeping all writes up to index {index}");
        (vec![("site", site.clone()), ("index", index.to_string())], text)
    } else {
        let name = &node.identity.name;
        (vec![("name", name.clone())], format!("the operator tried to promote the site of {name}"))
    };
    record_operation(node, "promote-site", subject, text, outcome).await
}

async fn audit_page(node: &RunningNode, from: u64) -> Result<protocol::AuditPage, Failure> {
    // Read the head first, so that all records up to it exist when they are read.
    let head = node.core.state.read(|view| view.state.audit_head());
    let keys = node.core.keys.current()?;
    let state = node.core.state.clone();
    let records = tokio::task::spawn_blocking(move || {
        state.audit_records(from, PAGE_RECORDS_MAX, PAGE_BYTES_MAX)
    });
    let records = records.await.context(Exit::Failed, "cannot read the audit chain")?;
    Ok(protocol::AuditPage {
        cluster_id: node.identity.cluster_id.clone(),
        keys: keys.audit_keys,
        head,
        end: keys.audit_key.sign_checkpoint(head.last, head.hash, SystemClock.now()).to_text(),
        records: records.context(Exit::Fault, "cannot read the audit chain")?,
    })
}

/// Finds a member by name or id.
fn find_member(node: &RunningNode, member: &str) -> Result<u64, Failure> {
    let found = node.core.state.read(|view| {
        let members = view.state.cluster_members();
        members
            .iter()
            .find(|(id, row)| row.name == member || id.to_string() == member)
            .map(|(id, _)| *id)
    });
    found.ok_or_else(|| {
        Failure::new(
            Exit::NotFound,
            format!("member {member} not found; see `conclave cluster members`"),
        )
    })
}

async fn remove_member(node: &RunningNode, member: &str) -> Result<Response, Failure> {
    let id = find_member(node, member)?;
    if id == node.core.raft.status().leader.unwrap_or(0) {
        return Err(Failure::new(
            Exit::Refused,
            format!("{member} is the leader; run `conclave cluster transfer-leader` first"),
        ));
    }
    sites::check_removal(node, id).await?;
    node.core.control.commit(Command::RemoveMemberNode { node: id }).await?;
    // A removed member gets no more messages, so it cannot wait for its own removal.
    if id == node.identity.node_id {
        return Ok(Response::Done);
    }
    let deadline = Instant::now() + CHANGE_DEADLINE;
    while node.core.raft.status().members.iter().any(|known| known.id == id) {
        if Instant::now() >= deadline {
            return Err(Failure::new(
                Exit::Unavailable,
                format!(
                    "{member} is marked as removed, but the leader still replicates to it; \
                    check `conclave cluster members`"
                ),
            ));
        }
        sleep(CHANGE_POLL_INTERVAL).await;
    }
    Ok(Response::Done)
}

/// Makes this node's health check fail, so that load balancers avoid it, and gives up its leadership.
async fn drain(node: &RunningNode, undo: bool) -> Result<Response, Failure> {
    if undo {
        node.app.cancel_drain();
        return Ok(Response::Done);
    }
    node.app.drain();
    let deadline = Instant::now() + CHANGE_DEADLINE;
    // The autopilot transfers leadership, and keeps trying after this request has ended.
    while node.core.raft.is_leader() {
        let status = node.core.raft.status();
        if !status.members.iter().any(|member| member.voter && member.id != status.node_id) {
            let text = "the node is out of service, but remains the leader because it is the only \
                voter";
            return Err(Failure::new(Exit::Refused, text));
        }
        if Instant::now() >= deadline {
            let text = "the node is out of service, but no other voter has taken over \
                leadership yet";
            return Err(Failure::new(Exit::Unavailable, text));
        }
        sleep(CHANGE_POLL_INTERVAL).await;
    }
    Ok(Response::Done)
}

fn find_successor(node: &RunningNode, member: &str) -> Result<u64, Failure> {
    let id = find_member(node, member)?;
    if node.core.state.sites().is_some_and(|sites| sites.is_passive(id)) {
        let text = format!(
            "{member} belongs to the passive site and cannot become the leader; use `conclave site \
             switch` to activate its site"
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    Ok(id)
}

async fn transfer_leadership(node: &RunningNode, to: Option<&str>) -> Result<Response, Failure> {
    let to = to.map(|member| find_successor(node, member)).transpose()?;
    let raft = &node.core.raft;
    let leader = match raft.transfer_leader(to).await {
        Ok(leader) => leader,
        // Only the leader can transfer leadership; forward the request to it.
        Err(ChangeError::NotLeader { leader: Some(leader) }) => {
            peer_client::request_transfer(raft, leader, to, CHANGE_DEADLINE).await?
        }
        Err(error) => return Err(Failure::new(Exit::Unavailable, error)),
    };
    Ok(Response::Leader { leader: Some(leader) })
}
