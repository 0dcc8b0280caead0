//! Deletes the backups that are no longer needed.

use std::collections::BTreeSet;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::Retention;
use conclave_domain::types::time::{LogIndex, Timestamp};

use super::catalog::{Catalog, Condition};
use super::name::{
    BackupName, DAMAGED, DATA, MANIFEST, UNVERIFIED, VERIFIED, day_of, prefix, start_of_day,
};
use crate::config::BackupConfig;

const UNFINISHED_TTL: Duration = Duration::from_hours(24);

/// Only backups with the same timeline and key count or are deleted, so that
/// neither a replaced site nor a member with the wrong key can displace the backups that the operator needs.
/// A backup displaces others only if its condition is among the `counted` ones.
pub(super) fn expired(
    catalog: &Catalog,
    config: &BackupConfig,
    newest: &BackupName,
    key_id: &str,
    time: &Retention,
    counted: &[Condition],
) -> Result<Vec<BackupName>, Failure> {
    let all = catalog.usable_of(&newest.cluster, &newest.timeline, Timestamp(i64::MAX))?;
    let series = catalog.series(newest, key_id)?;
    let own = series.iter().filter(|(_, condition)| counted.contains(condition));
    let own: Vec<_> = own.map(|(name, _)| name.clone()).collect();
    let (mut days, mut expired) = (BTreeSet::new(), Vec::new());
    let first_day = day_of(time.now) + 1 - i64::from(config.keep_days);
    let cutoff = time.cutoff(time.now.since(start_of_day(first_day)));
    let scheduled = one_per_interval(&own, config);
    let mut position = 0;
    for (name, condition) in series.iter().rev() {
        let is_recent = config.keep_days > 0 && !cutoff.covers_entry(LogIndex(name.index), name.at);
        // A backup from clocks that were set back must not displace the real one of that day.
        let marked = time.time_of_backdated(LogIndex(name.index), name.at);
        let true_day = marked.or_else(|| later_time_of_older_state(&all, name)).map(day_of);
        let day = (day_of(name.at), true_day);
        let is_daily = !days.contains(&day) && is_recent;
        let is_among_newest = if counted.contains(condition) {
            days.insert(day);
            position += 1;
            position <= config.keep || scheduled.contains(name)
        } else {
            scheduled.len() < config.keep || scheduled.first().is_some_and(|oldest| *oldest < name)
        };
        if !is_among_newest && !is_daily && name != newest {
            expired.push(name.clone());
        }
    }
    Ok(expired)
}

/// The newest backup of each of the last `keep` intervals. If uploads are slow, several members create a backup in each
/// interval, and these must not shorten the time that `keep` covers.
fn one_per_interval<'a>(own: &'a [BackupName], config: &BackupConfig) -> BTreeSet<&'a BackupName> {
    // The clocks of the members differ slightly.
    let gap = config.every * 9 / 10;
    let mut newest_first: Vec<&BackupName> = own.iter().rev().collect();
    newest_first.dedup_by(|older, kept| kept.at.since(older.at) < gap);
    newest_first.into_iter().take(config.keep).collect()
}

/// Runs after `newest` has been verified.
pub(super) fn prune(
    catalog: &Catalog,
    config: &BackupConfig,
    newest: &BackupName,
    key_id: &str,
    time: &Retention,
) -> Result<(), Failure> {
    let (store, mut results) = (&catalog.store, Vec::new());
    for name in expired(catalog, config, newest, key_id, time, &[Condition::Readable])? {
        results.push(
            store.delete(&name.object(DATA)).and_then(|()| store.delete(&name.object(MANIFEST))),
        );
    }
    let (objects, abandoned) = (catalog.objects()?, time.now.before(UNFINISHED_TTL));
    for present in [DATA, MANIFEST, DAMAGED, UNVERIFIED, VERIFIED] {
        let missing = if present == DATA { MANIFEST } else { DATA };
        for name in objects.iter().filter_map(|object| BackupName::parse(object, present)) {
            if name.cluster == newest.cluster
                && name.at < abandoned
                && !objects.contains(&name.object(missing))
            {
                results.push(store.delete(&name.object(present)));
            }
        }
    }
    results.push(store.discard_unfinished(&prefix(&newest.cluster), abandoned));
    results.into_iter().try_for_each(|result| {
        result.map_err(|error| catalog.failure("delete old backups from", &error))
    })
}

/// Reveals a backdated backup at feature levels without marks.
fn later_time_of_older_state(all: &[BackupName], name: &BackupName) -> Option<Timestamp> {
    let older = all.iter().filter(|other| other.index < name.index);
    older.map(|other| other.at).max().filter(|at| *at > name.at)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::config::StoreConfig;

    #[test]
    fn keeps_exactly_the_newest_the_daily_and_the_foreign_backups() {
        let dir = tempfile::tempdir().unwrap();
        let store = StoreConfig::Directory(dir.path().to_owned());
        let catalog = Catalog::open(&store).unwrap();
        let config =
            BackupConfig { store, key_file: None, every: Duration::ZERO, keep: 24, keep_days: 30 };
        let write = |name: String, text: &str| {
            std::fs::write(dir.path().join(&name), text).unwrap();
            name
        };
        let add = |name: &BackupName, key: &str| {
            let info = json!({
                "cluster_id": name.cluster, "node": "n1", "node_id": 1, "index": 1, "made_at": "",
                "state_bytes": 1, "files": 1, "master_key": key, "unseal": "key", "root_key": "",
                "program": "", "bytes": 1, "contents_verified": true,
            });
            [DATA, MANIFEST].map(|extension| write(name.object(extension), &info.to_string()))
        };
        // Five backups in two days: those with the remainders 2 and 4 are the last of their day.
        let nth = |n: i64| BackupName {
            at: Timestamp((50_000 + n) * 34_560_000),
            index: 1,
            cluster: "ab".repeat(16),
            timeline: "ab".repeat(4),
        };
        let mut expected = BTreeSet::new();
        for n in 0..100 {
            let objects = add(&nth(n), "key");
            if n >= 76 || (n >= 25 && [2, 4].contains(&(n % 5))) {
                expected.extend(objects);
            }
        }
        expected.extend(add(&nth(200), "key"));
        expected.extend(add(&nth(-1), "another key"));
        expected.extend(add(&BackupName { cluster: "cd".repeat(16), ..nth(0) }, "key"));
        expected.extend(add(&BackupName { timeline: "cd".repeat(4), ..nth(0) }, "key"));
        let uploading = BackupName { index: 2, ..nth(98) }.object(DATA);
        for name in ["notes.json".to_owned(), nth(0).object("-copy.backup"), uploading] {
            expected.insert(write(name, ""));
        }
        write(nth(-2).object(DATA), "never verified");

        let time = Retention::without_marks(nth(99).at);
        prune(&catalog, &config, &nth(99), "key", &time).unwrap();
        assert_eq!(catalog.objects().unwrap(), expected);

        // A backup from a clock that is ahead displaces the oldest of the newest, but no daily one.
        expected.extend(add(&nth(150), "key"));
        expected.retain(|object| !object.starts_with(&nth(76).to_string()));
        prune(&catalog, &config, &nth(150), "key", &time).unwrap();
        assert_eq!(catalog.objects().unwrap(), expected);

        // A newer state from a clock that was set back does not displace the backup of that day.
        let at = nth(32).at.after(Duration::from_secs(1));
        let backdated = BackupName { at, index: 3, ..nth(32) };
        expected.extend(add(&backdated, "key"));
        let single = BackupConfig { keep: 1, ..config.clone() };
        prune(&catalog, &single, &backdated, "key", &time).unwrap();
        assert_eq!(catalog.objects().unwrap(), expected);

        // Three members create a backup in each of six intervals.
        let duplicate = |n: i64| BackupName {
            at: nth(90).at.after(Duration::from_mins((n / 3 * 80 + n % 3 * 10).unsigned_abs())),
            timeline: "ef".repeat(4),
            ..nth(90)
        };
        for n in 0..18 {
            let objects = add(&duplicate(n), "key");
            if [8, 11, 14, 15, 16, 17].contains(&n) {
                expected.extend(objects);
            }
        }
        let hourly =
            BackupConfig { every: Duration::from_hours(1), keep: 4, keep_days: 0, ..config };
        prune(&catalog, &hourly, &duplicate(17), "key", &time).unwrap();
        assert_eq!(catalog.objects().unwrap(), expected);
    }

    #[test]
    fn only_readable_backups_displace_others() {
        let dir = tempfile::tempdir().unwrap();
        let store = StoreConfig::Directory(dir.path().to_owned());
        let catalog = Catalog::open(&store).unwrap();
        let every = Duration::from_hours(1);
        let config = BackupConfig { store, key_file: None, every, keep: 2, keep_days: 30 };
        let at = |hour: i64| BackupName {
            at: Timestamp((480_000 + hour) * 3_600_000),
            index: 1,
            cluster: "ab".repeat(16),
            timeline: "ab".repeat(4),
        };
        for hour in [1, 2, 3, 25, 26, 27, 28] {
            let info = json!({
                "cluster_id": "", "node": "n1", "node_id": 1, "index": 1, "made_at": "",
                "state_bytes": 1, "files": 1, "master_key": "key", "root_key": "", "program": "",
                "bytes": 1, "contents_verified": hour % 2 == 0,
            });
            for extension in [DATA, MANIFEST] {
                std::fs::write(dir.path().join(at(hour).object(extension)), info.to_string())
                    .unwrap();
            }
        }
        let time = Retention::without_marks(at(28).at);
        let found = expired(&catalog, &config, &at(28), "key", &time, &[Condition::Readable]);
        assert_eq!(found.unwrap(), [at(25), at(1)]);
    }
}
