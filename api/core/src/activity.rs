//! Counts the recent requests of each client, so that an operator can see which are busiest.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use conclave_domain::types::time::Timestamp;

use crate::quota::Client;

/// Beyond this many clients in a minute, the less busy half is forgotten.
const CLIENTS_MAX: usize = 4096;

/// The requests of one client.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Counts {
    /// All of them.
    pub requests: u64,
    /// Those that got status 429 or 503.
    pub refused: u64,
}

/// The counts of this minute and the previous one.
#[derive(Debug, Default)]
pub struct Activity(Mutex<Minutes>);

#[derive(Debug, Default)]
struct Minutes {
    number: i64,
    current: HashMap<Client, Counts>,
    previous: HashMap<Client, Counts>,
}

impl Activity {
    /// Counts a request that has ended.
    pub fn add(&self, client: Client, is_refused: bool, now: Timestamp) {
        let current = &mut self.at(now).current;
        if current.len() >= CLIENTS_MAX {
            *current =
                busiest_first(std::mem::take(current)).into_iter().take(CLIENTS_MAX / 2).collect();
        }
        let counts = current.entry(client).or_default();
        counts.requests += 1;
        counts.refused += u64::from(is_refused);
    }

    /// All known clients, the busiest first.
    pub fn clients(&self, now: Timestamp) -> Vec<(Client, Counts)> {
        let minutes = self.at(now);
        let (mut all, previous) = (minutes.current.clone(), minutes.previous.clone());
        drop(minutes);
        for (client, earlier) in previous {
            let counts = all.entry(client).or_default();
            counts.requests += earlier.requests;
            counts.refused += earlier.refused;
        }
        busiest_first(all)
    }

    fn at(&self, now: Timestamp) -> MutexGuard<'_, Minutes> {
        let mut minutes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let number = now.seconds() / 60;
        match number - minutes.number {
            // Another thread may have read the clock later, and have come first.
            -1 | 0 => {}
            1 => {
                (minutes.number, minutes.previous) = (number, std::mem::take(&mut minutes.current));
            }
            _ => *minutes = Minutes { number, ..Minutes::default() },
        }
        minutes
    }
}

fn busiest_first(counts: HashMap<Client, Counts>) -> Vec<(Client, Counts)> {
    let mut all = Vec::from_iter(counts);
    all.sort_unstable_by_key(|(_, counts)| Reverse(*counts));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_client_stays_first_among_many_for_two_minutes() {
        let (activity, client) =
            (Activity::default(), |number: u32| Client::new(None, number.to_be_bytes().into()));
        for number in 1..=10_000 {
            activity.add(client(0), number % 2 == 0, Timestamp(0));
            activity.add(client(number), false, Timestamp(0));
        }
        let clients = activity.clients(Timestamp(119_000));
        assert_eq!(clients[0], (client(0), Counts { requests: 10_000, refused: 5_000 }));
        assert!(clients.len() <= CLIENTS_MAX);
        assert_eq!(activity.clients(Timestamp(120_000)), []);
    }
}
