//! The operator's commands that list, revoke and dismiss exposed secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conclave_api_core::credentials::api_keys::{new_api_key, seal_api_key};
use conclave_api_core::credentials::signing_keys::new_signing_key;
use conclave_common::clock::format_time;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::command::Command;
use conclave_domain::keys::KeyCommand;
use conclave_domain::rbac::admin_role;
use conclave_domain::state::State;
use conclave_domain::time::LogIndex;
use futures::future::join_all;
use tokio::task::block_in_place;
use tokio::time::timeout;

use super::keys::{begin, commit, event, find_account};
use crate::admin::exposure::{Filter, Group, Kind, Name, Report, Selection};
use crate::admin::protocol::{CreatedAccount, Response};
use crate::cluster::certificates::install;
use crate::cluster_ca::issuer::ClusterIssuer;
use crate::keys::exposure::Item;
use crate::running_node::RunningNode;
use crate::running_node::exposure::scan;

const BARRIER_DEADLINE: Duration = Duration::from_secs(2);
const CONCURRENT_REVOCATIONS: usize = 64;

pub(super) async fn report(
    node: &RunningNode,
    filter: &Filter,
    limit: usize,
) -> Result<Response, Failure> {
    let barrier = timeout(BARRIER_DEADLINE, node.core.raft.read_barrier()).await;
    if let Some(name) = &filter.account {
        find_account(node, name)?;
    }
    let since = node.core.state.read(|view| Some(format_time(view.state.compromise()?.at)));
    let mut groups = BTreeMap::new();
    scan(node, filter, |Item { kind, name, .. }| {
        let empty =
            || Group { kind, count: 0, remedy: kind.remedy().to_owned(), items: Vec::new() };
        let group = groups.entry(kind).or_insert_with(empty);
        group.count += 1;
        if group.items.len() < limit {
            group.items.push(name);
        }
    })?;
    let total = groups.values().map(|group| group.count).sum();
    // An outdated list is still useful, but an empty one may only mean that this member has missed the rotation.
    if total == 0 && !matches!(barrier, Ok(Ok(_))) {
        let text = "this node cannot reach a leader to confirm that no secrets are exposed; try again, or use another member";
        return Err(Failure::new(Exit::Unavailable, text));
    }
    Ok(Response::Exposed(Report { since, total, kinds: groups.into_values().collect() }))
}

pub(super) async fn dismiss(
    node: &RunningNode,
    selection: &Selection,
) -> Result<Response, Failure> {
    let (state, _) = begin(node).await?;
    let compromise = latest_compromise(&state)?;
    let items = select(node, selection)?;
    let marks = items.iter().map(Item::dismissal).collect();
    let command = Command::Keys(KeyCommand::Dismiss { compromise, items: marks });
    let subject = subject(selection.kind, items.iter().map(|item| &item.name));
    commit(node, command, event("dismiss-exposed", "dismissed exposed secrets", subject)).await?;
    Ok(Response::Resolved { count: items.len() })
}

pub(super) async fn revoke(node: &RunningNode, selection: &Selection) -> Result<Response, Failure> {
    let (state, keys) = begin(node).await?;
    latest_compromise(&state)?;
    let items = select(node, selection)?;
    if selection.kind == Kind::PreparedRoot && !items.is_empty() {
        // Only a root that has a successor can be retired.
        let (cluster_id, cipher) = (&node.identity.cluster_id, &keys.cipher());
        let now = node.core.control.clock().confirm().await?;
        let root = ClusterIssuer { cluster_id, state: &state, cipher, now }.next_root();
        install(
            &node.core.control,
            cipher,
            &[root.context(Exit::Fault, "cannot generate a root")?],
        )
        .await?;
    }
    for batch in items.chunks(CONCURRENT_REVOCATIONS) {
        let results = join_all(batch.iter().map(|item| revoke_item(node, item))).await;
        results.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(Response::Resolved { count: items.len() })
}

async fn revoke_item(node: &RunningNode, item: &Item) -> Result<(), Failure> {
    let command = item.revocation.clone().ok_or_else(|| {
        let (kind, remedy) = (item.kind.name(), item.kind.remedy());
        Failure::new(
            Exit::Usage,
            format!("this command cannot revoke secrets of kind {kind}; use `{remedy}`"),
        )
    })?;
    let subject = subject(item.kind, [&item.name]);
    commit(node, command, event("revoke-exposed", "revoked an exposed secret", subject)).await
}

pub(super) async fn reset_admin(node: &RunningNode, name: String) -> Result<Response, Failure> {
    const WHAT: &str = "cannot generate the new keys";
    let cipher = begin(node).await?.1.cipher();
    let account = find_account(node, &name)?;
    let admin = admin_role(&account);
    let api_key = new_api_key().context(Exit::Fault, WHAT)?;
    let key = seal_api_key(&cipher, &admin, &api_key).context(Exit::Fault, WHAT)?;
    let signing_key =
        block_in_place(|| new_signing_key(&cipher, &account)).context(Exit::Fault, WHAT)?;
    let command = KeyCommand::ResetAdmin {
        account,
        api_key: key.sealed,
        api_key_digest: key.digest.0,
        signing_key,
    };
    let event =
        event("reset-admin", "reset the credentials of admin", vec![("account", name.clone())]);
    commit(node, Command::Keys(command), event).await?;
    Ok(Response::Account(CreatedAccount {
        account: name,
        login: admin.to_login(),
        api_key: api_key.to_string(),
    }))
}

/// Fails unless each ID identifies exactly one exposed secret.
fn select(node: &RunningNode, selection: &Selection) -> Result<Vec<Item>, Failure> {
    let Selection { kind, account, ids } = selection;
    if let Some(name) = account {
        find_account(node, name)?;
    }
    let wanted: BTreeSet<_> = ids.iter().flatten().collect();
    let mut items = Vec::new();
    scan(node, &Filter { kind: Some(*kind), account: account.clone() }, |item| {
        if ids.is_none() || wanted.contains(&item.name.id) {
            items.push(item);
        }
    })?;
    let kind = kind.name();
    for id in wanted {
        let (exit, problem) = match items.iter().filter(|item| item.name.id == *id).count() {
            1 => continue,
            0 => (
                Exit::NotFound,
                format!("is not listed as exposed; see `conclave keys exposed --kind {kind}`"),
            ),
            _ => (Exit::Usage, "exists in several accounts; specify one with --account".to_owned()),
        };
        return Err(Failure::new(exit, format!("{kind} {id} {problem}")));
    }
    Ok(items)
}

fn latest_compromise(state: &State) -> Result<LogIndex, Failure> {
    let text =
        "no secrets are listed as exposed, because `conclave keys rotate-all` has not been run";
    state.compromise().map(|latest| latest.index).ok_or_else(|| Failure::new(Exit::NotFound, text))
}

fn subject<'a>(
    kind: Kind,
    names: impl IntoIterator<Item = &'a Name>,
) -> Vec<(&'static str, String)> {
    let ids = names.into_iter().map(|Name { account, id }| match account {
        Some(account) => format!("{account}:{id}"),
        None => id.clone(),
    });
    vec![("kind", kind.name().to_owned()), ("ids", ids.collect::<Vec<_>>().join(", "))]
}
