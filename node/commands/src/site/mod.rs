//! `conclave cluster site …`: an active and a passive site.

mod lost;
mod status;

use clap::{Args, Subcommand};
use conclave_client::args::times;
use conclave_client::terminal::output::{OutputFormat, print_note};
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use conclave_operations::sites::SitePromotion;
use conclave_operations::{
    AwaitPromotion, NameSite, PlanPromotion, PromoteSite, SetSiteLease, SwitchSite,
};
use serde_json::json;

use crate::connection::config_arg::ConfigArg;
use crate::connection::{CLUSTER_HELP, NodeArg, OPERATE_HELP, send};
use crate::terminal::confirm::confirm_cluster_id;

#[derive(Debug, Subcommand)]
pub enum SiteCommand {
    /// Assign the existing voters to a site, so that a second site can be added.
    ///
    /// Afterward, `cluster seed` requires --site for every voter. A site can be renamed until a second site exists.
    #[command(after_help = OPERATE_HELP)]
    Name {
        #[command(flatten)]
        config: ConfigArg,
        /// Name of the site, consisting of lowercase letters, digits and hyphens.
        name: String,
    },
    /// Show the active site and the replication status of each site.
    ///
    /// This command works on any member, even if the cluster has no leader.
    #[command(after_help = CLUSTER_HELP)]
    Status(NodeArg),
    /// Activate the passive site without losing data.
    ///
    /// Run this command on any voter. The cluster must have a leader, and all voters of the target site must be
    /// healthy. The command waits until the switch is complete, and can be repeated safely.
    #[command(after_help = OPERATE_HELP)]
    Switch {
        #[command(flatten)]
        config: ConfigArg,
        /// Name of the site to activate.
        site: String,
    },
    /// Activate this node's site after the other site is lost.
    ///
    /// Writes that were not replicated to this site are lost. The command shows what is kept before it asks for
    /// confirmation. It fails if the cluster still has a leader, or unless a majority of this site's voters responds.
    #[command(after_help = "\
Examples:
  conclave cluster site promote --config b1.toml                  # prompt for confirmation
  conclave cluster site promote --config b1.toml --confirm 4f1c…  # confirm with the cluster ID
  conclave cluster site promote --node b1                         # over HTTPS, with your saved login")]
    Promote(PromoteArgs),
    /// List the changes that were lost in a promotion, starting with revocations.
    ///
    /// Run this command on any member after the other site has rejoined. It collects the changes from all members,
    /// and exits with code 8 if any member is unreachable or has not rejoined.
    #[command(after_help = CLUSTER_HELP)]
    Lost(ConfigArg),
    /// Set how long the active site accepts writes without the passive site.
    ///
    /// The site lease prevents both sites from accepting writes after a promotion. In exchange, an outage of the
    /// passive site suspends writes until that site returns or you disable the lease.
    #[command(after_help = OPERATE_HELP)]
    Lease {
        #[command(flatten)]
        config: ConfigArg,
        /// Duration of the lease, from 3 to 600 seconds, or 0 to disable it. A unit is optional, as in 30s or 2m.
        #[arg(value_parser = lease_seconds)]
        seconds: u32,
    },
}

#[derive(Debug, Args)]
pub struct PromoteArgs {
    #[command(flatten)]
    target: NodeArg,
    /// ID of the cluster. Skips the confirmation prompt.
    #[arg(long, value_name = "CLUSTER_ID")]
    confirm: Option<String>,
}

pub(super) async fn run(command: SiteCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        SiteCommand::Name { config, name } => {
            send(&config, &NameSite { name: name.clone() }).await?;
            output.show(&json!({ "active": name }), || {
                Text::line(format_args!("All voters now belong to site {name}."))
                    .then("To add a passive site, create its seeds with `conclave cluster seed --site NAME`.")
            })
        }
        SiteCommand::Status(target) => status::show(&target, output).await,
        SiteCommand::Switch { config, site } => {
            send(&config, &SwitchSite { site: site.clone() }).await?;
            output.show(&json!({ "active": site }), || format!("Site {site} is active."))
        }
        SiteCommand::Lost(config) => lost::lost(&config, output).await,
        SiteCommand::Promote(args) => promote(&args, output).await,
        SiteCommand::Lease { config, seconds } => {
            send(&config, &SetSiteLease { seconds }).await?;
            output.show(&json!({ "lease_s": seconds }), || lease_text(seconds))
        }
    }
}

fn lease_seconds(text: &str) -> Result<u32, &'static str> {
    let with_unit = || {
        let lease = times::duration(text).ok().filter(|lease| lease.subsec_nanos() == 0)?;
        lease.as_secs().try_into().ok()
    };
    text.parse()
        .ok()
        .or_else(with_unit)
        .ok_or("expected a whole number of seconds, such as 30, 30s or 2m")
}

async fn promote(args: &PromoteArgs, output: OutputFormat) -> Result<(), Failure> {
    let mut connection = args.target.connect().await?;
    let plan = connection.send(&PlanPromotion {}).await?;
    // A load balancer may send the next request to the other site.
    connection.stay_on(&plan.source);
    print_note(plan_text(&plan));
    confirm_cluster_id(args.confirm.as_deref(), &plan.cluster_id, "the cluster")?;
    let promotion = connection.send(&PromoteSite { plan }).await?;
    let SitePromotion { site, kept_index, lease_wait_s, .. } = &promotion;
    if *lease_wait_s > 0 {
        print_note(format!("Waiting about {lease_wait_s} s for the site lease to expire."));
    }
    connection.send(&AwaitPromotion { timeline: promotion.timeline }).await?;
    output.show(&promotion, || {
        Text::line(format_args!("Site {site} is active and accepts writes."))
            .then(format_args!("All writes up to index {kept_index} were kept."))
            .then("When the other site returns, run `conclave cluster site lost`.")
    })
}

fn plan_text(plan: &SitePromotion) -> Text {
    let SitePromotion { cluster_id, site, source, kept_index, .. } = plan;
    let time = match &plan.kept_until {
        Some(time) => format!("{source} was last in sync with the leader at {time}."),
        None => format!("The time at which {source} was last in sync with the leader is unknown."),
    };
    let other_site = if plan.lease_enforced {
        "The site lease stops writes at the other site before this site accepts any, unless an\n\
         operator has disabled the lease there during the outage."
    } else {
        "No site lease is enforced. If the other site is still running, it continues to accept writes\n\
         until the sites reconnect, and those writes are lost. Remove it from the load balancer first."
    };
    Text::lines([
        format!("Site {site} of cluster {cluster_id} will be promoted with the data of {source}."),
        time,
        format!("All writes that were acknowledged up to index {kept_index} are kept."),
    ])
    .then("Later changes, including revocations, may be LOST. A promotion cannot be undone.")
    .then(Text::document(other_site))
}

fn lease_text(seconds: u32) -> Text {
    if seconds == 0 {
        return Text::line("The site lease is disabled. Writes continue without the passive site.");
    }
    Text::line(format_args!("The site lease is {seconds} seconds.")).then(Text::document(
        "If the passive site is unreachable for longer, writes are suspended until it returns or you\n\
         run `conclave cluster site lease 0`.",
    ))
}
