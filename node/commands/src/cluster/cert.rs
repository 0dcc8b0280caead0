//! `conclave cluster cert …`: shows, renews, imports and removes the cluster's own certificates.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use conclave_client::config::settings::PrivateFile;
use conclave_client::files::x509::X509File;
use conclave_client::terminal::output::OutputFormat;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::model::cluster_ca::{CLUSTER_CA, CLUSTER_CERT, ROOT_CA};
use conclave_operations::results::{BalancerCertificate, ClusterCertificates, Imported, Renewal};
use conclave_operations::results::{CertificateInfo, ClockOffset};
use conclave_operations::{
    ActivateRoot, ExportRoots, ImportAuthority, ImportCertificate, IssueBalancerCertificate,
    ListCertificates, PrepareAuthority, PrivateText, RemoveCertificate, RemoveCertificateName,
    RenewCertificate, RequestAuthority,
};
use serde_json::json;

use crate::connection::config_arg::ConfigArg;
use crate::connection::{CLUSTER_HELP, OPERATE_HELP, send};
use crate::terminal::stdout::{is_stdout, label};

/// The exit code of `cluster cert list` when a certificate expires soon, or cannot be renewed.
const EXPIRES_SOON: u8 = 2;
const DAY_S: i64 = 86_400;
const ACTIVATION_STEPS: &str = "\
1. Export both roots: conclave cluster cert export-ca --out ca.pem
2. Distribute that file to every client, load balancer and Prometheus server.
3. Run: conclave cluster cert rotate-ca --activate
";

/// What the operator does with certificates.
#[derive(Debug, Subcommand)]
pub enum ClusterCertCommand {
    /// List the cluster's certificates and how many nodes have loaded each one.
    ///
    /// Exits with code 2 if a renewal has failed or a certificate expires within the number of days set by
    /// --within. By default, server certificates are valid for 30 days and are renewed after 20, so a
    /// certificate that expires within 7 days is overdue for renewal.
    #[command(after_help = CLUSTER_HELP)]
    List(ListArgs),
    /// Show the details and chain of a certificate, and which nodes have loaded it.
    #[command(after_help = CLUSTER_HELP)]
    Show(NameArgs),
    /// Renew a certificate. Nodes load the new certificate without a restart.
    #[command(after_help = OPERATE_HELP)]
    Renew(RenewArgs),
    /// Rotate the cluster's root CA without a restart.
    #[command(after_help = "\
All nodes trust the new root before it is used.

If an external CA signed the cluster's CA, the new root cannot be cross-signed, and this command only
prepares it. Export it with `conclave cluster cert export-ca`, distribute it to all clients, and then run
this command again with --activate.

If the root or an imported CA has expired, --activate creates a new root and uses it in one step.")]
    RotateCa(RotateArgs),
    /// Remove a host name or IP address from the certificate of the voters or of a follower group.
    #[command(after_help = "\
First remove the name from tls.names. Otherwise, the leader adds the name again.")]
    RemoveName(RemoveNameArgs),
    /// Create a certificate signing request (CSR) so that an external CA can sign the cluster's CA.
    #[command(after_help = "\
Next steps:
1. Have the CSR signed as a CA certificate with a path length of 0. Any name constraints must permit the
   cluster's host names and conclave.internal.
2. Run `conclave cluster cert import cluster-ca --prepare --chain FILE [--root FILE]`.
3. Add your root CA to the trust store of every client, load balancer and Prometheus server.
4. Run `conclave cluster cert rotate-ca --activate`.

After the activation, all node certificates chain to your root CA, and the cluster's own root is retired.")]
    Request(PemOutputArgs),
    /// Import an externally issued certificate and serve it for the host names that it covers.
    #[command(after_help = "\
The chain can be in any order, with or without its root, and is validated before it is imported. All nodes
immediately serve the certificate to clients that connect to one of its host names. Connections between
nodes continue to use the cluster's own certificates. To replace an imported certificate, import the new
one under the same name.")]
    Import(ImportArgs),
    /// Issue a certificate for the load balancer of a follower group.
    #[command(after_help = "\
Run this command on a voter. The certificate has the group's name and the names from `cluster seed --names`,
and clients that trust the cluster's root accept it. It is not renewed automatically and cannot be revoked.")]
    IssueBalancer(BalancerArgs),
    /// Remove an imported certificate, or the record of a load balancer's certificate.
    #[command(after_help = OPERATE_HELP)]
    Remove(NameArgs),
    /// Show the trusted root CAs, or stop trusting a root that has been replaced.
    Trust(TrustArgs),
    /// Export the root CA certificates that clients must trust, in PEM format.
    #[command(after_help = CLUSTER_HELP)]
    ExportCa(PemOutputArgs),
}

/// Arguments of `cluster cert import`.
#[derive(Debug, Args)]
pub struct ImportArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Name for the certificate, which is listed as edge/NAME. Use `cluster-ca` to import the cluster's signed CA.
    name: String,
    /// File that contains the certificate and its intermediates (PEM, DER or PKCS #7).
    #[arg(long, value_name = "FILE")]
    chain: PathBuf,
    /// File that contains the unencrypted private key. Not required for `cluster-ca` or if --chain includes the key.
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// File that contains the root certificate, if --chain does not include it.
    #[arg(long, value_name = "FILE")]
    root: Option<PathBuf>,
    /// For `cluster-ca`: validate and store the CA, but do not use it until `cluster cert rotate-ca --activate`.
    /// Without this option, clients that do not trust its root can no longer connect after the import.
    #[arg(long, conflicts_with = "key")]
    prepare: bool,
}

/// Arguments of `cluster cert issue-balancer`.
#[derive(Debug, Args)]
pub struct BalancerArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Name of the follower group.
    #[arg(long, value_name = "NAME")]
    group: String,
    /// Days until the certificate expires, at most 365.
    #[arg(long, value_name = "DAYS", default_value_t = 90)]
    days: u16,
    /// File to write the certificate chain and the private key to. An existing file is replaced.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

/// Arguments of `cluster cert rotate-ca`.
#[derive(Debug, Args)]
pub struct RotateArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Activate the prepared root. Clients that do not trust it can no longer connect.
    #[arg(long)]
    activate: bool,
}

/// Arguments of `cluster cert remove-name`.
#[derive(Debug, Args)]
pub struct RemoveNameArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Host name or IP address to remove.
    name: String,
    /// Certificate to change, as shown by `cluster cert list`.
    #[arg(long, value_name = "NAME", default_value = CLUSTER_CERT)]
    certificate: String,
}

/// Arguments of `cluster cert trust`.
#[derive(Debug, Args)]
pub struct TrustArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Stop trusting this generation of the root, even if an offline member has not loaded its
    /// successor yet. That member must then rejoin with a new seed.
    #[arg(long, value_name = "GENERATION")]
    forget: Option<u32>,
}

/// Arguments of `cluster cert list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Exit with code 2 if a certificate expires within this many days.
    #[arg(long, value_name = "DAYS", default_value_t = 7)]
    within: u16,
}

/// Arguments of `cluster cert show`.
#[derive(Debug, Args)]
pub struct NameArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Name of the certificate, as shown by `cluster cert list`.
    name: String,
}

/// Arguments of `cluster cert renew`.
#[derive(Debug, Args)]
pub struct RenewArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Name of the certificate, as shown by `cluster cert list`.
    #[arg(default_value = "cluster")]
    name: String,
}

/// Arguments of `cluster cert export-ca` and `cert request`.
#[derive(Debug, Args)]
pub struct PemOutputArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// File to write, or - for standard output (the default).
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Runs `conclave cluster cert …`.
///
/// # Errors
/// As the command says.
pub async fn run(command: ClusterCertCommand, output: OutputFormat) -> Result<ExitCode, Failure> {
    match command {
        ClusterCertCommand::List(args) => {
            let ClusterCertificates { certificates: rows, clocks } =
                send(&args.config, &ListCertificates {}).await?;
            output.show(&rows, || rows_text(&rows, &clocks))?;
            let soon = rows.iter().any(|row| row.seconds_left <= i64::from(args.within) * DAY_S);
            if soon || rows.iter().any(|row| row.state == "Failed") {
                return Ok(ExitCode::from(EXPIRES_SOON));
            }
        }
        ClusterCertCommand::Show(args) => {
            let rows = fetch_rows(&args.config).await?;
            let row = rows.into_iter().rfind(|row| row.name == args.name).ok_or_else(|| {
                Failure::new(
                    Exit::NotFound,
                    format!("certificate {} not found; run `conclave cluster cert list` to list the certificates", args.name),
                )
            })?;
            output.show(&row, || row_text(&row))?;
        }
        ClusterCertCommand::Renew(RenewArgs { config, name }) => {
            let renewal = send(&config, &RenewCertificate { name: name.clone() }).await?;
            show_renewal("Issued", &name, &renewal, output)?;
        }
        ClusterCertCommand::RotateCa(RotateArgs { config, activate: true }) => {
            show_renewal("Activated", ROOT_CA, &send(&config, &ActivateRoot {}).await?, output)?;
        }
        ClusterCertCommand::RotateCa(RotateArgs { config, activate: false }) => {
            let renewal = send(&config, &RenewCertificate { name: ROOT_CA.to_owned() }).await?;
            show_renewal("Issued", ROOT_CA, &renewal, output)?;
        }
        ClusterCertCommand::RemoveName(RemoveNameArgs { config, name, certificate }) => {
            let request = RemoveCertificateName { certificate, name };
            show_renewal("Issued", &request.certificate, &send(&config, &request).await?, output)?;
        }
        ClusterCertCommand::Import(args) => import(&args, output).await?,
        ClusterCertCommand::IssueBalancer(args) => issue_balancer(args, output).await?,
        ClusterCertCommand::Remove(args) => remove(&args.config, &args.name, None, output).await?,
        ClusterCertCommand::Trust(TrustArgs { config, forget: Some(generation) }) => {
            remove(&config, ROOT_CA, Some(generation), output).await?;
        }
        ClusterCertCommand::Trust(TrustArgs { config, forget: None }) => {
            let mut rows = fetch_rows(&config).await?;
            rows.retain(|row| row.name == ROOT_CA);
            output
                .show(&rows, || rows.iter().map(|row| row_text(row).then("")).collect::<Text>())?;
        }
        ClusterCertCommand::ExportCa(args) => {
            let pem = send(&args.config, &ExportRoots {}).await?.pem;
            write_pem(args.out, &pem, output)?;
        }
        ClusterCertCommand::Request(args) => {
            let pem = send(&args.config, &RequestAuthority {}).await?.pem;
            write_pem(args.out, &pem, output)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn issue_balancer(args: BalancerArgs, output: OutputFormat) -> Result<(), Failure> {
    let BalancerArgs { config, group, days, out } = args;
    if is_stdout(&out) {
        return Err(Failure::new(
            Exit::Usage,
            "--out cannot be -, because the output has a private key; specify a file",
        ));
    }
    // The node does not keep the key, so the file is opened first.
    let file = PrivateFile::open(&out)?;
    let BalancerCertificate { pem, names, not_after } =
        send(&config, &IssueBalancerCertificate { group, days }).await?;
    file.replace(pem.expose().as_bytes())?;
    output.show(&json!({ "written": out, "names": names, "not_after": not_after }), || {
        format!(
            "Wrote {} for {}. Replace it before it expires at {not_after}.",
            out.display(),
            names.join(", ")
        )
    })
}

fn write_pem(out: Option<PathBuf>, pem: &str, output: OutputFormat) -> Result<(), Failure> {
    let Some(path) = out.filter(|path| !is_stdout(path)) else {
        return output.show(&json!({ "pem": pem }), || Text::document(pem));
    };
    std::fs::write(&path, pem).context(Exit::Configuration, path.display())?;
    output.show(&json!({ "written": path }), || format!("Wrote {}", path.display()))
}

async fn fetch_rows(config: &ConfigArg) -> Result<Vec<CertificateInfo>, Failure> {
    Ok(send(config, &ListCertificates {}).await?.certificates)
}

fn show_renewal(
    verb: &str,
    name: &str,
    renewal: &Renewal,
    output: OutputFormat,
) -> Result<(), Failure> {
    let revision = renewal.revision;
    if renewal.prepared {
        return output.show(&json!({ "name": name, "revision": revision, "prepared": true }), || {
            Text::document(&format!(
                "Prepared root, generation {revision}. It is not active yet because the external CA cannot \
                 cross-sign it.\n{ACTIVATION_STEPS}"
            ))
        });
    }
    output.show(&json!({ "name": name, "revision": revision }), || {
        format!(
            "{verb} {name}, generation {revision}. Run `conclave cluster cert list` to see which \
             nodes have loaded it."
        )
    })
}

async fn import(args: &ImportArgs, output: OutputFormat) -> Result<(), Failure> {
    if args.prepare && args.name != CLUSTER_CA {
        let text =
            format!("--prepare applies only to {CLUSTER_CA}, got {:?}; omit the option", args.name);
        return Err(Failure::new(Exit::Usage, text));
    }
    let chain = X509File::read(&args.chain)?;
    let key = match &args.key {
        Some(key) => Some(X509File::read(key)?.private_key()?),
        None if args.name == CLUSTER_CA => None,
        None if chain.has_private_key() => Some(chain.private_key()?),
        None => {
            return Err(Failure::new(
                Exit::Usage,
                "the chain file contains no private key; specify the key file with --key",
            ));
        }
    };
    let chain_pem = chain.into_certificates()?;
    let roots_pem = args.root.as_deref().map(|root| X509File::read(root)?.into_certificates());
    let roots_pem = roots_pem.transpose()?.unwrap_or_default();
    if args.prepare {
        send(&args.config, &PrepareAuthority { chain_pem, roots_pem }).await?;
        return output.show(&json!({ "name": CLUSTER_CA, "prepared": true }), || {
            Text::document(&format!(
                "Prepared {CLUSTER_CA}. It is not active yet.\n{ACTIVATION_STEPS}"
            ))
        });
    }
    let Imported { name, revision, names, root } = match key {
        Some(mut key) => {
            let (name, key_pem) = (args.name.clone(), PrivateText::new(std::mem::take(&mut *key)));
            send(&args.config, &ImportCertificate { name, chain_pem, key_pem, roots_pem }).await?
        }
        None => send(&args.config, &ImportAuthority { chain_pem, roots_pem }).await?,
    };
    let shown = json!({ "name": name, "revision": revision, "names": names, "root": root });
    output.show(&shown, || {
        if names.is_empty() {
            return format!(
                "{name} is signed by {root}. Run `conclave cluster cert list` to see which nodes use it."
            );
        }
        let names = names.join(", ");
        format!("{name}, generation {revision}, is served for {names}; its root is {root}")
    })
}

async fn remove(
    config: &ConfigArg,
    name: &str,
    generation: Option<u32>,
    output: OutputFormat,
) -> Result<(), Failure> {
    send(config, &RemoveCertificate { name: name.to_owned(), generation }).await?;
    output.show(&json!({ "removed": name, "generation": generation }), || format!("Removed {name}"))
}

fn rows_text(rows: &[CertificateInfo], clocks: &[ClockOffset]) -> Text {
    let head = ["NAME", "REV", "USAGE", "SUBJECT", "EXPIRES", "RENEWS", "STATE", "LOADED"];
    let mut lines = vec![head.map(str::to_owned).to_vec()];
    for row in rows {
        let loaded = row.consumers.iter().filter(|consumer| consumer.loaded).count();
        let loaded = match row.consumers.len() {
            0 => "-".to_owned(),
            all => format!("{loaded}/{all}"),
        };
        let day = |date: &str| date.split('T').next().unwrap_or_default().to_owned();
        let common_name = row.subject.rsplit("CN=").next().unwrap_or_default().to_owned();
        lines.push(vec![
            row.name.clone(),
            row.revision.to_string(),
            row.usage.clone(),
            common_name,
            day(&row.not_after),
            day(&row.renew_at),
            row.state.clone(),
            loaded,
        ]);
    }
    let reasons = rows.iter().filter_map(|row| {
        row.reason.as_ref().map(|reason| format!("{}: {}: {reason}", row.name, row.state))
    });
    let clocks = clocks.iter().map(|ClockOffset { node, seconds_ahead }| {
        format!("{node}: its clock is {seconds_ahead} s ahead of the others")
    });
    Text::table(&lines).then(Text::lines(reasons.chain(clocks)))
}

fn row_text(row: &CertificateInfo) -> Text {
    let mut lines = vec![
        ("name", row.name.clone()),
        ("revision", row.revision.to_string()),
        ("issuer", row.issuer.clone()),
        ("usage", row.usage.clone()),
        ("subject", row.subject.clone()),
        ("names", row.names.join(" ")),
        ("key", row.key_algorithm.clone()),
        ("serial", row.serial.clone()),
        ("sha-256", row.fingerprint.clone()),
        (label("not before", "from"), row.not_before.clone()),
        (label("not after", "to"), row.not_after.clone()),
        ("renews", row.renew_at.clone()),
        (label("installed", "in force since"), row.installed_at.clone()),
        ("state", row.state.clone()),
        ("reason", row.reason.clone().unwrap_or_default()),
        (label("key storage", "kept in"), row.storage.clone()),
        ("origin", row.origin.clone()),
    ];
    for consumer in &row.consumers {
        let since = consumer.loaded_at.clone().unwrap_or_default();
        let loaded = if consumer.loaded {
            label("loaded", "has it")
        } else {
            label("not loaded", "has another")
        };
        lines.push(("used by", format!("{} ({loaded}) {since}", consumer.node)));
    }
    lines.retain(|(_, value)| !value.is_empty());
    let lines = lines.into_iter().map(|(name, value)| vec![name.to_owned(), value]);
    Text::table(&lines.collect::<Vec<_>>()).then(Text::document(&row.pem))
}
