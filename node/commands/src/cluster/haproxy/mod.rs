//! `conclave cluster haproxy`: prints the configuration of a load balancer.

mod template;

use std::net::SocketAddr;
use std::path::PathBuf;

use self::template::Balancer;
use clap::Args;
use conclave_admin::seed::SeedRole;
use conclave_client::terminal::output::{OutputFormat, print_note};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::model::cluster_ca::FOLLOWER_PREFIX;
use conclave_operations::ListCertificates;
use conclave_operations::results::{CertificateInfo, MemberStatus};
use serde_json::json;

use crate::connection::Connection;
use crate::connection::config_arg::ConfigArg;

/// Arguments of `cluster haproxy`.
#[derive(Debug, Args)]
pub struct HaproxyArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Address and port on which HAProxy listens.
    #[arg(long, value_name = "ADDRESS", default_value = ":443")]
    bind: String,
    /// File with an additional root certificate to trust, such as one that you are about to import. Can be repeated.
    #[arg(long, value_name = "FILE")]
    root: Vec<PathBuf>,
    /// IP address and port of a DNS server for the members' names, instead of those in /etc/resolv.conf. Can be repeated.
    #[arg(long, value_name = "ADDRESS")]
    nameserver: Vec<SocketAddr>,
    /// Route requests to the followers instead of the voters, and terminate TLS.
    #[arg(long)]
    followers: bool,
    /// Include only the followers in this group.
    #[arg(long, value_name = "NAME", requires = "followers")]
    group: Option<String>,
    /// Path on the load balancer of the file that contains its certificate and private key.
    #[arg(
        long,
        value_name = "FILE",
        requires = "followers",
        default_value = "/etc/haproxy/site.pem"
    )]
    site_pem: String,
}

pub(crate) async fn show(args: &HaproxyArgs, output: OutputFormat) -> Result<(), Failure> {
    let read = |path: &PathBuf| std::fs::read(path).context(Exit::Configuration, path.display());
    let extra_roots = args.root.iter().map(read).collect::<Result<Vec<_>, _>>()?;
    let mut connection = Connection::open(&args.config).await?;
    let status = connection.status().await?;
    if status.part == "removed" {
        let text = "this node has been removed from the cluster; use a current member";
        return Err(Failure::new(Exit::Refused, text));
    }
    if status.part == "fenced" {
        return Err(Failure::new(Exit::Refused, "this node is fenced; use another member"));
    }
    if status.leader.is_none() {
        print_note("Warning: this node cannot reach a leader, so its member list may be outdated.");
    }
    let certificates = connection.send(&ListCertificates {}).await?.certificates;
    let members = if args.followers {
        followers(status.members, args.group.as_deref(), &certificates)
    } else {
        voters(status.members)
    };
    if members.is_empty() {
        let text = "no members have the requested role and group; check `conclave cluster members`";
        return Err(Failure::new(Exit::NotFound, text));
    }
    let balancer = Balancer {
        bind: &args.bind,
        site_pem: args.followers.then_some(args.site_pem.as_str()),
        members: &members,
        certificates: &certificates,
        extra_roots: &extra_roots,
        nameservers: &args.nameserver,
    };
    let mut text = balancer.configuration()?;
    if status.rehearsal {
        text = text.replace("    http-check expect ! hdr name x-conclave-rehearsal\n", "");
    }
    let setting = if args.followers { "api.trusted_proxies" } else { "api.proxy_protocol_from" };
    print_note(format_args!(
        "Make sure that {setting} includes the load balancer's address; see `conclave cluster config show {setting}`."
    ));
    output.show(&json!({ "configuration": text }), || Text::document(&text))
}

/// Omits nodes that are still joining, because HAProxy uses a new server before its first health check. The voters of
/// a site are all kept, because a switch moves the votes.
fn voters(mut members: Vec<MemberStatus>) -> Vec<MemberStatus> {
    let is_listed = |member: &MemberStatus| member.votes || member.site.is_some();
    for member in
        members.iter().filter(|member| member.role == SeedRole::Voter && !is_listed(member))
    {
        print_note(format_args!(
            "Warning: {} is omitted because it is still joining.",
            member.name
        ));
    }
    members.retain(is_listed);
    members
}

fn followers(
    mut members: Vec<MemberStatus>,
    group: Option<&str>,
    certificates: &[CertificateInfo],
) -> Vec<MemberStatus> {
    members.retain(|member| member.role == SeedRole::Follower);
    if group.is_some() {
        let rows =
            certificates.iter().filter(|row| row.name.strip_prefix(FOLLOWER_PREFIX) == group);
        let names: Vec<_> = rows.flat_map(|row| &row.consumers).map(|one| &one.node).collect();
        members.retain(|member| names.contains(&&member.name));
    }
    members
}
