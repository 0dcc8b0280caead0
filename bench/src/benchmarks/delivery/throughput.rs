//! Compares the peak throughput of one Conclave node with that of one OpenBao node.

use std::path::Path;
use std::time::Duration;

use super::sizes::Sizes;
use crate::compare::{self, RoundResult, Timing};
use crate::error::BenchError;
use crate::load::OPEN_LOOP_SHARE;
use crate::report::figures::Figure;
use crate::servers::{BenchConfig, PasswordHash, Peer, ServerSpec, Workload};
use crate::util::scratch::ScratchDir;

pub(super) struct Comparison {
    workload: Workload,
    ratio: &'static str,
    ratio_target: f64,
    /// The names of the figures of Conclave and of OpenBao.
    rates: [&'static str; 2],
    latencies: [&'static str; 2],
}

pub(super) const KV: Comparison = Comparison {
    workload: Workload::Kv,
    ratio: "KV reads, ratio to OpenBao",
    ratio_target: 10.0,
    rates: ["KV reads, Conclave (1/s)", "KV reads, OpenBao (1/s)"],
    latencies: ["KV reads, Conclave, p99 (ms)", "KV reads, OpenBao, p99 (ms)"],
};

pub(super) const CREDENTIALS: Comparison = Comparison {
    workload: Workload::Credentials,
    ratio: "credentials, ratio to OpenBao",
    ratio_target: 1.0,
    rates: ["credentials, Conclave (1/s)", "credentials, OpenBao (1/s)"],
    latencies: ["credentials, Conclave, p99 (ms)", "credentials, OpenBao, p99 (ms)"],
};

impl Comparison {
    pub(super) async fn measure(
        &self,
        sizes: Sizes,
        server: Option<&Path>,
        scratch: &ScratchDir,
        say: &impl Fn(&str),
    ) -> Result<Vec<Figure>, BenchError> {
        let servers =
            [ServerSpec::Conclave(server.map(Path::to_owned)), ServerSpec::Peer(Peer::Openbao)];
        let setting = BenchConfig {
            workload: self.workload,
            clients: sizes.clients.into(),
            value_bytes: 256,
            hosts: 1,
            hash: PasswordHash::Ssha,
        };
        let timing = Timing {
            warm_up: Duration::from_secs(1),
            measured: Duration::from_secs(sizes.seconds.into()),
            rounds: sizes.rounds.into(),
            // A request for credentials can wait for longer than the warm-up of a turn.
            is_interleaved: self.workload == Workload::Kv,
            open_loop_share: OPEN_LOOP_SHARE,
            threads: 1,
        };
        let results = compare::run(&servers, setting, timing, scratch, say).await?;
        let median = |name, value: fn(&[RoundResult]) -> f64| {
            Figure::median(name, results.chunks(servers.len()).map(value).collect())
        };
        Ok(vec![
            median(self.ratio, |round| round[0].closed.ops_per_s / round[1].closed.ops_per_s)
                .at_least(self.ratio_target),
            median(self.rates[0], |round| round[0].closed.ops_per_s),
            median(self.rates[1], |round| round[1].closed.ops_per_s),
            median(self.latencies[0], |round| round[0].open.p99_ms),
            median(self.latencies[1], |round| round[1].open.p99_ms),
        ])
    }
}
