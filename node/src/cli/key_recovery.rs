//! `conclave cluster keys rotate-all`: confirms the recipients of the new keys, and shows the progress.

use clap::Args;
use conclave_client::terminal::output::{OutputFormat, print_note};
use conclave_commands::keys::wait;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::model::derived::{Kind, Recovery};
use conclave_operations::{GetKeys, RemoveMember, RotateAllKeys};
use conclave_server::admin::client;
use conclave_server::admin::protocol::{KeysStatus, MemberStatus};
use conclave_server::config::Config;

use super::config_arg::{ConfigArg, LoadConfig as _};
use conclave_commands::connection::Connection;
use conclave_commands::keys::exposure;
use conclave_commands::terminal::confirm::confirm_yes;

const RESUME: &str = "The cluster finishes the remaining work in the background. To follow it, run \
    `conclave cluster keys status --wait` on any member.";

/// Arguments of `keys rotate-all`.
#[derive(Debug, Args)]
pub struct RotateAllArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Remove this member first, so that it does not receive the new keys. Can be repeated.
    #[arg(long, value_name = "MEMBER")]
    remove: Vec<String>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Return as soon as the keys are replaced, without waiting for new certificates and re-encryption.
    #[arg(long)]
    no_wait: bool,
}

pub(super) async fn rotate_all(args: RotateAllArgs, output: OutputFormat) -> Result<(), Failure> {
    let config = args.config.load()?;
    let (removed, kept) = split_members(&config, &args.remove).await?;
    let mut connection = Connection::Socket(config.node.data.clone());
    let recovery_set = connection.send(&GetKeys {}).await?.recovery_shares.map(|shares| shares.id);
    if let Some(id) = &recovery_set {
        print_note(format_args!(
            "The recovery shares of the set {id} will open later backups. If your shares have another ID, an \
             intruder may have replaced them: run `conclave cluster keys recovery create` first."
        ));
    }
    confirm(&removed, &kept, args.yes)?;
    let cluster_id = client::status(&config.node.data).await?.cluster_id;
    for member in removed {
        let removal = |lose_audit_records| RemoveMember {
            member: member.name.clone(),
            lose_audit_records,
            confirm: Some(cluster_id.clone()),
        };
        // An intruder must not be able to keep a member in the cluster by withholding audit records.
        if let Err(refusal) = connection.send(&removal(false)).await {
            if refusal.exit != Exit::Refused {
                return Err(refusal);
            }
            connection.send(&removal(true)).await?;
            print_note(format_args!(
                "{} may have had the last copy of audit records; see `conclave cluster status`.",
                member.name
            ));
        }
        print_note(format_args!("Removed {}.", member.name));
    }
    let members = kept.iter().map(|member| member.id).collect();
    let mut status = connection.send(&RotateAllKeys { members, recovery_set }).await?;
    print_note("Replaced the root, data, token-signing, session and audit keys.");
    let ended = Kind::ALL.into_iter().filter(|kind| kind.recovery() == Recovery::Ended);
    print_note(format_args!(
        "Revoked: {}.",
        ended.map(Kind::plural).collect::<Vec<_>>().join(", ")
    ));
    if args.no_wait {
        print_note(RESUME);
    } else {
        status = wait(&mut connection).await.inspect_err(|_| print_note(RESUME))?;
    }
    let exposed = exposure::summary(&mut connection).await;
    output.show(&status, || next_steps(&status).then("").then(exposed))
}

/// Returns the members to remove and the members that remain.
async fn split_members(
    config: &Config,
    remove: &[String],
) -> Result<(Vec<MemberStatus>, Vec<MemberStatus>), Failure> {
    let status = client::status(&config.node.data).await?;
    let is_named = |member: &MemberStatus, name: &String| {
        member.name == *name || member.id.to_string() == *name
    };
    for name in remove {
        let Some(member) = status.members.iter().find(|member| is_named(member, name)) else {
            let text =
                format!("member {name} not found; if it has already been removed, omit --remove");
            return Err(Failure::new(Exit::NotFound, text));
        };
        if member.name == config.node.name {
            return Err(Failure::new(
                Exit::Usage,
                format!("{name} is this node; run the command on another voter"),
            ));
        }
    }
    Ok(status
        .members
        .into_iter()
        .partition(|member| remove.iter().any(|name| is_named(member, name))))
}

fn confirm(removed: &[MemberStatus], kept: &[MemberStatus], yes: bool) -> Result<(), Failure> {
    for (heading, members) in [("be removed", removed), ("receive the new keys", kept)] {
        if !members.is_empty() {
            print_note(format_args!("These members will {heading}:"));
        }
        for member in members {
            print_note(format_args!("  {} at {}", member.name, member.peer_address));
        }
    }
    if yes {
        return Ok(());
    }
    print_note("All clients will have to log in again.");
    print_note(
        "If the stolen node had the backup key, replace that key first: later backups contain the new keys.",
    );
    confirm_yes(false)
}

fn next_steps(status: &KeysStatus) -> Text {
    let ca = if status.recovery.as_ref().is_some_and(|recovery| recovery.external_ca) {
        "The cluster's CA is signed by an external CA and was not replaced. Run `conclave cluster cert \
         request`, import the signed certificate, and have the old one revoked."
    } else {
        "Export the new root with `conclave cluster cert export-ca`, and install it in place of the old \
         root on all clients and load balancers. First replace any certificate from `conclave cluster cert \
         issue-balancer`."
    };
    Text::line("Next steps:")
        .then("1. Rotate the API keys, secret values and CAs that `conclave cluster keys exposed` lists.")
        .then(format_args!("2. {ca}"))
        .then(format_args!("3. Give your auditors the new audit key: {}", status.audit_key))
        .then("4. Create a new backup. Restoring an older one also restores the old keys.")
        .then(Text::lines(status.recovery_shares.iter().map(|_| {
            "Before step 4, create new recovery shares, because the stolen node had the key that authenticates \
             their backups. Then run `conclave cluster keys rewrap` on each member that `conclave cluster keys status` lists."
        })))
}
