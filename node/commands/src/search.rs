//! What the commands that search audit records and history share: their filters, and finding the newest results.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use clap::Args;
use conclave_api_types::ids::IdFilter;
use conclave_api_types::time::milliseconds;
use conclave_client::args::times::past_time;
use conclave_client::terminal::output::print_note;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::time::Timestamp;

/// The options `--since` and `--until`.
#[derive(Debug, Args)]
pub(super) struct TimeRange {
    /// Start of the time range: a duration before now (7d, P7D), a date in UTC (2026-11-22) or an RFC 3339
    /// timestamp.
    #[arg(long, value_name = "TIME", value_parser = past_time)]
    since: Option<Timestamp>,
    /// End of the time range (exclusive), in the same formats as --since.
    #[arg(long, value_name = "TIME", value_parser = past_time)]
    until: Option<Timestamp>,
}

impl TimeRange {
    /// The start and the end, in the format of filters.
    pub(super) fn bounds(&self) -> Result<(Option<String>, Option<String>), Failure> {
        match (self.since.map(milliseconds), self.until.map(milliseconds)) {
            (Some(since), Some(until)) if since >= until => Err(Failure::new(
                Exit::Usage,
                format!("--since ({since}) must be earlier than --until ({until})"),
            )),
            bounds => Ok(bounds),
        }
    }
}

/// Refuses a filter that would match nothing, and replaces the aliases of kinds, which earlier releases do not know.
pub(super) fn parse_id(text: &str) -> Result<String, String> {
    let filter = IdFilter::new(text);
    filter.check().map(|()| filter.id().to_string())
}

fn is_folder(filter: Option<&str>) -> bool {
    filter.is_some_and(|text| IdFilter::new(text).folder().is_some())
}

/// A node of an earlier release compares a folder like any other ID, and so would find nothing.
pub(super) fn check_folders(
    subject: Option<&str>,
    role: Option<&str>,
    has_folder: bool,
) -> Result<(), Failure> {
    if (is_folder(subject) || is_folder(role)) && !has_folder {
        let message = "the node runs an earlier release, which cannot filter by folder; use an \
                       upgraded node, or specify one ID";
        return Err(Failure::new(Exit::Unavailable, message));
    }
    Ok(())
}

/// Says so if the node has taken a path without a slash for a folder.
pub(super) fn note_widening(subject: Option<&str>, role: Option<&str>, has_folder: bool) {
    if let Some(path) = subject.filter(|_| has_folder && !is_folder(subject) && !is_folder(role)) {
        print_note(format_args!(
            "{path} is a folder, so everything below it is included. For a deleted resource of \
             that name, specify KIND:{path}."
        ));
    }
}

/// For an empty result: the path may be a policy or a deleted folder, which the node does not take for a folder.
pub(super) fn suggest_folder(subject: Option<&str>) {
    if let Some(text) = subject.filter(|_| !is_folder(subject)) {
        let path = IdFilter::new(text).id().name;
        print_note(format_args!("To search everything below a folder, add a slash: {path}/"));
    }
}

/// The last results of a search that runs from old to new.
pub(super) struct Newest<T> {
    pub(super) items: VecDeque<T>,
    /// Whether older results were dropped.
    pub(super) is_truncated: bool,
    limit: usize,
}

impl<T> Newest<T> {
    /// Calls `search` for ever earlier ranges between `last` and `first` until it finds more than `limit` results, so
    /// that a long history is rarely read in full, and no part of it twice. The first range has no end.
    pub(super) async fn find(
        limit: usize,
        (first, last): (u64, u64),
        mut search: impl AsyncFnMut(RangeInclusive<u64>, &mut Self) -> Result<(), Failure>,
    ) -> Result<Self, Failure> {
        let (mut span, mut to, mut later) = (limit.max(256) as u64, u64::MAX, VecDeque::new());
        loop {
            span = span.saturating_mul(4);
            let from = last.saturating_sub(span).max(first);
            let mut found = Self { items: VecDeque::new(), is_truncated: false, limit };
            search(from..=to, &mut found).await?;
            for item in later {
                found.push(item);
            }
            if found.is_truncated || from == first {
                return Ok(found);
            }
            (to, later) = (from - 1, found.items);
        }
    }

    pub(super) fn push(&mut self, item: T) {
        self.items.push_back(item);
        if self.items.len() > self.limit {
            self.items.pop_front();
            self.is_truncated = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn search_goes_back_until_it_has_enough_results() {
        for (limit, oldest, is_truncated) in [(2, 500, true), (3, 1, false)] {
            let found = Newest::find(limit, (0, 100_000), async |range, found| {
                let matches = [1, 500, 100_001].into_iter().filter(|at| range.contains(at));
                matches.for_each(|at| found.push(at));
                Ok(())
            });
            let found = found.await.unwrap();
            assert_eq!((found.items[0], found.is_truncated), (oldest, is_truncated));
            assert_eq!((found.items.len(), found.items.back()), (limit, Some(&100_001)));
        }
    }
}
