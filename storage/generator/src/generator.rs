//! Chooses scripts, and turns their proposals into envelopes.

use std::collections::{BTreeSet, VecDeque};
use std::iter::repeat_n;

use conclave_domain::journal::{Archive, Summary, rows};
use conclave_domain::model::audit::AuditTexts;
use conclave_domain::model::command::{Actor, Command, Envelope};
use conclave_domain::model::feature_level::{AUDITED_JOBS, TOKEN_GROUPS};
use conclave_domain::model::records::RequestId;
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, ResourceKind};
use conclave_domain::types::time::{LogIndex, Timestamp};

use crate::context::{Change, Context, Proposal};
use crate::features::cases::Case;
use crate::features::{Feature, accounts, policy, stages};
use crate::random::Random;
use crate::script::Step;

const CHANGES_KEPT: usize = 40;

/// Scripts of one feature run in a row, so that they build on each other's results.
const SCRIPTS_IN_A_ROW: usize = 4;

/// A source of commands. It needs no replies, so its envelopes may be lost, and the state may be outdated.
pub struct Generator {
    random: Random,
    account: AccountName,
    features: Vec<Feature>,
    /// The next steps, each with its topic.
    steps: VecDeque<(Step, usize)>,
    /// Retries, delayed commands and the entries of stages, which are mixed with the next steps.
    deferred: VecDeque<Envelope>,
    changes: Vec<Change>,
    journal_read_through: LogIndex,
}

impl Generator {
    /// A generator of all commands. It replaces members and keys, which a live cluster does not survive.
    #[expect(clippy::missing_panics_doc, reason = "the name is a constant")]
    pub fn new(seed: u64) -> Self {
        Self::in_account(seed, AccountName::new("acme").expect("a valid name"))
            .with_features(&Feature::all())
    }

    /// A generator that creates this account, and changes nothing outside it.
    pub fn in_account(seed: u64, account: AccountName) -> Self {
        Self {
            random: Random::new(seed),
            account,
            features: Feature::OF_ACCOUNT.to_vec(),
            steps: VecDeque::new(),
            deferred: VecDeque::new(),
            changes: Vec::new(),
            journal_read_through: LogIndex(0),
        }
    }

    /// Runs only the scripts of these features, or those of [`Feature::Policy`] while the level allows none of them.
    #[must_use]
    pub fn with_features(self, features: &[Feature]) -> Self {
        Self { features: features.to_vec(), ..self }
    }

    /// The next command for the state and the journal after the entry `applied`.
    ///
    /// # Errors
    /// The journal cannot be read.
    pub fn next<A: Archive>(
        &mut self,
        state: &State,
        journal: &A,
        applied: LogIndex,
        now: Timestamp,
    ) -> Result<Envelope, A::Error> {
        self.read_journal(journal, applied)?;
        loop {
            let is_deferred_due = !self.deferred.is_empty() && self.random.one_in(2);
            let envelope = if is_deferred_due {
                self.deferred.pop_front()
            } else {
                self.run_step(state, applied, now)
            };
            if let Some(envelope) =
                envelope.filter(|one| one.required_level() <= state.feature_level())
            {
                return Ok(Envelope { at: now, ..envelope });
            }
        }
    }

    /// The command at a position of a case, as its step proposes it. `None` if the state lacks what the step needs.
    ///
    /// # Errors
    /// The journal cannot be read.
    pub fn command_of<A: Archive>(
        &mut self,
        (case, position): (&Case, usize),
        state: &State,
        journal: &A,
        applied: LogIndex,
        now: Timestamp,
    ) -> Result<Option<Envelope>, A::Error> {
        self.read_journal(journal, applied)?;
        let Self { changes, account, random, .. } = &*self;
        let cx = Context { state, changes, applied, now, account, random, topic: 0 };
        Ok(case.steps[position](&cx).map(|Proposal { actor, command, .. }| Envelope {
            request_id: RequestId(cx.bytes()),
            actor,
            at: now,
            client_ip: String::new(),
            body: command,
        }))
    }

    fn read_journal<A: Archive>(&mut self, journal: &A, applied: LogIndex) -> Result<(), A::Error> {
        let is_own = |summary: &Summary| {
            let account = summary.actor.as_ref().map_or(&summary.account, |actor| actor.account());
            summary.is_reversible && *account == self.account
        };
        for (entry, ..) in
            journal.changes_after(self.journal_read_through, &is_own, &BTreeSet::new())?
        {
            let actor = journal
                .summary(entry)?
                .and_then(|summary| summary.actor)
                .map_or(Actor::Node, Actor::Role);
            let trash = journal
                .trash(entry)?
                .iter()
                .filter_map(|row| rows::attachment(&row.key()))
                .collect();
            let moved = journal.delta(entry)?.moves().map(|(_, to)| to.clone()).collect();
            self.changes.push(Change { entry, actor, trash, moved });
        }
        self.changes.drain(..self.changes.len().saturating_sub(CHANGES_KEPT));
        self.journal_read_through = self.journal_read_through.max(applied);
        Ok(())
    }

    fn choose_scripts(&mut self, level: u32) {
        let available =
            self.features.iter().map(|feature| feature.workload()).filter(|one| one.level <= level);
        let workload = self
            .random
            .pick(available.flat_map(|one| repeat_n(one, one.weight)))
            .unwrap_or(&policy::WORKLOAD);
        let common: [Step; 2] = [accounts::create_own, policy::declare_roles];
        self.steps.extend(common.iter().chain(workload.setup).map(|step| (*step, 0)));
        for _ in 0..SCRIPTS_IN_A_ROW {
            let scripts =
                workload.scripts.iter().flat_map(|(weight, steps)| repeat_n(*steps, *weight));
            let (steps, topic) =
                (self.random.pick(scripts).unwrap_or_default(), self.random.below(1 << 16));
            self.steps.extend(steps.iter().map(|step| (*step, topic)));
        }
    }

    fn run_step(&mut self, state: &State, applied: LogIndex, now: Timestamp) -> Option<Envelope> {
        if self.steps.is_empty() {
            self.choose_scripts(state.feature_level());
        }
        let (step, topic) = self.steps.pop_front()?;
        let cx = Context {
            state,
            changes: &self.changes,
            applied,
            now,
            account: &self.account,
            random: &self.random,
            topic,
        };
        let Proposal { actor, command, is_staged } = step(&cx)?;
        let actor = match cx.below(64) {
            0 => Actor::Node,
            1 => Actor::Role(cx.id("user:nobody")),
            2..6 => cx.user_or_host().map_or(actor, Actor::Role),
            _ => actor,
        };
        let body = self.wrap(&cx, &actor, command);
        let client_ip = if cx.one_in(8) { "198.51.100.1" } else { "192.0.2.1" }.to_owned();
        let envelope =
            Envelope { request_id: RequestId(cx.bytes()), actor, at: now, client_ip, body };
        if is_staged {
            self.deferred.extend(stages::entries(&cx, &envelope)?);
            return None;
        }
        if cx.one_in(50) {
            self.deferred.push_back(envelope);
            return None;
        }
        self.deferred.extend(cx.one_in(32).then(|| envelope.clone()));
        Some(envelope)
    }

    /// Adds the claims of a role's token, or the audit record of a job.
    fn wrap(&self, cx: &Context<'_>, actor: &Actor, command: Command) -> Command {
        let level = cx.state.feature_level();
        if let Actor::Role(role) = actor {
            let has_group = level >= TOKEN_GROUPS && cx.one_in(12);
            let group = has_group.then(|| cx.existing(&[ResourceKind::Group])).flatten();
            let incarnation = cx
                .state
                .incarnation(role)
                .map(|current| Timestamp(current.0 - i64::from(cx.one_in(64))));
            return command.with_claims(Vec::from_iter(group), incarnation);
        }
        let is_audited =
            level >= AUDITED_JOBS && self.features.contains(&Feature::Audit) && cx.one_in(6);
        match cx.pick(cx.state.cluster_members().keys()).filter(|_| is_audited) {
            Some(&node) => Command::WithAudit {
                node,
                records: vec![AuditTexts::compressed(&["{}"])],
                command: Box::new(command),
            },
            None => command,
        }
    }
}
