//! Compares the rows, values and trash of a member with the model (E3), in which destroyed values stay destroyed (E4).

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::Path;

use conclave_domain::model::effect::Row;
use conclave_domain::model::records::{Fingerprint, SecretVersion};
use conclave_domain::types::id::AccountName;
use conclave_storage::disk::Disk;
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::engine::{Batch, Durability, Profile};
use conclave_storage::keys::Table;
use conclave_storage::{StateStore, View};

use super::invariants::{DESTROY, STAGED, UNDO};
use super::model::account_rows;
use super::rows::{Rows, mismatch};
use super::scenario::{Checked, Scenario};
use super::step::Moment;
use crate::sim::findings::Findings;
use crate::sim::machine::{ROOT, RunningNode};

pub(super) fn check(scenario: &Scenario, node: &RunningNode) {
    // The model executes a staged change whole, at the index of its commit.
    scenario.check(if scenario.is_staged() { STAGED } else { UNDO }, node, |view, model| {
        let moment = model.at(view.applied);
        check_rows(&account_rows(view.state, scenario.admin.account()), moment)?;
        check_values(view, moment, &scenario.findings)?;
        check_trash(view, moment, scenario.admin.account())?;
        scenario.findings.count("E3 states compared", true);
        Ok(())
    });
}

fn check_rows(actual: &Rows, moment: &Moment) -> Checked {
    let mut expected = Rows::clone(&moment.rows);
    for row in moment.rows.iter() {
        if let Row::SecretVersion(id, number, version) = row
            && moment.destroyed.contains(&version.fingerprint.0)
        {
            let tombstone =
                SecretVersion { fingerprint: Fingerprint::DESTROYED, ..version.clone() };
            expected.insert(Row::SecretVersion(id.clone(), *number, tombstone));
        }
    }
    if expected != *actual
        && let Some(key) = expected.differing_keys(actual).first()
    {
        return Err(format!("expected {:?}, got {:?}", expected.get(key), actual.get(key)).into());
    }
    Ok(())
}

fn check_values(view: &View<'_>, moment: &Moment, findings: &Findings) -> Checked {
    for row in moment.rows.iter() {
        let Row::SecretVersion(id, number, version) = row else { continue };
        let value = view.secret_value(id, *number)?;
        if moment.destroyed.contains(&version.fingerprint.0) {
            findings.count("E4 reads of a destroyed version", true);
            if value.is_some() {
                findings.report(DESTROY, format!("version {} of {id} is still readable", number.0));
            }
        } else if value.is_none_or(|value| value.0 != version.fingerprint.0) {
            return Err(format!("version {} of {id} has the wrong value", number.0).into());
        }
    }
    Ok(())
}

fn check_trash(view: &View<'_>, moment: &Moment, account: &AccountName) -> Checked {
    let kept = moment.trash.iter().filter(|(value, _)| !moment.destroyed.contains(*value));
    let expected = kept.map(|(value, (entry, id))| (*entry, id.clone(), value.to_vec())).collect();
    let mut actual = BTreeSet::new();
    view.journal().all_trash(None, |entry, row| {
        if let Row::SecretValue(id, _, value) = row
            && id.account() == account
        {
            actual.insert((entry, id, value.0.clone()));
        }
        Ok(ControlFlow::Continue(()))
    })?;
    mismatch(&expected, &actual).map_or(Ok(()), |detail| Err(format!("trash: {detail}").into()))
}

/// Deletes one row from each table of the journal, which must change the state hash. This damages the member.
pub(super) fn check_hash(state: &StateStore, disk: &SimDisk, findings: &Findings) -> Checked {
    let directory = Path::new(ROOT).join("state");
    let generations =
        disk.list_dir(&directory)?.into_iter().filter(|name| name.parse::<u64>().is_ok());
    let newest = generations.max().ok_or("the state has no database")?;
    let engine = disk.open_engine(&directory.join(newest), Profile::State)?;
    let mut hash = state.state_hash()?.hash;
    for table in [Table::Summary, Table::Delta, Table::Trash] {
        let ((from, to), mut batch) = (table.bounds(), Batch::new());
        engine.scan(&from, &to, &mut |key, _| {
            batch.delete(key);
            Ok(ControlFlow::Break(()))
        })?;
        if !batch.is_empty() {
            engine.write(&batch, Durability::Buffered)?;
            if std::mem::replace(&mut hash, state.state_hash()?.hash) == hash {
                return Err(format!("the state hash ignores the table {table:?}").into());
            }
            findings.count("E3 tables found in the state hash", true);
        }
    }
    Ok(())
}
