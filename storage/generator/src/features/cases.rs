//! Fixed sequences for the rules that random scripts rarely decide. Only the recorded logs use them.

use conclave_domain::model::access_request::{
    AccessCommand, RequestKey, RequestNumber, TemporaryKey, Terms,
};
use conclave_domain::model::audit::{AuditTexts, BATCH_RECORDS_MAX, TRIM_RECORDS_MAX};
use conclave_domain::model::command::{Actor, Command, LoadMode};
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::model::kv::FolderWrite;
use conclave_domain::model::records::{Digest, Fingerprint, NewValue};

use super::accounts::create_own;
use super::policy::declare_roles;
use super::{audit, host_factories, identities, members, moves, secret_ids, users};
use crate::context::{Context, HOUR, Proposal, by_node};
use crate::script::Step;

/// A sequence of commands that depends on one rule.
pub struct Case {
    /// What happens in it.
    pub name: &'static str,
    /// The feature level of the rule.
    pub level: u32,
    pub(crate) steps: &'static [Step],
}

impl Case {
    /// The number of commands.
    pub const fn command_count(&self) -> usize {
        self.steps.len()
    }
}

const OIDC: &str = "conjur/authn-oidc/provider";
const ONCALL: &str = "
- !group {id: oncall, annotations: {access/max-ttl: 2h}}
- !permit {role: !user alice, privileges: [read, request], resource: !group oncall}
- !permit {role: !user carol, privileges: [read, approve], resource: !group oncall}
";
const SHOP: &str = "
- !user carol
- !permit {role: !user carol, privileges: [read, execute], resource: !folder shop}
";

/// All cases.
pub const CASES: &[Case] = &[
    Case {
        name: "approver-governed-by-path",
        level: 28,
        steps: &[
            raise::<28>,
            create_own,
            declare_roles,
            |cx| cx.update(ONCALL),
            |cx| cx.update("- !host team/robot"),
            |cx| {
                cx.update(
                    "- !permit {role: !host team/robot, privilege: update, resource: !user carol}",
                )
            },
            request,
            approve,
        ],
    },
    Case {
        name: "approver-admitted-by-requester",
        level: 28,
        steps: &[
            raise::<28>,
            create_own,
            declare_roles,
            |cx| cx.update(ONCALL),
            identities::declare,
            |cx| cx.update(&format!("- !grant {{role: !group {OIDC}/users, member: !user carol}}")),
            request,
            approve,
        ],
    },
    Case {
        name: "member-added-by-declaring-policy",
        level: 28,
        steps: &[
            raise::<28>,
            create_own,
            declare_roles,
            |cx| cx.update("- !policy other"),
            |cx| update_team(cx, "- !group {id: shared, owner: !policy /other}"),
            |cx| {
                cx.update("- !permit {role: !user alice, privilege: read, resource: [!group team/shared, !user bob]}")
            },
            |cx| {
                let (role, member) = (cx.id("group:team/shared"), cx.id("user:bob"));
                cx.by("user:alice", Command::AddMember { role, member })
            },
        ],
    },
    Case {
        name: "undone-authenticator-setting",
        level: 28,
        steps: &[
            raise::<28>,
            create_own,
            declare_roles,
            identities::declare,
            |cx| {
                cx.load("user:alice", &format!("policy:{OIDC}"), LoadMode::Update, "- !variable a")
            },
            |cx| write(cx, "user:alice", OIDC, &["a"], Some(1)),
            |cx| write(cx, "user:alice", OIDC, &["a"], Some(2)),
            undo::<0>,
        ],
    },
    Case {
        name: "undo-in-branch-of-new-user",
        level: 28,
        steps: &[
            raise::<28>,
            create_own,
            declare_roles,
            |cx| update_team(cx, "- !variable {id: a, owner: !group /staff}"),
            |cx| update_team(cx, "- !delete {record: !variable a}"),
            |cx| cx.update("- !delete {record: !policy team}\n- !delete {record: !user alice}"),
            declare_roles,
            undo::<2>,
        ],
    },
    Case {
        name: "undo-in-folder-of-new-user",
        level: 28,
        steps: &[
            raise::<28>,
            create_own,
            |cx| cx.update(SHOP),
            |cx| write(cx, "user:admin", "shop", &["a"], Some(1)),
            |cx| cx.delete("!variable shop/a"),
            |cx| cx.delete("!user carol"),
            |cx| cx.update(SHOP),
            undo::<2>,
        ],
    },
    Case {
        name: "undo-of-superseded-deletion",
        level: 28,
        steps: &[
            raise::<28>,
            create_own,
            |cx| write(cx, "user:admin", "shop", &["a", "b"], Some(1)),
            |cx| write(cx, "user:admin", "shop", &["a", "b"], None),
            |cx| write(cx, "user:admin", "shop", &["a"], Some(2)),
            undo::<1>,
        ],
    },
    Case {
        name: "undo-of-moved-variable",
        level: 28,
        steps: &[
            raise::<28>,
            create_own,
            |cx| cx.update("- !variable shop/a\n- !variable other"),
            |cx| write(cx, "user:admin", "shop", &["a"], Some(1)),
            |cx| {
                let actor = Actor::Role(cx.id("user:admin"));
                Some(Proposal { actor, ..moves::rename(cx)? })
            },
            |cx| undo_entry(cx, 0),
        ],
    },
    Case {
        name: "upgrade-with-delegated-trust",
        level: 28,
        steps: &[
            raise::<27>,
            create_own,
            declare_roles,
            identities::declare,
            |cx| {
                let text = "- !webservice {annotations: {authn/require-consent: false, mfa/trusted: true}}";
                cx.load("user:alice", "policy:conjur/authn-oidc/wiki", LoadMode::Update, text)
            },
            |cx| cx.update(&format!("- !grant {{role: !group {OIDC}/users, member: !user carol}}")),
            raise::<28>,
        ],
    },
    Case {
        name: "upgrade-with-orphaned-secret-id",
        level: 28,
        steps: &[
            raise::<27>,
            create_own,
            |cx| cx.update("- !host web"),
            secret_ids::add,
            |cx| undo_entry(cx, 0),
            raise::<28>,
        ],
    },
    Case {
        name: "trim-of-a-segment",
        level: 28,
        steps: &[
            raise::<28>,
            members::found,
            append_full_batch,
            append_full_batch,
            append_full_batch,
            append_full_batch,
            append_full_batch,
            audit::checkpoint,
            |_| by_node(Command::TrimAudit { first: TRIM_RECORDS_MAX + 2, base: Digest([1; 32]) }),
        ],
    },
    Case {
        name: "enrollment-of-disabled-host",
        level: 28,
        steps: &[
            raise::<28>,
            create_own,
            declare_roles,
            host_factories::declare,
            |cx| {
                cx.by_admin(Command::CreateHostFactoryTokens {
                    factory: cx.id(host_factories::FACTORY),
                    tokens: vec![cx.api_key()],
                    cidr: Vec::new(),
                    expires_at: cx.in_seconds(HOUR),
                    uses: None,
                })
            },
            enroll,
            |cx| users::set_disabled(cx, cx.id("host:vm"), true),
            enroll,
        ],
    },
    Case {
        name: "unbound-user-loses-directory",
        level: 28,
        steps: &[
            raise::<28>,
            create_own,
            declare_roles,
            identities::declare,
            |cx| {
                let webservice = cx.id("webservice:conjur/authn-ldap/directory");
                cx.by_admin(Command::ToggleAuthenticator { webservice, enabled: true })
            },
            |cx| cx.update("- !revoke {role: !group staff, member: !user bob}"),
        ],
    },
];

fn raise<const LEVEL: u32>(_: &Context<'_>) -> Option<Proposal> {
    by_node(Command::RaiseLevel { level: LEVEL })
}

fn update_team(cx: &Context<'_>, text: &str) -> Option<Proposal> {
    cx.load("user:admin", "policy:team", LoadMode::Update, text)
}

/// Undoes the change that has this many later ones.
fn undo<const LATER: usize>(cx: &Context<'_>) -> Option<Proposal> {
    undo_entry(cx, cx.changes.len().checked_sub(LATER + 1)?)
}

fn undo_entry(cx: &Context<'_>, position: usize) -> Option<Proposal> {
    cx.by_admin(Command::Journal(JournalCommand::Undo(cx.changes.get(position)?.entry)))
}

/// Writes or deletes secrets of a folder.
fn write(
    cx: &Context<'_>,
    actor: &str,
    folder: &str,
    names: &[&str],
    value: Option<u8>,
) -> Option<Proposal> {
    let seal = |byte| NewValue { sealed: cx.sealed(), fingerprint: Fingerprint([byte; 16]) };
    let write = FolderWrite {
        folder: cx.id(&format!("folder:{folder}")),
        values: names.iter().map(|name| ((*name).to_owned(), value.map(seal))).collect(),
        overwrite: true,
        unchanged: [].into(),
    };
    cx.by(actor, Command::WriteFolder(write, None))
}

fn request_key(cx: &Context<'_>) -> RequestKey {
    RequestKey { account: cx.account.clone(), number: RequestNumber(cx.recurring_bytes()) }
}

fn request(cx: &Context<'_>) -> Option<Proposal> {
    let key = TemporaryKey { group: cx.id("group:oncall"), member: cx.id("user:alice") };
    let terms = Terms { key, ttl_seconds: 60, reason: "incident".into() };
    cx.by("user:alice", Command::Access(AccessCommand::Request(request_key(cx), terms)))
}

fn approve(cx: &Context<'_>) -> Option<Proposal> {
    cx.by("user:carol", Command::Access(AccessCommand::Approve(request_key(cx))))
}

fn append_full_batch(cx: &Context<'_>) -> Option<Proposal> {
    let node = *cx.state.cluster_members().keys().next()?;
    let texts = AuditTexts::compressed(&vec!["{}"; BATCH_RECORDS_MAX]);
    let first = cx.state.last_audit_sequence(node) + 1;
    by_node(Command::ChainAudit { node, first, lost: 0, texts })
}

fn enroll(cx: &Context<'_>) -> Option<Proposal> {
    let (token, host) = (host_factories::token(cx)?, cx.id("host:vm"));
    let command = Command::EnrolHost { token, host, key: cx.api_key(), annotations: Vec::new() };
    cx.by(host_factories::FACTORY, command)
}
