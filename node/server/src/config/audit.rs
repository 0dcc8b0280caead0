//! The section `[audit]`: durability, retention and outputs of audit records.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

pub use conclave_api_core::audit::Durability as AuditDurability;
use conclave_x509::file;

use super::checker::Checker;
use super::declaration::{Keeps, Scope, section};
use super::error::invalid;
use super::files::{check_certificates, check_readable};
use super::given::{Given, Parsed, Wrong, days, flag, host_and_port, path, string, string_if_set};

const DURABILITY_NAMES: [(&str, AuditDurability); 3] = [
    ("os", AuditDurability::Os),
    ("disk", AuditDurability::Disk),
    ("quorum", AuditDurability::Quorum),
];
const FRAMING_NAMES: [(&str, SyslogFraming); 2] =
    [("octet-counting", SyslogFraming::OctetCounting), ("lines", SyslogFraming::Lines)];

section! {
    /// These settings control the durability and retention of audit records.
    AuditConfig = "audit", Always {
        /// How durably an audit record is stored before the response is sent. With `"os"`, the record is written to the
        /// operating system, and flushed to disk within 100 ms. With `"disk"`, it is flushed to the local disk. With
        /// `"quorum"`, it is committed to the audit chain on a majority of the voters.
        durability: AuditDurability = "durability".default("os").scope(Scope::Node).reloadable(),
            |it| it.one_of(&DURABILITY_NAMES);

        /// The number of days to retain records in the audit chain. By default, records are retained indefinitely.
        retention: Option<Duration> = "retention_days".example(365).scope(Scope::Leader).keeps(Keeps::Highest),
            |it| it.if_set(retention);

        /// If true, expired records are written to the backup store as signed, compressed archives before they are
        /// deleted. Archives are not encrypted. This requires `audit.retention_days` and a `[backup]` section on every
        /// voter.
        archive: bool = "archive".default(false).scope(Scope::Leader).keeps(Keeps::Highest), flag;

        /// The host and port of a syslog collector, to which the leader sends the audit records of all members over TLS.
        /// The leader presents the cluster certificate if the collector requests one. There is no collector by default.
        collector: Option<String> = "collector".example("siem.example.com:6514").scope(Scope::Leader).socket_only(),
            |it| it.if_set(collector_address);

        /// The CA certificates used to verify the collector, as PEM text. By default, the leader uses the CA certificates
        /// of its operating system.
        collector_ca: Option<String> = "collector_ca".example("-----BEGIN CERTIFICATE-----\n...").scope(Scope::Leader)
            .socket_only(), |it| it.if_set(certificates);

        /// The framing of the messages to the collector: `"octet-counting"`, or `"lines"` for collectors that expect one
        /// message per line.
        collector_framing: SyslogFraming = "collector_framing".default("octet-counting").scope(Scope::Leader)
            .socket_only(), |it| it.one_of(&FRAMING_NAMES);
    }
}

section! {
    /// An output receives a copy of this node's audit records. Repeat the section to configure several outputs. There
    /// are no outputs by default.
    OutputSection = "audit.output", Repeated {
        /// The type of the output: `"stdout"`, `"file"` or `"syslog"`. Syslog outputs use RFC 5425 with mutual TLS.
        to: String = "to".example("syslog").reloadable(), string;

        /// The file to which records are appended. It is required for a file output, and not allowed for other types.
        path: Option<String> = "path".example("/var/log/conclave/audit.log").reloadable(), string_if_set;

        /// The host and port of the collector. It is required for a syslog output.
        address: Option<String> = "address".example("siem.example.com:6514").reloadable(), string_if_set;

        /// A PEM file with the CA certificates used to verify the collector. It is required for a syslog output.
        ca_file: Option<String> = "ca_file".example("siem-ca.pem").reloadable(), string_if_set;

        /// A PEM file with the client certificate that the node presents to the collector. It is required for a syslog
        /// output.
        certificate_file: Option<String> = "certificate_file".example("n1-syslog.pem").reloadable(), string_if_set;

        /// A PEM file with the private key of the client certificate. It is required for a syslog output.
        key_file: Option<String> = "key_file".example("n1-syslog.key").reloadable(), string_if_set;

        /// The framing of syslog messages. The default is `"octet-counting"`. Use `"lines"` for collectors that expect
        /// one message per line.
        framing: Option<SyslogFraming> = "framing".example("lines").reloadable(),
            |it| it.if_set(|it| it.one_of(&FRAMING_NAMES));
    }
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

impl fmt::Display for AuditOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stdout => f.write_str("stdout"),
            Self::File(path) => write!(f, "file {}", path.display()),
            Self::Syslog(syslog) => write!(
                f,
                "syslog {} in {} (ca {}, certificate {}, key {})",
                syslog.address,
                if syslog.framing == SyslogFraming::Lines { "lines" } else { "counted octets" },
                syslog.ca_file.display(),
                syslog.certificate_file.display(),
                syslog.key_file.display()
            ),
        }
    }
}

fn retention(it: Given<'_>) -> Parsed<Duration> {
    it.at_least(1, "specify a number of days, or remove the setting to keep all records").map(days)
}

fn collector_address(it: Given<'_>) -> Parsed<String> {
    let is_valid = |text: &str| !text.contains(['/', ' ']) && host_and_port(it).is_ok();
    it.matching(is_valid, "specify host:port without a scheme, such as \"siem.example.com:6514\"")
}

fn certificates(it: Given<'_>) -> Parsed<String> {
    if it.text()?.contains("PRIVATE KEY") {
        let (value, fix) =
            (Some("(a private key)".to_owned()), "specify only the certificates".to_owned());
        return Err(Wrong { value, fix });
    }
    let fix = "specify the contents of a PEM file with certificates, not its path";
    it.matching(|text| file::certificates(text.as_bytes()).is_ok(), fix)
}

pub(super) fn read_audit(checker: &mut Checker<'_>) -> Option<AuditConfig> {
    let audit = AuditConfig::read(checker)?;
    if audit.archive && audit.retention.is_none() && !checker.has_error("audit.retention_days") {
        let fix = "also set audit.retention_days, because only expired records are archived";
        checker.refuse(invalid("audit.archive", true, fix));
    }
    if audit.archive && !checker.needs_backup_store() {
        let fix = "also set backup.to, because archives are written to the backup store";
        checker.refuse(invalid("audit.archive", true, fix));
    }
    Some(audit)
}

pub(super) fn read_outputs(checker: &mut Checker<'_>) -> Vec<AuditOutput> {
    let entries = checker.sources.file.get("audit.output").and_then(|list| list.as_array());
    let mut outputs = Vec::new();
    for entry in 0..entries.map_or(0, Vec::len) {
        checker.entry = entry;
        let Some(output) = read_output(checker) else { continue };
        if outputs.contains(&output) {
            checker.refuse(invalid("audit.output", &output, "remove the duplicate output"));
        }
        outputs.push(output);
    }
    checker.entry = 0;
    outputs
}

fn read_output(checker: &mut Checker<'_>) -> Option<AuditOutput> {
    let raw = OutputSection::read(checker)?;
    let named = [&raw.address, &raw.ca_file, &raw.certificate_file, &raw.key_file];
    let is_syslog = named.iter().any(|one| one.is_some()) || raw.framing.is_some();
    match raw.to.as_str() {
        "stdout" if raw.path.is_none() && !is_syslog => Some(AuditOutput::Stdout),
        "file" if !is_syslog => checker
            .parse("audit.output.path", &raw.path.unwrap_or_default(), path)
            .map(AuditOutput::File),
        "syslog" if raw.path.is_none() => {
            let address = checker.parse(
                "audit.output.address",
                &raw.address.unwrap_or_default(),
                host_and_port,
            );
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
                framing: raw.framing.unwrap_or(SyslogFraming::OctetCounting),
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
