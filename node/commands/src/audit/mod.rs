//! `conclave audit …`: verifies, exports and resends the audit chain of a node.
//! `verify --file` checks exports and archives without a node.

mod moves;
mod query;

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::PathBuf;

use clap::{Args, Subcommand};
use conclave_admin::audit::export::{self, VerifiedChain};
use conclave_admin::audit::export_files::verify_files;
use conclave_admin::audit::page::AuditPage;
use conclave_client::terminal::output::{OutputFormat, check_write, print_note};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::model::audit::{AuditChainError, AuditCheckpoint, ChainVerifier};
use conclave_domain::types::digest::unhex;
use conclave_operations::{ReadAudit, ResendAudit};
use serde_json::json;

pub use self::query::{QueryArgs, TailArgs};
use self::query::{query, tail};
use crate::connection::config_arg::ConfigArg;
use crate::connection::{AUDIT_HELP, Connection, NodeArg, send};
use crate::terminal::stdout::is_stdout;

const CHAIN_HELP: &str = "\
With --config or CONCLAVE_CONFIG, this command uses the node's admin socket. Otherwise, it uses HTTPS with
your saved login. Because the trail has the records of all accounts, it then requires the read privilege on
webservice:conjur/audit and webservice:conjur/cluster, and an account in api.operator_accounts.";

/// What can be done with the audit chain.
#[derive(Debug, Subcommand)]
pub enum AuditCommand {
    /// Search the audit trail for records that match all specified filters.
    #[command(after_help = AUDIT_HELP)]
    Query(QueryArgs),
    /// Show the most recent audit records.
    #[command(after_help = AUDIT_HELP)]
    Tail(TailArgs),
    /// Verify that no audit record has been modified, removed, inserted or reordered.
    ///
    /// If verification fails, the command reports the first invalid record and exits with code 1. Use
    /// --file to verify exports and archives without a cluster.
    #[command(after_help = CHAIN_HELP)]
    Verify(VerifyArgs),
    /// Export the audit trail as a signed JSON Lines file.
    ///
    /// To check the export later, use `conclave audit verify --file`.
    #[command(after_help = CHAIN_HELP)]
    Export(ExportArgs),
    /// Send audit records to the cluster's collector again.
    ///
    /// Use it if the collector has discarded or lost records. Run it on any member. The delivery of new records continues.
    Resend(ResendArgs),
}

/// Arguments of `audit verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    target: NodeArg,
    /// Exports or archives to verify instead of the node's audit trail, or - for standard input.
    ///
    /// Multiple files must form one chain without missing records. --key applies to the newest file.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    file: Vec<PathBuf>,
    /// Start at this record instead of the oldest one.
    #[arg(long, value_name = "NUMBER", conflicts_with = "file")]
    from: Option<u64>,
    /// Expected public audit key in hexadecimal, as printed by an earlier verification.
    #[arg(long, value_name = "HEX", value_parser = parse_key)]
    key: Option<AuditKeyArg>,
}

/// A public key on the command line.
#[derive(Debug, Clone, Copy)]
pub struct AuditKeyArg([u8; 32]);

fn parse_key(text: &str) -> Result<AuditKeyArg, String> {
    unhex(text)
        .map(AuditKeyArg)
        .ok_or_else(|| "expected 64 lowercase hexadecimal digits".to_owned())
}

/// Arguments of `audit export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    #[command(flatten)]
    target: NodeArg,
    /// Start at this record instead of the oldest one.
    #[arg(long, value_name = "NUMBER")]
    from: Option<u64>,
    /// File to create, or - for standard output (the default).
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Arguments of `audit resend`.
#[derive(Debug, Args)]
pub struct ResendArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// First record to send.
    #[arg(long, value_name = "NUMBER")]
    from: u64,
    /// Last record to send (default: the newest).
    #[arg(long, value_name = "NUMBER")]
    to: Option<u64>,
}

/// Runs `conclave audit …`.
///
/// # Errors
/// [`Exit::Failed`] if the chain is not intact; otherwise as the node reports.
pub async fn audit(command: AuditCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        AuditCommand::Verify(args) => {
            let trusted = args.key.map(|key| key.0);
            let found = match args.file.as_slice() {
                [] => {
                    verify_node(&mut args.target.connect().await?, trusted.as_ref(), args.from)
                        .await?
                }
                files => verify_files(files, trusted.as_ref())?,
            };
            show_finding(found, output)
        }
        AuditCommand::Tail(args) => tail(args, output).await,
        AuditCommand::Export(args) => export(args).await,
        AuditCommand::Query(args) => query(args, output).await,
        AuditCommand::Resend(args) => resend(args, output).await,
    }
}

async fn resend(args: ResendArgs, output: OutputFormat) -> Result<(), Failure> {
    let ResendArgs { config, from, to } = args;
    let mut sent = send(&config, &ResendAudit { from, to }).await?;
    while sent.last < sent.to {
        print_note(format!("Sent the records up to {} of {}", sent.last, sent.to));
        sent = send(&config, &ResendAudit { from: sent.last + 1, to: Some(sent.to) }).await?;
    }
    output.show(&json!({ "first": from, "last": sent.last }), || {
        format!("The collector has read the records {from} to {}.", sent.last)
    })
}

fn show_finding(
    found: Result<VerifiedChain, AuditChainError>,
    output: OutputFormat,
) -> Result<(), Failure> {
    match found {
        Ok(chain) => output.show(&json!({ "intact": true, "chain": chain }), || {
            let text = Text::line(format_args!(
                "Intact: records {} to {}, {} checkpoints (the last covers records up to {}), {} gaps",
                chain.first, chain.last, chain.checkpoints, chain.signed_through, chain.gaps
            ))
            .then(format_args!("last hash {}", chain.hash))
            .then(format_args!("signed by {}", chain.key));
            chain.previous_keys.iter().rev().fold(text, |text, previous| {
                text.then(format_args!("previous  {} (up to record {})", previous.key, previous.last))
            })
        }),
        Err(broken) => {
            let (number, reason) = (broken.number, &broken.reason);
            if matches!(output, OutputFormat::Json) {
                let report = json!({ "intact": false, "first_bad": number, "why": reason });
                output.show(&report, String::new)?;
            }
            let message = match number {
                // The header of an export, so no record has been examined.
                0 => format!("cannot verify the file: {reason}"),
                _ => format!("the audit chain is not intact: {broken}"),
            };
            Err(Failure::new(Exit::Failed, message))
        }
    }
}

async fn read_page(connection: &mut Connection, from: u64) -> Result<AuditPage, Failure> {
    connection.send(&ReadAudit { from, first: None }).await?.try_into()
}

async fn read_first_page(
    connection: &mut Connection,
    first: Option<u64>,
) -> Result<AuditPage, Failure> {
    connection.send(&ReadAudit { from: 0, first }).await?.try_into()
}

/// Verifies the chain of a node. `trusted` is the expected audit key.
pub async fn verify_node(
    connection: &mut Connection,
    trusted: Option<&[u8; 32]>,
    first: Option<u64>,
) -> Result<Result<VerifiedChain, AuditChainError>, Failure> {
    let mut page = read_first_page(connection, first).await?;
    let (head, keys) = (page.head, page.keys.clone());
    if let Err(reason) = keys.ensure_current(trusted) {
        return Ok(Err(AuditChainError { number: head.first, reason }));
    }
    let is_genuine = |one: &AuditCheckpoint| keys.accept(one);
    let mut verifier = ChainVerifier::new(head.first, head.base);
    while verifier.next_number() <= head.last {
        // An empty page means that there are no more records.
        let before = verifier.next_number();
        for (number, record) in page.records.iter().filter(|(number, _)| *number <= head.last) {
            if let Err(broken) = verifier.verify_next(*number, record, is_genuine) {
                return Ok(Err(broken));
            }
        }
        if verifier.next_number() == before {
            break;
        }
        page = read_page(connection, verifier.next_number()).await?;
    }
    let finished = verifier.finish(head.last, &head.hash);
    Ok(finished.map(|()| VerifiedChain::from_verifier(&verifier, head.first, &keys)))
}

async fn export(args: ExportArgs) -> Result<(), Failure> {
    let connection = &mut args.target.connect().await?;
    let mut page = read_first_page(connection, args.from).await?;
    let path = args.out.filter(|path| !is_stdout(path));
    let mut out: Box<dyn Write> = match &path {
        None => Box::new(std::io::stdout().lock()),
        Some(path) => {
            let file = File::create_new(path).context(Exit::Configuration, path.display())?;
            Box::new(BufWriter::new(file))
        }
    };
    let mut write = |text: &str| {
        let written = out.write_all(text.as_bytes()).and_then(|()| out.write_all(b"\n"));
        check_write(written, "cannot write the export")
    };
    // The signature covers the head at the first page, so leave out records that arrive later.
    let (head, end) = (page.head, page.end.clone());
    write(&export::header_line(&page.cluster_id, &page.keys, head.first, &head.base))?;
    let mut next = head.first;
    while next <= head.last {
        let before = next;
        for (number, record) in page.records.iter().filter(|(number, _)| *number <= head.last) {
            write(&export::record_line(*number, record))?;
            next = number + 1;
        }
        if next == before {
            break;
        }
        page = read_page(connection, next).await?;
    }
    write(&end)?;
    check_write(out.flush(), "cannot write the export")?;
    if let Some(path) = path {
        print_note(format_args!(
            "Exported records {} through {} to {}",
            head.first,
            head.last,
            path.display()
        ));
    }
    Ok(())
}
