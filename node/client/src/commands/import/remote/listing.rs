//! Reads a list that is paged by offset, without missing an item when others are deleted meanwhile.

use std::collections::BTreeMap;

use conclave_common::exit::{Exit, Failure};

const PAGE_SIZE_MAX: usize = 500;
/// Consecutive pages share one item.
const PAGE_SIZE_MIN: usize = 2;

/// `read_page` takes an offset and a limit, and returns items with their keys.
pub(super) async fn read_all<K: Ord, T>(
    mut read_page: impl AsyncFnMut(usize, usize) -> Result<Vec<(K, T)>, Failure>,
) -> Result<BTreeMap<K, T>, Failure> {
    let mut items = BTreeMap::new();
    let (mut offset, mut limit) = (0, PAGE_SIZE_MAX);
    loop {
        let page = match read_page(offset, limit).await {
            Err(failure) if failure.exit == Exit::Refused && limit > PAGE_SIZE_MIN => {
                limit = limit.div_ceil(2);
                continue;
            }
            page => page?,
        };
        // Unless a page starts with a known item, deletions may have moved unread items in front of it.
        if offset > 0 && !page.first().is_some_and(|(key, _)| items.contains_key(key)) {
            offset = offset.saturating_sub(limit / 2);
            continue;
        }
        let advance = page.len().saturating_sub(1);
        items.extend(page);
        if advance == 0 {
            return Ok(items);
        }
        offset += advance;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lists the numbers below 100. The first `deleted` of them disappear after the second page.
    async fn list(limit_max: usize, deleted: usize) -> Result<BTreeMap<usize, usize>, Failure> {
        let mut pages = 0;
        read_all(async |offset, limit| {
            if limit > limit_max {
                return Err(Failure::new(Exit::Refused, "limit"));
            }
            pages += 1;
            let first = if pages > 2 { deleted } else { 0 };
            Ok((first..100).skip(offset).take(limit).map(|key| (key, key)).collect())
        })
        .await
    }

    #[tokio::test]
    async fn no_remaining_item_is_missed_at_any_limit() {
        for limit_max in [2, 3, 10, 40, 499, 1000] {
            for deleted in 0..=100 {
                let items = list(limit_max, deleted).await.unwrap();
                assert!(
                    (deleted..100).all(|key| items.contains_key(&key)),
                    "{limit_max} {deleted}"
                );
            }
        }
    }

    #[tokio::test]
    async fn refusal_of_every_limit_is_an_error() {
        assert_eq!(list(1, 0).await.unwrap_err().exit, Exit::Refused);
    }
}
