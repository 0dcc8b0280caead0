//! Golden tests of the binary formats that are stored on disk and sent between nodes.
//!
//! `tests/golden/<what>-v<version>.txt` has one line for each variant: its name and its bytes in hex.
//! Every version must decode to the current sample; the newest version must also encode to the same
//! bytes.
//!
//! For a new variant or version, add a sample to `tests/support/mod.rs` and run
//! `BLESS=1 cargo test -p conclave-domain golden::`. It adds missing lines and never changes
//! existing ones, because stored bytes must stay readable.

use std::collections::BTreeMap;
use std::fmt::{Debug, Write as _};
use std::fs;
use std::path::{Path, PathBuf};

use conclave_domain::model::command::{self, Command};
use conclave_domain::model::event::{self, Event};
use conclave_domain::model::feature_level;
use conclave_domain::model::outcome::{self, Rejection, reason};
use conclave_domain::model::pki::command::{CaCommand, CaEvent};
use conclave_domain::model::records::{ResealedValue, SealedLocation};
use conclave_domain::model::retention_time::Cause;
use conclave_domain::types::codec::DecodeError;

use crate::support::{
    ACCESS_COMMANDS, ACME_COMMANDS, ACME_EVENTS, CA_COMMANDS, CA_EVENTS, CERTIFICATE_COMMANDS,
    CERTIFICATE_EVENTS, CLUSTER_COMMANDS, CLUSTER_EVENTS, EDGE_COMMANDS, FACTOR_EVENTS,
    IDENTITY_COMMANDS, JOURNAL_COMMANDS, JOURNAL_EVENTS, KEY_COMMANDS, KEY_EVENTS, KV_COMMANDS,
    KV_EVENTS, LEASE_COMMANDS, LEASE_EVENTS, OUTCOMES, REJECTIONS, SITE_COMMANDS, STAGE_COMMANDS,
    TIME_CAUSES, USER_ACTIONS, WEBHOOK_COMMANDS, access_command_name, acme_command_name,
    acme_event_name, ca_command_name, ca_event_name, certificate_command_name,
    certificate_event_name, cluster_command_name, cluster_event_name, edge_command_name, envelopes,
    events, factor_event_name, id, identity_command_name, journal_command_name, journal_event_name,
    key_command_name, key_event_name, kv_command_name, kv_event_name, lease_command_name,
    lease_event_name, policy_load_with, replies, reply_name, site_command_name, stage_command_name,
    time_cause_name, user_action_name, webhook_command_name, without_ciphertext,
};

/// Variants that exist only in the binary format, not in `Command` or `Event`.
const BOUND_COMMAND: &str = "IssueBoundJoinToken";
const BOUND_EVENT: &str = "BoundJoinTokenIssued";
const LIMITED_COMMAND: &str = "CreateLimitedHostFactoryTokens";
const LIMITED_EVENT: &str = "LimitedHostFactoryTokensIssued";
const INCARNATION_COMMAND: &str = "AsIncarnation";
const LOAD_WITH_READS: &str = "LoadPolicyWithReads";
const CHANGE_WITH_READS: &str = "ChangeAccountWithReads";
const DESCRIBED_WRITE: &str = "WriteFolderWithDescriptions";
const CA_RESEAL: &str = "ResealServiceCa";
const TOTP_RESEAL: &str = "ResealTotpSeed";
const ACCESS_EVENT: &str = "AccessChanged";
/// Unlike the command `Sites`, the event has no variants inside.
const SITES_EVENT: &str = "SitesChanged";

/// The names without the variants that have names of their own inside.
fn names(
    outer: &[(u32, &'static str)],
    inner: &[&'static str],
    more: &[&'static str],
) -> Vec<&'static str> {
    let has_own = |name: &&&str| {
        !matches!(
            **name,
            "ServiceCa"
                | "Certificate"
                | "Acme"
                | "Keys"
                | "Journal"
                | "Kv"
                | "Lease"
                | "Sites"
                | "Cluster"
                | "User"
                | "Factor"
                | "Access"
                | "Stage"
                | "Identity"
                | "Webhook"
                | "Edge"
        )
    };
    outer.iter().map(|(_, name)| name).chain(inner).filter(has_own).chain(more).copied().collect()
}

fn nested_commands() -> Vec<&'static str> {
    [
        CA_COMMANDS,
        CERTIFICATE_COMMANDS,
        ACME_COMMANDS,
        KEY_COMMANDS,
        JOURNAL_COMMANDS,
        KV_COMMANDS,
        LEASE_COMMANDS,
        SITE_COMMANDS,
        CLUSTER_COMMANDS,
        USER_ACTIONS,
        ACCESS_COMMANDS,
        STAGE_COMMANDS,
        IDENTITY_COMMANDS,
        WEBHOOK_COMMANDS,
        EDGE_COMMANDS,
    ]
    .concat()
}

fn nested_events() -> Vec<&'static str> {
    [
        CA_EVENTS,
        CERTIFICATE_EVENTS,
        ACME_EVENTS,
        KEY_EVENTS,
        JOURNAL_EVENTS,
        KV_EVENTS,
        LEASE_EVENTS,
        &[SITES_EVENT],
        CLUSTER_EVENTS,
        FACTOR_EVENTS,
        &[TOTP_RESEAL, ACCESS_EVENT],
    ]
    .concat()
}

fn name_of(numbers: &[(u32, &'static str)], number: u32) -> &'static str {
    numbers.iter().find(|(known, _)| *known == number).unwrap().1
}

fn is_of_ca(values: &[ResealedValue]) -> bool {
    values.iter().all(|value| matches!(value.location, SealedLocation::ServiceCa(..)))
}

/// The name of a command in the golden file.
fn golden_command_name(body: &Command) -> &'static str {
    if matches!(body, Command::IssueJoinToken { token, .. } if !token.cidr.is_empty()) {
        BOUND_COMMAND
    } else if matches!(body, Command::CreateHostFactoryTokens { uses: Some(_), .. }) {
        LIMITED_COMMAND
    } else if matches!(body, Command::AsMember { incarnation: Some(_), .. }) {
        INCARNATION_COMMAND
    } else if matches!(body, Command::WriteFolder(_, Some(_))) {
        DESCRIBED_WRITE
    } else if body.precondition().is_some_and(|one| !one.queries().is_empty()) {
        if matches!(body, Command::LoadPolicy { .. }) { LOAD_WITH_READS } else { CHANGE_WITH_READS }
    } else if let Command::ServiceCa(CaCommand::Certificate(command)) = body {
        certificate_command_name(command)
    } else if let Command::ServiceCa(CaCommand::Acme(command)) = body {
        acme_command_name(command)
    } else if let Command::Journal(command) = body {
        journal_command_name(command)
    } else if let Command::Kv(command) = body {
        kv_command_name(command)
    } else if let Command::Lease { command, .. } = body {
        lease_command_name(command)
    } else if let Command::Sites(command) = body {
        site_command_name(command)
    } else if let Command::Cluster(command) = body {
        cluster_command_name(command)
    } else if let Command::Access(command) = body {
        access_command_name(command)
    } else if let Command::RetentionTime(command) = body
        && command.cause != Cause::Downtime
    {
        time_cause_name(&command.cause)
    } else if let Command::Stage(command) = body {
        stage_command_name(command)
    } else if let Command::Webhook(_, command) = body {
        webhook_command_name(command)
    } else if let Command::Edge(_, command) = body {
        edge_command_name(command)
    } else if let Command::Identity(_, command) = body {
        identity_command_name(command)
    } else if let Command::User(command) = body {
        user_action_name(&command.action)
    } else if let Command::Keys(command) = body {
        key_command_name(command)
    } else if let Command::ServiceCa(command) = body {
        ca_command_name(command)
    } else if matches!(body, Command::Reseal { values } if is_of_ca(values)) {
        CA_RESEAL
    } else {
        name_of(Command::NUMBERS, body.number())
    }
}

/// The name of an event in the golden file.
fn golden_event_name(event: &Event) -> &'static str {
    if matches!(event, Event::JoinTokenIssued { token, .. } if !token.cidr.is_empty()) {
        BOUND_EVENT
    } else if matches!(event, Event::HostFactoryTokensIssued { uses: Some(_), .. }) {
        LIMITED_EVENT
    } else if let Event::Journal(event) = event {
        journal_event_name(event)
    } else if let Event::Kv(event) = event {
        kv_event_name(event)
    } else if let Event::Lease(event) = event {
        lease_event_name(event)
    } else if matches!(event, Event::Sites(_)) {
        SITES_EVENT
    } else if let Event::Cluster(event) = event {
        cluster_event_name(event)
    } else if matches!(event, Event::Access(_)) {
        ACCESS_EVENT
    } else if let Event::Factor(_, event) = event {
        factor_event_name(event)
    } else if matches!(event, Event::Resealed { values } if matches!(values[0].location, SealedLocation::TotpSeed(..)))
    {
        TOTP_RESEAL
    } else if let Event::Keys(event) = event {
        key_event_name(event)
    } else if let Event::ServiceCa(event) = event {
        if let CaEvent::Certificate(event) = &**event {
            certificate_event_name(event)
        } else if let CaEvent::Acme(event) = &**event {
            acme_event_name(event)
        } else {
            ca_event_name(event)
        }
    } else if matches!(event, Event::Resealed { values } if is_of_ca(values)) {
        CA_RESEAL
    } else {
        name_of(Event::NUMBERS, event.number())
    }
}

/// One binary format with its samples.
struct GoldenFormat<T: 'static> {
    what: &'static str,
    version: u8,
    names: Vec<&'static str>,
    samples: Vec<(&'static str, T)>,
    encode: fn(&T) -> Vec<u8>,
    decode: fn(&[u8]) -> Result<T, DecodeError>,
}

fn command_format() -> GoldenFormat<command::Envelope> {
    GoldenFormat {
        what: "command",
        version: command::codec::VERSION,
        names: names(
            Command::NUMBERS,
            &nested_commands(),
            &[
                BOUND_COMMAND,
                LIMITED_COMMAND,
                INCARNATION_COMMAND,
                CA_RESEAL,
                LOAD_WITH_READS,
                CHANGE_WITH_READS,
                DESCRIBED_WRITE,
            ],
        ),
        samples: envelopes().into_iter().map(|one| (golden_command_name(&one.body), one)).collect(),
        encode: command::codec::encode,
        decode: command::codec::decode,
    }
}

/// Events inside a command, which keep their ciphertext.
fn change_format() -> GoldenFormat<event::Event> {
    GoldenFormat {
        what: "change",
        version: command::codec::VERSION,
        names: names(Event::NUMBERS, &nested_events(), &[BOUND_EVENT, LIMITED_EVENT, CA_RESEAL]),
        samples: events().into_iter().map(|one| (golden_event_name(&one), one)).collect(),
        encode: |event| command::codec::encode(&policy_load_with(event.clone())),
        decode: |bytes| {
            command::codec::decode(bytes).map(|envelope| {
                let command::Command::LoadPolicy { mut changes, .. } = envelope.body else {
                    panic!("{envelope:?} where a load was written");
                };
                changes.remove(0)
            })
        },
    }
}

fn event_format() -> GoldenFormat<event::Event> {
    GoldenFormat {
        what: "event",
        version: event::codec::VERSION,
        names: names(Event::NUMBERS, &nested_events(), &[BOUND_EVENT, LIMITED_EVENT, CA_RESEAL]),
        samples: events()
            .iter()
            .map(|one| (golden_event_name(one), without_ciphertext(one)))
            .collect(),
        encode: event::codec::encode,
        decode: event::codec::decode,
    }
}

fn reply_format() -> GoldenFormat<outcome::Reply> {
    let nested = reason::malformed_plan().then(reason::other_account("a", "b"));
    let coded = [
        ("CodedInvalid", Err(Rejection::Invalid(nested))),
        ("CodedJoinTokenRefused", Err(Rejection::JoinTokenRefused(reason::join_token_expired()))),
    ];
    GoldenFormat {
        what: "reply",
        version: outcome::codec::VERSION,
        names: [OUTCOMES, REJECTIONS].concat(),
        samples: replies().into_iter().map(|one| (reply_name(&one), one)).chain(coded).collect(),
        encode: |reply| outcome::codec::encode(reply, feature_level::NEWEST),
        decode: outcome::codec::decode,
    }
}

#[test]
fn command_encoding_matches_golden_bytes() {
    check(&command_format());
}

#[test]
fn encoding_of_events_in_commands_matches_golden_bytes() {
    check(&change_format());
}

#[test]
fn event_history_encoding_matches_golden_bytes() {
    check(&event_format());
}

#[test]
fn reply_encoding_matches_golden_bytes() {
    check(&reply_format());
}

/// A line has the text that members below the level of codes store or, for a later code, its number of arguments.
#[test]
fn reasons_keep_their_codes_and_the_texts_that_older_members_store() {
    let (golden, samples) = (read(&path("reason", 1)), BTreeMap::from_iter(reason::samples()));
    assert!(golden.keys().eq(samples.keys()), "the golden file must have one line for each code");
    for (line, sample) in golden.values().zip(samples.into_values()) {
        if let Ok(arguments) = line.parse::<usize>() {
            assert_eq!(format!("{sample:?}").matches("\"<").count(), arguments, "{sample:?}");
            continue;
        }
        let text = reason::Reason::from_text(line.trim_matches('|'));
        let reply = Err(Rejection::Invalid(sample));
        let stored = outcome::codec::encode(&reply, feature_level::REJECTION_CODES - 1);
        assert_eq!(outcome::codec::decode(&stored), Ok(Err(Rejection::Invalid(text))));
    }
}

#[test]
fn old_entries_are_worded_by_the_phrase_table_and_arguments_are_not() {
    assert_eq!(
        reason::Reason::from_text("a..b is no name").to_string(),
        reason::invalid_name("a..b").to_string()
    );
    assert!(reason::invalid_name("x is no member").to_string().starts_with("x is no member"));
}

#[test]
fn event_history_encoding_omits_ciphertext_and_password_hashes() {
    for event in events() {
        let bytes = event::codec::encode(&event);
        assert_eq!(event::codec::decode(&bytes), Ok(without_ciphertext(&event)));
    }
}

/// Finds ciphertext by its type, so that it also covers a field that nobody has marked as `Redacted`.
#[test]
fn no_canary_reaches_the_history() {
    const HASH: &str = "$argon2id$canary";
    let has_canary = |event: &Event| {
        let text = format!("{event:?}").replace("Sealed(0 bytes)", "");
        text.contains("Sealed(") || text.contains("$argon2")
    };
    let password = Event::PasswordChanged { role: id("user:alice"), password_hash: HASH.into() };
    let samples: Vec<_> = events().into_iter().chain([password]).filter(has_canary).collect();
    assert!(samples.len() > 15, "the canaries are recognized");
    for sample in samples {
        let stored = event::codec::decode(&event::codec::encode(&sample)).unwrap();
        assert!(!has_canary(&stored), "{stored:?}");
        assert!(sample.shown_fields().eq(stored.shown_fields()), "{stored:?} shows what it omits");
    }
}

#[test]
fn every_declared_number_and_cause_has_a_sample() {
    let (envelopes, events) = (envelopes(), events());
    for (number, name) in Command::NUMBERS {
        assert!(
            envelopes.iter().any(|one| one.body.number() == *number),
            "command {number}, {name}"
        );
    }
    for (number, name) in Event::NUMBERS {
        assert!(events.iter().any(|one| one.number() == *number), "event {number}, {name}");
    }
    for name in TIME_CAUSES {
        let has_cause = |body: &Command| matches!(body, Command::RetentionTime(one) if time_cause_name(&one.cause) == *name);
        assert!(envelopes.iter().any(|one| has_cause(&one.body)), "{name}");
    }
}

#[test]
fn only_commands_that_wrap_no_other_can_be_wrapped() {
    for inner in envelopes() {
        let outer = inner.with_body(inner.body.clone().with_claims(vec![id("group:eng")], None));
        let decoded = command::codec::decode(&command::codec::encode(&outer));
        if *inner.unwrapped().1 == inner.body {
            assert_eq!(decoded, Ok(outer));
        } else {
            assert!(matches!(decoded, Err(DecodeError::Malformed { .. })), "{decoded:?}");
        }
    }
}

#[test]
fn decoding_a_newer_format_version_fails_and_asks_for_an_upgrade() {
    let mut bytes = command::codec::encode(&envelopes()[0]);
    bytes[0] = 2;
    let error = command::codec::decode(&bytes).unwrap_err();
    assert_eq!(
        error.to_string(),
        "a command has format version 2, but this node supports only versions up to 1: \
         upgrade this node"
    );
    assert!(matches!(event::codec::decode(&[9]), Err(DecodeError::TooNew { found: 9, .. })));
    assert!(matches!(outcome::codec::decode(&[9]), Err(DecodeError::TooNew { found: 9, .. })));
    assert!(matches!(outcome::codec::decode(&[0]), Err(DecodeError::InvalidVersion { .. })));
    assert!(matches!(outcome::codec::decode(&[]), Err(DecodeError::Empty { .. })));
}

#[test]
fn commands_with_trailing_or_missing_bytes_are_rejected() {
    for envelope in envelopes() {
        let mut bytes = command::codec::encode(&envelope);
        for end in 0..bytes.len() {
            assert!(command::codec::decode(&bytes[..end]).is_err(), "cut at {end}");
        }
        bytes.push(0);
        assert!(matches!(
            command::codec::decode(&bytes),
            Err(DecodeError::Trailing { bytes: 1, .. })
        ));
    }
}

#[test]
fn oversized_length_prefix_is_rejected_before_allocation() {
    // A reply of variant `Invalid` that claims a text of 2^63 bytes.
    let mut bytes = vec![1, 10, 253];
    bytes.extend((1_u64 << 63).to_le_bytes());
    assert!(matches!(outcome::codec::decode(&bytes), Err(DecodeError::Malformed { .. })));
}

/// With `BLESS` set, adds missing lines before comparing.
fn bless<T: PartialEq + Debug>(family: &GoldenFormat<T>) {
    if std::env::var_os("BLESS").is_some() {
        write_missing_lines(family);
    }
}

fn check<T: PartialEq + Debug>(family: &GoldenFormat<T>) {
    bless(family);
    let sampled: Vec<&str> = family.samples.iter().map(|(name, _)| *name).collect();
    for name in &family.names {
        assert!(sampled.contains(name), "{} {name} has no sample", family.what);
    }
    for version in 1..=family.version {
        let golden = read(&path(family.what, version));
        for (name, sample) in &family.samples {
            let Some(hex) = golden.get(*name) else {
                assert!(version < family.version, "{} {name} has no golden bytes", family.what);
                continue;
            };
            let decoded = (family.decode)(&from_hex(hex));
            assert_eq!(decoded.as_ref(), Ok(sample), "{} {name} v{version}", family.what);
            if version == family.version {
                let encoded = to_hex(&(family.encode)(sample));
                assert_eq!(encoded, *hex, "{} {name} is encoded differently", family.what);
            }
        }
    }
}

fn write_missing_lines<T>(family: &GoldenFormat<T>) {
    let path = path(family.what, family.version);
    let mut golden = read(&path);
    for (name, sample) in &family.samples {
        golden.entry((*name).to_owned()).or_insert_with(|| to_hex(&(family.encode)(sample)));
    }
    let mut text = String::new();
    for (name, hex) in golden {
        writeln!(text, "{name} {hex}").unwrap();
    }
    fs::write(path, text).unwrap();
}

fn path(what: &str, version: u8) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/golden/{what}-v{version}.txt"))
}

fn read(path: &Path) -> BTreeMap<String, String> {
    let text = fs::read_to_string(path).unwrap_or_default();
    let pairs = text.lines().filter_map(|line| line.split_once(' '));
    pairs.map(|(name, hex)| (name.to_owned(), hex.to_owned())).collect()
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

fn from_hex(text: &str) -> Vec<u8> {
    let digits = text.as_bytes().chunks(2);
    digits.map(|two| u8::from_str_radix(str::from_utf8(two).unwrap(), 16).unwrap()).collect()
}
