//! Kills the leader, and kills PostgreSQL or switches it over to its standby, while clients obtain, renew and revoke
//! database credentials. Every credential must work until its lease expires, and afterward the database's users must
//! match the leases.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_api_types::leases::{Lease, LeaseList};
use conclave_domain::rules::lease::UserName;
use http::Method;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::lease_holder::{LeaseHolder, Shared, VARIABLES};
use super::report::DrillReport;
use super::steps::{DrillOptions, finish, verify, write_secret};
use crate::checker::Violation;
use crate::history::History;
use crate::node_client::Asked;
use crate::process::cluster::{ACCOUNT, Cluster, ClusterConfig};
use crate::process::command::HarnessError;
use crate::process::poll::poll_until;
use crate::process::postgres::Postgres;
use crate::process::postgres_pair::PostgresPair;
use crate::rng::Rng;

const HOLDERS: usize = 8;
const HOLDER_PAUSE_MAX_MS: u64 = 20;
/// A fault follows only after this many new leases, so it always meets a working system.
const LEASES_PER_TRIAL: u64 = 20;
/// Two sweeps, or the longest backoff and one sweep.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(130);
/// The name of each fault, whether it kills the leader, and what it does to the database.
const FAULTS: [(&str, bool, Option<DatabaseFault>); 5] = [
    ("leader killed", true, None),
    ("database switched over", false, Some(DatabaseFault::Switchover)),
    ("both killed", true, Some(DatabaseFault::Crash)),
    ("database killed", false, Some(DatabaseFault::Crash)),
    ("database switched over and leader killed", true, Some(DatabaseFault::Switchover)),
];

#[derive(Clone, Copy)]
enum DatabaseFault {
    Crash,
    /// While it lasts, the issuer's address leads to the former primary, which is now a standby.
    Switchover,
}

pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let mut database = PostgresPair::create(Ipv4Addr::LOCALHOST.into()).await?;
    let api_settings = "outbound_networks = [\"127.0.0.0/8\"]\n";
    let mut cluster =
        Cluster::create(options.adapt(ClusterConfig { api_settings, ..ClusterConfig::default() }))
            .await?;
    set_up(&cluster, &database).await?;
    let mut rng = Rng::new(options.seed);
    let holders = Holders::start(&cluster, &database, HOLDERS, HOLDER_PAUSE_MAX_MS, &rng)?;

    wait_for_leases(&holders.shared).await?;
    for (fault, kills_leader, database_fault) in
        FAULTS.into_iter().cycle().take(options.trials as usize)
    {
        cluster.log_in().await?;
        let leader = cluster.wait_leader(None).await?;
        sleep(Duration::from_millis(rng.below(500))).await;
        match database_fault {
            Some(DatabaseFault::Crash) => database.primary.crash().await?,
            Some(DatabaseFault::Switchover) => database.switch_over().await?,
            None => {}
        }
        if kills_leader {
            cluster.nodes[leader].kill().await?;
        }
        sleep(Duration::from_millis(rng.below(1500))).await;
        if kills_leader {
            cluster.nodes[leader].start()?;
        }
        match database_fault {
            Some(DatabaseFault::Crash) => database.primary.start().await?,
            Some(DatabaseFault::Switchover) => database.move_address(),
            None => {}
        }
        cluster.wait_healthy_under_load().await?;
        wait_for_leases(&holders.shared).await?;
        *report.leases.entry(fault).or_default() += 1;
        report.trials += 1;
    }
    holders.finish(&cluster, &database, report).await;
    verify(&mut cluster, &History::default(), report).await?;
    finish(cluster, options, report);
    database.stop().await
}

/// The running clients.
pub(super) struct Holders {
    shared: Arc<Shared>,
    tasks: JoinSet<LeaseHolder>,
}

impl Holders {
    pub(super) fn start(
        cluster: &Cluster,
        database: &PostgresPair,
        count: usize,
        pause_max_ms: u64,
        rng: &Rng,
    ) -> Result<Self, HarnessError> {
        let voters = cluster.voters().into_iter().map(|voter| cluster.client(voter));
        let shared = Arc::new(Shared {
            voters: voters.collect::<Result<_, _>>()?,
            identity: Arc::clone(&cluster.admin),
            primary_port: Arc::clone(&database.primary_port),
            clocks: cluster.clocks.clone(),
            pause_max_ms,
            issued: 0.into(),
            stop: false.into(),
        });
        let run =
            |number: usize| LeaseHolder::run(Arc::clone(&shared), rng.fork(&number.to_string()));
        let tasks = (0..count).map(run).collect();
        Ok(Self { shared, tasks })
    }

    /// Stops the clients, and compares the database's users with the leases.
    pub(super) async fn finish(
        self,
        cluster: &Cluster,
        database: &PostgresPair,
        report: &mut DrillReport,
    ) {
        self.shared.stop.store(true, Ordering::Relaxed);
        let holders = self.tasks.join_all().await;

        match poll_until(SETTLE_TIMEOUT, async || matching_users(cluster, &database.primary).await)
            .await
        {
            Ok(count) => {
                report.leases.insert("users that match the remaining leases", count as u64);
            }
            Err(HarnessError(detail)) => {
                report.add_violations([Violation { invariant: "users match leases", detail }]);
            }
        }
        for mut holder in holders {
            holder.check_all().await;
            report.add_violations(holder.violations);
            for (what, count) in holder.counts {
                *report.leases.entry(what).or_default() += count;
            }
        }
    }
}

pub(super) async fn set_up(cluster: &Cluster, database: &PostgresPair) -> Result<(), HarnessError> {
    let roles = "CREATE USER issuer CREATEROLE PASSWORD 'drill' IN ROLE pg_signal_backend;
        CREATE ROLE app ADMIN issuer; CREATE TABLE orders (id int); GRANT SELECT ON orders TO app";
    database.primary.superuser().await?.batch_execute(roles).await?;
    let issuer = "- !policy
  id: conjur/issuers/db
  annotations: {issuer/type: postgresql, issuer/roles: app}
  body: [!variable url, !variable username, !variable password]";
    let variables = VARIABLES.map(|(id, ttl)| {
        format!("- !variable
  id: {id}
  annotations: {{dynamic/issuer: db, dynamic/role: app, dynamic/ttl: {ttl}, dynamic/max-leases: 100000}}\n")
    });
    cluster.log_in().await?;
    for policy in [issuer.to_owned(), variables.concat()] {
        cluster
            .request_leader("the policy", || cluster.admin.policy_request(policy.clone()))
            .await?;
    }
    let url = format!("{}/postgres?sslmode=disable", database.address);
    for (name, value) in [("url", url.as_str()), ("username", "issuer"), ("password", "drill")] {
        write_secret(cluster, &format!("conjur/issuers/db/{name}"), value).await?;
    }
    Ok(())
}

async fn wait_for_leases(shared: &Shared) -> Result<(), HarnessError> {
    let target = shared.issued.load(Ordering::Relaxed) + LEASES_PER_TRIAL;
    poll_until(SETTLE_TIMEOUT, async || {
        let is_reached = shared.issued.load(Ordering::Relaxed) >= target;
        is_reached.then_some(()).ok_or_else(|| HarnessError::new("no credentials are being issued"))
    })
    .await
}

/// The number of users, once the short leases have expired and each remaining lease has exactly one user.
async fn matching_users(cluster: &Cluster, database: &Postgres) -> Result<usize, HarnessError> {
    let leases = list_leases(cluster).await?;
    let [(short, _), _] = VARIABLES;
    if let Some(lease) =
        leases.iter().find(|lease| !lease.renewable || lease.variable.ends_with(short))
    {
        return Err(HarnessError(format!("the lease {} is still {}", lease.id, lease.state)));
    }
    let expected: BTreeSet<String> = leases.into_iter().map(|lease| lease.username).collect();
    let users = database.users(UserName::PREFIX).await?;
    if users != expected {
        let (orphaned, missing) = (&users - &expected, &expected - &users);
        return Err(HarnessError(format!(
            "users without a lease: {orphaned:?}; missing users: {missing:?}"
        )));
    }
    Ok(users.len())
}

async fn list_leases(cluster: &Cluster) -> Result<Vec<Lease>, HarnessError> {
    let (mut leases, mut query) = (Vec::new(), String::new());
    loop {
        let request = || {
            cluster.admin.authorize(Asked::new(
                Method::GET,
                format!("/leases/{ACCOUNT}{query}"),
                "",
            ))
        };
        let response = cluster.request_leader("the leases", request).await?;
        let page: LeaseList =
            serde_json::from_slice(&response.body).map_err(std::io::Error::from)?;
        leases.extend(page.leases);
        let Some(next) = page.next else { return Ok(leases) };
        query = format!("?after={next}");
    }
}
