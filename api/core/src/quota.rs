//! Shares a number of places fairly among clients.
//!
//! A client may take idle places, but the more it has, the more it must leave free (dynamic thresholds; Choudhury and Hahne
//! 1998). Those who wait take turns, first by address and then by role, so that invented names take nothing from
//! another address.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conclave_domain::types::id::RoleId;
use tokio::sync::oneshot;

use crate::http::limits::client_network;

/// A client gets more only if it has at most this many times as much as would remain free.
const HELD_PER_FREE: usize = 7;

/// Whom a limit applies to: a role, or nobody, at one address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Client {
    /// `None` if the request is not authenticated.
    pub role: Option<RoleId>,
    /// Its IPv4 address or IPv6 network.
    pub address: IpAddr,
}

impl Client {
    /// The client to which a request from this address counts.
    pub fn new(role: Option<&RoleId>, address: IpAddr) -> Self {
        Self { role: role.cloned(), address: client_network(address) }
    }

    /// A role, wherever it is.
    pub fn of_role(role: &RoleId) -> Self {
        Self::new(Some(role), [0; 4].into())
    }
}

/// A number of places, and a queue for them.
#[derive(Debug, Clone)]
pub struct Quota(Arc<Mutex<Places>>);

/// Places in a [`Quota`], which are free again when this is dropped.
#[derive(Debug)]
pub struct Share {
    quota: Quota,
    client: Client,
    count: usize,
}

#[derive(Debug)]
struct Places {
    total: usize,
    free: usize,
    per_client: usize,
    held: HashMap<Client, usize>,
    /// The lines of each address, in the order of their turns. Nothing in it is empty.
    queue: VecDeque<VecDeque<Line>>,
    queue_room: usize,
}

/// The waiting requests of one client, oldest first, each with the number of places that it needs.
#[derive(Debug)]
struct Line {
    client: Client,
    requests: VecDeque<(usize, oneshot::Sender<Share>)>,
}

impl Quota {
    /// Up to `queue_room` requests can wait for the places.
    pub(crate) fn new(total: usize, queue_room: usize) -> Self {
        let (held, queue) = (HashMap::new(), VecDeque::new());
        Self(Arc::new(Mutex::new(Places {
            total,
            free: total,
            per_client: total,
            held,
            queue,
            queue_room,
        })))
    }

    /// Limits each client even while places are idle, for work that keeps them for long.
    pub(crate) fn with_client_limit(self, per_client: usize) -> Self {
        self.lock().per_client = per_client;
        self
    }

    /// Waits for one place; `None` if the queue is full, and this client has the most requests in it.
    pub async fn acquire(&self, client: Client) -> Option<Share> {
        self.acquire_many(client, 1).await
    }

    /// As [`Self::acquire`]. `count` must not exceed the number of places.
    pub(crate) async fn acquire_many(&self, client: Client, count: usize) -> Option<Share> {
        let client = match self.try_acquire(client, count) {
            Ok(share) => return Some(share),
            Err(client) => client,
        };
        let (sender, share) = oneshot::channel();
        {
            let mut places = self.lock();
            places.line_of(client).requests.push_back((count, sender));
            match places.queue_room.checked_sub(1) {
                Some(room) => places.queue_room = room,
                None => places.shed(),
            }
            self.serve(places);
        }
        share.await.ok()
    }

    /// Takes places without waiting, and without overtaking anybody.
    pub(crate) fn try_acquire(&self, client: Client, count: usize) -> Result<Share, Client> {
        let mut places = self.lock();
        if places.queue.is_empty() && places.take(&client, count) {
            Ok(Share { quota: self.clone(), client, count })
        } else {
            Err(client)
        }
    }

    /// The number of places that are taken.
    pub(crate) fn used(&self) -> usize {
        let places = self.lock();
        places.total - places.free
    }

    fn serve(&self, mut places: MutexGuard<'_, Places>) {
        let served: Vec<_> = std::iter::from_fn(|| places.next_turn()).collect();
        // A share that cannot be delivered takes the lock.
        drop(places);
        for (client, count, sender) in served {
            drop(sender.send(Share { quota: self.clone(), client, count }));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Places> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut places = self.quota.lock();
        places.free += self.count;
        let client = Client { role: self.client.role.take(), address: self.client.address };
        if let Entry::Occupied(mut held) = places.held.entry(client) {
            *held.get_mut() -= self.count;
            if *held.get() == 0 {
                held.remove();
            }
        }
        self.quota.serve(places);
    }
}

impl Places {
    fn take(&mut self, client: &Client, count: usize) -> bool {
        let Some(left) = self.free.checked_sub(count).filter(|_| count <= self.per_client) else {
            return false;
        };
        let held = self.held.entry(client.clone()).or_default();
        let is_fair = *held <= HELD_PER_FREE * left && *held + count <= self.per_client;
        if is_fair {
            (*held, self.free) = (*held + count, left);
        }
        is_fair
    }

    fn line_of(&mut self, client: Client) -> &mut Line {
        let known = self.queue.iter().position(|lines| lines[0].client.address == client.address);
        let at = known.unwrap_or(self.queue.len());
        self.queue.extend(known.is_none().then(VecDeque::new));
        let lines = &mut self.queue[at];
        let known = lines.iter().position(|line| line.client == client);
        let at = known.unwrap_or(lines.len());
        lines.extend(known.is_none().then(|| Line { client, requests: VecDeque::new() }));
        &mut lines[at]
    }

    /// Serves the first line that may be served, and moves it to the back.
    fn next_turn(&mut self) -> Option<(Client, usize, oneshot::Sender<Share>)> {
        let (mut address, mut role) = (0, 0);
        loop {
            let Some(Line { client, requests }) = self.queue.get(address)?.get(role) else {
                (address, role) = (address + 1, 0);
                continue;
            };
            let (client, count, has_left) =
                (client.clone(), requests[0].0, requests[0].1.is_closed());
            if has_left || self.take(&client, count) {
                let mut lines = self.queue.remove(address)?;
                let mut line = lines.remove(role)?;
                let (_, sender) = line.requests.pop_front()?;
                lines.extend((!line.requests.is_empty()).then_some(line));
                self.queue.extend((!lines.is_empty()).then_some(lines));
                self.queue_room += 1;
                if !has_left {
                    return Some((client, count, sender));
                }
                role = 0;
            } else if self.held.contains_key(&client) {
                role += 1;
            } else {
                // Smaller requests could overtake this one forever.
                return None;
            }
        }
    }

    /// Refuses the newest request of the busiest role at the busiest address.
    fn shed(&mut self) {
        let length = |line: &Line| line.requests.len();
        if let Some(lines) =
            self.queue.iter_mut().max_by_key(|lines| lines.iter().map(length).sum::<usize>())
        {
            if let Some(line) = lines.iter_mut().max_by_key(|line| length(line)) {
                line.requests.pop_back();
            }
            lines.retain(|line| length(line) > 0);
        }
        self.queue.retain(|lines| !lines.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use futures::future::BoxFuture;

    use super::*;

    fn client(name: &str, address: u8) -> Client {
        Client::new(Some(&format!("a:user:{name}").parse().unwrap()), [address; 4].into())
    }

    fn waiting(quota: &Quota, client: Client, count: usize) -> BoxFuture<'_, Option<Share>> {
        let mut request = quota.acquire_many(client, count).boxed();
        assert!((&mut request).now_or_never().is_none());
        request
    }

    fn take_all(quota: &Quota, client: &Client) -> Vec<Share> {
        std::iter::from_fn(|| quota.try_acquire(client.clone(), 1).ok()).collect()
    }

    #[test]
    fn client_uses_idle_places_but_leaves_some() {
        let quota = Quota::new(64, 0);
        let shares = ["a", "b", "c", "d"].map(|name| take_all(&quota, &client(name, 1)));
        assert_eq!(shares.each_ref().map(Vec::len), [56, 7, 1, 0]);
        drop(shares);
        assert_eq!((quota.used(), quota.lock().held.len()), (0, 0));
        assert_eq!(take_all(&quota.with_client_limit(3), &client("a", 1)).len(), 3);
    }

    #[test]
    fn flood_delays_another_client_by_one_turn_and_bears_the_refusals() {
        // One role beside another at its address, and many names at another address.
        for (names, address) in [(["a"; 4], 1), (["a", "b", "c", "d"], 2)] {
            let quota = Quota::new(1, 4);
            let running = quota.try_acquire(client("a", address), 1);
            let [first, _second, _third, last] =
                names.map(|name| waiting(&quota, client(name, address), 1));
            let other = waiting(&quota, client("other", 1), 1);
            assert!(last.now_or_never().unwrap().is_none());
            drop(running);
            assert!(first.now_or_never().unwrap().is_some());
            assert!(other.now_or_never().unwrap().is_some());
        }
    }

    #[test]
    fn small_request_passes_a_flood_but_not_the_first_large_request_of_a_client() {
        let quota = Quota::new(10, 10);
        let running = quota.try_acquire(client("a", 1), 5);
        let _more = waiting(&quota, client("a", 1), 5);
        assert!(quota.acquire(client("b", 1)).now_or_never().unwrap().is_some());
        let large = waiting(&quota, client("c", 1), 6);
        let small = waiting(&quota, client("b", 1), 1);
        drop((large, running));
        assert!(small.now_or_never().unwrap().is_some());
        assert_eq!(quota.lock().queue_room, 10);
    }
}
