//! Tests that planning malicious or huge policy texts does not need much memory.
//!
//! Measures the peak memory of this process (`VmHWM`), so it must be the only test in this binary.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

#[path = "../../domain/tests/support/founding.rs"]
mod founding;

use std::fmt::Write as _;

use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::command::{Actor, Command, Envelope, LoadMode};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::records::{Digest, NewApiKey, RequestId, Sealed, SigningKey};
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id};
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_policy::{LoadRequest, PolicyRules, plan};

use founding::state_at_level;

/// Most additional memory for one text.
const MEMORY_KIB_MAX: u64 = 64 << 10;

/// An alias bomb: each level contains the previous one ten times.
fn aliases(item: &str, levels: usize) -> String {
    let mut text = format!("- &a0 [ {item} ]\n");
    for level in 1..levels {
        let alias = format!("*a{}", level - 1);
        writeln!(text, "- &a{level} [ {} ]", [alias.as_str(); 10].join(", ")).unwrap();
    }
    text
}

fn names(tag: &str, count: usize) -> String {
    (0..count).map(|n| format!("!{tag} {tag}{n}")).collect::<Vec<_>>().join(", ")
}

/// A name, and a function that creates the text.
type OversizedText = (&'static str, fn() -> String);

const OVERSIZED_TEXTS: [OversizedText; 13] = [
    ("aliases of records", || aliases("!variable v", 30)),
    ("aliases of values", || {
        format!("- !permit\n  privileges:\n{}", aliases("read", 30).replace("- &", "  - &"))
    }),
    ("lists that multiply", || {
        let (groups, users) = (names("group", 1000), names("user", 1000));
        format!("- !grant\n  roles: [ {groups} ]\n  members: [ {users} ]\n")
    }),
    ("nested lists", || "[".repeat(1 << 20)),
    ("nested pairs", || "{a: ".repeat(1 << 18)),
    ("nested blocks", || "- ".repeat(1 << 19)),
    ("keys of keys", || "? ".repeat(1 << 19)),
    ("one long value", || format!("- !variable {}", "v".repeat(2 << 20))),
    ("one long tag", || format!("- !{} v", "t".repeat(2 << 20))),
    ("one long anchor", || format!("- &{} !variable v", "a".repeat(2 << 20))),
    ("comments", || "#\n".repeat(1 << 20)),
    ("documents", || "---\n".repeat(1 << 20)),
    ("blank lines in quotes", || format!("- \"{}\"", "\n".repeat(2 << 20))),
];

/// Peak memory of this process in KiB.
fn peak_memory_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim().trim_end_matches("kB").trim().parse().unwrap()
}

/// A state with one account.
fn state_with_account() -> State {
    let mut state = state_at_level(NEWEST);
    let account = AccountName::new("acct").unwrap();
    let signing_key = SigningKey { id: "k".into(), public: vec![1], private: Sealed(vec![2]) };
    let admin_key = NewApiKey { sealed: Sealed(vec![3]), digest: Digest([4; 32]) };
    let envelope = Envelope {
        request_id: RequestId([0; 16]),
        actor: Actor::Node,
        at: Timestamp(0),
        client_ip: String::new(),
        body: Command::CreateAccount { account, signing_key, admin_key },
    };
    apply_in_memory(&mut state, &mut MemoryArchive::default(), LogIndex(1), &envelope)
        .reply
        .unwrap();
    state
}

#[test]
fn oversized_policy_texts_are_handled_within_64_mib() {
    let state = state_with_account();
    let policy = Id::parse("acct:policy:root", None).unwrap();
    let actor = Id::parse("acct:user:admin", None).unwrap();
    for (name, text) in OVERSIZED_TEXTS {
        let text = text();
        // Reset the peak, see proc(5).
        std::fs::write("/proc/self/clear_refs", "5").unwrap();
        let before = peak_memory_kib();
        let (mode, rules) = (LoadMode::Append, PolicyRules::default());
        let request =
            LoadRequest { policy: &policy, mode, text: &text, actor: (&actor).into(), rules };
        let answer = plan(&state, &request);
        // Rounded by the kernel, so a text that needs next to nothing may seem to free some.
        let kib = peak_memory_kib().saturating_sub(before);
        let answer = answer.err().map_or_else(|| "taken".to_owned(), |error| error.to_string());
        println!("{name}: {kib} KiB for {} bytes: {answer:.100}", text.len());
        assert!(kib <= MEMORY_KIB_MAX, "{name} took {kib} KiB: {answer:.100}");
    }
}
