//! `conclave cert …`: shows, renews, imports and removes the cluster's certificates, on the machine of a
//! node; and those of services, over the HTTP API.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use conclave_client::cas::{self, CaArgs, CaImportArgs};
use conclave_client::certificates::{self, BindingArgs, IssuedArgs, RevokeArgs};
use conclave_client::follow::{FollowArgs, follow};
use conclave_client::output::OutputFormat;
use conclave_client::print_key_token;
use conclave_client::x509_files::X509File;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::cluster_ca::{CLUSTER_CA, CLUSTER_CERT, ROOT_CA};
use conclave_server::admin::client;
use conclave_server::admin::protocol::{PrivateText, Request, Response};
use conclave_server::cluster_ca::inventory::{CertificateInfo, ClockOffset};
use serde_json::json;

use super::config_arg::ConfigArg;

/// The exit code of `cert list` when a certificate expires soon, or cannot be renewed.
const EXPIRES_SOON: u8 = 2;
const DAY_S: i64 = 86_400;

/// What the operator does with certificates.
#[derive(Debug, Subcommand)]
pub enum CertCommand {
    /// List all certificates of the cluster, and how many nodes have loaded each.
    #[command(after_help = "\
Exit code 2 means that a renewal has failed, or that a certificate expires within --within days. Server
certificates are valid for 30 days and renewed after 20, so with the default of 7 days a renewal is overdue.")]
    List(ListArgs),
    /// Show one certificate: names, fingerprint, validity, which nodes have loaded it, and its chain.
    Show(NameArgs),
    /// Renew a certificate; all nodes load it without a restart.
    Renew(RenewArgs),
    /// Replace the root CA without a restart: all nodes trust the new one before it is used.
    #[command(after_help = "\
If your company's CA has signed the cluster's CA, the new root cannot be cross-signed. This command then
only prepares it. Give it to all clients (`conclave cert export-ca`), and run the command again with
--activate.")]
    RotateCa(RotateArgs),
    /// Remove a host name or an IP address from the certificate of the voters or of a follower group.
    #[command(after_help = "\
First remove the name from tls.names on every voter and run `conclave config reload` there. Otherwise the
leader adds it again.")]
    RemoveName(RemoveNameArgs),
    /// Create a signing request for the cluster's intermediate CA, to have it signed by your own CA.
    #[command(after_help = "\
1. Have it signed as a CA certificate (path length 0) that may sign for the names of the cluster.
   Name constraints must also permit conclave.internal.
2. Add your root CA to the trust store of every client, load balancer and Prometheus server.
3. Run `conclave cert import cluster-ca --chain FILE [--root FILE]`.
From then on, the certificates of all nodes chain to your root; the cluster's own root is retired.")]
    Request(PemOutputArgs),
    /// Import an externally issued certificate and serve it for the host names in it.
    #[command(after_help = "\
The chain may be in any order, with or without its root; it is validated as a client would do it. All
nodes serve the certificate at once to clients that connect to one of its names. Between themselves,
nodes keep using the cluster's own certificates. Importing under the same name replaces it.")]
    Import(ImportArgs),
    /// Remove an imported certificate.
    Remove(NameArgs),
    /// Show the root CAs and which nodes have loaded them; with --forget, remove a replaced one.
    Trust(TrustArgs),
    /// Export the root certificates that clients must trust, as PEM.
    ExportCa(PemOutputArgs),
    /// Keep files of a certificate that a policy declares fresh, and run a command after each change.
    #[command(after_help = "\
Example:
  conclave cert follow apic/gateway --dir /etc/nginx/tls --exec 'nginx -s reload'")]
    Follow(FollowArgs),
    /// Issue a certificate that a policy declares anew; the old one stays valid until its end.
    Reissue {
        /// The policy.
        policy: String,
    },
    /// Revoke a certificate of a service.
    Revoke(RevokeArgs),
    /// Print the saved login as a token for clients of Vault; it is valid as long as the API key.
    Token,
    /// Let an ACME client, such as certbot or Caddy, register with the rights of a host.
    AcmeBinding(BindingArgs),
    /// List the CAs for services, with their keys, failures and warnings.
    CaList,
    /// Rotate the key of a CA that policy declares. `root` is the shared root, and NAME:root a CA's own root.
    CaRotate(CaArgs),
    /// Create the signing request of a CA with the annotation ca/signed-by: outside.
    CaRequest(CaArgs),
    /// Import the certificate that another CA has made of that request.
    CaImport(CaImportArgs),
}

/// Arguments of `cert import`.
#[derive(Debug, Args)]
pub struct ImportArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Name of the certificate, shown as edge/NAME by `cert list`; or `cluster-ca` for the signed `cert request`.
    name: String,
    /// The certificate with its intermediates (PEM, DER or PKCS #7).
    #[arg(long, value_name = "FILE")]
    chain: PathBuf,
    /// Its private key, not encrypted. Not needed for `cluster-ca`, or if the key is in the chain's file.
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// The root certificate, if it is not in the chain.
    #[arg(long, value_name = "FILE")]
    root: Option<PathBuf>,
}

/// Arguments of `cert rotate-ca`.
#[derive(Debug, Args)]
pub struct RotateArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Start to use the prepared root. Clients that do not trust it can no longer connect.
    #[arg(long)]
    activate: bool,
}

/// Arguments of `cert remove-name`.
#[derive(Debug, Args)]
pub struct RemoveNameArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// The host name or IP address.
    name: String,
    /// The certificate, as in `cert list`.
    #[arg(long, value_name = "NAME", default_value = CLUSTER_CERT)]
    certificate: String,
}

/// Arguments of `cert trust`.
#[derive(Debug, Args)]
pub struct TrustArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Stop trusting this generation of the root, even if a member that is down has not loaded its
    /// successor yet. Such a member must then join again with a new seed.
    #[arg(long, value_name = "GENERATION")]
    forget: Option<u32>,
}

/// Arguments of `cert list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Exit with code 2 if a certificate expires within this many days.
    #[arg(long, value_name = "DAYS", default_value_t = 7)]
    within: u16,
    #[command(flatten)]
    issued: IssuedArgs,
}

/// Arguments of `cert show`.
#[derive(Debug, Args)]
pub struct NameArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Name of the certificate, as in `cert list`.
    name: String,
}

/// Arguments of `cert renew`.
#[derive(Debug, Args)]
pub struct RenewArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Name of the certificate, as in `cert list`.
    #[arg(default_value = "cluster")]
    name: String,
}

/// Arguments of `cert export-ca` and `cert request`.
#[derive(Debug, Args)]
pub struct PemOutputArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Write to this file instead of standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Runs `conclave cert …`.
///
/// # Errors
/// As the command says.
pub async fn cert(command: CertCommand, output: OutputFormat) -> Result<ExitCode, Failure> {
    match command {
        CertCommand::List(args) if args.issued.issued => {
            certificates::list_issued(args.issued, output).await?;
        }
        CertCommand::Follow(args) => follow(args).await?,
        CertCommand::Reissue { policy } => certificates::reissue(policy, output).await?,
        CertCommand::Revoke(args) => certificates::revoke(args, output).await?,
        CertCommand::Token => print_key_token()?,
        CertCommand::AcmeBinding(args) => certificates::acme_binding(args, output).await?,
        CertCommand::CaList => cas::list(output).await?,
        CertCommand::CaRotate(args) => cas::rotate(args, output).await?,
        CertCommand::CaRequest(args) => cas::request(args, output).await?,
        CertCommand::CaImport(args) => cas::import(args, output).await?,
        CertCommand::List(args) => {
            let (rows, clocks) = fetch_certificates(&args.config).await?;
            output.show(&rows, || rows_text(&rows, &clocks))?;
            let soon = rows.iter().any(|row| row.seconds_left <= i64::from(args.within) * DAY_S);
            if soon || rows.iter().any(|row| row.state == "Failed") {
                return Ok(ExitCode::from(EXPIRES_SOON));
            }
        }
        CertCommand::Show(args) => {
            let rows = fetch_rows(&args.config).await?;
            let row = rows.into_iter().rfind(|row| row.name == args.name).ok_or_else(|| {
                Failure::new(
                    Exit::NotFound,
                    format!("certificate {} not found; see `conclave cert list`", args.name),
                )
            })?;
            output.show(&row, || row_text(&row))?;
        }
        CertCommand::Renew(RenewArgs { config, name }) => {
            renew(&config, &name, Request::RenewCertificate { name: name.clone() }, output).await?;
        }
        CertCommand::RotateCa(RotateArgs { config, activate }) => {
            let name = ROOT_CA.to_owned();
            let request =
                if activate { Request::ActivateRoot } else { Request::RenewCertificate { name } };
            renew(&config, ROOT_CA, request, output).await?;
        }
        CertCommand::RemoveName(RemoveNameArgs { config, name, certificate }) => {
            let request = Request::RemoveCertificateName { certificate: certificate.clone(), name };
            renew(&config, &certificate, request, output).await?;
        }
        CertCommand::Import(args) => import(&args, output).await?,
        CertCommand::Remove(args) => remove(&args.config, &args.name, None, output).await?,
        CertCommand::Trust(TrustArgs { config, forget: Some(generation) }) => {
            remove(&config, ROOT_CA, Some(generation), output).await?;
        }
        CertCommand::Trust(TrustArgs { config, forget: None }) => {
            let mut rows = fetch_rows(&config).await?;
            rows.retain(|row| row.name == ROOT_CA);
            output
                .show(&rows, || rows.iter().map(|row| row_text(row).then("")).collect::<Text>())?;
        }
        CertCommand::ExportCa(args) => {
            let data = args.config.load()?.node.data;
            let response = client::send(&data, &Request::TrustBundle).await?;
            let Response::TrustBundle { pem } = response else {
                return Err(response.into_failure());
            };
            write_pem(args.out, &pem, output)?;
        }
        CertCommand::Request(args) => {
            let data = args.config.load()?.node.data;
            let response = client::send(&data, &Request::RequestAuthority).await?;
            let Response::Requested { pem } = response else {
                return Err(response.into_failure());
            };
            write_pem(args.out, &pem, output)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn write_pem(out: Option<PathBuf>, pem: &str, output: OutputFormat) -> Result<(), Failure> {
    let Some(path) = out else {
        return output.show(&json!({ "pem": pem }), || Text::document(pem));
    };
    std::fs::write(&path, pem).context(Exit::Configuration, path.display())?;
    output.show(&json!({ "written": path }), || format!("Wrote {}", path.display()))
}

async fn fetch_rows(config: &ConfigArg) -> Result<Vec<CertificateInfo>, Failure> {
    fetch_certificates(config).await.map(|(rows, _)| rows)
}

async fn fetch_certificates(
    config: &ConfigArg,
) -> Result<(Vec<CertificateInfo>, Vec<ClockOffset>), Failure> {
    let response = client::send(&config.load()?.node.data, &Request::Certificates).await?;
    if let Response::Certificates { rows, clocks } = response {
        return Ok((rows, clocks));
    }
    Err(response.into_failure())
}

async fn renew(
    config: &ConfigArg,
    name: &str,
    request: Request,
    output: OutputFormat,
) -> Result<(), Failure> {
    let response = client::send(&config.load()?.node.data, &request).await?;
    if let Response::RootPrepared { revision } = response {
        return output.show(&json!({ "name": name, "revision": revision, "prepared": true }), || {
            Text::document(&format!(
                "Prepared root, generation {revision}. It is not in use yet, because your company's CA cannot \
                 cross-sign it.\n\
                 1. Export both roots: conclave cert export-ca --out ca.pem\n\
                 2. Give that file to every client, load balancer and Prometheus server.\n\
                 3. Run: conclave cert rotate-ca --activate\n"
            ))
        });
    }
    let Response::Renewed { revision } = response else { return Err(response.into_failure()) };
    output.show(&json!({ "name": name, "revision": revision }), || {
        let verb = if matches!(request, Request::ActivateRoot) { "Activated" } else { "Issued" };
        format!(
            "{verb} {name}, generation {revision}. See which nodes have loaded it: conclave \
            cert list"
        )
    })
}

async fn import(args: &ImportArgs, output: OutputFormat) -> Result<(), Failure> {
    let chain = X509File::read(&args.chain)?;
    let key = match &args.key {
        Some(key) => Some(X509File::read(key)?.private_key()?),
        None if args.name == CLUSTER_CA => None,
        None if chain.has_private_key() => Some(chain.private_key()?),
        None => {
            return Err(Failure::new(
                Exit::Usage,
                "pass the private key of the certificate with --key",
            ));
        }
    };
    let chain_pem = chain.into_certificates()?;
    let roots_pem = args.root.as_deref().map(|root| X509File::read(root)?.into_certificates());
    let roots_pem = roots_pem.transpose()?.unwrap_or_default();
    let request = match key {
        Some(mut key) => {
            let (name, key_pem) = (args.name.clone(), PrivateText::new(std::mem::take(&mut *key)));
            Request::ImportCertificate { name, chain_pem, key_pem, roots_pem }
        }
        None => Request::ImportAuthority { chain_pem, roots_pem },
    };
    let response = client::send(&args.config.load()?.node.data, &request).await?;
    let Response::Imported { name, revision, names, root } = response else {
        return Err(response.into_failure());
    };
    let shown = json!({ "name": name, "revision": revision, "names": names, "root": root });
    output.show(&shown, || {
        if names.is_empty() {
            return format!(
                "{name} is signed by {root}. See when all nodes use it: conclave cert list"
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
    let request = Request::RemoveCertificate { name: name.to_owned(), generation };
    let response = client::send(&config.load()?.node.data, &request).await?;
    let Response::Done = response else { return Err(response.into_failure()) };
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
        ("from", row.not_before.clone()),
        ("to", row.not_after.clone()),
        ("renews", row.renew_at.clone()),
        ("in force since", row.installed_at.clone()),
        ("state", row.state.clone()),
        ("reason", row.reason.clone().unwrap_or_default()),
        ("kept in", row.storage.clone()),
        ("origin", row.origin.clone()),
    ];
    for consumer in &row.consumers {
        let since = consumer.loaded_at.clone().unwrap_or_default();
        let loaded = if consumer.loaded { "has it" } else { "has another" };
        lines.push(("used by", format!("{} ({loaded}) {since}", consumer.node)));
    }
    lines.retain(|(_, value)| !value.is_empty());
    let lines = lines.into_iter().map(|(name, value)| vec![name.to_owned(), value]);
    Text::table(&lines.collect::<Vec<_>>()).then(Text::document(&row.pem))
}
