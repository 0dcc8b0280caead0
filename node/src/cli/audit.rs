//! `conclave audit …`: verifies, shows and exports the audit chain of the node on this machine.
//! `verify --file` checks an export without a node.

use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use conclave_client::output::{OutputFormat, check_write, print, print_note};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::audit::{AuditChainError, AuditCheckpoint, AuditRecord, ChainVerifier};
use conclave_domain::digest::unhex;
use conclave_server::admin::client;
use conclave_server::audit::export::{self, VerifiedChain};
use conclave_storage::seal::is_checkpoint_signed;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::config_arg::ConfigArg;

/// How often `tail --follow` checks for new records.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(500);

/// What can be done with the audit chain.
#[derive(Debug, Subcommand)]
pub enum AuditCommand {
    /// Verify that no record was changed, removed, added or moved; reports the first bad one.
    Verify(VerifyArgs),
    /// Show the newest records.
    Tail(TailArgs),
    /// Write all records with their hashes, one JSON object per line, for `audit verify --file`.
    Export(ExportArgs),
    /// Show records that match all given filters.
    Query(QueryArgs),
}

/// Arguments of `audit verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Verify this export instead of a node's chain; `-` for standard input.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// The audit key that must have signed the chain, in hex, as printed by an earlier verification.
    #[arg(long, value_name = "HEX", value_parser = parse_key)]
    key: Option<AuditKeyArg>,
}

/// A public key on the command line.
#[derive(Debug, Clone, Copy)]
pub struct AuditKeyArg([u8; 32]);

fn parse_key(text: &str) -> Result<AuditKeyArg, String> {
    unhex(text).map(AuditKeyArg).ok_or_else(|| "expected 64 lower-case hex digits".to_owned())
}

/// Arguments of `audit tail`.
#[derive(Debug, Args)]
pub struct TailArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Number of records to show.
    #[arg(short = 'n', long, default_value_t = 20)]
    lines: u64,
    /// Keep running and show new records as they arrive.
    #[arg(short, long)]
    follow: bool,
}

/// Arguments of `audit export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Write to this new file instead of standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Arguments of `audit query`.
#[derive(Debug, Args)]
pub struct QueryArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Only records of the node with this id.
    #[arg(long, value_name = "ID")]
    node: Option<u64>,
    /// Only actions of this role, given by its full id.
    #[arg(long, value_name = "ROLE")]
    user: Option<String>,
    /// Only this operation, such as fetch, update or authenticate.
    #[arg(long)]
    operation: Option<String>,
    /// Only this result: success or failure.
    #[arg(long)]
    result: Option<String>,
    /// Only records about this resource or role, given by its full id.
    #[arg(long, value_name = "ID")]
    subject: Option<String>,
    /// Only records of the request with this id.
    #[arg(long, value_name = "ID")]
    request: Option<String>,
    /// Only records from this time on, such as 2026-11-22 or 2026-11-22T05:00:00Z.
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only records before this time.
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Maximum number of records, oldest first.
    #[arg(long, default_value_t = 1000)]
    limit: u64,
}

/// Runs `conclave audit …`.
///
/// # Errors
/// [`Exit::Failed`] if the chain is not intact; otherwise as the node reports.
pub async fn audit(command: AuditCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        AuditCommand::Verify(args) => {
            let trusted = args.key.map(|key| key.0);
            let found = match &args.file {
                Some(file) => verify_file(file, trusted.as_ref())?,
                None => verify_node(&args.config.load()?.node.data, trusted.as_ref()).await?,
            };
            show_finding(found, output)
        }
        AuditCommand::Tail(args) => tail(args, output).await,
        AuditCommand::Export(args) => export(args).await,
        AuditCommand::Query(args) => query(args, output).await,
    }
}

fn show_finding(
    found: Result<VerifiedChain, AuditChainError>,
    output: OutputFormat,
) -> Result<(), Failure> {
    match found {
        Ok(chain) => output.show(&json!({ "intact": true, "chain": chain }), || {
            Text::line(format_args!(
                "Intact: records {} to {}, {} checkpoints (the last covers records up to {}), {} gaps",
                chain.first, chain.last, chain.checkpoints, chain.signed_through, chain.gaps
            ))
            .then(format_args!("last hash {}", chain.hash))
            .then(format_args!("signed by {}", chain.key))
        }),
        Err(broken) => {
            let (number, reason) = (broken.number, &broken.reason);
            if matches!(output, OutputFormat::Json) {
                let report = json!({ "intact": false, "first_bad": number, "why": reason });
                output.show(&report, String::new)?;
            }
            Err(Failure::new(Exit::Failed, format!("the audit chain is not intact: {broken}")))
        }
    }
}

fn verify_file(
    path: &Path,
    trusted: Option<&[u8; 32]>,
) -> Result<Result<VerifiedChain, AuditChainError>, Failure> {
    let what = path.display();
    let verified = if path == Path::new("-") {
        export::verify(std::io::stdin().lock().lines(), trusted)
    } else {
        let file = File::open(path).context(Exit::Configuration, &what)?;
        export::verify(BufReader::new(file).lines(), trusted)
    };
    verified.context(Exit::Configuration, &what)
}

async fn verify_node(
    data: &Path,
    trusted: Option<&[u8; 32]>,
) -> Result<Result<VerifiedChain, AuditChainError>, Failure> {
    let mut page = client::audit_page(data, 0).await?;
    let (head, key) = (page.head, page.key);
    if trusted.is_some_and(|trusted| *trusted != key) {
        let reason = "the node signs with a different key than the one given by --key".to_owned();
        return Ok(Err(AuditChainError { number: head.first, reason }));
    }
    let is_genuine = |one: &AuditCheckpoint| one.key == key && is_checkpoint_signed(one);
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
        page = client::audit_page(data, verifier.next_number()).await?;
    }
    let finished = verifier.finish(head.last, &head.hash);
    Ok(finished.map(|()| VerifiedChain::from_verifier(&verifier, head.first, &key)))
}

async fn tail(args: TailArgs, output: OutputFormat) -> Result<(), Failure> {
    let data = args.config.load()?.node.data;
    let head = client::audit_page(&data, u64::MAX).await?.head;
    let mut next = head.first.max((head.last + 1).saturating_sub(args.lines));
    loop {
        let page = client::audit_page(&data, next).await?;
        for (number, record) in &page.records {
            show(*number, record, output)?;
            next = number + 1;
        }
        if next <= page.head.last && !page.records.is_empty() {
            continue;
        }
        if !args.follow {
            return Ok(());
        }
        sleep(FOLLOW_INTERVAL).await;
    }
}

async fn export(args: ExportArgs) -> Result<(), Failure> {
    let data = args.config.load()?.node.data;
    let mut out: Box<dyn Write> = match &args.out {
        None => Box::new(std::io::stdout().lock()),
        Some(path) => {
            let file = File::create_new(path).context(Exit::Configuration, path.display())?;
            Box::new(BufWriter::new(file))
        }
    };
    let mut write = |text: &str| {
        let written = out.write_all(text.as_bytes()).and_then(|()| out.write_all(b"\n"));
        check_write(written, "export")
    };
    let mut page = client::audit_page(&data, 0).await?;
    // The signature covers the head at the first page, so leave out records that arrive later.
    let (head, end) = (page.head, page.end.clone());
    write(&export::header_line(&page.cluster_id, &page.key, head.first, &head.base))?;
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
        page = client::audit_page(&data, next).await?;
    }
    write(&end)?;
    check_write(out.flush(), "export")?;
    if let Some(path) = args.out {
        print_note(format_args!(
            "Wrote records {} to {} to {}",
            head.first,
            head.last,
            path.display()
        ));
    }
    Ok(())
}

async fn query(args: QueryArgs, output: OutputFormat) -> Result<(), Failure> {
    let data = args.config.load()?.node.data;
    let mut left = args.limit;
    let mut next = 0;
    loop {
        let page = client::audit_page(&data, next).await?;
        for (number, record) in &page.records {
            next = number + 1;
            if left == 0 {
                return Ok(());
            }
            if args.matches(record) {
                show(*number, record, output)?;
                left -= 1;
            }
        }
        if page.records.is_empty() || next > page.head.last {
            return Ok(());
        }
    }
}

impl QueryArgs {
    fn matches(&self, record: &AuditRecord) -> bool {
        let value: Value = serde_json::from_str(&record.text).unwrap_or_default();
        let is = |field: &str, expected: Option<&str>| {
            expected.is_none_or(|text| value[field].as_str() == Some(text))
        };
        let about = |expected: &str| {
            let subject = value["subject"].as_object();
            subject
                .is_some_and(|subject| subject.values().any(|one| one.as_str() == Some(expected)))
        };
        // All times have the same format and length, so comparing them as text works.
        let at = value["at"].as_str().unwrap_or_default();
        self.node.is_none_or(|node| node == record.origin().0)
            && is("user", self.user.as_deref())
            && is("operation", self.operation.as_deref())
            && is("result", self.result.as_deref())
            && is("request_id", self.request.as_deref())
            && self.subject.as_deref().is_none_or(about)
            && self.since.as_deref().is_none_or(|since| at >= since.trim_end_matches('Z'))
            && self.until.as_deref().is_none_or(|until| at < until.trim_end_matches('Z'))
    }
}

/// Prints a record: one readable line, or with `--output json` a line like that of an export.
fn show(number: u64, record: &AuditRecord, output: OutputFormat) -> Result<(), Failure> {
    let (node, sequence) = record.origin();
    let record = &AuditRecord { node, sequence, ..record.clone() };
    if matches!(output, OutputFormat::Json) {
        return print(export::record_line(number, record));
    }
    let value: Value = serde_json::from_str(&record.text).unwrap_or_default();
    let text = |field: &str| value[field].as_str().unwrap_or_default().to_owned();
    let shown = if let Some(gap) = value.get("gap") {
        format!("{number} node {} has lost its records {} to {}", node, gap["from"], gap["to"])
    } else if let Some(checkpoint) = value.get("checkpoint") {
        format!("{number} signed checkpoint for the records up to {}", checkpoint["number"])
    } else {
        let (at, message) = (text("at"), text("message"));
        format!("{number} {at} node {node} {} {message}", text("result"))
    };
    print(shown)
}
