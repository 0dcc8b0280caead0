//! A client of the event stream that moves between members (E1). Each page must have exactly the model's messages
//! between the cursor and the position that the page reports as its progress.

use std::ops::Bound::{Excluded, Included};
use std::rc::Rc;

use conclave_api::events::{
    Filter, HistoryEvent, Message, Recent, ScanError, Watcher, describe_event, scan,
};
use conclave_domain::types::id::{Id, RoleId};
use conclave_domain::types::time::LogIndex;
use conclave_storage::{FailPoints, View};

use super::events;
use super::invariants::STREAM;
use super::model::Model;
use super::rows::{Rows, ids};
use super::scenario::{Checked, Scenario};
use super::step::Step;
use crate::rng::Rng;
use crate::sim::findings::Findings;

const AUDITOR: &str = "auditor";
pub(super) const LOGINS: [&str; 2] = [AUDITOR, "host/reader"];

/// A message in the form in which it is compared.
#[derive(Debug, PartialEq)]
enum Received {
    Change(u64, Vec<String>),
    AccessChanged(u64),
}

struct Client<'a> {
    role: RoleId,
    cursor: LogIndex,
    findings: &'a Findings,
}

pub(super) async fn run(scenario: Rc<Scenario>, role: RoleId, mut rng: Rng) {
    let cursor = scenario.model.borrow().at(LogIndex(0)).history_after;
    let mut client = Client { role, cursor, findings: &scenario.findings };
    let mut previous = 0;
    loop {
        let max_ms = if rng.chance(80) { 800 } else { 80 };
        if !scenario.pause(&mut rng, max_ms).await {
            return;
        }
        let at = rng.index(scenario.member_count());
        let Some((node, _)) = scenario.member(at) else { continue };
        scenario.findings.count("E1 moves to another member", at != previous);
        previous = at;
        scenario
            .check(STREAM, &node, |view, model| client.read(view, model, node.state.fail_points()));
    }
}

impl Client<'_> {
    fn read(&mut self, view: &View<'_>, model: &Model, fail_points: &FailPoints) -> Checked {
        let (now, after) = (model.at(view.applied), self.cursor);
        let oldest_kept = now.history_after.max(now.deltas_after);
        let watcher = Watcher {
            subject: (&self.role).into(),
            filter: &Filter::default(),
            cluster_accounts: &[],
            until: None,
        };
        let page = match scan(view, &watcher, after, &Recent::default(), fail_points) {
            Ok(page) => page,
            Err(ScanError::Compacted { oldest }) if after < oldest && oldest == oldest_kept => {
                self.findings.count("E1 expired cursors", true);
                self.cursor = oldest;
                return Ok(());
            }
            Err(error) => return Err(format!("reading after {} failed: {error:?}", after.0).into()),
        };
        self.findings.count("E1 members behind the cursor", view.applied < after);
        let is_valid = if view.applied > after {
            after < page.through && page.through <= view.applied
        } else {
            page.through == after
        };
        if !is_valid {
            return Err(format!("the cursor moved from {} to {}", after.0, page.through.0).into());
        }
        self.cursor = page.through;
        let steps = model.steps.range((Excluded(after), Included(page.through)));
        let mut expected =
            steps.flat_map(|(index, step)| self.expected(index.0, step, &now.rows)).flatten();
        let mut received = page.messages.into_iter().filter_map(|message| match message {
            Message::Change(change) => Some(comparable(change.index, change.events)),
            Message::AccessChanged { index } => Some(Received::AccessChanged(index)),
            Message::Progress { .. } | Message::End { .. } => None,
        });
        loop {
            match (expected.next(), received.next()) {
                (None, None) => return Ok(()),
                (expected, received) if expected == received => {
                    self.findings.count("E1 messages compared", true);
                }
                (expected, received) => {
                    return Err(
                        format!("{} expected {expected:?}, got {received:?}", self.role).into()
                    );
                }
            }
        }
    }

    /// Permissions are those of `now`, when the message is sent.
    fn expected(&self, index: u64, step: &Step, now: &Rows) -> [Option<Received>; 2] {
        let held = now.held_by(&self.role);
        let all = events::expected(step, self.role.account());
        let mut visible: Vec<_> = all.iter().map(describe_event).collect();
        if self.role.identifier() != AUDITOR {
            let resources = now.visible_to(&held);
            visible.retain(|event| resource(event).is_some_and(|id| resources.contains(&id)));
            self.findings.count("E1 events visible to a host", visible.len());
            self.findings.count("E1 events hidden from a host", all.len() - visible.len());
        }
        let mut grantees = step.differences().into_iter().flatten().filter_map(|row| ids(row?)?.1);
        let is_affected = grantees.any(|role| held.contains(role));
        self.findings.count("E1 access changes", is_affected);
        [
            (!visible.is_empty()).then(|| comparable(index, visible)),
            is_affected.then_some(Received::AccessChanged(index)),
        ]
    }
}

fn resource(event: &HistoryEvent) -> Option<Id> {
    let field =
        ["resource", "role", "policy"].into_iter().find_map(|name| event.fields.get(name))?;
    Id::parse(field.as_str()?, None).ok()
}

fn comparable(index: u64, events: Vec<HistoryEvent>) -> Received {
    let text = |HistoryEvent { event, mut fields }| {
        // The model does not keep the texts and versions of policies.
        fields.retain(|name, _| event != "policy-loaded" || name == "policy");
        format!("{event} {}", serde_json::Value::Object(fields))
    };
    let mut texts: Vec<_> = events.into_iter().map(text).collect();
    texts.sort_unstable();
    Received::Change(index, texts)
}
