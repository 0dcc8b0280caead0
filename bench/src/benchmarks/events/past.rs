//! How long a query about past access takes, and how long writes take meanwhile.

use std::time::Duration;

use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::session::Session;
use super::sizes::Sizes;
use crate::benchmarks::stalls::writer::Writer;
use crate::error::BenchError;
use crate::metrics::calibrate::to_millis;
use crate::report::figures::Figure;
use crate::report::{Provenance, maximum};

const VARIABLES_PER_LOAD: usize = 100;
/// Time for the audit records and flushes of the loads.
const SETTLE: Duration = Duration::from_secs(5);

pub(super) async fn access(session: &Session<'_>, sizes: Sizes) -> Result<Vec<Figure>, BenchError> {
    let Session { leader, admin, .. } = session;
    let roles = async |query: &str| {
        let path = format!("/access/{}/variable/watched{query}", leader.account());
        let body = leader.request("GET", &path, admin, b"").await?;
        Ok::<_, BenchError>(
            serde_json::from_slice::<Value>(&body).unwrap_or_default()["roles"].take(),
        )
    };
    let (query, expected) = (format!("?at={}", Provenance::now().time), roles("").await?);
    for number in 0..sizes.loads {
        leader.load_policy(admin, &policy(number)).await?;
    }
    sleep(SETTLE).await;

    let writer = Writer { endpoint: leader.endpoint().clone(), request: session.write() };
    let [mut queries, mut during, mut between] = [const { Vec::new() }; 3];
    for _ in 0..sizes.rounds {
        let timed = async {
            let began = Instant::now();
            Ok((roles(&query).await?, began.elapsed()))
        };
        let ((found, took), latencies) = writer.during(timed).await?;
        if found != expected {
            return Err(BenchError::Usage(format!(
                "expected the past roles {expected}, got {found}"
            )));
        }
        queries.push(to_millis(took));
        during.push(maximum(&latencies));
        between.push(maximum(&writer.alone(took).await?));
    }
    Ok(vec![
        Figure::worst("slowest query about past access (ms)", queries).below(1000.0),
        Figure::worst("slowest write during a query (ms)", during).below(20.0),
        Figure::worst("slowest write between queries (ms)", between),
    ])
}

/// Each load also widens the access to `watched`, so the query must take every one back.
fn policy(number: u16) -> String {
    let variables: Vec<_> = (0..VARIABLES_PER_LOAD).map(|at| format!("!variable v{at}")).collect();
    let variables = variables.join(", ");
    format!(
        "\
- !policy
  id: app{number}
  body:
  - &all [{variables}]
  - !group team
  - !permit {{role: !group team, privilege: execute, resources: *all}}
- !grant {{role: !group readers, member: !group app{number}/team}}
"
    )
}
