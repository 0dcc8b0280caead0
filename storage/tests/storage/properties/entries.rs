//! What an entry does depends only on the log, and rejections, retries and staging add nothing to it.

use conclave_domain::apply;
use conclave_domain::model::command::{self, Command};
use conclave_domain::model::effect::Row;
use conclave_domain::model::event;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::outcome::{self, Rejection};
use conclave_domain::model::stage::StageCommand;
use conclave_domain::stage::{self, Stage};
use conclave_domain::state::State;
use conclave_domain::types::time::LogIndex;
use conclave_storage::keys::{Table, decode_row};

use super::run::runs;
use crate::replica::{Replica, Write};

fn rows(replica: &Replica) -> Vec<Row> {
    replica.store.read(|view| view.state.rows())
}

fn describe((key, value): &Write) -> String {
    match value.as_ref().map(|value| decode_row(key, value).map_err(|_| value.escape_ascii())) {
        Some(Ok(row)) => format!("{row:?}"),
        Some(Err(bytes)) => format!("{} = {bytes}", key.escape_ascii()),
        None => format!("{} is deleted", key.escape_ascii()),
    }
}

#[track_caller]
fn assert_same_writes(one: &[Write], other: &[Write]) {
    let [left, right] = [(one, other), (other, one)].map(|(own, others)| {
        own.iter().filter(|write| !others.contains(write)).map(describe).collect::<Vec<_>>()
    });
    assert!(one == other, "only on the left: {left:#?}\nonly on the right: {right:#?}");
}

#[test]
fn same_log_gives_the_same_state_also_if_it_is_reloaded_from_its_rows() {
    for mut run in runs() {
        while let Some(envelope) = run.next_command() {
            let [steady, restarted] = &mut run.replicas;
            assert_eq!(steady.apply(&envelope), restarted.apply(&envelope));
            assert_same_writes(&steady.writes(), &restarted.writes());
            if run.client.random.one_in(10) {
                restarted.restart();
                assert_eq!(rows(steady), rows(restarted));
            }
        }
    }
}

/// A store always loads its rows in the order of their keys, so this calls the domain's entry point itself.
#[test]
fn decisions_do_not_depend_on_row_order() {
    for mut run in runs() {
        while let Some(envelope) = run.next_command() {
            let [replica] = &run.replicas;
            if run.client.random.one_in(4) {
                let mut shuffled = rows(replica);
                shuffled.sort_by_cached_key(|_| run.client.random.below(usize::MAX));
                let [one, other] = replica.store.read(|view| {
                    [view.state.clone(), State::from_rows(shuffled)].map(|mut state| {
                        apply::apply(
                            &mut state,
                            &view.journal(),
                            LogIndex(view.applied.0 + 1),
                            &envelope,
                        )
                        .unwrap()
                        .0
                    })
                });
                assert_eq!(one, other);
            }
            replica.apply(&envelope);
        }
    }
}

#[test]
fn rejected_command_changes_only_its_stored_reply_and_its_stage() {
    let lasting = |state: &State| {
        let mut rows = state.rows();
        rows.retain(|row| !matches!(row, Row::StoredReply(..) | Row::StagedPart(..)));
        rows
    };
    for mut run in runs::<1>() {
        run.replicas[0].writes();
        while let Some(envelope) = run.next_command() {
            let [replica] = &mut run.replicas;
            let before = replica.store.current();
            let (reply, mut writes) = (replica.apply(&envelope), replica.writes());
            if outcome::codec::decode(&reply).unwrap().is_err() {
                let ends_stage = stage::committed_by(&envelope).is_some();
                writes.retain(|(key, _)| key[0] != Table::Answered as u8);
                writes.retain(|(key, value)| {
                    !(ends_stage && key[0] == Table::StagedPart as u8 && value.is_none())
                });
                assert_same_writes(&writes, &[]);
                assert_eq!(
                    replica.store.read(|view| lasting(view.state)),
                    lasting(before.view().state)
                );
            }
        }
    }
}

#[test]
fn retry_gets_the_first_reply_and_changes_nothing() {
    for mut run in runs() {
        let mut answered = Vec::new();
        while let Some(envelope) = run.next_command() {
            let [replica] = &mut run.replicas;
            let reply = outcome::codec::decode(&replica.apply(&envelope)).unwrap();
            replica.writes();
            let retried = outcome::codec::decode(&replica.apply(&envelope)).unwrap();
            let is_stale = matches!(reply, Err(Rejection::Stale { .. }));
            // A stale commit has used up its parts, so its retry is rejected for that reason.
            let has_lost_parts = is_stale && stage::committed_by(&envelope).is_some();
            assert!(
                retried == reply || has_lost_parts && retried.is_err(),
                "{reply:?}, then {retried:?}"
            );
            // These are decided again, and may succeed in a later state.
            let is_open = matches!(
                envelope.body,
                Command::AppendAudit { .. }
                    | Command::ChainAudit { .. }
                    | Command::ChainEdgeAudit { .. }
                    | Command::Stage(_)
            );
            if !is_stale && !is_open {
                answered.push((envelope, reply));
            }
            if let Some((earlier, reply)) = run.client.random.pick(&answered) {
                assert_eq!(
                    outcome::codec::decode(&replica.apply(earlier)).unwrap(),
                    *reply,
                    "{earlier:?}"
                );
            }
            assert_same_writes(&replica.writes(), &[]);
        }
    }
}

#[test]
fn staged_change_has_the_result_of_one_entry_whether_or_not_it_is_prepared() {
    for mut run in runs::<3>() {
        let on_all = |replicas: &[Replica], envelope| {
            for replica in replicas {
                replica.apply(&envelope);
            }
        };
        while let Some(change) = run.next_command() {
            if !change.unwrapped().1.can_be_staged()
                || matches!(change.body, Command::WithAudit { .. })
            {
                on_all(&run.replicas, change);
                continue;
            }
            let Stage { id, parts } = stage::split(&change, change.at, 512).unwrap();
            for (number, part) in (0..).zip(parts) {
                on_all(
                    &run.replicas,
                    change.with_body(Command::Stage(StageCommand::Add(id, number, part))),
                );
            }
            run.replicas[1].store.prepare_stage(id.0).unwrap();
            for _ in 0..run.client.random.one_of([0, 1, 3, 6]) {
                on_all(&run.replicas, run.client.next(&run.replicas[0]));
            }
            let commit = change.with_body(Command::Stage(StageCommand::Commit(id)));
            let [plain, prepared, unprepared] = &run.replicas;
            let reply = prepared.apply(&commit);
            assert_eq!(unprepared.apply(&commit), reply);
            // Only a staged change must be planned again if its values have an outdated data key.
            let has_outdated_key = matches!(outcome::codec::decode(&reply).unwrap(), Err(Rejection::Stale { planned, current }) if planned == current)
                && plain.store.read(|view| {
                    conclave_domain::rules::decide(view.state, view.applied, &change)
                        != Err(Rejection::STALE)
                });
            assert_eq!(plain.apply(if has_outdated_key { &commit } else { &change }), reply);
            on_all(&run.replicas, run.client.by_node(Command::Stage(StageCommand::Discard(id))));
            let [mut plain, prepared, mut unprepared] =
                run.replicas.each_mut().map(Replica::writes);
            assert_same_writes(&prepared, &unprepared);
            // A login epoch only has to be new. That of a staged change derives from the index of its last part.
            for (key, value) in plain.iter_mut().chain(&mut unprepared) {
                if let Some(epoch) =
                    value.as_mut().filter(|_| key[0] == Table::LoginRevocation as u8)
                {
                    epoch.clear();
                }
            }
            assert_same_writes(&plain, &unprepared);
        }
    }
}

#[test]
fn commands_replies_and_events_round_trip() {
    for mut run in runs::<1>() {
        while let Some(envelope) = run.next_command() {
            let [replica] = &run.replicas;
            let reply = replica.apply(&envelope);
            assert_eq!(
                outcome::codec::encode(&outcome::codec::decode(&reply).unwrap(), NEWEST),
                reply
            );
            assert_eq!(command::codec::decode(&command::codec::encode(&envelope)), Ok(envelope));
        }
        for event in run.replicas[0]
            .store
            .history(0, usize::MAX)
            .unwrap()
            .into_iter()
            .flat_map(|entry| entry.events)
        {
            assert_eq!(event::codec::decode(&event::codec::encode(&event)), Ok(event));
        }
    }
}
