//! The operations of a sequence. There are few names, so that they collide often, and any step may be refused.

use conclave_domain::model::derived::Kind;
use proptest::prelude::*;
use proptest::sample::select;

use super::credentials::{Holder, Secret, revocable};
use super::temporary_access::{APPROVERS, AccessStep};

pub(super) const BRANCHES: [&str; 2] = ["a", "b"];
pub(super) const OWNERS: [&str; 2] = ["ann", "ben"];
/// The records of a branch, as tag and name. Only a KV write and a folder write create the last two.
pub(super) const RECORDS: [(&str, &str); 7] = [
    ("variable", "x"),
    ("variable", "y"),
    ("host", "h"),
    ("layer", "l"),
    ("host-factory", "f"),
    ("variable", "kv/k"),
    ("variable", "d/v"),
];

const MOVABLE: [&str; 5] = ["d/", "d/v", "x", "y", "kv/k"];

pub(super) type Branch = &'static str;

/// Who sends a request about a branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Who {
    Owner,
    /// The one of [`OWNERS`] who does not own the branch.
    Rival,
    /// Has `update` on `root`, and nothing else.
    Ops,
    Admin,
    /// Has only what the sequence has permitted.
    Eve,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Grantee {
    Eve,
    Host(Branch),
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Statement {
    /// All records of the branch, with grants.
    Everything,
    /// Another record, so that a replacing load deletes all of these.
    Typo,
    Declare(usize, Option<Grantee>),
    Delete(usize),
    Permit(Grantee),
    Deny(Grantee),
    /// On the folder `d`, or on the folder of the whole branch.
    PermitFolder {
        role: Grantee,
        is_whole: bool,
    },
    DenyFolder {
        role: Grantee,
        is_whole: bool,
    },
    Grant(Grantee),
    Revoke(Grantee),
    RestrictHost,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    /// Declares a branch for an owner, who fills it.
    Provision(Branch, &'static str),
    DeleteBranch(Who, Branch),
    /// Gives the name to the other owner, who deletes a value there. The first owner returns, and asks for it.
    Lend(Branch),
    Load {
        who: Who,
        branch: Branch,
        into_root: bool,
        method: &'static str,
        statement: Statement,
    },
    /// The account `other` gives a privilege to a host of this one, or the ownership of a variable.
    Foreign {
        branch: Branch,
        as_owner: bool,
    },
    /// The `admin` of the account `other` gets `update` on a branch, and deletes a record there.
    PartnerDeletes(Branch, usize),
    /// Deletes or declares the user `eve`.
    ToggleEve,
    /// Disables `eve`, reapplies her declaration, and enables her again.
    SuspendEve,
    /// Requires a second factor of `eve`, who may enroll one. Then `admin` resets it, and lifts the requirement.
    RequireFactor {
        enrolls: bool,
    },
    /// `admin` changes its `restricted_to`, and `ops` tries to undo that.
    RestrictAdmin,
    Set(Branch, usize),
    KvWrite(Branch),
    KvPurge(Branch),
    /// Adds or changes `v` in the folder `d`.
    FolderWrite(Who, Branch),
    FolderDelete(Who, Branch),
    /// The owner permits `eve` the folder `d`, where she adds a value and deletes it again.
    EveDeletes(Branch),
    /// Moves one of [`MOVABLE`] in a branch to one of the same kind in a branch.
    Move {
        who: Who,
        from: (Branch, &'static str),
        to: (Branch, &'static str),
    },
    /// Undoes the policy change with this many newer ones. With `deletions`, only deletions count.
    Undo {
        who: Who,
        branch: Branch,
        age: usize,
        deletions: bool,
    },
    Obtain(Secret, Holder),
    RotateKey(Holder),
    ChangePassword,
    Enroll(Branch),
    RevokeFactoryToken(Branch),
    /// Revokes the newest secret ID of the branch's host.
    RevokeSecretId(Branch),
    /// Repeats an earlier request with its idempotency key.
    Repeat(usize),
    RecreateAccount,
    SetClockBack,
    Access(AccessStep),
}

fn branch() -> impl Strategy<Value = Branch> {
    select(&["a", "a", "b"][..])
}

fn who() -> impl Strategy<Value = Who> {
    select(&[Who::Owner, Who::Owner, Who::Owner, Who::Admin, Who::Admin, Who::Ops, Who::Rival][..])
}

fn writer() -> impl Strategy<Value = Who> {
    prop_oneof![who(), Just(Who::Eve)]
}

fn grantee() -> impl Strategy<Value = Grantee> {
    select(&[Grantee::Eve, Grantee::Eve, Grantee::Host("a"), Grantee::Host("b")][..])
}

fn holder() -> impl Strategy<Value = Holder> {
    select(&[Holder::Host("a"), Holder::Host("a"), Holder::Host("b"), Holder::Eve][..])
}

fn load() -> impl Strategy<Value = Step> {
    let any_method = || select(&["POST", "PATCH", "PATCH", "PUT"][..]);
    let patch = |statement| ("PATCH", statement);
    let declare = (0..4_usize, prop::option::of(grantee()));
    let folder = || (grantee(), prop::bool::weighted(0.3));
    let text = prop_oneof![
        4 => (any_method(), Just(Statement::Everything)),
        2 => Just(("PUT", Statement::Typo)),
        3 => (any_method(), declare.prop_map(|(record, owner)| Statement::Declare(record, owner))),
        8 => select(&[0, 0, 1, 2, 2, 3, 4, 5, 6][..]).prop_map(Statement::Delete).prop_map(patch),
        3 => (any_method(), grantee().prop_map(Statement::Permit)),
        3 => grantee().prop_map(Statement::Deny).prop_map(patch),
        3 => (any_method(), folder().prop_map(|(role, is_whole)| Statement::PermitFolder { role, is_whole })),
        2 => folder().prop_map(|(role, is_whole)| Statement::DenyFolder { role, is_whole }).prop_map(patch),
        1 => (any_method(), grantee().prop_map(Statement::Grant)),
        1 => grantee().prop_map(Statement::Revoke).prop_map(patch),
        1 => Just(patch(Statement::RestrictHost)),
    ];
    (who(), branch(), any::<bool>(), text).prop_map(|(who, branch, root, (method, statement))| {
        let into_root = method != "PUT" && (who == Who::Ops || (who == Who::Admin && root));
        Step::Load { who, branch, into_root, method, statement }
    })
}

fn movement() -> impl Strategy<Value = Step> {
    let names = prop_oneof![Just(("d/", "d/")), (select(&MOVABLE[1..]), select(&MOVABLE[1..]))];
    let who = prop_oneof![writer(), Just(Who::Admin)];
    (who, branch(), select(&BRANCHES[..]), names).prop_map(|(who, old, new, (from, to))| {
        Step::Move { who, from: (old, from), to: (new, to) }
    })
}

fn access() -> impl Strategy<Value = AccessStep> {
    let approver = || prop_oneof![Just(APPROVERS[0]), select(&APPROVERS[..])];
    prop_oneof![
        5 => prop::option::weighted(0.8, approver()).prop_map(AccessStep::Request),
        2 => approver().prop_map(AccessStep::Approve),
        1 => Just(AccessStep::End),
        2 => any::<bool>().prop_map(|commits| AccessStep::Wait { commits }),
    ]
}

pub(super) fn step() -> impl Strategy<Value = Step> {
    let undo = (
        prop_oneof![7 => who(), 1 => Just(Who::Eve)],
        branch(),
        0..4_usize,
        prop::bool::weighted(0.7),
    );
    prop_oneof![
        120 => load(),
        60 => undo.prop_map(|(who, branch, age, deletions)| Step::Undo { who, branch, age, deletions }),
        25 => (branch(), select(&OWNERS[..])).prop_map(|(branch, owner)| Step::Provision(branch, owner)),
        12 => (select(&[Who::Admin, Who::Ops][..]), branch()).prop_map(|(who, branch)| Step::DeleteBranch(who, branch)),
        3 => branch().prop_map(Step::Lend),
        10 => (branch(), any::<bool>()).prop_map(|(branch, as_owner)| Step::Foreign { branch, as_owner }),
        6 => (branch(), 0..3_usize).prop_map(|(branch, record)| Step::PartnerDeletes(branch, record)),
        10 => Just(Step::ToggleEve),
        6 => Just(Step::SuspendEve),
        3 => any::<bool>().prop_map(|enrolls| Step::RequireFactor { enrolls }),
        4 => Just(Step::RestrictAdmin),
        15 => (branch(), 0..2_usize).prop_map(|(branch, record)| Step::Set(branch, record)),
        10 => branch().prop_map(Step::KvWrite),
        5 => branch().prop_map(Step::KvPurge),
        16 => (writer(), branch()).prop_map(|(who, branch)| Step::FolderWrite(who, branch)),
        10 => (writer(), branch()).prop_map(|(who, branch)| Step::FolderDelete(who, branch)),
        8 => branch().prop_map(Step::EveDeletes),
        45 => movement(),
        55 => (select(revocable()), holder()).prop_map(|(kind, holder)| Step::Obtain(kind, holder)),
        12 => holder().prop_map(Step::RotateKey),
        1 => Just(Step::ChangePassword),
        8 => branch().prop_map(Step::Enroll),
        4 => branch().prop_map(Step::RevokeFactoryToken),
        4 => branch().prop_map(Step::RevokeSecretId),
        15 => (0..8_usize).prop_map(Step::Repeat),
        1 => Just(Step::RecreateAccount),
        4 => Just(Step::SetClockBack),
        40 => access().prop_map(Step::Access),
    ]
}

pub(super) fn sequence() -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec(step(), 0..30)
}

impl Step {
    pub(super) fn needs_secret_ids(&self) -> bool {
        matches!(self, Self::Obtain(Secret::Derived(Kind::SecretId), _))
    }

    pub(super) fn needs_moves(&self) -> bool {
        matches!(self, Self::Move { .. })
    }

    pub(super) fn needs_disabled_users(&self) -> bool {
        matches!(
            self,
            Self::SuspendEve
                | Self::Obtain(Secret::Derived(Kind::Invitation | Kind::LoginTicket), _)
        )
    }

    pub(super) fn needs_folders(&self) -> bool {
        matches!(
            self,
            Self::FolderWrite(..)
                | Self::FolderDelete(..)
                | Self::EveDeletes(_)
                | Self::Load {
                    statement: Statement::PermitFolder { .. } | Statement::DenyFolder { .. },
                    ..
                }
        )
    }
}

impl Grantee {
    fn reference(self) -> String {
        match self {
            Self::Eve => "!user /eve".to_owned(),
            Self::Host(branch) => format!("!host /{branch}/h"),
        }
    }
}

impl Statement {
    /// `prefix` is the path from the loaded policy to the branch.
    pub(super) fn text(self, prefix: &str) -> String {
        let record = |at: usize| format!("!{} {prefix}{}", RECORDS[at].0, RECORDS[at].1);
        let permit = |tag: &str, role: &str| {
            format!("- !{tag} {{role: {role}, privilege: execute, resource: {}}}\n", record(0))
        };
        let grant = |tag: &str, member: &str| {
            format!("- !{tag} {{role: {}, member: {member}}}\n", record(3))
        };
        let on_folder = |tag: &str, role: Grantee, is_whole: bool| {
            let path = if is_whole {
                prefix.trim_end_matches('/').to_owned()
            } else {
                format!("{prefix}d")
            };
            let (role, privileges) = (role.reference(), "[execute, update, create]");
            format!(
                "- !{tag} {{resource: !folder {path} , role: {role}, privileges: {privileges}}}\n"
            )
        };
        match self {
            Self::Everything => {
                let text: String =
                    (0..4).flat_map(|at| ["- ".into(), record(at), "\n".into()]).collect();
                let factory = format!("- !host-factory {{id: {prefix}f, layers: {}}}\n", record(3));
                text + &factory + &permit("permit", &record(3)) + &grant("grant", &record(2))
            }
            Self::Typo => format!("- !group {prefix}typo\n"),
            Self::Declare(at, None) => format!("- {}\n", record(at)),
            Self::Declare(at, Some(owner)) => {
                let (tag, name) = RECORDS[at];
                format!("- !{tag} {{id: {prefix}{name}, owner: {}}}\n", owner.reference())
            }
            Self::Delete(at) => format!("- !delete {{record: {}}}\n", record(at)),
            Self::Permit(role) => permit("permit", &role.reference()),
            Self::Deny(role) => permit("deny", &role.reference()),
            Self::PermitFolder { role, is_whole } => on_folder("permit", role, is_whole),
            Self::DenyFolder { role, is_whole } => on_folder("deny", role, is_whole),
            Self::Grant(member) => grant("grant", &member.reference()),
            Self::Revoke(member) => grant("revoke", &member.reference()),
            Self::RestrictHost => {
                format!("- !host {{id: {prefix}h, restricted_to: [192.0.2.0/24, 10.1.0.0/16]}}\n")
            }
        }
    }
}
