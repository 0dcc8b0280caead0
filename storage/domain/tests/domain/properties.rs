//! Properties of the codecs and of the audit chain, and examples of single commands. The properties of whole logs are in
//! `storage/tests/storage/properties`.

use conclave_domain::access::rbac;
use conclave_domain::apply::{Execution, apply_in_memory};
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::access_request::AccessCommand;
use conclave_domain::model::audit::{
    AuditCheckpoint, AuditRecord, AuditTexts, ChainVerifier, is_gap,
};
use conclave_domain::model::command::{Actor, Command, Envelope, LoadMode, RequiredPrivilege};
use conclave_domain::model::effect::{Effect, Row};
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::identity::IdentityCommand;
use conclave_domain::model::outcome::{Outcome, Rejection};
use conclave_domain::model::records::{
    Digest, Fingerprint, IssuerKey, JoinToken, MemberRole, MembershipKey, RequestId, ResealedValue,
    Revision, SECRET_VERSIONS_KEPT, Sealed, SealedLocation, Version, WrappedKeyring,
};
use conclave_domain::model::webhook::WebhookCommand;
use conclave_domain::model::{command, event, outcome};
use conclave_domain::rules::replies::{STORED_REPLIES_MAX, store_reply};
use conclave_domain::rules::{JOIN_TOKEN_CIDRS_MAX, RESEAL_VALUES_MAX, decide};
use conclave_domain::state::State;
use conclave_domain::types::time::{LogIndex, Timestamp};
use proptest::prelude::*;

use crate::founding::state_at_level;
use crate::support::{
    account, api_key, envelope, envelopes, events, id, replies, signing_key, without_ciphertext,
};

/// A log with the resulting state.
struct CommandLog {
    state: State,
    archive: MemoryArchive,
    log: Vec<Envelope>,
}

impl CommandLog {
    fn new() -> Self {
        Self::at_level(NEWEST)
    }

    fn at_level(level: u32) -> Self {
        let mut history = Self {
            state: state_at_level(level),
            archive: MemoryArchive::default(),
            log: Vec::new(),
        };
        let create = Command::CreateAccount {
            account: account("demo"),
            signing_key: signing_key("k1"),
            admin_key: api_key(1),
        };
        history.execute(Actor::Node, create).reply.unwrap();
        history
    }

    fn execute(&mut self, actor: Actor, body: Command) -> Execution {
        let number = self.log.len() as u64 + 1;
        let mut request_id = [0; 16];
        request_id[..8].copy_from_slice(&number.to_le_bytes());
        let envelope = Envelope {
            request_id: RequestId(request_id),
            actor,
            at: Timestamp(i64::try_from(number).unwrap() * 1000),
            ..envelope(body)
        };
        let execution =
            apply_in_memory(&mut self.state, &mut self.archive, LogIndex(number), &envelope);
        self.log.push(envelope);
        execution
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn decoding_arbitrary_bytes_never_panics(mut bytes in any::<Vec<u8>>(), first in 0_u8..3) {
        if let Some(version) = bytes.first_mut() {
            *version = first;
        }
        prop_assert!(command::codec::decode(&bytes).is_err() || !bytes.is_empty());
        prop_assert!(event::codec::decode(&bytes).is_err() || !bytes.is_empty());
        prop_assert!(outcome::codec::decode(&bytes).is_err() || !bytes.is_empty());
    }

    #[test]
    fn decoding_a_damaged_command_never_panics(
        which in any::<prop::sample::Index>(),
        at in any::<prop::sample::Index>(),
        byte in any::<u8>(),
    ) {
        let mut bytes = command::codec::encode(which.get(&envelopes()));
        let position = at.index(bytes.len());
        bytes[position] = byte;
        // If the damaged bytes can still be decoded, the result must round-trip.
        if let Ok(envelope) = command::codec::decode(&bytes) {
            let again = command::codec::decode(&command::codec::encode(&envelope));
            prop_assert_eq!(again, Ok(envelope));
        }
    }

    #[test]
    fn commands_events_and_replies_round_trip(
        text in "\\PC{0,40}",
        bytes in any::<Vec<u8>>(),
        number in any::<u64>(),
        at in any::<i64>(),
        request in any::<[u8; 16]>(),
        which in any::<prop::sample::Index>(),
    ) {
        let mut envelope = which.get(&envelopes()).clone();
        envelope.request_id = RequestId(request);
        envelope.at = Timestamp(at);
        envelope.client_ip.clone_from(&text);
        if let Command::LoadPolicy { text: policy_text, based_on, changes, .. } = &mut envelope.body {
            policy_text.clone_from(&text);
            *based_on = Revision(number).into();
            *changes = events();
        }
        if let Command::SetSecret { value, .. } = &mut envelope.body {
            *value = Sealed(bytes);
        }
        let encoded = command::codec::encode(&envelope);
        prop_assert_eq!(command::codec::decode(&encoded), Ok(envelope));

        let mut event = which.get(&events()).clone();
        if let Event::AnnotationSet { annotation, name, .. } = &mut event {
            annotation.value.clone_from(&text);
            *name = text.clone();
        }
        let decoded = event::codec::decode(&event::codec::encode(&event));
        prop_assert_eq!(decoded, Ok(without_ciphertext(&event)));

        let mut reply = which.get(&replies()).clone();
        if let Err(Rejection::Invalid(why)) = &mut reply {
            *why = outcome::reason::invalid_name(text);
        }
        let bytes = outcome::codec::encode(&reply, conclave_domain::model::feature_level::NEWEST);
        prop_assert_eq!(outcome::codec::decode(&bytes), Ok(reply));
    }
}

#[test]
fn role_closure_handles_a_chain_of_1000_roles_and_a_cycle() {
    let mut state = State::new();
    let name = |number: usize| id(&format!("group:g{number}"));
    let link = |role: usize, member: usize| {
        let key = MembershipKey { role: name(role), member: name(member), ownership: false };
        let record =
            conclave_domain::model::records::Membership { admin_option: false, policy: None };
        Effect::put(Row::Membership(key, record))
    };
    for number in 0..1000 {
        state.apply(&link(number + 1, number));
    }
    assert!(rbac::holds(&state, &name(0), &name(1000)));
    assert!(!rbac::holds(&state, &name(1000), &name(0)));
    state.apply(&link(0, 1000));
    assert!(rbac::holds(&state, &name(1000), &name(0)));
    assert_eq!(rbac::held_roles(&state, &name(500)).len(), 1001);
}

#[test]
fn retried_request_gets_the_first_reply_and_changes_nothing() {
    let mut history = CommandLog::new();
    let role = id("group:ops");
    let policy = Some(id("policy:root"));
    let load = |based_on: Revision| Command::LoadPolicy {
        policy: id("policy:root"),
        mode: LoadMode::Append,
        text: "- !group ops".to_owned(),
        text_sha256: String::new(),
        changes: vec![
            Event::RoleAdded { role: role.clone(), policy: policy.clone() },
            Event::ResourceAdded {
                resource: role.clone(),
                owner: id("user:admin"),
                policy: policy.clone(),
            },
        ],
        based_on: based_on.into(),
    };
    let admin = Actor::Role(id("user:admin"));
    let stale = history.execute(admin.clone(), load(Revision(7)));
    let current = Revision(1);
    assert_eq!(stale.reply, Err(Rejection::Stale { planned: Revision(7), current }));
    assert_eq!(stale.effects, []);

    let first = history.execute(admin, load(current));
    assert_eq!(first.reply, Ok(Outcome::PolicyLoaded { version: 1 }));
    let before = history.state.rows();
    let retry = history.log.last().unwrap().clone();
    let second = apply_in_memory(&mut history.state, &mut history.archive, LogIndex(99), &retry);
    assert_eq!((second.reply, second.replayed), (first.reply, true));
    assert_eq!((second.events, second.effects), (Vec::new(), Vec::new()));
    assert_eq!(history.state.rows(), before);
}

#[test]
fn oldest_stored_replies_are_evicted_at_the_limit() {
    let mut state = State::new();
    let request = |number: u64| {
        let mut bytes = [0; 16];
        bytes[8..].copy_from_slice(&(u64::MAX - number).to_be_bytes());
        RequestId(bytes)
    };
    let count = STORED_REPLIES_MAX as u64 + 3;
    for number in 1..=count {
        for effect in store_reply(&state, LogIndex(number), request(number), vec![1]) {
            state.apply(&effect);
        }
    }
    assert_eq!(state.stored_reply_count(), STORED_REPLIES_MAX);
    assert!(state.stored_reply(&request(3)).is_none());
    assert_eq!(state.stored_reply(&request(4)).unwrap().index, LogIndex(4));
    assert_eq!(state.stored_reply(&request(count)).unwrap().index, LogIndex(count));
}

#[test]
fn secret_versions_increase_and_the_oldest_are_evicted() {
    let mut history = CommandLog::new();
    let resource = id("variable:pw");
    let changes = vec![Event::ResourceAdded {
        resource: resource.clone(),
        owner: id("user:admin"),
        policy: Some(id("policy:root")),
    }];
    let load = |changes: Vec<Event>, based_on: Revision| Command::LoadPolicy {
        policy: id("policy:root"),
        mode: LoadMode::Update,
        text: String::new(),
        text_sha256: String::new(),
        changes,
        based_on: based_on.into(),
    };
    history.execute(Actor::Node, load(changes.clone(), Revision(1))).reply.unwrap();
    let revision = history.state.account(&account("demo")).unwrap().revision;
    let set = |value: u8| Command::SetSecret {
        resource: resource.clone(),
        value: Sealed(vec![value]),
        fingerprint: Fingerprint([value; 16]),
    };
    for value in 1..=25 {
        let reply = history.execute(Actor::Node, set(value)).reply;
        let version = Version(u32::from(value));
        assert_eq!(reply, Ok(Outcome::SecretSet { version, added: true }));
    }
    let again = history.execute(Actor::Node, set(25));
    assert_eq!(again.reply, Ok(Outcome::SecretSet { version: Version(25), added: false }));
    assert_eq!(again.events, []);
    let versions: Vec<u32> =
        history.state.secret(&resource).unwrap().versions.keys().map(|one| one.0).collect();
    assert_eq!(versions.len(), SECRET_VERSIONS_KEPT);
    assert_eq!((versions[0], versions[19]), (6, 25));
    // New values do not change the account's revision.
    assert_eq!(history.state.account(&account("demo")).unwrap().revision, revision);

    let removal = vec![Event::ResourceRemoved { resource: resource.clone() }];
    let removed = history.execute(Actor::Node, load(removal, revision));
    let values = |effect: &&Effect| {
        matches!(effect, Effect::Delete(conclave_domain::model::effect::RowKey::SecretValue(..)))
    };
    assert_eq!(removed.effects.iter().filter(values).count(), SECRET_VERSIONS_KEPT);
    let revision = history.state.account(&account("demo")).unwrap().revision;
    history.execute(Actor::Node, load(changes, revision)).reply.unwrap();
    let reply = history.execute(Actor::Node, set(1)).reply;
    assert_eq!(reply, Ok(Outcome::SecretSet { version: Version(1), added: true }));
}

#[test]
fn account_changes_require_a_privilege_and_stay_within_the_account() {
    let mut history = CommandLog::new();
    let needed = |privilege: &str, resource: &str| RequiredPrivilege {
        privilege: privilege.to_owned(),
        resource: id(resource),
    };
    let ask = |history: &mut CommandLog,
               actor: &str,
               needs: Vec<RequiredPrivilege>,
               changes: Vec<Event>| {
        let based_on = history.state.account(&account("demo")).unwrap().revision.into();
        let account = account("demo");
        let body =
            Command::ChangeAccount { account, required_privileges: needs, changes, based_on };
        history.execute(Actor::Role(id(actor)), body).reply
    };
    let root = || vec![needed("create", "policy:root")];
    let branch = |name: &str| {
        vec![
            Event::RoleAdded { role: id(name), policy: None },
            Event::ResourceAdded { resource: id(name), owner: id("policy:root"), policy: None },
        ]
    };
    assert_eq!(ask(&mut history, "user:admin", root(), branch("policy:app")), Ok(Outcome::Done));
    // Without a required privilege, with one that the actor lacks, and from an older revision.
    let free = ask(&mut history, "user:admin", Vec::new(), branch("policy:b"));
    assert!(matches!(free, Err(Rejection::Invalid(_))), "{free:?}");
    let stranger = ask(&mut history, "user:eve", root(), branch("policy:b"));
    assert!(matches!(stranger, Err(Rejection::NotFound { .. })), "{stranger:?}");
    let stale = Command::ChangeAccount {
        account: account("demo"),
        required_privileges: root(),
        changes: branch("policy:b"),
        based_on: Revision(1).into(),
    };
    let stale = history.execute(Actor::Role(id("user:admin")), stale).reply;
    assert!(matches!(stale, Err(Rejection::Stale { .. })), "{stale:?}");
    // Changes that the API never makes, or of records that must not change.
    for change in [
        Event::RoleAdded { role: id("other:user:eve"), policy: None },
        Event::RoleAdded { role: id("variable:x"), policy: None },
        Event::ResourceRemoved { resource: id("policy:root") },
        Event::OwnerChanged { resource: id("user:admin"), owner: id("policy:app") },
        Event::ApiKeyRotated { role: id("user:admin"), key: api_key(1) },
        Event::PasswordChanged { role: id("user:admin"), password_hash: String::new() },
        Event::AuthenticatorToggled { webservice: id("policy:app"), enabled: true },
        Event::HostFactoryTokenRevoked { digest: Digest([4; 32]) },
        Event::MemberRemoved { node: 1 },
        Event::IssuerRemoved {
            key: IssuerKey { account: account("other"), issuer: "aws".to_owned() },
        },
    ] {
        let reply = ask(&mut history, "user:admin", root(), vec![change.clone()]);
        assert!(matches!(reply, Err(Rejection::Invalid(_))), "{change:?}: {reply:?}");
    }
}

#[test]
fn malformed_policy_plans_are_rejected() {
    let mut history = CommandLog::new();
    let policy = Some(id("policy:root"));
    let malformed = [
        Event::RoleAdded { role: id("other:user:eve"), policy: policy.clone() },
        Event::RoleAdded { role: id("user:eve"), policy: None },
        Event::RoleAdded { role: id("variable:eve"), policy: policy.clone() },
        Event::ResourceRemoved { resource: id("other:variable:x") },
        Event::PasswordChanged { role: id("user:admin"), password_hash: String::new() },
        Event::ApiKeyRotated { role: id("user:admin"), key: api_key(1) },
        Event::MemberRemoved { node: 1 },
        Event::AccountDeleted { account: account("demo") },
        Event::SecretVersionAdded {
            resource: id("variable:pw"),
            version: Version(1),
            fingerprint: Fingerprint([0; 16]),
            value: Some(Sealed(vec![1])),
        },
    ];
    for change in malformed {
        let body = crate::support::policy_load_with(change.clone()).body;
        let reply = history.execute(Actor::Node, body).reply;
        assert!(matches!(reply, Err(Rejection::Invalid(_))), "{change:?}: {reply:?}");
    }
}

#[test]
fn join_token_admits_only_the_named_node_and_only_once() {
    use conclave_domain::model::records::FIRST_NODE_ID;
    use conclave_domain::model::records::MemberRole::{Follower, Voter};
    let mut history = CommandLog::new();
    let admit = |token: Option<u8>, member: conclave_domain::model::records::ClusterMember| {
        Command::AdmitMember { token: token.map(|seed| Digest([seed; 32])), member }
    };
    let first = history.execute(Actor::Node, admit(None, crate::support::member("one", Voter)));
    assert_eq!(first.reply, Ok(Outcome::MemberAdmitted { node: FIRST_NODE_ID }));
    let refused = |history: &mut CommandLog, token, member| {
        let reply = history.execute(Actor::Node, admit(token, member)).reply;
        match reply {
            Err(Rejection::JoinTokenRefused(why)) => why.stored_text(),
            other => panic!("{other:?}"),
        }
    };
    let without = refused(&mut history, None, crate::support::member("second", Voter));
    assert_eq!(without, "only the first member of a cluster needs none");

    let token = crate::support::join_token("second");
    let issue = Command::IssueJoinToken { digest: Digest([3; 32]), token };
    history.execute(Actor::Node, issue).reply.unwrap();
    let second = || crate::support::member("second", Follower);
    assert_eq!(refused(&mut history, Some(4), second()), "unknown or already used");
    assert_eq!(
        refused(&mut history, Some(3), crate::support::member("third", Follower)),
        "issued for the node \"second\""
    );
    assert_eq!(
        refused(&mut history, Some(3), crate::support::member("second", Voter)),
        "issued for a follower"
    );
    let admitted = history.execute(Actor::Node, admit(Some(3), second())).reply;
    assert!(matches!(admitted, Ok(Outcome::MemberAdmitted { .. })));
    // A retry by the same node, identified by its key, gets the same reply.
    assert_eq!(history.execute(Actor::Node, admit(Some(3), second())).reply, admitted);
    let thief = conclave_domain::model::records::ClusterMember { node_key: [9; 32], ..second() };
    assert_eq!(refused(&mut history, Some(3), thief), "unknown or already used");
    let last =
        history.execute(Actor::Node, Command::RemoveMemberNode { node: FIRST_NODE_ID }).reply;
    assert!(matches!(last, Err(Rejection::Invalid(_))), "{last:?}");
}

#[test]
fn join_token_with_cidrs_rejects_other_addresses_without_being_consumed() {
    let mut history = CommandLog::new();
    let founder = crate::support::member("one", MemberRole::Voter);
    history
        .execute(Actor::Node, Command::AdmitMember { token: None, member: founder })
        .reply
        .unwrap();
    let digest = Digest([3; 32]);
    let token = crate::support::join_token_with_cidrs("two");
    let crowd = vec![token.cidr[0]; JOIN_TOKEN_CIDRS_MAX + 1];
    let crowded = JoinToken { cidr: crowd, ..token.clone() };
    let issue = |token| Command::IssueJoinToken { digest, token };
    let refused = history.execute(Actor::Node, issue(crowded)).reply;
    assert!(
        matches!(&refused, Err(Rejection::Invalid(why)) if *why == outcome::reason::too_many_ranges(33, 32))
    );
    history.execute(Actor::Node, issue(token)).reply.unwrap();

    let mut from = |number: u8, client_ip: &str| {
        let member = crate::support::member("two", MemberRole::Follower);
        let envelope = Envelope {
            request_id: RequestId([number; 16]),
            client_ip: client_ip.to_owned(),
            actor: Actor::Node,
            ..envelope(Command::AdmitMember { token: Some(digest), member })
        };
        apply_in_memory(
            &mut history.state,
            &mut history.archive,
            LogIndex(100 + u64::from(number)),
            &envelope,
        )
        .reply
    };
    for (number, address) in ["10.0.1.1", "::1", "", "nonsense"].into_iter().enumerate() {
        let refused = from(u8::try_from(number).unwrap(), address);
        let Err(Rejection::JoinTokenRefused(why)) = &refused else { panic!("{refused:?}") };
        let shown = if address.is_empty() { "an unknown address" } else { address };
        assert_eq!(
            why.stored_text(),
            format!("issued for 10.0.0.0/24, 2001:db8::/32, and this is {shown}")
        );
    }
    let admitted = from(9, "2001:db8::7");
    assert_eq!(admitted, Ok(Outcome::MemberAdmitted { node: 109 }));
}

#[test]
fn reseal_skips_values_that_changed_since() {
    let mut history = CommandLog::new();
    let mut reseal = |at: SealedLocation| {
        let values = vec![ResealedValue { location: at, sealed: Sealed(vec![42]) }];
        let execution = history.execute(Actor::Node, Command::Reseal { values });
        assert_eq!(execution.reply, Ok(Outcome::Done));
        let account = history.state.account(&account("demo")).unwrap();
        let credential = history.state.credential(&id("user:admin")).unwrap();
        [&account.signing_key.private, &credential.api_key].map(|one| one.0 == [42])
    };
    let (demo, admin) = (account("demo"), id("user:admin"));
    assert_eq!(reseal(SealedLocation::SigningKey(demo.clone(), "k0".to_owned())), [false, false]);
    assert_eq!(reseal(SealedLocation::SigningKey(demo, "k1".to_owned())), [true, false]);
    assert_eq!(reseal(SealedLocation::ApiKey(admin.clone(), api_key(2).digest)), [true, false]);
    assert_eq!(reseal(SealedLocation::ApiKey(admin.clone(), api_key(1).digest)), [true, true]);
    let never_set = SealedLocation::Secret(id("variable:v"), Version(1), Fingerprint([0; 16]));
    assert_eq!(reseal(never_set), [true, true]);

    let one = ResealedValue {
        location: SealedLocation::ApiKey(admin, api_key(1).digest),
        sealed: Sealed(vec![1]),
    };
    let values = vec![one; RESEAL_VALUES_MAX + 1];
    let reply = history.execute(Actor::Node, Command::Reseal { values }).reply;
    assert!(matches!(reply, Err(Rejection::Invalid(_))), "{reply:?}");
}

#[test]
fn keyring_install_is_accepted_only_for_the_next_generation() {
    let mut history = CommandLog::new();
    let mut install = |generation| {
        let keyring = WrappedKeyring { generation, wrapped: Sealed(vec![1]) };
        history.execute(Actor::Node, Command::InstallKeyring { keyring }).reply.is_ok()
    };
    assert_eq!(
        [1, 1, 3, 2, 2, 1, 3].map(&mut install),
        [true, false, false, true, false, false, true]
    );
}

#[test]
fn role_can_issue_follower_join_tokens_from_feature_level_1_and_levels_only_rise() {
    let mut history = CommandLog::at_level(0);
    let change = |at: u64, changes| Command::LoadPolicy {
        policy: id("policy:root"),
        mode: LoadMode::Append,
        text: String::new(),
        text_sha256: String::new(),
        changes,
        based_on: Revision(at).into(),
    };
    let service = id("webservice:conjur/seed-generation");
    let owner = id("user:admin");
    let policy = Some(id("policy:root"));
    let revision = history.state.account(&account("demo")).unwrap().revision.0;
    let added = Event::ResourceAdded { resource: service, owner, policy };
    history.execute(Actor::Role(id("user:admin")), change(revision, vec![added])).reply.unwrap();
    let issue = |history: &mut CommandLog, number: u8, role| {
        let expires_at = Timestamp(i64::MAX);
        let token = JoinToken { name: format!("f{number}"), role, expires_at, cidr: Vec::new() };
        let command = Command::IssueJoinToken { digest: Digest([number; 32]), token };
        history.execute(Actor::Role(id("user:admin")), command).reply
    };
    // Below the feature level, roles cannot issue join tokens.
    let early = issue(&mut history, 1, MemberRole::Follower);
    assert!(matches!(&early, Err(Rejection::Invalid(why)) if why.is("operator_only")), "{early:?}");
    let mut raise =
        |to| history.execute(Actor::Node, Command::RaiseLevel { level: to }).reply.is_ok();
    assert_eq!([1, 1, 0, 2].map(&mut raise), [true, false, false, true]);
    assert_eq!(history.state.feature_level(), 2);
    assert_eq!(issue(&mut history, 2, MemberRole::Follower), Ok(Outcome::Done));
    let voter = issue(&mut history, 3, MemberRole::Voter);
    assert!(
        matches!(&voter, Err(Rejection::Invalid(why)) if why.is("followers_only")),
        "{voter:?}"
    );
    let stranger = Command::IssueJoinToken {
        digest: Digest([4; 32]),
        token: JoinToken {
            name: "f4".to_owned(),
            role: MemberRole::Follower,
            expires_at: Timestamp(i64::MAX),
            cidr: Vec::new(),
        },
    };
    let stranger = history.execute(Actor::Role(id("host:nobody")), stranger).reply;
    assert!(matches!(stranger, Err(Rejection::NotFound { .. })), "{stranger:?}");
}

#[test]
fn node_only_commands_from_a_role_are_rejected() {
    let history = CommandLog::new();
    for envelope in envelopes() {
        let operator_only = matches!(
            envelope.body,
            Command::InstallKeyring { .. }
                | Command::AdmitMember { .. }
                | Command::RemoveMemberNode { .. }
                | Command::SweepHostFactoryTokens
                | Command::RotateSecret { .. }
                | Command::RotateSecrets(_)
                | Command::Access(AccessCommand::Expire(_))
                | Command::RecordRejectedRotation(..)
                | Command::Identity(
                    _,
                    IdentityCommand::Bind { .. } | IdentityCommand::CreateUser { .. }
                )
                | Command::Sites(_)
                | Command::RetentionTime(_)
                | Command::Cluster(_)
                | Command::AppendAudit { .. }
                | Command::ChainAudit { .. }
                | Command::CheckpointAudit { .. }
                | Command::TrimAudit { .. }
                | Command::MarkAuditDelivered(_)
                | Command::Edge(..)
                | Command::ChainEdgeAudit { .. }
                | Command::Webhook(_, WebhookCommand::Record(..))
                | Command::InstallCertificates { .. }
                | Command::MarkCertificate { .. }
                | Command::RetireCertificate { .. }
                | Command::Reseal { .. }
                | Command::RefoundCluster { .. }
                | Command::Keys(_)
                | Command::RaiseLevel { .. }
                | Command::ForgetHistory { .. }
        );
        let request = Envelope { actor: Actor::Role(id("user:admin")), ..envelope };
        let decision = decide(&history.state, LogIndex(9), &request);
        let refused = matches!(&decision, Err(Rejection::Invalid(why)) if why.is("operator_only"));
        assert_eq!(refused, operator_only, "{decision:?}");
        if matches!(
            request.body,
            Command::IssueJoinToken { .. } | Command::IssueSiteJoinToken { .. }
        ) {
            // These need a privilege on the seed service, which is not declared.
            assert!(matches!(decision, Err(Rejection::NotFound { .. })), "{decision:?}");
        }
        let about_accounts =
            matches!(request.body, Command::CreateAccount { .. } | Command::DeleteAccount { .. });
        if about_accounts {
            // These need a privilege on the accounts resource.
            assert!(matches!(decision, Err(Rejection::Forbidden { .. })), "{decision:?}");
        }
    }
}

/// An audit chain built from batches: its records with their numbers, and the state.
fn audit_chain(batches: &[(u8, usize, usize)]) -> (Vec<(u64, AuditRecord)>, State) {
    let mut history = CommandLog::new();
    let member = crate::support::member("one", MemberRole::Voter);
    history.execute(Actor::Node, Command::AdmitMember { token: None, member }).reply.unwrap();
    let mut chain = Vec::new();
    for (what, back, count) in batches {
        let known = history.state.last_audit_sequence(1);
        let head = history.state.audit_head();
        let body = if *what == 0 && head.last > head.last_checkpointed {
            let checkpoint = AuditCheckpoint {
                number: head.last,
                hash: head.hash,
                ..crate::support::checkpoint()
            };
            Command::CheckpointAudit { checkpoint }
        } else {
            // Start at an earlier record (a repeated batch) or skip records (some are lost).
            let first = (known + 1).saturating_sub(*back as u64).max(1);
            let first = if *what == 1 { known + 3 } else { first };
            let text = |n: usize| format!("{{\"seq\":{}}}", first + n as u64);
            let lost = if *what == 1 { 2 } else { 0 };
            let texts = AuditTexts::compressed(&(0..*count).map(text).collect::<Vec<_>>());
            Command::ChainAudit { node: 1, first, lost, texts }
        };
        for effect in history.execute(Actor::Node, body).effects {
            if let Effect::Put(row) = effect
                && let Row::AuditBlock(last, block) = row.as_ref().clone()
            {
                chain.extend(block.records(last));
            }
        }
    }
    (chain, history.state)
}

/// Verifies a chain; the error is the number of the first invalid record.
fn verify_chain(chain: &[(u64, AuditRecord)], state: &State) -> Result<(), u64> {
    let head = state.audit_head();
    let mut verifier = ChainVerifier::new(head.first, head.base);
    let walked = chain.iter().try_for_each(|(number, record)| {
        verifier.verify_next(*number, record, |_| true).map_err(|broken| broken.number)
    });
    walked.and_then(|()| verifier.finish(head.last, &head.hash).map_err(|broken| broken.number))
}

fn batches() -> impl Strategy<Value = Vec<(u8, usize, usize)>> {
    prop::collection::vec((0_u8..8, 0_usize..5, 1_usize..6), 3..12)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 10_000, ..ProptestConfig::default() })]

    #[test]
    fn tampering_with_the_audit_chain_is_detected_at_the_first_altered_record(
        batches in batches(),
        what in 0_u8..8,
        at in any::<prop::sample::Index>(),
        other in any::<prop::sample::Index>(),
    ) {
        let (mut chain, state) = audit_chain(&batches);
        prop_assert_eq!(verify_chain(&chain, &state), Ok(()));
        let at = at.index(chain.len());
        let number = chain[at].0;
        let mut expected = number;
        let record = &mut chain[at].1;
        match what {
            0 => {
                let position = other.index(record.text.len());
                let mut bytes = record.text.clone().into_bytes();
                bytes[position] ^= 1;
                record.text = String::from_utf8(bytes).unwrap();
            }
            1 => record.node ^= 1 << other.index(64),
            2 => record.sequence ^= 1 << other.index(64),
            3 => record.hash.0[other.index(32)] ^= 0x80,
            4 => {
                chain.remove(at);
            }
            5 => chain.truncate(at),
            6 => {
                let second = other.index(chain.len());
                if second == at {
                    return Ok(());
                }
                chain.swap(at, second);
                expected = number.min(chain[at].0);
            }
            _ => {
                let again = chain[at].clone();
                chain.insert(at + 1, again);
                expected = number + 1;
            }
        }
        prop_assert_eq!(verify_chain(&chain, &state), Err(expected));
    }

    #[test]
    fn audit_chain_contains_each_record_exactly_once(batches in batches()) {
        let (chain, state) = audit_chain(&batches);
        let mut last = 0;
        for (_, record) in chain.iter().filter(|(_, record)| record.node == 1) {
            if is_gap(&record.text) {
                prop_assert_eq!(record.sequence, last + 2);
            } else {
                prop_assert_eq!(record.sequence, last + 1);
                prop_assert_eq!(&record.text, &format!("{{\"seq\":{}}}", record.sequence));
            }
            last = record.sequence;
        }
        prop_assert_eq!(last, state.last_audit_sequence(1));
        prop_assert_eq!(chain.len() as u64, state.audit_head().last);
    }
}
