//! The account, policies and commands of the benchmarks that run in this process.

use conclave_domain::access::rbac;
use conclave_domain::model::command::{Actor, Command, Envelope};
use conclave_domain::model::records::{Digest, NewApiKey, RequestId, Sealed, SigningKey};
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id, ResourceId};
use conclave_domain::types::time::Timestamp;
use conclave_policy::{LoadMode, LoadRequest, Plan, PolicyRules, plan};
use conclave_storage::StorageError;
use conclave_storage::seal::{Cipher, Keyring, RootKey, Secret};

/// The account.
pub(crate) const ACCOUNT: &str = "bench";

/// A cipher with new keys.
pub(crate) fn new_cipher() -> Result<Cipher, StorageError> {
    Ok(Cipher::new(&RootKey::generate()?, &Keyring::generate()?))
}

/// The command that creates the account, with keys of realistic size.
pub(crate) fn create_account(account: &AccountName) -> Command {
    Command::CreateAccount {
        account: account.clone(),
        signing_key: SigningKey {
            id: "00".repeat(32),
            public: vec![1; 294],
            private: Sealed(vec![2; 1200]),
        },
        admin_key: api_key(0),
    }
}

/// Plans a policy load of the administrator, as the HTTP API does.
pub(crate) fn plan_policy(state: &State, policy: &Id, text: &str) -> Result<Plan, String> {
    let admin = rbac::admin_role(policy.account());
    let (mode, rules) = (LoadMode::Append, PolicyRules::default());
    let request = LoadRequest { policy, mode, text, actor: (&admin).into(), rules };
    plan(state, &request).map_err(|error| format!("{error:?}"))
}

/// The command that applies a plan.
pub(crate) fn load_policy(plan: Plan, policy: Id, text: &str) -> Command {
    let based_on = plan.based_on.clone();
    let mut number = 0;
    let changes = plan.into_changes(|_role| {
        number += 1;
        api_key(number)
    });
    Command::LoadPolicy {
        policy,
        mode: LoadMode::Append,
        text: text.to_owned(),
        text_sha256: "00".repeat(32),
        changes,
        based_on,
    }
}

/// The command that sets a secret.
pub(crate) fn set_secret(
    cipher: &Cipher,
    resource: ResourceId,
    value: Vec<u8>,
) -> Result<Command, StorageError> {
    let secret = Secret::new(value);
    let value = cipher.seal(&resource, &secret)?;
    let fingerprint = cipher.fingerprint(&resource, &secret);
    Ok(Command::SetSecret { resource, value, fingerprint })
}

/// A command as a request with that number, sent at that many milliseconds.
pub(crate) fn envelope(number: u64, at_ms: i64, actor: Actor, body: Command) -> Envelope {
    let mut id = [0; 16];
    id[..8].copy_from_slice(&number.to_be_bytes());
    Envelope {
        request_id: RequestId(id),
        actor,
        at: Timestamp(1_700_000_000_000 + at_ms),
        client_ip: "127.0.0.1".to_owned(),
        body,
    }
}

/// A policy with variables, a group that may use them, and hosts in the group.
pub(crate) fn app_policy(name: &str, variables: usize, hosts: usize) -> String {
    // Several policies may go into one text, so the names of the YAML anchors must differ.
    let mut text = format!("- !policy\n  id: {name}\n  body:\n  - &{name}\n");
    text.extend((0..variables).map(|at| format!("    - !variable v{at}\n")));
    text.push_str("  - !group users\n  - !permit\n    role: !group users\n");
    text.push_str("    privileges: [read, execute, update]\n    resource: *");
    text.push_str(name);
    text.push('\n');
    text.extend((0..hosts).map(|at| format!("  - !host h{at}\n")));
    text.push_str("  - !grant\n    role: !group users\n    members:\n");
    text.extend((0..hosts).map(|at| format!("    - !host h{at}\n")));
    text
}

fn api_key(number: u64) -> NewApiKey {
    let mut digest = [7; 32];
    digest[..8].copy_from_slice(&number.to_be_bytes());
    NewApiKey { sealed: Sealed(vec![7; 80]), digest: Digest(digest) }
}
