//! The hosts and secrets of a fleet of applications, with names as long and varied as those of a real installation.

use std::ops::Range;
use std::sync::Arc;

use super::running::{BenchConfig, generate_value};
use crate::load::Client;
use crate::util::random::{index_at, number_at};
use crate::wire::{Endpoint, Protocol, Request, SecretRead, SecretsApi};

/// Secrets in the `fleet` workload.
pub(super) const SECRETS: usize = 1000;
/// The group whose members may read all secrets.
pub(super) const GROUP_POLICY: &str = "- !group applications";

const ENVIRONMENTS: [&str; 4] = ["prod-eu", "prod-us", "staging", "development"];
const TEAMS: [&str; 8] =
    ["payments", "identity", "logistics", "search", "billing", "analytics", "storefront", "risk"];
const SERVICES: [&str; 8] =
    ["api", "gateway", "worker", "scheduler", "importer", "frontend", "ledger", "notifier"];
const SECRETS_OF_APPLICATION: [&str; 10] = [
    "postgres/url",
    "postgres/username",
    "postgres/password",
    "redis/password",
    "kafka/sasl-password",
    "aws/access-key-id",
    "aws/secret-access-key",
    "oauth/client-secret",
    "tls/private-key",
    "session-key",
];

fn application(number: usize) -> String {
    let pick = |seed, names: &[&'static str]| names[index_at(seed, number, names.len())];
    format!("{}/{}/{}-{number}", pick(1, &ENVIRONMENTS), pick(2, &TEAMS), pick(3, &SERVICES))
}

fn host_id(number: usize) -> String {
    format!("{}/i-{:010x}", application(number), number_at(4, number) >> 24)
}

pub(crate) fn secret_id(number: usize) -> String {
    let count = SECRETS_OF_APPLICATION.len();
    format!("{}/{}", application(number / count), SECRETS_OF_APPLICATION[number % count])
}

pub(super) fn secret_value(number: usize, bytes: usize) -> String {
    String::from_utf8_lossy(&generate_value(bytes, number as u64)).into_owned()
}

pub(super) fn hosts_policy(numbers: Range<usize>) -> String {
    let mut text = String::from("- &all\n");
    text.extend(numbers.map(|number| format!("  - !host {}\n", host_id(number))));
    text + "- !grant {role: !group applications, members: *all}\n"
}

pub(super) fn secrets_policy(numbers: Range<usize>) -> String {
    let mut text = String::from("- &all\n");
    text.extend(numbers.map(|number| format!("  - !variable {}\n", secret_id(number))));
    text + "- !permit {role: !group applications, privileges: [read, execute], resources: *all}\n"
}

/// Clients that share the logins, each of which is followed by the reads of one application.
pub(super) fn clients(
    endpoint: &Endpoint,
    api: SecretsApi,
    logins: impl IntoIterator<Item = Request>,
    secret_path: impl Fn(&str) -> String,
    setting: BenchConfig,
) -> Vec<Client> {
    let read = |number| SecretRead {
        path: secret_path(&secret_id(number)),
        value: secret_value(number, setting.value_bytes),
    };
    let count = SECRETS_OF_APPLICATION.len();
    let applications: Vec<Arc<[SecretRead]>> = (0..SECRETS)
        .step_by(count)
        .map(|first| (first..first + count).map(read).collect())
        .collect();
    let starts = logins.into_iter().zip(applications.into_iter().cycle());
    let starts = starts.map(|(login, reads)| login.then_read(reads));
    Client::distribute(endpoint, Protocol::Fleet(api), starts, setting.clients)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_unique() {
        for name in [host_id, secret_id] {
            assert_eq!((0..SECRETS).map(name).collect::<BTreeSet<_>>().len(), SECRETS);
        }
    }
}
