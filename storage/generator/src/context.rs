//! What a step can see, and the parts from which it builds a command.

use std::ops::Deref;

use conclave_domain::access::rbac::root_policy;
use conclave_domain::model::command::{Actor, Command, LoadMode, RequiredPrivilege};
use conclave_domain::model::event::Event;
use conclave_domain::model::journal::Attachment;
use conclave_domain::model::records::{
    Digest, Fingerprint, NewApiKey, NewValue, Sealed, SigningKey,
};
use conclave_domain::state::State;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::id::{AccountName, Id, ResourceKind};
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_policy::{LoadRequest, PolicyRules};

use crate::random::Random;

pub(crate) const HOUR: i64 = 3600;
pub(crate) const DAY: i64 = 24 * HOUR;

/// A command, and the actor for whom it is meant.
pub(crate) struct Proposal {
    pub(crate) actor: Actor,
    pub(crate) command: Command,
    pub(crate) is_staged: bool,
}

/// A reversible entry of the journal.
pub(crate) struct Change {
    pub(crate) entry: LogIndex,
    pub(crate) actor: Actor,
    pub(crate) trash: Vec<Attachment>,
    /// The variables to which it moved secrets.
    pub(crate) moved: Vec<Id>,
}

pub(crate) struct Context<'a> {
    pub(crate) state: &'a State,
    /// The account's recent changes, oldest first.
    pub(crate) changes: &'a [Change],
    pub(crate) applied: LogIndex,
    pub(crate) now: Timestamp,
    pub(crate) account: &'a AccountName,
    pub(crate) random: &'a Random,
    /// A number that all steps of a script share.
    pub(crate) topic: usize,
}

impl Deref for Context<'_> {
    type Target = Random;

    fn deref(&self) -> &Random {
        self.random
    }
}

#[expect(clippy::unnecessary_wraps, reason = "it is the result of a step")]
pub(crate) fn by_actor(actor: Actor, command: Command) -> Option<Proposal> {
    Some(Proposal { actor, command, is_staged: false })
}

pub(crate) fn by_node(command: Command) -> Option<Proposal> {
    by_actor(Actor::Node, command)
}

pub(crate) fn by_role(role: &Id, command: Command) -> Option<Proposal> {
    by_actor(Actor::Role(role.clone()), command)
}

impl Context<'_> {
    pub(crate) fn by(&self, role: &str, command: Command) -> Option<Proposal> {
        by_role(&self.id(role), command)
    }

    pub(crate) fn by_admin(&self, command: Command) -> Option<Proposal> {
        self.by("user:admin", command)
    }

    /// One of the choices, and the same one throughout a script.
    pub(crate) fn same<T: Copy, const N: usize>(&self, choices: [T; N]) -> T {
        choices[self.topic % N]
    }

    /// Bytes that are the same throughout a script, and that recur in later scripts of the same account.
    pub(crate) fn recurring_bytes<const N: usize>(&self) -> [u8; N] {
        let digest = sha256(format!("{}:{}", self.account, self.topic % 13).as_bytes());
        std::array::from_fn(|position| digest[position])
    }

    /// Completes an ID such as `user:alice` with the account.
    pub(crate) fn id(&self, text: &str) -> Id {
        Id::parse(text, Some(self.account)).expect("a valid ID")
    }

    /// An existing record of one of these kinds.
    pub(crate) fn existing(&self, kinds: &[ResourceKind]) -> Option<Id> {
        let records =
            kinds.iter().flat_map(|kind| self.state.resources(Some(self.account), Some(*kind)));
        self.pick(records).map(|(id, _)| id.clone())
    }

    pub(crate) fn user_or_host(&self) -> Option<Id> {
        self.existing(&[ResourceKind::User, ResourceKind::Host])
    }

    pub(crate) fn in_seconds(&self, seconds: i64) -> Timestamp {
        Timestamp(self.now.0 + seconds * 1000)
    }

    /// An expiry time, which has sometimes passed already.
    pub(crate) fn expiry(&self) -> Timestamp {
        self.in_seconds(if self.one_in(12) { -1 } else { self.one_of([30, HOUR, DAY, 30 * DAY]) })
    }

    /// A placeholder whose header names the current data key, or rarely the previous one.
    pub(crate) fn sealed(&self) -> Sealed {
        let current = self.state.keyring().map_or(1, |keyring| keyring.generation);
        let generation = current.saturating_sub(self.one_in(40).into());
        Sealed([&[1][..], &generation.to_be_bytes(), &self.bytes::<2>()].concat())
    }

    /// One of a few values, so that some writes change nothing.
    pub(crate) fn value(&self) -> NewValue {
        NewValue {
            sealed: self.sealed(),
            fingerprint: Fingerprint([self.one_of([1, 2, 3, 4, 5, 6, 7, 8]); 16]),
        }
    }

    pub(crate) fn api_key(&self) -> NewApiKey {
        NewApiKey { sealed: self.sealed(), digest: Digest(self.bytes()) }
    }

    pub(crate) fn signing_key(&self) -> SigningKey {
        SigningKey { id: self.word(), public: vec![4], private: self.sealed() }
    }

    /// A load as the API plans it, unless the planner rejects it or finds nothing to change.
    pub(crate) fn load(
        &self,
        actor: &str,
        policy: &str,
        mode: LoadMode,
        text: &str,
    ) -> Option<Proposal> {
        let (actor, policy) = (self.id(actor), self.id(policy));
        let rules = PolicyRules { dynamic_secrets: true, ..PolicyRules::default() };
        let request = LoadRequest { policy: &policy, mode, text, actor: (&actor).into(), rules };
        let plan = conclave_policy::plan(self.state, &request)
            .ok()
            .filter(|plan| !plan.changes.is_empty())?;
        let based_on = plan.based_on.clone();
        let changes = plan.into_sealed_changes(
            |_| self.api_key(),
            |_, _| (self.sealed(), self.value().fingerprint),
        );
        let (text, text_sha256) = (text.to_owned(), self.word());
        by_role(&actor, Command::LoadPolicy { policy, mode, text, text_sha256, changes, based_on })
    }

    /// An update of the root policy.
    pub(crate) fn update(&self, text: &str) -> Option<Proposal> {
        self.load("user:admin", "policy:root", LoadMode::Update, text)
    }

    /// The deletion of a record such as `!user alice`.
    pub(crate) fn delete(&self, record: &str) -> Option<Proposal> {
        self.update(&format!("- !delete\n  record: {record}"))
    }

    /// Changes as the routes that edit policy propose them.
    pub(crate) fn edit(&self, account: &AccountName, changes: Vec<Event>) -> Option<Command> {
        let required =
            RequiredPrivilege { privilege: "update".into(), resource: root_policy(account) };
        let based_on = self.state.account(account)?.revision.into();
        Some(Command::ChangeAccount {
            account: account.clone(),
            required_privileges: vec![required],
            changes,
            based_on,
        })
    }
}
