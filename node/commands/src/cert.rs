//! `conclave cert …`: the certificates of services and their CAs, and the earlier spellings of `cluster cert …`.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use conclave_client::commands::pki::acme::{self, AcmeCommand};
use conclave_client::commands::pki::cas::{self, CaArgs, CaImportArgs};
use conclave_client::commands::pki::certificates::{self, BindingArgs, IssuedArgs, RevokeArgs};
use conclave_client::commands::pki::follow::{FollowArgs, follow};
use conclave_client::commands::pki::issue::{IssueArgs, issue};
use conclave_client::print_key_token;
use conclave_client::terminal::output::{OutputFormat, print_note};
use conclave_common::exit::Failure;

use crate::cluster::cert::{self, ClusterCertCommand};

/// The subcommands of `cert`.
#[derive(Debug, Subcommand)]
pub enum CertCommand {
    /// Issue a certificate and write it to a directory.
    #[command(after_help = "\
You must be logged in as a host that has the issue privilege on the profile, or the sign privilege if you
use --csr. The key file is created with mode 0600, and the certificate files with mode 0644. The
certificate is not renewed automatically.

Examples:
  conclave cert issue internal/web shop.example.com --ttl 30d --dir tls
  conclave cert issue internal/web --csr shop.csr --dir tls")]
    Issue(IssueArgs),
    /// List the certificates issued to services.
    Issued(IssuedArgs),
    /// Revoke a certificate.
    Revoke(RevokeArgs),
    /// Reissue a policy-managed certificate. The old one stays valid until it expires.
    Reissue {
        /// ID of the policy that declares the certificate.
        policy: String,
    },
    /// Write a policy-managed certificate to a directory and keep it up to date.
    #[command(after_help = "\
Example:
  conclave cert follow apic/gateway --dir /etc/nginx/tls --exec 'nginx -s reload'")]
    Follow(FollowArgs),
    /// Print a token for Vault clients. The token contains your API key.
    Token,
    /// Create external account binding (EAB) credentials for an ACME client.
    AcmeBinding(BindingArgs),
    /// List and revoke the bindings and accounts of ACME clients.
    #[command(subcommand)]
    Acme(AcmeCommand),
    /// Manage the CAs that issue certificates to services.
    #[command(subcommand)]
    Ca(CaCommand),
    /// Alias of `cluster cert list`, or of `cert issued` if --issued is specified.
    #[command(hide = true)]
    List(LegacyListArgs),
    /// Alias of `cluster cert show`.
    #[command(hide = true)]
    Show(cert::NameArgs),
    /// Alias of `cluster cert renew`.
    #[command(hide = true)]
    Renew(cert::RenewArgs),
    /// Alias of `cluster cert rotate-ca`.
    #[command(hide = true)]
    RotateCa(cert::RotateArgs),
    /// Alias of `cluster cert remove-name`.
    #[command(hide = true)]
    RemoveName(cert::RemoveNameArgs),
    /// Alias of `cluster cert request`.
    #[command(hide = true)]
    Request(cert::PemOutputArgs),
    /// Alias of `cluster cert import`.
    #[command(hide = true)]
    Import(cert::ImportArgs),
    /// Alias of `cluster cert remove`.
    #[command(hide = true)]
    Remove(cert::NameArgs),
    /// Alias of `cluster cert trust`.
    #[command(hide = true)]
    Trust(cert::TrustArgs),
    /// Alias of `cluster cert export-ca`.
    #[command(hide = true)]
    ExportCa(cert::PemOutputArgs),
    /// Alias of `cert ca list`.
    #[command(hide = true)]
    CaList,
    /// Alias of `cert ca rotate`.
    #[command(hide = true)]
    CaRotate(CaArgs),
    /// Alias of `cert ca request`.
    #[command(hide = true)]
    CaRequest(CaArgs),
    /// Alias of `cert ca import`.
    #[command(hide = true)]
    CaImport(CaImportArgs),
}

/// The subcommands of `cert ca`.
#[derive(Debug, Subcommand)]
pub enum CaCommand {
    /// List the CAs with their key generations, errors and warnings.
    List,
    /// Rotate the key of a CA.
    ///
    /// Specify `root` to rotate the shared root CA, or NAME:root to rotate a CA's dedicated root.
    Rotate(CaArgs),
    /// Generate a certificate signing request (CSR) for an externally signed CA.
    ///
    /// The CA must have the annotation `ca/signed-by: outside`.
    Request(CaArgs),
    /// Import the certificate of an externally signed CA.
    Import(CaImportArgs),
}

/// Arguments of `cert list`.
#[derive(Debug, Args)]
#[command(mut_group("IssuedArgs", |filters| filters.requires("issued")))]
pub struct LegacyListArgs {
    #[command(flatten)]
    cluster: cert::ListArgs,
    /// List the certificates issued to services instead of the cluster's certificates.
    #[arg(long)]
    issued: bool,
    #[command(flatten)]
    filters: IssuedArgs,
}

/// Runs `conclave cert …`.
///
/// # Errors
/// As the command says.
pub async fn cert(command: CertCommand, output: OutputFormat) -> Result<ExitCode, Failure> {
    let cluster = |command| cert::run(command, output);
    match command {
        CertCommand::Issue(args) => issue(args, output).await?,
        CertCommand::Issued(filters)
        | CertCommand::List(LegacyListArgs { issued: true, filters, .. }) => {
            certificates::list_issued(filters, output).await?;
        }
        CertCommand::Revoke(args) => certificates::revoke(args, output).await?,
        CertCommand::Reissue { policy } => certificates::reissue(policy, output).await?,
        CertCommand::Follow(args) => follow(args).await?,
        CertCommand::Token => print_key_token(output)?,
        CertCommand::AcmeBinding(args) => certificates::acme_binding(args, output).await?,
        CertCommand::Acme(command) => acme::run(command, output).await?,
        CertCommand::Ca(CaCommand::List) | CertCommand::CaList => cas::list(output).await?,
        CertCommand::Ca(CaCommand::Rotate(args)) | CertCommand::CaRotate(args) => {
            cas::rotate(args, output).await?;
        }
        CertCommand::Ca(CaCommand::Request(args)) | CertCommand::CaRequest(args) => {
            cas::request(args, output).await?;
        }
        CertCommand::Ca(CaCommand::Import(args)) | CertCommand::CaImport(args) => {
            cas::import(args, output).await?;
        }
        CertCommand::List(args) => {
            if output == OutputFormat::Text {
                print_note(
                    "Note: this command lists the cluster's own certificates. To list the \
                     certificates issued to services, run `conclave cert issued`.",
                );
            }
            return cluster(ClusterCertCommand::List(args.cluster)).await;
        }
        CertCommand::Show(args) => return cluster(ClusterCertCommand::Show(args)).await,
        CertCommand::Renew(args) => return cluster(ClusterCertCommand::Renew(args)).await,
        CertCommand::RotateCa(args) => return cluster(ClusterCertCommand::RotateCa(args)).await,
        CertCommand::RemoveName(args) => {
            return cluster(ClusterCertCommand::RemoveName(args)).await;
        }
        CertCommand::Request(args) => return cluster(ClusterCertCommand::Request(args)).await,
        CertCommand::Import(args) => return cluster(ClusterCertCommand::Import(args)).await,
        CertCommand::Remove(args) => return cluster(ClusterCertCommand::Remove(args)).await,
        CertCommand::Trust(args) => return cluster(ClusterCertCommand::Trust(args)).await,
        CertCommand::ExportCa(args) => return cluster(ClusterCertCommand::ExportCa(args)).await,
    }
    Ok(ExitCode::SUCCESS)
}
