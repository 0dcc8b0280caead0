//! Selects the backup to restore, or explains why the operator has to.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conclave_common::clock::format_time;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::time::Timestamp;

use super::name::{BackupName, DATA};

/// How long a timeline must have been the only one with new backups before it counts as the survivor.
const SOLE_SURVIVOR: Duration = Duration::from_hours(24);
/// Members that create backups at the same time can date them in the wrong order by this much.
const DATING_ERROR: Duration = Duration::from_mins(1);

/// The backups that the operator allows. By default, that is all of them.
#[derive(Debug, Clone, Default)]
pub struct Selection {
    /// The ID of their cluster.
    pub cluster: Option<String>,
    /// The ID of their timeline.
    pub timeline: Option<String>,
    /// The last second in which they can have been created.
    pub before: Option<Timestamp>,
    /// The name of a single backup.
    pub name: Option<String>,
}

impl Selection {
    /// The newest of the allowed backups in `all`, which are those of the store `location`.
    pub(super) fn newest<'a>(
        &self,
        all: &'a [BackupName],
        location: &str,
    ) -> Result<&'a BackupName, Failure> {
        let names: Vec<&BackupName> = all.iter().filter(|name| self.matches(name)).collect();
        let clusters: BTreeSet<&str> = names.iter().map(|name| name.cluster.as_str()).collect();
        if clusters.len() > 1 {
            let clusters = Vec::from_iter(clusters).join(", ");
            let text = format!(
                "{location} has backups of several clusters; select one with --cluster: {clusters}"
            );
            return Err(Failure::new(Exit::Usage, text));
        }
        let in_time = || names.iter().copied().filter(|name| self.is_in_time(name));
        let newest = latest(in_time()).ok_or_else(|| self.not_found(location))?;
        if has_rival(&names, newest) {
            // A timeline is listed even if none of its backups is in time.
            let mut timelines = BTreeMap::new();
            let mut sorted = names.clone();
            sorted.sort_by_key(|name| (self.is_in_time(name), name.index, name.at));
            timelines.extend(sorted.into_iter().map(|name| (&name.timeline, name)));
            let problem = format!(
                "{location} has backups of timelines that were in use at the same time; select \
                 one with --timeline:"
            );
            return Err(ambiguity(&problem, timelines.into_values()));
        }
        let later = older_states_with_later_dates(&names, newest);
        if let Some(first) = later.clone().min_by_key(|name| name.index) {
            let safe = self.before.and(latest(in_time().filter(|name| name.index < first.index)));
            let last = later.max_by_key(|name| name.at).filter(|last| *last != first);
            let problem = format!(
                "the dates of the backups in {location} contradict their order, so a clock was \
                 wrong or a node was reset to an earlier state; select a backup with --name:"
            );
            return Err(ambiguity(
                &problem,
                [safe, Some(first), last, Some(newest)].into_iter().flatten(),
            ));
        }
        Ok(newest)
    }

    fn matches(&self, name: &BackupName) -> bool {
        let is_named = |given: &str| given.strip_suffix(DATA).unwrap_or(given) == name.to_string();
        self.cluster.as_ref().is_none_or(|cluster| name.cluster == *cluster)
            // A name contains only the start of the ID.
            && self.timeline.as_ref().is_none_or(|id| id.starts_with(&name.timeline))
            && self.name.as_deref().is_none_or(is_named)
    }

    fn is_in_time(&self, name: &BackupName) -> bool {
        self.before.is_none_or(|before| name.at.seconds() <= before.seconds())
    }

    fn not_found(&self, location: &str) -> Failure {
        let conditions = [
            self.name.as_ref().map(|name| format!(" named {name}")),
            self.cluster.as_ref().map(|id| format!(" of cluster {id}")),
            self.timeline.as_ref().map(|id| format!(" in timeline {id}")),
            self.before.map(|at| format!(" from {} or earlier", format_time(at))),
        ];
        let conditions: String = conditions.into_iter().flatten().collect();
        let text =
            format!("{location} has no verified backup{conditions}; see `conclave backup list`");
        Failure::new(Exit::NotFound, text)
    }
}

/// The backup that precedes `name` in its timeline.
pub(super) fn previous<'a>(all: &'a [BackupName], name: &BackupName) -> Option<&'a BackupName> {
    latest(all.iter().filter(|other| {
        (&other.cluster, &other.timeline) == (&name.cluster, &name.timeline)
            && (other.index, other.at) < (name.index, name.at)
    }))
}

/// The backup with the newest state. Dates only break ties, because clocks can be wrong.
fn latest<'a>(names: impl Iterator<Item = &'a BackupName>) -> Option<&'a BackupName> {
    names.max_by_key(|name| (name.index, name.at))
}

/// If there is one, `newest` may be from an abandoned history, or contain changes from after its date.
fn older_states_with_later_dates<'a>(
    names: &[&'a BackupName],
    newest: &BackupName,
) -> impl Iterator<Item = &'a BackupName> + Clone {
    names.iter().copied().filter(move |name| {
        name.timeline == newest.timeline
            && name.index < newest.index
            && name.at > newest.at.after(DATING_ERROR)
    })
}

/// A promotion raises the index above that of the replaced timeline. If that timeline went on nevertheless, the
/// promotion may have been abandoned, and only the operator knows.
fn has_rival(names: &[&BackupName], newest: &BackupName) -> bool {
    let own = names.iter().filter(|name| name.timeline == newest.timeline);
    let began = own.map(|name| name.at).min().unwrap_or(newest.at);
    let since = began.max(newest.at.before(SOLE_SURVIVOR));
    let mut others = names.iter().filter(|name| name.timeline != newest.timeline);
    others.any(|name| name.index <= newest.index && name.at >= since)
}

fn ambiguity<'a>(problem: &str, candidates: impl Iterator<Item = &'a BackupName>) -> Failure {
    let mut rows = vec![["TIMELINE", "CREATED", "INDEX", "NAME"].map(str::to_owned).to_vec()];
    rows.extend(candidates.map(|name| {
        vec![name.timeline.clone(), format_time(name.at), name.index.to_string(), name.object(DATA)]
    }));
    Failure::with_text(Exit::Usage, &Text::line(problem).then(Text::table(&rows)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "aaaaaaaa";
    const NEW: &str = "bbbbbbbb";
    const PROMOTED: u64 = 1_000_000_000;

    fn hour(hours: i64) -> Timestamp {
        Timestamp(hours * 3_600_000)
    }

    fn store(backups: &[(&str, i64, u64)]) -> Vec<BackupName> {
        let name = |&(timeline, hours, index): &(&str, i64, u64)| BackupName {
            at: hour(hours),
            index,
            cluster: "ab".repeat(16),
            timeline: timeline.to_owned(),
        };
        backups.iter().map(name).collect()
    }

    fn select(all: &[BackupName], selection: &Selection) -> Result<u64, Exit> {
        selection.newest(all, "the store").map(|name| name.index).map_err(|failure| failure.exit)
    }

    fn before(hours: i64) -> Selection {
        Selection { before: Some(hour(hours)), ..Selection::default() }
    }

    #[test]
    fn timeline_that_succeeded_another_one_is_selected() {
        let all = store(&[(OLD, 1, 5), (OLD, 2, 9), (NEW, 3, PROMOTED)]);
        assert_eq!(select(&all, &Selection::default()), Ok(PROMOTED));
        assert_eq!(select(&all, &before(2)), Ok(9));
        assert_eq!(select(&all, &before(0)), Err(Exit::NotFound));
        assert_eq!(previous(&all, &all[1]), Some(&all[0]));
        assert_eq!(previous(&all, &all[2]), None);
    }

    #[test]
    fn abandoned_promotion_requires_a_timeline() {
        let all = store(&[(OLD, 1, 5), (NEW, 2, PROMOTED), (OLD, 3, 9), (OLD, 900, 12)]);
        let message = Selection::default().newest(&all, "the store").unwrap_err().message;
        let listed: Vec<_> = all.iter().map(|name| message.contains(&name.object(DATA))).collect();
        assert_eq!(listed, [false, true, false, true], "{message}");
        for selection in [Selection::default(), before(2)] {
            assert_eq!(select(&all, &selection), Err(Exit::Usage));
        }
        let timeline = |id: &str| Selection { timeline: Some(id.to_owned()), ..before(1000) };
        assert_eq!(select(&all, &timeline(OLD)), Ok(12));
        assert_eq!(select(&all, &timeline(&NEW.repeat(4))), Ok(PROMOTED));
        assert_eq!(select(&all, &timeline("cccccccc")), Err(Exit::NotFound));
    }

    #[test]
    fn overlapping_timelines_are_ambiguous_until_one_has_been_alone_for_a_day() {
        for (last, expected) in [(4, Err(Exit::Usage)), (28, Ok(PROMOTED + 1))] {
            let all = store(&[(NEW, 2, PROMOTED), (OLD, 3, 9), (NEW, last, PROMOTED + 1)]);
            assert_eq!(select(&all, &Selection::default()), expected);
        }
    }

    #[test]
    fn wrong_clock_hides_no_backup_and_makes_the_order_ambiguous() {
        let future = store(&[(OLD, 1, 5), (OLD, 9_000_000, 9)]);
        assert_eq!(select(&future, &Selection::default()), Ok(9));
        let backdated = store(&[(OLD, 1, 5), (OLD, 10, 9), (OLD, 2, 12)]);
        for selection in [Selection::default(), before(5)] {
            assert_eq!(select(&backdated, &selection), Err(Exit::Usage));
        }
        let reset = store(&[(OLD, 1, 41), (OLD, 3, 20), (OLD, 4, 25)]);
        let message = Selection::default().newest(&reset, "the store").unwrap_err().message;
        assert!(reset.iter().all(|name| message.contains(&name.object(DATA))), "{message}");
        for name in [backdated[0].to_string(), backdated[0].object(DATA)] {
            let named = Selection { name: Some(name), ..Selection::default() };
            assert_eq!(select(&backdated, &named), Ok(5));
        }
    }
}
