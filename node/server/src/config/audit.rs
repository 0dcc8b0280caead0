//! The section `[audit]` of the configuration: durability, retention and outputs of audit records.

use std::path::PathBuf;
use std::time::Duration;

use super::checker::Checker;
use super::error::invalid;
use super::files::{check_certificates, check_readable};
use super::raw::{RawAudit, RawBackup, RawOutput};
use super::values::{parse_name, validate_host_port};

/// What must be done with an audit record before the response is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuditDurability {
    /// It is written, and fsynced within 100 ms.
    Os,
    /// It is fsynced.
    Disk,
    /// It is committed to the cluster's audit chain.
    Quorum,
}

pub(super) const DURABILITY_NAMES: [(&str, AuditDurability); 3] = [
    ("os", AuditDurability::Os),
    ("disk", AuditDurability::Disk),
    ("quorum", AuditDurability::Quorum),
];

/// Settings of audit records.
#[derive(Debug, Clone)]
pub struct AuditConfig {
    /// How durable a record must be before the response is sent.
    pub durability: AuditDurability,
    /// Retention time of records in the chain; forever if `None`.
    pub retention: Option<Duration>,
    /// Whether expired records are archived to the backup store before they are deleted.
    pub archive: bool,
    /// Destinations of copies of this node's records.
    pub outputs: Vec<AuditOutput>,
}

/// A destination for copies of a node's audit records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuditOutput {
    /// Standard output of the node.
    Stdout,
    /// Appended to a file.
    File(PathBuf),
    /// A syslog collector, by mutual TLS.
    Syslog(SyslogConfig),
}

/// A syslog collector, by mutual TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyslogConfig {
    /// Host and port; the certificate of the collector must match the host.
    pub address: String,
    /// Root certificates for the collector.
    pub ca_file: PathBuf,
    /// The client certificate of the node.
    pub certificate_file: PathBuf,
    /// The private key of the client certificate.
    pub key_file: PathBuf,
    /// How records are separated.
    pub framing: SyslogFraming,
}

/// How syslog records are separated in a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyslogFraming {
    /// Each record is preceded by its length in bytes (RFC 5425).
    OctetCounting,
    /// Each record is followed by a newline.
    Lines,
}

const FRAMING_NAMES: [(&str, SyslogFraming); 2] =
    [("octet-counting", SyslogFraming::OctetCounting), ("lines", SyslogFraming::Lines)];

/// Validates the section.
pub(super) fn validate_audit(
    raw: RawAudit,
    backup: &RawBackup,
    checker: &mut Checker<'_>,
) -> AuditConfig {
    let durability = raw.durability.as_deref();
    let durability = parse_name("audit.durability", durability, &DURABILITY_NAMES);
    if raw.retention_days == Some(0) {
        let fix = "specify a number of days, or remove the setting to keep all records";
        checker.refuse(&invalid("audit.retention_days", 0, fix));
    }
    let archive = raw.archive.unwrap_or(false);
    if archive && raw.retention_days.is_none() && !checker.is_mistyped("audit.retention_days") {
        let fix = "also set audit.retention_days, because only expired records are archived";
        checker.refuse(&invalid("audit.archive", archive, fix));
    }
    if archive && *backup == RawBackup::default() {
        let fix = "add a [backup] section, because archives are written to the backup store";
        checker.refuse(&invalid("audit.archive", archive, fix));
    }
    let mut outputs = Vec::new();
    for (entry, output) in raw.output.into_iter().enumerate() {
        checker.entry = entry;
        let Some(output) = validate_output(output, checker) else { continue };
        if outputs.contains(&output) {
            let fix = "remove the duplicate output";
            checker.refuse(&invalid("audit.output", format!("{output:?}"), fix));
        }
        outputs.push(output);
    }
    checker.entry = 0;
    AuditConfig {
        durability: checker.check(durability).unwrap_or(AuditDurability::Os),
        retention: raw.retention_days.map(|days| Duration::from_hours(24) * days),
        archive,
        outputs,
    }
}

fn validate_output(raw: RawOutput, checker: &mut Checker<'_>) -> Option<AuditOutput> {
    let named = [&raw.address, &raw.ca_file, &raw.certificate_file, &raw.key_file, &raw.framing];
    let is_syslog = named.iter().any(|one| one.is_some());
    match raw.to.as_str() {
        "stdout" if raw.path.is_none() && !is_syslog => Some(AuditOutput::Stdout),
        "file" if !is_syslog => {
            let path = checker.resolve_path("audit.output.path", &raw.path.unwrap_or_default());
            checker.check(path).map(AuditOutput::File)
        }
        "syslog" if raw.path.is_none() => {
            let address =
                validate_host_port("audit.output.address", raw.address.unwrap_or_default());
            let framing =
                parse_name("audit.output.framing", raw.framing.as_deref(), &FRAMING_NAMES);
            let (address, framing) = (checker.check(address), checker.check(framing));
            let is_read = checker.purpose.reads_output_files();
            let mut file = |key, path: Option<String>, check| {
                checker.file(key, path.as_deref().unwrap_or_default(), is_read, check)
            };
            let ca_file = file("audit.output.ca_file", raw.ca_file, check_certificates);
            let certificate_file =
                file("audit.output.certificate_file", raw.certificate_file, check_certificates);
            let key_file = file("audit.output.key_file", raw.key_file, check_readable);
            Some(AuditOutput::Syslog(SyslogConfig {
                address: address?,
                ca_file: ca_file?,
                certificate_file: certificate_file?,
                key_file: key_file?,
                framing: framing?,
            }))
        }
        other => checker.check(Err(invalid(
            "audit.output.to",
            other,
            "specify \"stdout\"; or \"file\" with path; or \"syslog\" with address, ca_file, \
             certificate_file and key_file",
        ))),
    }
}
