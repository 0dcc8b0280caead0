//! Policy texts: the same text always gets the same plan or error, and the log accepts every plan.

use std::fs;
use std::sync::LazyLock;

use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::command::{self, Actor, Command, Envelope, LoadMode};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::records::{
    Digest, Fingerprint, NewApiKey, RequestId, Sealed, SigningKey,
};
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id};
use conclave_domain::types::text;
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_policy::{LoadRequest, Plan, PolicyError, PolicyRules};

use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "policy",
    seeds,
    dictionary: include_str!("../../dictionaries/policy.json"),
    check,
    // Within the limits of policies, a short text can expand to many rows.
    memory_bytes_max: 256 << 20,
};

/// An account with the policy `app` and the user `bob`.
static STATE: LazyLock<State> = LazyLock::new(|| {
    let mut state = State::new();
    let account = AccountName::new("demo").expect("a valid name");
    let signing_key =
        SigningKey { id: "key".to_owned(), public: vec![1], private: Sealed(vec![2]) };
    commit(&mut state, 1, Command::RaiseLevel { level: NEWEST });
    commit(&mut state, 2, Command::CreateAccount { account, signing_key, admin_key: api_key() });
    let text = "- !policy {id: app, body: [!group g, !variable v]}\n- !user bob\n";
    let (root, mode) = (id("policy:root"), LoadMode::Append);
    let plan = plan(&state, &root, mode, text).expect("a valid policy");
    commit(&mut state, 3, load_command(root, mode, text, plan));
    state
});

/// The policy texts of the domain's scenarios, and a few more.
fn seeds() -> Vec<Vec<u8>> {
    let own = include_str!("../../seeds/policies.txt");
    let mut seeds: Vec<Vec<u8>> = own.split("\n====\n").map(Into::into).collect();
    let scenarios = concat!(env!("CARGO_MANIFEST_DIR"), "/../../storage/policy/tests/policy");
    let entries = fs::read_dir(scenarios).expect("the directory of scenarios");
    let mut files: Vec<_> = entries.map(|entry| entry.expect("a readable entry").path()).collect();
    files.sort();
    for file in files.iter().filter(|file| file.extension().is_some_and(|end| end == "txt")) {
        for step in fs::read_to_string(file).expect("a readable scenario").split("\n> ").skip(1) {
            let (head, rest) = step.split_once('\n').unwrap_or((step, ""));
            if ["append ", "update ", "replace "].iter().any(|word| head.starts_with(word)) {
                seeds.extend(rest.split("\n----").next().map(Into::into));
            }
        }
    }
    seeds
}

fn check(input: &[u8]) -> bool {
    let text = match text::decode(input) {
        Ok(text) => text,
        Err(error) => {
            assert!(error.message(input).len() < 256, "the message quotes too much");
            return false;
        }
    };
    let loads = [
        ("policy:root", LoadMode::Append),
        ("policy:root", LoadMode::Update),
        ("policy:app", LoadMode::Replace),
    ];
    let accepted = loads.into_iter().filter(|(policy, mode)| check_load(id(policy), *mode, &text));
    accepted.count() > 0
}

fn check_load(policy: Id, mode: LoadMode, text: &str) -> bool {
    let planned =
        || plan(&STATE, &policy, mode, text).map_err(|error| (error.to_string(), error.location()));
    let first = planned();
    assert_eq!(first, planned(), "planning is not deterministic");
    match first {
        Ok(plan) => {
            commit(&mut STATE.clone(), 4, load_command(policy, mode, text, plan));
            true
        }
        Err((message, location)) => {
            assert!(!message.is_empty());
            // An error at the end of the text is one line after the last.
            let lines = 1..=text.split(['\n', '\r']).count() + 1;
            assert!(location.is_none_or(|at| lines.contains(&(at.line as usize))), "{location:?}");
            false
        }
    }
}

fn id(text: &str) -> Id {
    format!("demo:{text}").parse().expect("a valid id")
}

fn api_key() -> NewApiKey {
    NewApiKey { sealed: Sealed(vec![3]), digest: Digest([4; 32]) }
}

fn plan(state: &State, policy: &Id, mode: LoadMode, text: &str) -> Result<Plan, PolicyError> {
    let (admin, rules) = (id("user:admin"), PolicyRules::default());
    conclave_policy::plan(state, &LoadRequest { policy, mode, text, actor: (&admin).into(), rules })
}

fn load_command(policy: Id, mode: LoadMode, text: &str, plan: Plan) -> Command {
    let based_on = plan.based_on.clone();
    let seal = |_: &Id, value: &str| (Sealed(value.into()), Fingerprint([5; 16]));
    let changes = plan.into_sealed_changes(|_| api_key(), seal);
    let (text, text_sha256) = (text.to_owned(), "0".repeat(64));
    Command::LoadPolicy { policy, mode, text, text_sha256, changes, based_on }
}

/// Encodes, decodes and executes a command, as the log does.
fn commit(state: &mut State, index: u8, body: Command) {
    let envelope = Envelope {
        request_id: RequestId([index; 16]),
        actor: Actor::Node,
        at: Timestamp(index.into()),
        client_ip: "127.0.0.1".to_owned(),
        body,
    };
    let decoded = command::codec::decode(&command::codec::encode(&envelope));
    assert_eq!(decoded.as_ref(), Ok(&envelope));
    // No variable has a value and nothing is undone, so no entry reads what an earlier one has archived.
    apply_in_memory(state, &mut MemoryArchive::default(), LogIndex(index.into()), &envelope)
        .reply
        .expect("the log accepts the command");
}
