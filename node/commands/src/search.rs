//! What the commands that search audit records and history share: their filters, and finding the newest results.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use clap::Args;
use conclave_api_types::time::milliseconds;
use conclave_client::args::times::past_time;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::id::ResourceKind;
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

/// Refuses an ID that is empty or has an unknown kind, which would match nothing. `secret` means `variable`, and a
/// trailing slash marks a folder.
pub(super) fn parse_id(text: &str) -> Result<String, String> {
    if let Some(path) =
        text.strip_suffix('/').filter(|path| !path.is_empty() && !path.contains(':'))
    {
        return Ok(format!("folder:{path}"));
    }
    let mut parts: Vec<&str> = text.splitn(3, ':').collect();
    let has_kind = parts.iter().take(2).any(|part| part.parse::<ResourceKind>().is_ok());
    // An account can be named `secret` too.
    let is_full = matches!(parts[..], [_, kind, _] if kind.parse::<ResourceKind>().is_ok());
    let alias = match parts[..] {
        ["secret", _, ..] if !is_full => Some(0),
        [_, "secret", _] if !has_kind => Some(1),
        _ => None,
    };
    if let Some(kind) = alias.and_then(|at| parts.get_mut(at)) {
        *kind = "variable";
        return parse_id(&parts.join(":"));
    }
    // Host logins, serial numbers, IPv6 addresses and URLs can contain colons too.
    let is_other = text.starts_with("host/")
        || text.contains("://")
        || text.chars().all(|c| c == ':' || c.is_ascii_hexdigit());
    if text.trim().is_empty() || text.ends_with(':') || text.contains(':') && !has_kind && !is_other
    {
        return Err(
            "expected ID, KIND:ID or ACCOUNT:KIND:ID, with a kind such as variable, user, \
                    host, group or policy"
                .to_owned(),
        );
    }
    Ok(text.to_owned())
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
