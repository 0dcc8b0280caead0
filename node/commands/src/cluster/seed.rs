//! `conclave cluster seed`: creates the file with which a node joins.

use std::path::{Path, PathBuf};

use clap::Args;
use conclave_admin::client;
use conclave_admin::names::{check_node_name, is_valid_pattern};
use conclave_admin::seed::{self, Seed, SeedRole};
use conclave_client::routes::operator::Operator;
use conclave_client::terminal::output::{
    OutputFormat, print_note, print_verbatim_line, refuse_journal,
};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_operations::results::MemberStatus;
use conclave_operations::{IssueSeed, ListSettings, RemoveMember};
use conclave_policy::parse_range;
use serde_json::json;
use zeroize::Zeroizing;

use crate::connection::Connection;
use crate::connection::config_arg::ConfigArg;
use crate::terminal::stdout::{is_stdout, label};

/// The values of `--role`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum RoleArg {
    /// Votes in elections and can become the leader.
    Voter,
    /// Replicates data and serves reads, but does not vote.
    Follower,
}

impl From<RoleArg> for SeedRole {
    fn from(role: RoleArg) -> Self {
        match role {
            RoleArg::Voter => Self::Voter,
            RoleArg::Follower => Self::Follower,
        }
    }
}

/// Arguments of `cluster seed`.
#[derive(Debug, Args)]
pub struct SeedArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Name of the joining node, as set by node.name in its configuration.
    #[arg(long)]
    name: String,
    /// Role of the joining node.
    #[arg(long, value_enum)]
    role: RoleArg,
    /// Site of the joining node (voters only). Required if the cluster has sites.
    #[arg(long, value_name = "NAME")]
    site: Option<String>,
    /// Seed file to create, or - for standard output. The file must not already exist.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Host name of the load balancer for the follower's group (followers only).
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Additional host names that clients use to reach the follower or its group (followers only).
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    names: Vec<String>,
    /// IP address or network from which the node must join. Can be repeated. By default, any address is
    /// allowed. If the node is behind NAT, specify the translated address.
    #[arg(long, value_name = "ADDRESS/LENGTH")]
    cidr: Vec<String>,
    /// Name or ID of a member to remove first. The new node can reuse its name.
    #[arg(long, value_name = "MEMBER")]
    replace: Option<String>,
    /// Minutes until the seed expires.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=10_080))]
    minutes: u32,
}

pub(crate) async fn create(args: SeedArgs, output: OutputFormat) -> Result<(), Failure> {
    if is_stdout(&args.out) {
        refuse_journal("the seed")?;
    }
    if args.role == RoleArg::Follower && args.site.is_some() {
        return Err(Failure::new(Exit::Usage, "--site is for voters only"));
    }
    if args.role == RoleArg::Voter {
        check_seed_site(&args.config.data_directory()?, &args).await?;
    }
    let mut connection = Connection::open(&args.config).await?;
    if let Some(member) = &args.replace {
        // It cannot be added again, so first check what could make the seed fail.
        check_seed_args(&args)?;
        check_seed_service(&mut connection).await?;
        let is_other = |one: &MemberStatus| one.name != *member && one.id.to_string() != *member;
        if connection
            .status()
            .await?
            .members
            .iter()
            .any(|one| one.name == args.name && is_other(one))
        {
            let text = format!("another member is named {}; nothing was changed", args.name);
            return Err(Failure::new(Exit::Refused, text));
        }
        connection
            .send(&RemoveMember {
                member: member.clone(),
                lose_audit_records: false,
                confirm: None,
            })
            .await?;
    }
    let from = args.cidr.join(", ");
    let request = IssueSeed {
        name: args.name.clone(),
        role: args.role.into(),
        life_s: args.minutes * 60,
        group: args.group,
        names: args.names,
        cidr: args.cidr,
        site: args.site.clone(),
    };
    let seed = match &mut connection {
        Connection::Socket(data) => client::send(data, &request).await,
        Connection::Https(operator, _) => from_seed_service(operator, &request).await,
    };
    let seed = seed.inspect_err(|_| {
        if let Some(member) = &args.replace {
            print_note(format_args!(
                "{member} has been removed. Repeat the command without --replace."
            ));
        }
    })?;
    if is_stdout(&args.out) {
        let json =
            serde_json::to_vec_pretty(&seed).context(Exit::Failed, "cannot encode the seed")?;
        return print_verbatim_line(&Zeroizing::new(json));
    }
    seed::write(&seed, &args.out)?;
    output.show(&json!({ "seed": args.out, "minutes": args.minutes }), || {
        let from = if from.is_empty() { from } else { format!(" at {from}") };
        let (seed, role) = (args.out.display(), SeedRole::from(args.role).as_str());
        let site = args.site.as_ref().map_or_default(|site| format!(" in site {site}"));
        let validity = label("a single-use seed, valid", "valid once,");
        Text::line(format_args!(
            "Wrote {seed}: {validity} for {} minutes, for the {role} {}{site}{from}.",
            args.minutes, args.name
        ))
        .then(format_args!(
            "Copy it securely to that node, and then run: conclave cluster join --seed {seed}"
        ))
    })
}

async fn check_seed_service(connection: &mut Connection) -> Result<(), Failure> {
    if matches!(connection, Connection::Socket(_)) {
        return Ok(());
    }
    let settings = connection.send(&ListSettings {}).await?.settings;
    let accounts = settings.iter().find(|setting| setting.key == "api.seed_accounts");
    if let Connection::Https(operator, _) = connection {
        operator.check_seed_service(accounts.map_or("", |setting| setting.value.as_str())).await?;
    }
    Ok(())
}

async fn from_seed_service(operator: &mut Operator, request: &IssueSeed) -> Result<Seed, Failure> {
    let IssueSeed { name, group, names, cidr, .. } = request;
    let minutes = (request.life_s / 60).to_string();
    let mut parameters = vec![
        ("name", &**name),
        ("follower_hostname", group.as_ref().unwrap_or(name)),
        ("minutes", &minutes),
    ];
    parameters.extend(names.iter().map(|name| ("names", &**name)));
    parameters.extend(cidr.iter().map(|range| ("cidr", &**range)));
    conclave_client::api::parse_response(&operator.follower_seed(&parameters).await?)
}

/// Checks the `--site` of a voter where the cluster's own check would follow a removal.
async fn check_seed_site(data: &Path, args: &SeedArgs) -> Result<(), Failure> {
    if args.replace.is_none() {
        return Ok(());
    }
    let names: Vec<String> = match client::sites_if_any(data).await? {
        Some(survey) => survey.sites.into_iter().map(|site| site.name).collect(),
        None => Vec::new(),
    };
    let message = match &args.site {
        None if names.is_empty() => return Ok(()),
        Some(site) if names.contains(site) => return Ok(()),
        Some(_) if names.is_empty() => "the cluster has no sites; omit --site".to_owned(),
        None | Some(_) => format!("--replace requires --site with one of: {}", names.join(", ")),
    };
    Err(Failure::new(Exit::Usage, message))
}

/// Checks the arguments of `cluster seed`, and that its file can be created.
fn check_seed_args(args: &SeedArgs) -> Result<(), Failure> {
    check_node_name(&args.name).map_err(|fix| {
        Failure::new(Exit::Usage, format!("--name {:?} is invalid: {fix}", args.name))
    })?;
    if args.role == RoleArg::Voter && (args.group.is_some() || !args.names.is_empty()) {
        return Err(Failure::new(Exit::Usage, "--group and --names are for followers only"));
    }
    if let Some(name) = args.group.iter().chain(&args.names).find(|name| !is_valid_pattern(name)) {
        let text = format!(
            "{name:?} is not valid in --group or --names; specify a DNS name or an IP address"
        );
        return Err(Failure::new(Exit::Usage, text));
    }
    for range in &args.cidr {
        parse_range(range).context(Exit::Usage, "invalid --cidr")?;
    }
    if is_stdout(&args.out) {
        return Ok(());
    }
    seed::check_writable(&args.out)
}
