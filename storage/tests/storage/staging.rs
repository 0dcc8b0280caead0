//! Staged changes: a commit has the result of the same command in one entry, whether or not a member has prepared it.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use conclave_domain::journal::Archive as _;
use conclave_domain::model::access_request::{
    AccessCommand, RequestKey, RequestNumber, TemporaryKey, Terms,
};
use conclave_domain::model::audit::AuditTexts;
use conclave_domain::model::command::{self, Actor, Command, Envelope, LoadMode, Proof};
use conclave_domain::model::effect::Row;
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::model::kv::{KvCommand, KvPath, VersionAction};
use conclave_domain::model::lease::{LeaseCommand, LeaseId};
use conclave_domain::model::outcome::{self, Rejection, Reply, reason};
use conclave_domain::model::records::{
    Annotation, Fingerprint, NewValue, PermissionKey, RequestId, Sealed, WrappedKeyring,
};
use conclave_domain::model::stage::{Part, StageCommand, StageId};
use conclave_domain::stage::{self, Stage};
use conclave_domain::state::ReadSet;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::{
    CommittedEntry, Datadir, EntryKind, Interference, Readiness, SeededBug, StateStore,
};

use crate::crash::copy_snapshot;
use crate::digest::digest;
use crate::fixtures::{
    account, api_key, create_account, membership, only_member, raise_level, real_datadir,
    simulated_datadir,
};
use crate::golden::{assert_golden, hex, unhex};
use crate::journal::id;

const AT: Timestamp = Timestamp(1_700_000_001_000);
const VARIABLES: [&str; 6] = ["kv/a/x", "kv/a/y", "kv/b/x", "kv/team/x", "app/x", "app/y"];
const DYNAMIC: &str = "variable:data/dynamic/db";

#[expect(clippy::wildcard_enum_match_arm, reason = "the admin sends all other commands")]
fn envelope(request: u64, body: Command) -> Envelope {
    let mut request_id = [0xaa; 16];
    request_id[..8].copy_from_slice(&request.to_be_bytes());
    let actor = match body {
        Command::DeleteAccount { .. }
        | Command::ChainAudit { .. }
        | Command::InstallKeyring { .. } => Actor::Node,
        Command::Lease { command: LeaseCommand::Create { .. }, .. } => Actor::Role(id("host:web")),
        _ => Actor::Role(id("user:admin")),
    };
    Envelope { request_id: RequestId(request_id), actor, at: AT, client_ip: String::new(), body }
}

struct Member(StateStore);

impl Member {
    fn new() -> Self {
        Self::on(&simulated_datadir(&SimDisk::new(0)).0)
    }

    /// Has a KV mount with a nested policy, a branch with two variables, and a host that can lease a database user.
    fn on(datadir: &Datadir) -> Self {
        let member = Self(StateStore::open(datadir).unwrap());
        let founding = [membership(0), raise_level(1, NEWEST), create_account(2), only_member(3)];
        member.0.apply(&founding).unwrap();
        let issuer = "policy:conjur/issuers/pg";
        let mut changes: Vec<Event> = ["policy:kv", "policy:kv/team", "policy:app", issuer]
            .into_iter()
            .chain(["host:web", "group:ops", DYNAMIC])
            .flat_map(declaration)
            .collect();
        changes.extend([
            annotation("policy:kv", "kv/version", "2"),
            annotation("policy:kv", "kv/deletion", "vault"),
            annotation(issuer, "issuer/type", "postgresql"),
            annotation(issuer, "issuer/roles", "app"),
            annotation(DYNAMIC, "dynamic/issuer", "pg"),
            annotation(DYNAMIC, "dynamic/role", "app"),
            permit("host:web", DYNAMIC),
        ]);
        changes.extend(VARIABLES.iter().flat_map(|name| declaration(&format!("variable:{name}"))));
        member.run(member.load(changes)).unwrap();
        member
    }

    fn apply(&self, envelope: &Envelope) -> Reply {
        let kind = EntryKind::Command(command::codec::encode(envelope).into());
        let entry = CommittedEntry { index: self.next(), log_id: bytes::Bytes::new(), kind };
        outcome::codec::decode(&self.0.apply(&[entry]).unwrap()[0]).unwrap()
    }

    fn next(&self) -> u64 {
        self.0.applied_index() + 1
    }

    fn run(&self, command: Command) -> Reply {
        self.apply(&envelope(self.next(), command))
    }

    fn load(&self, changes: Vec<Event>) -> Command {
        let revision =
            self.0.read(|view| view.state.account(&account("acme")).map(|one| one.revision));
        let (policy, mode, text, text_sha256) =
            (id("policy:root"), LoadMode::Update, "- text".into(), String::new());
        let based_on = revision.unwrap_or_default().into();
        Command::LoadPolicy { policy, mode, text, text_sha256, changes, based_on }
    }

    fn deletion(&self, record: &str) -> Command {
        self.load(vec![Event::ResourceRemoved { resource: id(record) }])
    }

    /// Adds the parts, and returns the commit.
    fn stage(&self, change: &Envelope) -> (Envelope, [u8; 16]) {
        self.stage_in(change, 48)
    }

    fn stage_in(&self, change: &Envelope, part_bytes: usize) -> (Envelope, [u8; 16]) {
        let Stage { id, parts } = stage::split(change, change.at, part_bytes).unwrap();
        for (number, part) in (0..).zip(parts) {
            self.apply(&change.with_body(Command::Stage(StageCommand::Add(id, number, part))))
                .unwrap();
        }
        (change.with_body(Command::Stage(StageCommand::Commit(id))), id.0)
    }

    fn has(&self, record: &str) -> bool {
        self.0.read(|view| view.state.resource(&id(record)).is_some())
    }

    fn staged_parts(&self) -> usize {
        self.0.read(|view| view.state.staged_parts().count())
    }

    fn changes(&self) -> Vec<LogIndex> {
        let mut entries = Vec::new();
        self.0.read(|view| {
            let all = view.journal().summaries(LogIndex(4), view.applied, |summary| {
                entries.push(summary.index);
                Ok(ControlFlow::Continue(()))
            });
            all.unwrap();
        });
        entries
    }

    /// The rows in memory, and the digest of those on disk.
    fn contents(&self) -> (Vec<Row>, [u8; 32]) {
        (self.0.read(|view| view.state.rows()), self.0.state_hash().unwrap().hash)
    }
}

fn declaration(record: &str) -> Vec<Event> {
    let (resource, policy) = (id(record), Some(id("policy:root")));
    let mut changes = Vec::new();
    if resource.kind().is_role() {
        changes.push(Event::RoleAdded { role: id(record), policy: policy.clone() });
    }
    if resource.kind().has_credentials() {
        let (role, key) = (id(record), api_key(5));
        changes.push(Event::CredentialCreated { role, key, restricted_to: Vec::new() });
    }
    let owner = id(if record.starts_with("variable:app/") { "policy:app" } else { "user:admin" });
    changes.push(Event::ResourceAdded { resource, owner, policy });
    changes
}

fn annotation(record: &str, name: &str, value: &str) -> Event {
    let annotation = Annotation { value: value.into(), policy: Some(id("policy:root")) };
    Event::AnnotationSet { resource: id(record), name: name.into(), annotation }
}

fn permission(role: &str, record: &str) -> PermissionKey {
    PermissionKey { resource: id(record), role: id(role), privilege: "execute".into() }
}

fn permit(role: &str, record: &str) -> Event {
    Event::PermissionAdded { key: permission(role, record), policy: Some(id("policy:root")) }
}

fn set(name: &str, byte: u8) -> Command {
    let (value, fingerprint) = (Sealed(vec![byte]), Fingerprint([byte % 100 + 1; 16]));
    Command::SetSecret { resource: id(&format!("variable:{name}")), value, fingerprint }
}

fn lease(byte: u8) -> Command {
    let (id, variable, cluster) = (LeaseId([byte % 4; 16]), id(DYNAMIC), "cluster".to_owned());
    let command = LeaseCommand::Create { id, variable, cluster, token: None, key_check: [0; 8] };
    Command::Lease { now: AT, command }
}

fn pick<T: Copy>(choices: &[T], byte: u8) -> T {
    choices[usize::from(byte) % choices.len()]
}

/// A write that a prepared change may be able to follow.
fn random_write([kind, one, other]: [u8; 3]) -> Command {
    let path = KvPath(id(pick(&["variable:kv/a", "variable:kv/b", "variable:kv/team"], one)));
    match kind % 12 {
        0..5 => set(pick(&VARIABLES, one), other),
        5 | 6 => {
            let value = NewValue {
                sealed: Sealed(vec![other]),
                fingerprint: Fingerprint([other % 100 + 1; 16]),
            };
            let values = [(pick(&["x", "y"], other).to_owned(), Some(value))].into();
            Command::Kv(KvCommand::Write {
                path,
                values,
                replace: false,
                check_and_set: None,
                as_version: None,
            })
        }
        7 => Command::Kv(KvCommand::SetMetadata(path, [("a".into(), other.to_string())].into())),
        8 => {
            let action = pick(&[VersionAction::Delete, VersionAction::Undelete], other);
            Command::Kv(KvCommand::ChangeVersions(path, action, [1, 2].into()))
        }
        9 => lease(one),
        10 => {
            let ids = vec![LeaseId([one % 4; 16])];
            let command =
                if other % 2 == 0 { LeaseCommand::Revoke(ids) } else { LeaseCommand::Forget(ids) };
            Command::Lease { now: AT, command }
        }
        _ => {
            Command::RotateApiKey { role: id("host:web"), key: api_key(other), proof: Proof::Token }
        }
    }
}

fn random_change(member: &Member, [kind, one, other]: [u8; 3]) -> Command {
    let variable = format!("variable:{}", pick(&VARIABLES, one));
    let changes = member.changes();
    let records = [
        "policy:app",
        "policy:kv",
        "policy:kv/team",
        "host:web",
        DYNAMIC,
        "policy:conjur/issuers/pg",
    ];
    match kind % 32 {
        0..8 => member.deletion(&variable),
        8..14 => member.deletion(pick(&records, one)),
        14..18 if !member.has(&variable) && member.has("policy:app") => {
            member.load(declaration(&variable))
        }
        18..=30 if !changes.is_empty() => {
            Command::Journal(JournalCommand::Undo(pick(&changes[..changes.len().min(2)], other)))
        }
        31 => Command::DeleteAccount { account: account("acme") },
        _ => member.load(declaration(&format!("group:g{other}"))),
    }
}

#[test]
fn commit_has_the_same_result_whether_it_is_prepared_unprepared_or_one_entry() {
    let mut outcomes = BTreeMap::<_, u32>::new();
    for seed in 0..600_u32 {
        let mut draws = (0_u32..).map(|draw| {
            let [a, b, c, ..] = sha256(&[seed.to_be_bytes(), draw.to_be_bytes()].concat());
            [a, b, c]
        });
        let mut draw = || draws.next().unwrap();
        let members = &[(); 3].map(|()| Member::new());
        let [prepared, unprepared, plain] = members;
        let on_all =
            |command: Command| members.each_ref().map(|member| member.run(command.clone()));
        for round in 0..4 {
            (0..3).for_each(|_| drop(on_all(random_write(draw()))));
            let change = envelope(u64::MAX - round, random_change(plain, draw()));
            let [(commit, stage), ..] = members.each_ref().map(|member| member.stage(&change));
            let first = prepared.0.prepare_stage(stage).unwrap();
            (0..2).for_each(|_| drop(on_all(random_write(draw()))));
            if draw()[0] < 20 {
                drop(on_all(random_change(plain, draw())));
            }
            // Otherwise the commit itself catches up.
            let second = (draw()[0] < 128).then(|| prepared.0.prepare_stage(stage).unwrap());
            let replies =
                [prepared.apply(&commit), unprepared.apply(&commit), plain.apply(&change)];
            for member in members {
                member.run(Command::Stage(StageCommand::Discard(StageId(stage)))).unwrap();
            }
            let context = format!("seed {seed}, round {round}: {change:?}");
            assert_eq!([&replies[0], &replies[1]], [&replies[2]; 2], "{context}");
            assert_eq!(prepared.contents(), plain.contents(), "{context}");
            assert_eq!(unprepared.contents(), plain.contents(), "{context}");
            assert_eq!(digest(&prepared.0), digest(&unprepared.0), "{context}");
            if first == Readiness::Prepared {
                let kind = match second {
                    Some(Readiness::Ready) => "followed",
                    Some(Readiness::Prepared) => "prepared again",
                    Some(_) => "rejected later",
                    None => "unchecked",
                };
                let leases = plain.0.read(|view| !view.state.leases().is_empty());
                *outcomes.entry((kind, leases)).or_default() += 1;
            }
        }
    }
    assert_eq!(outcomes.len(), 8, "{outcomes:?}");
    assert!(outcomes[&("followed", false)] > outcomes[&("prepared again", false)], "{outcomes:?}");
}

#[test]
fn preparations_follow_unrelated_policy_changes_and_each_other() {
    let members = [(); 2].map(|()| Member::new());
    let load = |record: &str| {
        let based_on = members[0].0.read(|view| {
            let mut recording = view.state.recording();
            assert!(recording.resource(&id(record)).is_none());
            view.state.precondition(&account("acme"), &recording.take_reads(), Some(view.applied))
        });
        Command::ChangeAccount {
            account: account("acme"),
            required_privileges: vec![command::RequiredPrivilege {
                privilege: "create".to_owned(),
                resource: id("policy:root"),
            }],
            changes: declaration(record),
            based_on,
        }
    };
    let changes = [(u64::MAX, "variable:one/v"), (u64::MAX - 1, "variable:two/v")]
        .map(|(request, record)| envelope(request, load(record)));
    let [stages, _] =
        members.each_ref().map(|member| changes.each_ref().map(|change| member.stage(change)));
    for (_, stage) in &stages {
        assert_eq!(members[0].0.prepare_stage(*stage).unwrap(), Readiness::Prepared);
    }
    for member in &members {
        member.run(member.load(declaration("host:other"))).unwrap();
    }
    for (commit, stage) in &stages {
        assert_eq!(members[0].0.prepare_stage(*stage).unwrap(), Readiness::Ready);
        for member in &members {
            member.apply(commit).unwrap();
        }
    }
    assert_eq!(members[0].contents(), members[1].contents());
    assert_eq!(digest(&members[0].0), digest(&members[1].0));
}

#[test]
fn conflict_that_a_preparation_overlooks_changes_the_digest() {
    let [healthy, faulty] = [(); 2].map(|()| Member::new());
    faulty.0.fail_points().seed_bug(SeededBug::PreparationIgnoresWrites);
    let [healthy, faulty] = [healthy, faulty].map(|member| {
        let (commit, stage) = member.stage(&envelope(0, member.deletion("variable:app/x")));
        member.0.prepare_stage(stage).unwrap();
        member.run(set("app/x", 1)).unwrap();
        let before = digest(&member.0);
        member.apply(&commit).unwrap();
        (before, digest(&member.0))
    });
    assert_eq!(healthy.0, faulty.0);
    assert_ne!(healthy.1, faulty.1);
}

#[test]
fn revocation_between_the_parts_and_the_commit_is_never_overwritten() {
    let member = Member::new();
    let grant = || member.load(vec![permit("host:web", "variable:app/x")]);
    member.run(grant()).unwrap();
    let revocation =
        || vec![Event::PermissionRemoved { key: permission("host:web", "variable:app/x") }];
    let is_permitted = || {
        member
            .0
            .read(|view| view.state.permission(&permission("host:web", "variable:app/x")).is_some())
    };

    let (commit, stage) = member.stage(&envelope(0, grant()));
    assert_eq!(member.0.prepare_stage(stage).unwrap(), Readiness::Prepared);
    member.run(member.load(revocation())).unwrap();
    let revoked = LogIndex(member.0.applied_index());
    assert!(matches!(member.apply(&commit), Err(Rejection::Stale { .. })));
    assert!(!is_permitted());

    // The undo of the first revocation is overtaken by a grant and a second revocation.
    let (commit, stage) =
        member.stage(&envelope(0, Command::Journal(JournalCommand::Undo(revoked))));
    assert_eq!(member.0.prepare_stage(stage).unwrap(), Readiness::Prepared);
    member.run(grant()).unwrap();
    member.run(member.load(revocation())).unwrap();
    assert_eq!(member.apply(&commit), Err(Rejection::UndoConflict));
    assert_eq!((is_permitted(), member.staged_parts()), (false, 0));
}

#[test]
fn change_of_a_role_whose_temporary_membership_expires_before_the_commit_is_staged_again() {
    let member = Member::new();
    let key = TemporaryKey { group: id("group:ops"), member: id("host:web") };
    let terms = Terms { key, ttl_seconds: 60, reason: "incident".into() };
    let request = RequestKey { account: account("acme"), number: RequestNumber([1; 6]) };
    member.run(Command::Access(AccessCommand::Grant(request, terms))).unwrap();
    let (commit, stage) = member.stage(&envelope(0, member.deletion("policy:app")));
    member.0.prepare_stage(stage).unwrap();
    let late = Envelope { at: Timestamp(AT.0 + 60_000), ..commit };
    assert_eq!(member.apply(&late), Err(Rejection::Invalid(reason::stage_lost())));
    assert_eq!((member.has("policy:app"), member.staged_parts()), (true, 0));
}

#[test]
fn incomplete_discarded_and_repeated_stages_leave_nothing_behind() {
    let member = Member::new();
    let change = envelope(0, member.deletion("policy:app"));
    let Stage { id: stage, parts } = stage::split(&change, AT, 48).unwrap();
    let step = |step| member.apply(&change.with_body(Command::Stage(step)));
    let add_first = || step(StageCommand::Add(stage, 0, parts[0].clone()));

    add_first().unwrap();
    assert_eq!(member.0.prepare_stage(stage.0).unwrap(), Readiness::Lost);
    assert_eq!(step(StageCommand::Commit(stage)), Err(Rejection::Invalid(reason::stage_lost())));
    member.stage(&change);
    member.0.prepare_stage(stage.0).unwrap();
    step(StageCommand::Discard(stage)).unwrap();
    assert_eq!(step(StageCommand::Commit(stage)), Err(Rejection::Invalid(reason::stage_lost())));
    assert_eq!((member.has("policy:app"), member.staged_parts()), (true, 0));

    let (commit, _) = member.stage(&change);
    let reply = member.apply(&commit);
    assert!(reply.is_ok() && !member.has("policy:app"));
    assert_eq!([add_first(), member.apply(&commit)], [reply.clone(), reply]);
    assert_eq!((member.changes().len(), member.staged_parts()), (1, 0));
}

#[test]
fn member_that_gets_the_parts_from_a_snapshot_or_its_disk_commits_the_same() {
    let directory = tempfile::tempdir().unwrap();
    let datadir = real_datadir(directory.path());
    let (leader, restarted) = (Member::new(), Member::on(&datadir));
    // So many rows are written on another thread.
    let names = (0..2_000).map(|at| format!("variable:app/v{at}"));
    let change = envelope(0, leader.load(names.flat_map(|name| declaration(&name)).collect()));
    let [(commit, stage), _] = [&leader, &restarted].map(|member| member.stage_in(&change, 4096));
    assert_eq!(leader.0.prepare_stage(stage).unwrap(), Readiness::Prepared);
    assert!(!leader.has("variable:app/v0"));

    let (empty, snapshot) =
        (simulated_datadir(&SimDisk::new(0)).0, leader.0.build_snapshot().unwrap());
    let joined = Member(StateStore::open(&empty).unwrap());
    let snapshot = copy_snapshot(&empty, &snapshot, &snapshot.manifest().encode()).unwrap();
    joined.0.install_snapshot(&snapshot).unwrap();
    restarted.0.sync().unwrap();
    drop(restarted);
    let restarted = Member(StateStore::open(&datadir).unwrap());
    for member in [&leader, &joined, &restarted] {
        member.apply(&commit).unwrap();
        member.run(set("app/v1999", 1)).unwrap();
        assert_eq!(member.contents(), leader.contents());
        assert_eq!(digest(&member.0), digest(&leader.0));
    }
    restarted.0.sync().unwrap();
    drop(restarted);
    assert_eq!(Member(StateStore::open(&datadir).unwrap()).contents(), leader.contents());
}

#[test]
fn journal_has_the_time_of_the_commit_and_its_undo_restores_a_replaced_key() {
    let member = Member::new();
    let mut changes = vec![Event::RoleRemoved { role: id("host:web") }];
    changes.extend(declaration("host:web"));
    member
        .run(Command::RotateApiKey { role: id("host:web"), key: api_key(9), proof: Proof::Token })
        .unwrap();
    let change = Envelope { at: Timestamp(AT.0 + 1), ..envelope(0, member.load(changes)) };
    let (commit, _) = member.stage(&change);
    let records = vec![AuditTexts::uncompressed(&["{}"])];
    let body = Command::WithAudit { node: 1, records, command: Box::new(commit.body.clone()) };
    let (at, index) = (Timestamp(AT.0 + 5_000), LogIndex(member.next()));
    member.apply(&Envelope { at, ..commit.with_body(body) }).unwrap();

    let summary = member.0.read(|view| view.journal().summary(index)).unwrap().unwrap();
    assert_eq!((summary.index, summary.at, summary.decided_at), (index, at, Some(change.at)));
    assert_eq!(member.0.history(index.0, 1).unwrap()[0].at, at);
    assert_eq!(member.0.read(|view| view.state.audit_head().last), 1);
    member.run(Command::Journal(JournalCommand::Undo(index))).unwrap();
    let digest =
        member.0.read(|view| view.state.credential(&id("host:web")).unwrap().api_key_digest);
    assert_eq!(digest, api_key(9).digest);
}

#[test]
fn stage_encoding_matches_golden_file() {
    let change = envelope(0, Member::new().load(declaration("host:web")));
    let Stage { id, parts } = stage::split(&change, AT, usize::MAX).unwrap();
    assert_golden("stage_v1.txt", &format!("{} {}\n", hex(&id.0), hex(&parts[0].0)));
}

/// Only the proposer compresses a stage, so releases may compress the same change differently.
#[test]
fn stage_of_the_previous_release_is_committed() {
    let member = Member::new();
    let change = envelope(0, member.load(declaration("host:web")));
    let (id, part) =
        include_str!("../golden/stage_v1_of_0.2.0.txt").trim().split_once(' ').unwrap();
    let id = StageId(unhex(id).try_into().unwrap());
    for command in [StageCommand::Add(id, 0, Part(unhex(part))), StageCommand::Commit(id)] {
        member.apply(&change.with_body(Command::Stage(command))).unwrap();
    }
    assert!(member.has("host:web"));
}

#[test]
fn load_with_a_value_under_a_replaced_data_key_must_be_planned_again() {
    let member = Member::new();
    let install = |generation| {
        let keyring = WrappedKeyring { generation, wrapped: Sealed(vec![0xcc]) };
        member.run(Command::InstallKeyring { keyring }).unwrap();
    };
    install(1);
    let mut changes = declaration("host:new");
    let Event::CredentialCreated { key, .. } = &mut changes[1] else { panic!("{changes:?}") };
    key.sealed = Sealed(vec![1, 0, 0, 0, 1]);
    let (commit, stage) = member.stage(&envelope(0, member.load(changes)));
    assert_eq!(member.0.prepare_stage(stage).unwrap(), Readiness::Prepared);
    install(2);
    assert!(matches!(member.apply(&commit), Err(Rejection::Stale { .. })));
    assert!(!member.has("host:new"));
}

#[test]
fn only_writes_to_the_rows_of_a_preparation_interfere_and_revocations_are_more_urgent() {
    let member = Member::new();
    member.run(member.load(vec![permit("host:web", "variable:app/x")])).unwrap();
    (0..25).for_each(|byte| drop(member.run(set("app/x", byte))));
    let mut deletion = member.deletion("policy:app");
    let Command::LoadPolicy { based_on, .. } = &mut deletion else { panic!("{deletion:?}") };
    // With a revision, every change of the policy would interfere.
    *based_on =
        member.0.read(|view| view.state.precondition(&account("acme"), &ReadSet::default(), None));
    let (_, stage) = member.stage(&envelope(0, deletion));
    member.0.prepare_stage(stage).unwrap();
    let revocation = Event::PermissionRemoved { key: permission("host:web", "variable:app/x") };
    for (body, expected) in [
        (set("kv/a/x", 1), None),
        (set("app/x", 1), Some(Interference::Addition)),
        (member.load(declaration("variable:app/z")), Some(Interference::Addition)),
        (member.load(vec![revocation]), Some(Interference::Modification)),
        (Command::Stage(StageCommand::Discard(StageId(stage))), None),
    ] {
        let bytes = command::codec::encode(&envelope(member.next(), body.clone()));
        assert_eq!(member.0.interference(stage, &bytes).unwrap(), expected, "{body:?}");
    }
    assert!(member.0.may_commit(stage));

    let owned = |record, owner| Event::ResourceAdded {
        resource: id(record),
        owner: id(owner),
        policy: Some(id("policy:root")),
    };
    let role = declaration("group:late").remove(0);
    member.run(member.load(vec![role, owned("group:late", "policy:app")])).unwrap();
    assert!(!member.0.may_commit(stage));
    let later = Command::ChangeAccount {
        account: account("acme"),
        required_privileges: Vec::new(),
        changes: vec![owned("variable:later", "group:late")],
        based_on: member.0.read(|view| view.state.revision(&account("acme"))).into(),
    };
    let bytes =
        command::codec::encode(&Envelope { actor: Actor::Node, ..envelope(member.next(), later) });
    assert_eq!(member.0.interference(stage, &bytes).unwrap(), Some(Interference::Addition));
}
