//! Runs the scenarios in `scenarios/*.txt` and compares the results with the expected ones.
//!
//! Each line is a step, `→`, and the expected result. Indented lines belong to the step above: the
//! text of a policy, or the rows listed by a `rows` step. `#` starts a comment. Ids without an
//! account are in `demo`. After an intended change, `BLESS=1 cargo test -p conclave-policy --test
//! scenarios` updates the files; review the diff. Steps:
//!
//! ```text
//! load POLICY append|update|replace as ROLE      loads the indented text
//! set VARIABLE VALUE as ROLE                     sets a secret
//! expire VARIABLE as ROLE
//! PRIVILEGE on RESOURCE as ROLE                  permitted, rejected forbidden, rejected not-found
//! see RESOURCE as ROLE                           visible, hidden
//! rotate ROLE as ROLE by token|credentials
//! password ROLE as ROLE by token|credentials
//! grant ROLE to ROLE as ROLE                     through the API, outside any policy
//! revoke ROLE from ROLE as ROLE
//! account NAME as ROLE                           creates an account; `node` is the operator
//! drop account NAME as ROLE                      deletes an account
//! accounts                                       lists the accounts
//! tokens NUMBER,.. of FACTORY for SECONDS [uses N] [from RANGE] as ROLE   creates tokens
//! void NUMBER as ROLE                            revokes a token
//! enrol HOST with NUMBER [from ADDRESS]
//! sweep as ROLE                                  deletes expired tokens
//! pass SECONDS                                   advances the clock
//! toggle WEBSERVICE on|off as ROLE
//! held by ROLE                                   all roles that a role holds
//! permitted PRIVILEGE on RESOURCE                all roles that have a privilege
//! versions RESOURCE                              version numbers of a secret or policy
//! due VARIABLE                                   when each version expires
//! rotated                                        resources with a rotator
//! renew VARIABLE after VERSION by VALUE for SECONDS as ROLE   adds a rotated version
//! found NAME                                     adds the first cluster member, as node 1
//! audit NODE from NUMBER [lost COUNT] TEXT.. as ROLE   appends audit records; `has`: last sequence
//! vouch NUMBER as ROLE                           adds a checkpoint for a record
//! trim NUMBER as ROLE                            deletes audit records before this one
//! chain                                          verifies and lists the audit chain
//! revision                                       whether the account's revision has changed since
//! rows WORD                                      rows that contain the word; `*` for all
//! ```

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

#[path = "../../domain/tests/support/founding.rs"]
mod founding;
#[expect(dead_code, reason = "each test binary uses its part")]
#[path = "../../domain/tests/support/mod.rs"]
mod support;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use conclave_domain::access::rbac::{self, Denial};
use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::audit::{AuditCheckpoint, AuditRecord, AuditTexts, ChainVerifier};
use conclave_domain::model::command::{Actor, Command, LoadMode, Proof};
use conclave_domain::model::effect::{Effect, Row};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::outcome::{Outcome, Rejection, Reply};
use conclave_domain::model::records::{
    Digest, Fingerprint, MemberRole, RequestId, Revision, Sealed, Version,
};
use conclave_domain::state::State;
use conclave_domain::types::id::Id;
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_policy::{LoadRequest, PolicyRules, plan};

use founding::state_at_level;
use support::{account, api_key, envelope, id, member, signing_key};

#[test]
fn scenario_files_produce_the_expected_answers() {
    let mut differing = Vec::new();
    for (path, expected) in scenario_files() {
        let actual = run_scenario(&expected);
        if actual != expected && std::env::var_os("BLESS").is_some() {
            fs::write(&path, actual).unwrap();
        } else if actual != expected {
            differing.push(path.display().to_string());
            println!("{} differs from here on:", path.display());
            let mut lines =
                expected.lines().zip(actual.lines()).skip_while(|(one, two)| one == two);
            for (expected_line, actual_line) in lines.by_ref().take(5) {
                println!("expected: {expected_line}\nactual:   {actual_line}");
            }
        }
    }
    assert_eq!(differing, Vec::<String>::new());
}

fn scenario_files() -> Vec<(PathBuf, String)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios");
    let mut paths: Vec<PathBuf> =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(!paths.is_empty());
    let read = |path: PathBuf| (path.clone(), fs::read_to_string(path).unwrap());
    paths.into_iter().map(read).collect()
}

/// Runs a scenario and returns its text with the actual results.
fn run_scenario(story: &str) -> String {
    let mut fixture = ScenarioRunner::new();
    let mut text = String::new();
    let mut lines = story.lines().peekable();
    while let Some(line) = lines.next() {
        let mut block = String::new();
        while let Some(indented) = lines.next_if(|line| line.starts_with("    ")) {
            writeln!(block, "{}", &indented[4..]).unwrap();
        }
        let Some((step, _)) = line.split_once(" → ") else {
            writeln!(text, "{line}").unwrap();
            continue;
        };
        let answer = fixture.run_step(step.trim_end(), &block);
        let (answer, rows) = answer.split_once('\n').unwrap_or((&answer, ""));
        writeln!(text, "{step} → {answer}").unwrap();
        let shown = if step.starts_with("rows ") || step.starts_with("chain") {
            rows
        } else {
            block.trim_end_matches('\n')
        };
        for line in shown.lines() {
            writeln!(text, "{}", format!("    {line}").trim_end()).unwrap();
        }
    }
    text
}

/// The time at which scenarios start.
const START: Timestamp = Timestamp(1_700_000_000_000);

struct ScenarioRunner {
    state: State,
    archive: MemoryArchive,
    index: u64,
    now: Timestamp,
    revision: Revision,
    chain: BTreeMap<u64, AuditRecord>,
}

impl ScenarioRunner {
    fn new() -> Self {
        let mut fixture = Self {
            state: state_at_level(NEWEST),
            archive: MemoryArchive::default(),
            index: 0,
            now: START,
            revision: Revision(0),
            chain: BTreeMap::new(),
        };
        let create = Command::CreateAccount {
            account: account("demo"),
            signing_key: signing_key("k1"),
            admin_key: api_key(1),
        };
        fixture.execute(Actor::Node, create).unwrap();
        fixture
    }

    fn execute(&mut self, actor: Actor, body: Command) -> Reply {
        self.execute_from(actor, "192.0.2.7", body)
    }

    fn execute_from(&mut self, actor: Actor, client_ip: &str, body: Command) -> Reply {
        self.index += 1;
        let mut request = envelope(body);
        request.actor = actor;
        request.at = self.now;
        client_ip.clone_into(&mut request.client_ip);
        request.request_id = RequestId(u128::from(self.index).to_be_bytes());
        let execution =
            apply_in_memory(&mut self.state, &mut self.archive, LogIndex(self.index), &request);
        for effect in execution.effects {
            match effect {
                Effect::Put(row) => {
                    if let Row::AuditBlock(last, block) = row.as_ref().clone() {
                        self.chain.extend(block.records(last));
                    }
                }
                Effect::Delete(_) => {}
            }
        }
        let retained = self.chain.split_off(&self.state.audit_head().first);
        self.chain = retained;
        execution.reply
    }

    fn run_step(&mut self, step: &str, block: &str) -> String {
        let words: Vec<&str> = step.split_whitespace().collect();
        match words[..] {
            ["load", policy, mode, "as", role] => self.load(&id(policy), mode, &id(role), block),
            ["set", resource, value, "as", role] => {
                let mut fingerprint = [0; 16];
                fingerprint[..value.len()].copy_from_slice(value.as_bytes());
                self.execute_as(
                    role,
                    Command::SetSecret {
                        resource: id(resource),
                        value: Sealed(value.into()),
                        fingerprint: Fingerprint(fingerprint),
                    },
                )
            }
            ["expire", resource, "as", role] => {
                self.execute_as(role, Command::ExpireSecret { resource: id(resource) })
            }
            ["renew", resource, "after", version, "by", value, "for", seconds, "as", role] => {
                let mut fingerprint = [0; 16];
                fingerprint[..value.len()].copy_from_slice(value.as_bytes());
                self.execute_as(
                    role,
                    Command::RotateSecret {
                        resource: id(resource),
                        expected_version: Version(version.parse().unwrap()),
                        value: Sealed(value.into()),
                        fingerprint: Fingerprint(fingerprint),
                        expires_at: self.in_seconds(seconds),
                    },
                )
            }
            ["due", resource] => self.expiry_times(&id(resource)),
            ["rotated"] => {
                self.state.resources_with_rotator().map(short).collect::<Vec<_>>().join(" ")
            }
            ["rotate", target, "as", role, "by", proof] => {
                let proof = self.proof(role, proof);
                self.execute_as(
                    role,
                    Command::RotateApiKey { role: id(target), key: api_key(9), proof },
                )
            }
            ["password", target, "as", role, "by", proof] => {
                let (proof, password_hash) = (self.proof(role, proof), "$hash".to_owned());
                self.execute_as(
                    role,
                    Command::ChangePassword { role: id(target), password_hash, proof },
                )
            }
            ["grant", held, "to", member, "as", role] => {
                self.execute_as(role, Command::AddMember { role: id(held), member: id(member) })
            }
            ["revoke", held, "from", member, "as", role] => {
                self.execute_as(role, Command::RemoveMember { role: id(held), member: id(member) })
            }
            ["account", name, "as", role] => self.execute_as(
                role,
                Command::CreateAccount {
                    account: account(name),
                    signing_key: signing_key(name),
                    admin_key: api_key(3),
                },
            ),
            ["drop", "account", name, "as", role] => {
                self.execute_as(role, Command::DeleteAccount { account: account(name) })
            }
            ["accounts"] => {
                let names = self.state.accounts().map(|(name, _)| name.as_str());
                names.collect::<Vec<_>>().join(" ")
            }
            ["see", resource, "as", role] => {
                let visible = rbac::is_visible(&self.state, &id(role), &id(resource));
                if visible { "visible" } else { "hidden" }.to_owned()
            }
            ["tokens", numbers, "of", factory, "for", seconds, ref rest @ .., "as", role] => {
                let numbers = numbers.split(',').map(|number| api_key(number.parse().unwrap()));
                let (uses, rest) = match rest {
                    ["uses", uses, rest @ ..] => (Some(uses.parse().unwrap()), rest),
                    _ => (None, rest),
                };
                self.execute_as(
                    role,
                    Command::CreateHostFactoryTokens {
                        factory: id(factory),
                        tokens: numbers.collect(),
                        cidr: rest.iter().skip(1).map(|range| range.parse().unwrap()).collect(),
                        expires_at: self.in_seconds(seconds),
                        uses,
                    },
                )
            }
            ["void", number, "as", role] => {
                let digest = api_key(number.parse().unwrap()).digest;
                self.execute_as(role, Command::RevokeHostFactoryToken { digest })
            }
            ["enrol", host, "with", number, ref rest @ ..] => self.enrol(host, number, rest.get(1)),
            ["sweep", "as", role] => self.execute_as(role, Command::SweepHostFactoryTokens),
            ["pass", seconds] => {
                self.now = self.in_seconds(seconds);
                "ok".to_owned()
            }
            ["toggle", webservice, on, "as", role] => {
                let (webservice, enabled) = (id(webservice), on == "on");
                self.execute_as(role, Command::ToggleAuthenticator { webservice, enabled })
            }
            ["held", "by", role] => list(&rbac::held_roles(&self.state, &id(role))),
            ["permitted", privilege, "on", resource] => {
                list(&rbac::permitted_roles(&self.state, privilege, &id(resource)))
            }
            [privilege, "on", resource, "as", role] => {
                match rbac::authorize(&self.state, &id(role), privilege, &id(resource)) {
                    Ok(_permit) => "permitted".to_owned(),
                    Err(Denial::Forbidden) => "rejected forbidden".to_owned(),
                    Err(Denial::NotFound) => "rejected not-found".to_owned(),
                }
            }
            ["versions", resource] => self.versions(&id(resource)),
            ["revision"] => {
                let revision = self.state.account(&account("demo")).unwrap().revision;
                let before = std::mem::replace(&mut self.revision, revision);
                if before == revision { "same" } else { "moved" }.to_owned()
            }
            ["rows", word] => self.rows(word),
            ["found", name] => self.execute_as(
                "node",
                Command::AdmitMember { token: None, member: member(name, MemberRole::Voter) },
            ),
            ["audit", node, "from", first, ref texts @ .., "as", role] => {
                let (lost, texts) = match texts {
                    ["lost", lost, texts @ ..] => (lost.parse().unwrap(), texts),
                    texts => (0, texts),
                };
                let (node, first) = (node.parse().unwrap(), first.parse().unwrap());
                let texts = AuditTexts::compressed(texts);
                self.execute_as(role, Command::ChainAudit { node, first, lost, texts })
            }
            ["vouch", number, "as", role] => {
                let number = number.parse().unwrap();
                let hash = self.chain.get(&number).map_or(Digest([0; 32]), |record| record.hash);
                let checkpoint = AuditCheckpoint { number, hash, ..support::checkpoint() };
                self.execute_as(role, Command::CheckpointAudit { checkpoint })
            }
            ["trim", first, "as", role] => {
                let first = first.parse().unwrap();
                let before = self.chain.get(&(first - 1));
                let base = before.map_or(Digest([0; 32]), |record| record.hash);
                self.execute_as(role, Command::TrimAudit { first, base })
            }
            ["chain"] => self.verified_chain(),
            _ => panic!("unknown step: {step}"),
        }
    }

    fn load(&mut self, policy: &Id, mode: &str, role: &Id, text: &str) -> String {
        let mode = match mode {
            "append" => LoadMode::Append,
            "update" => LoadMode::Update,
            "replace" => LoadMode::Replace,
            _ => panic!("unknown mode: {mode}"),
        };
        let rules = PolicyRules::default();
        let request = LoadRequest { policy, mode, text, actor: role.into(), rules };
        let plan = match plan(&self.state, &request) {
            Ok(plan) => plan,
            Err(error) => return format!("refused: {error}"),
        };
        let based_on = plan.based_on.clone();
        let seal = |_: &Id, value: &str| (Sealed(value.into()), Fingerprint([7; 16]));
        let load = Command::LoadPolicy {
            policy: policy.clone(),
            mode,
            text: text.to_owned(),
            text_sha256: String::new(),
            changes: plan.into_sealed_changes(|_| api_key(2), seal),
            based_on,
        };
        answer(&self.execute(Actor::Role(role.clone()), load))
    }

    fn execute_as(&mut self, role: &str, command: Command) -> String {
        let actor = if role == "node" { Actor::Node } else { Actor::Role(id(role)) };
        answer(&self.execute(actor, command))
    }

    fn in_seconds(&self, seconds: &str) -> Timestamp {
        Timestamp(self.now.0 + 1000 * seconds.parse::<i64>().unwrap())
    }

    /// Enrols a host like the HTTP API, with the token's factory as actor.
    fn enrol(&mut self, host: &str, number: &str, from: Option<&&str>) -> String {
        let token = api_key(number.parse().unwrap()).digest;
        let factory = self.state.host_factory_token(&token).map(|token| token.factory.clone());
        let actor = Actor::Role(factory.unwrap_or_else(|| id("host_factory:unknown")));
        let annotations = vec![("os".to_owned(), "linux".to_owned())];
        let body = Command::EnrolHost { token, host: id(host), key: api_key(8), annotations };
        answer(&self.execute_from(actor, from.copied().unwrap_or_default(), body))
    }

    fn proof(&self, role: &str, proof: &str) -> Proof {
        match proof {
            "token" => Proof::Token,
            "credentials" => {
                let credential = self.state.credential(&id(role));
                Proof::Credentials(credential.map_or(api_key(0).digest, |one| one.api_key_digest))
            }
            _ => panic!("unknown proof: {proof}"),
        }
    }

    fn versions(&self, resource: &Id) -> String {
        let secret = self.state.secret(resource).into_iter().flat_map(|one| one.versions.keys());
        let policy = self.state.policy_versions(resource).into_iter().flatten();
        let mut numbers: Vec<String> = secret.map(|one| one.0.to_string()).collect();
        numbers.extend(policy.map(|(number, _)| number.to_string()));
        if numbers.is_empty() { "none".to_owned() } else { numbers.join(" ") }
    }

    /// In how many seconds each version expires.
    fn expiry_times(&self, resource: &Id) -> String {
        let versions = self.state.secret(resource).into_iter().flat_map(|one| one.versions.iter());
        let texts = versions.map(|(version, record)| match record.expires_at {
            None => format!("v{} never", version.0),
            Some(at) => format!("v{} in {}", version.0, (at.0 - self.now.0) / 1000),
        });
        texts.collect::<Vec<_>>().join(", ")
    }

    fn verified_chain(&self) -> String {
        let head = self.state.audit_head();
        let mut verifier = ChainVerifier::new(head.first, head.base);
        let mut lines = Vec::new();
        for (number, record) in &self.chain {
            verifier.verify_next(*number, record, |_| true).unwrap();
            let mut text = record.text.as_str();
            if record.node == 0 {
                text = "checkpoint";
            }
            lines.push(format!("{number}: {} of {} {text}", record.sequence, record.node));
        }
        verifier.finish(head.last, &head.hash).unwrap();
        format!("{} to {}\n{}", head.first, head.last, lines.join("\n"))
    }

    fn rows(&self, word: &str) -> String {
        let texts = self.state.rows().into_iter().filter_map(|row| row_text(&row));
        let matching: Vec<String> =
            texts.filter(|text| word == "*" || text.contains(word)).collect();
        format!("{}\n{}", matching.len(), matching.join("\n"))
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the scenarios list no other rows")]
fn row_text(row: &Row) -> Option<String> {
    let by = |policy: &Option<Id>| {
        policy.as_ref().map_or(String::new(), |policy| format!(" by {}", short(policy)))
    };
    Some(match row {
        Row::Role(id, record) => format!("role {}{}", short(id), by(&record.policy)),
        Row::Resource(id, record) => {
            format!("resource {} of {}{}", short(id), short(&record.owner), by(&record.policy))
        }
        Row::Membership(key, record) => {
            let how = if key.ownership { " own" } else { "" };
            let admin = if record.admin_option { " admin" } else { "" };
            let (role, member) = (short(&key.role), short(&key.member));
            format!("member {role} ← {member}{how}{admin}{}", by(&record.policy))
        }
        Row::Permission(key, record) => {
            let (resource, role) = (short(&key.resource), short(&key.role));
            format!("permit {} on {resource} to {role}{}", key.privilege, by(&record.policy))
        }
        Row::Annotation(id, name, record) => {
            format!("annotation {} {name}={}{}", short(id), record.value, by(&record.policy))
        }
        Row::Credential(role, record) => {
            let nets: Vec<String> = record.restricted_to.iter().map(ToString::to_string).collect();
            let password = if record.password_hash.is_some() { " password" } else { "" };
            format!("credential {} [{}]{password}", short(role), nets.join(" "))
        }
        Row::SecretVersion(id, version, _) => format!("secret {} v{}", short(id), version.0),
        Row::PolicyVersion(id, version, record) => {
            format!("policy {} v{version} by {}", short(id), short(&record.role))
        }
        Row::HostFactoryToken(digest, record) => {
            let nets: Vec<String> = record.cidr.iter().map(ToString::to_string).collect();
            let uses = record.uses_left.map_or_default(|uses| format!(" {uses} left"));
            let (number, factory) = (digest.0[0], short(&record.factory));
            format!("token {number} of {factory} [{}]{uses}", nets.join(" "))
        }
        Row::AuthenticatorConfig(id, config) => {
            format!("authenticator {} {}", short(id), if config.enabled { "on" } else { "off" })
        }
        Row::Issuer(key, record) => format!("issuer {} {}", key.issuer, record.max_ttl),
        _ => return None,
    })
}

fn answer(reply: &Reply) -> String {
    match reply {
        Ok(Outcome::Done) => "ok".to_owned(),
        Ok(Outcome::SecretSet { version, added: true }) => format!("ok v{}", version.0),
        Ok(Outcome::SecretSet { version, added: false }) => format!("unchanged v{}", version.0),
        Ok(Outcome::PolicyLoaded { version }) => format!("ok v{version}"),
        Ok(Outcome::MemberAdmitted { node }) => format!("ok node {node}"),
        Ok(Outcome::HostFactoryTokensIssued { digests }) => format!("ok {} tokens", digests.len()),
        Ok(Outcome::AuditAppended { last }) => format!("has {last}"),
        Err(Rejection::NotFound { .. }) => "rejected not-found".to_owned(),
        Err(Rejection::Forbidden { .. }) => "rejected forbidden".to_owned(),
        Err(Rejection::Unauthenticated) => "rejected unauthenticated".to_owned(),
        Err(Rejection::NoCredentials { .. }) => "rejected no-credentials".to_owned(),
        Err(other) => format!("rejected: {other}"),
    }
}

fn list(ids: &[Id]) -> String {
    ids.iter().map(short).collect::<Vec<_>>().join(" ")
}

fn short(id: &Id) -> String {
    id.to_string().trim_start_matches("demo:").to_owned()
}
