//! The operator's commands that list, revoke and dismiss exposed secrets.

use super::call::{Call, Outcome, Perform};
use super::keys::{begin, find_account};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conclave_api_core::credentials::api_keys::{new_api_key, seal_api_key};
use conclave_api_core::credentials::signing_keys::new_signing_key;
use conclave_common::clock::format_time;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::access::rbac::admin_role;
use conclave_domain::model::command::Command;
use conclave_domain::model::keys::KeyCommand;
use conclave_domain::state::State;
use conclave_domain::types::time::LogIndex;
use conclave_operations::results::{Count, CreatedAccount};
use conclave_operations::{Description, DismissExposed, ListExposed, ResetAdmin, RevokeExposed};
use futures::future::join_all;
use tokio::task::block_in_place;
use tokio::time::timeout;

use crate::admin::exposure::{Filter, Group, Kind, Name, Report, Selection};
use crate::cluster::certificates::install;
use crate::cluster_ca::issuer::ClusterIssuer;
use crate::keys::exposure::Item;
use crate::running_node::RunningNode;
use crate::running_node::exposure::scan;

const BARRIER_DEADLINE: Duration = Duration::from_secs(2);
const CONCURRENT_REVOCATIONS: usize = 64;

impl Perform for ListExposed {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let Self { filter, limit } = &self;
        // Anyone who may view the cluster gets the counts, but only an auditor gets IDs.
        let (only, may_audit) =
            (call.only_account(), call.remote().is_none_or(|remote| remote.may_audit));
        let is_own = |account: &Option<String>| {
            only.is_none_or(|only| account.as_deref() == Some(only.as_str()))
        };
        if filter.account.is_some() && !is_own(&filter.account) {
            return Err(Failure::new(
                Exit::Forbidden,
                "over HTTPS, you can select only your own account",
            ));
        }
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
            if group.items.len() < *limit && may_audit && is_own(&name.account) {
                group.items.push(name);
            }
        })?;
        let total = groups.values().map(|group| group.count).sum();
        // An outdated list is still useful, but an empty one may only mean that this member has missed the rotation.
        if total == 0 && !matches!(barrier, Ok(Ok(_))) {
            let text = "this node cannot reach a leader to confirm that no secrets are exposed; try again, or use another member";
            return Err(Failure::new(Exit::Unavailable, text));
        }
        Ok(Report { since, total, kinds: groups.into_values().collect() })
    }
}

impl Perform for DismissExposed {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let selection = &self.selection;
        let (state, _) = begin(node).await?;
        let compromise = latest_compromise(&state)?;
        let items = select(node, selection)?;
        let marks = items.iter().map(Item::dismissal).collect();
        let command = Command::Keys(KeyCommand::Dismiss { compromise, items: marks });
        call.note("ids", ids(items.iter().map(|item| &item.name)));
        call.commit(command).await?;
        Ok(Count { count: items.len() })
    }
}

impl Perform for RevokeExposed {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let selection = &self.selection;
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
            let results = join_all(batch.iter().map(|item| revoke_item(call, item))).await;
            results.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(Count { count: items.len() })
    }
}

async fn revoke_item(call: &Call<'_>, item: &Item) -> Result<(), Failure> {
    let command = item.revocation.clone().ok_or_else(|| {
        let (kind, remedy) = (item.kind.name(), item.kind.remedy());
        Failure::new(
            Exit::Usage,
            format!("this command cannot revoke secrets of kind {kind}; use `{remedy}`"),
        )
    })?;
    let action = "revoked an exposed secret".to_owned();
    call.commit_part(command, |all| Description { action, ..all }.with("ids", ids([&item.name])))
        .await
}

impl Perform for ResetAdmin {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        const WHAT: &str = "cannot generate the new keys";
        let (node, name) = (call.node, self.name);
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
        call.commit(Command::Keys(command)).await?;
        Ok(CreatedAccount { account: name, login: admin.to_login(), api_key: api_key.to_string() })
    }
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
                format!(
                    "is not listed as exposed; see `conclave cluster keys exposed --kind {kind}`"
                ),
            ),
            _ => (Exit::Usage, "exists in several accounts; specify one with --account".to_owned()),
        };
        return Err(Failure::new(exit, format!("{kind} {id} {problem}")));
    }
    Ok(items)
}

fn latest_compromise(state: &State) -> Result<LogIndex, Failure> {
    let text = "no secrets are listed as exposed, because `conclave cluster keys rotate-all` has not been run";
    state.compromise().map(|latest| latest.index).ok_or_else(|| Failure::new(Exit::NotFound, text))
}

fn ids<'a>(names: impl IntoIterator<Item = &'a Name>) -> String {
    let ids = names.into_iter().map(|Name { account, id }| match account {
        Some(account) => format!("{account}:{id}"),
        None => id.clone(),
    });
    ids.collect::<Vec<_>>().join(", ")
}
