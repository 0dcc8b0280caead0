//! Combines all rounds into one report: medians, ratios of neighbouring rounds, and what limited each server.

pub mod figures;

use std::fmt::Write;

use serde::Serialize;

use crate::compare::RoundResult;
use crate::compare::measure::Measurement;
use crate::metrics::calibrate::Calibration;
use crate::metrics::usage;
use crate::servers::{Workload, process};

/// Where, when and with what a run was made.
#[derive(Clone, Debug, Serialize)]
pub struct Provenance {
    /// Commit of the source tree, with `-dirty` when it had changes other than new reports.
    pub commit: String,
    /// UTC.
    pub time: String,
    /// Processors shared by servers and generator.
    pub cores: usize,
    /// The processor's name.
    pub processor: String,
    /// The kernel's release.
    pub kernel: String,
}

impl Provenance {
    /// Looks at the machine and the source tree.
    pub fn now() -> Self {
        let source = env!("CARGO_MANIFEST_DIR");
        let git = |arguments: &[&str]| {
            let mut all = vec!["-C", source];
            all.extend_from_slice(arguments);
            process::command_output("git", &all)
        };
        let mut commit =
            git(&["rev-parse", "--short=12", "HEAD"]).unwrap_or_else(|| "unknown".to_owned());
        if git(&["status", "--porcelain", "--", ":/", ":!results"])
            .is_some_and(|changes| !changes.is_empty())
        {
            commit.push_str("-dirty");
        }
        let processor = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let processor = processor.lines().find_map(|line| line.strip_prefix("model name"));
        let processor = processor.and_then(|rest| rest.split_once(": ")).map_or("", |pair| pair.1);
        Self {
            commit,
            time: process::command_output("date", &["-u", "+%Y-%m-%dT%H:%M:%SZ"])
                .unwrap_or_default(),
            cores: usage::cores(),
            processor: processor.to_owned(),
            kernel: process::command_output("uname", &["-r"]).unwrap_or_default(),
        }
    }
}

/// The peer's side of a report.
#[derive(Clone, Debug, Serialize)]
pub struct PeerResult {
    /// Its name.
    pub name: &'static str,
    /// Its version.
    pub version: String,
    /// How it was set up.
    pub setup: &'static str,
    /// The median of its closed loops.
    pub ops_per_s: f64,
    /// The rate that it reached in the open loop, in which both servers are offered the same rate.
    pub open_ops_per_s: f64,
    /// Open loop, median.
    pub p50_ms: f64,
    /// The same, 99th percentile.
    pub p99_ms: f64,
    /// Processor time of its servers per operation at the peak.
    pub cpu_us_per_op: f64,
    /// Its fsyncs per operation at the peak, if it counts them.
    pub fsyncs_per_op: Option<f64>,
    /// Bytes that it sent to the storage layer per operation at the peak.
    pub written_bytes_per_op: f64,
    /// What limited it.
    pub limited_by: String,
}

/// What the machine could do during the run, and what limited the server.
#[derive(Clone, Debug, Serialize)]
pub struct MachineLimits {
    /// RSA-2048 signatures per second, one processor.
    pub rsa_sign_per_s: f64,
    /// The same, all processors.
    pub rsa_sign_per_s_all_cores: f64,
    /// `fdatasync`, median.
    pub fdatasync_p50_ms: f64,
    /// `fdatasync`, 99th percentile.
    pub fdatasync_p99_ms: f64,
    /// What limited the server, as text.
    pub limited_by: String,
    /// Whether other processes used so much of the machine that the numbers are not valid.
    pub disturbed: bool,
    /// Whether a host may have logged in twice in one second, in which case Conclave reuses its token.
    pub too_few_hosts: bool,
}

/// One run of `conclave-bench`.
#[derive(Clone, Debug, Serialize)]
pub struct BenchReport {
    /// The workload.
    pub workload: Workload,
    /// The measured server (Conclave, unless `--peer-alone`).
    pub subject: &'static str,
    /// Its version.
    pub version: String,
    /// Median of the closed loops: the peak.
    pub ops_per_s: f64,
    /// Open loop, from the intended start: median over rounds of the median.
    pub p50_ms: f64,
    /// The same of the 99th percentile.
    pub p99_ms: f64,
    /// The open loop's rate.
    pub open_ops_per_s: f64,
    /// Processor time of all servers per operation at the peak, in microseconds.
    pub cpu_us_per_op: f64,
    /// The generator's.
    pub generator_cpu_us_per_op: f64,
    /// Fsyncs of all servers per operation at the peak.
    pub fsyncs_per_op: Option<f64>,
    /// Bytes that all servers sent to the storage layer per operation at the peak.
    pub written_bytes_per_op: f64,
    /// Share of the signing rate of all processors that the logins reached (`authn` only).
    pub share_of_rsa_all_cores: Option<f64>,
    /// That share in each round, of the rate measured in the same round. The previous field is their median.
    pub shares_of_rsa_all_cores: Vec<f64>,
    /// Share of the signing rate that the processors could reach had they no generator to feed (`authn` only).
    pub share_of_rsa_without_generator: Option<f64>,
    /// The peer, if there was one.
    pub peer: Option<PeerResult>,
    /// Median of the ratios of neighbouring turns, subject to peer.
    pub ratio: Option<f64>,
    /// Each of these ratios.
    pub ratios: Vec<f64>,
    /// Median of the ratios of the open loops' 99th percentiles, subject to peer. Lower is better.
    pub p99_ratio: Option<f64>,
    /// Each of these ratios.
    pub p99_ratios: Vec<f64>,
    /// Ceilings.
    pub limits: MachineLimits,
    /// Connections.
    pub clients: usize,
    /// Bytes of a value.
    pub value_bytes: usize,
    /// Seconds of each measurement.
    pub seconds: u64,
    /// Whether the closed loops took turns every second.
    pub interleaved: bool,
    /// Where and when.
    pub provenance: Provenance,
    /// Everything that was measured, in order.
    pub turns: Vec<RoundResult>,
}

/// The settings of a run that a report shows.
#[derive(Clone, Copy, Debug)]
pub struct RunSettings {
    /// The workload.
    pub workload: Workload,
    /// Connections.
    pub clients: usize,
    /// Hosts that log in.
    pub hosts: usize,
    /// Bytes of a value.
    pub value_bytes: usize,
    /// Seconds of each measurement.
    pub seconds: u64,
    /// Whether the closed loops took turns every second.
    pub is_interleaved: bool,
}

pub(crate) fn maximum(values: &[f64]) -> f64 {
    values.iter().copied().fold(0.0, f64::max)
}

/// The median; of an even number the mean of the middle two. Zero of none.
pub fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    match (values.len(), values.len() / 2) {
        (0, _) => 0.0,
        (length, middle) if length % 2 == 1 => values[middle],
        (_, middle) => f64::midpoint(values[middle - 1], values[middle]),
    }
}

impl BenchReport {
    /// Builds the report; none without any result. The first result names the subject, any other server is the peer.
    pub fn from_rounds(
        line: RunSettings,
        turns: Vec<RoundResult>,
        provenance: Provenance,
    ) -> Option<Self> {
        let first = turns.first()?.clone();
        let (own, others): (Vec<&RoundResult>, Vec<&RoundResult>) =
            turns.iter().partition(|turn| turn.name == first.name);
        let ratios_of = |value: fn(&RoundResult) -> f64| -> Vec<f64> {
            own.iter().zip(&others).map(|(ours, theirs)| value(ours) / value(theirs)).collect()
        };
        let ratios = ratios_of(|turn| turn.closed.ops_per_s);
        let p99_ratios = ratios_of(|turn| turn.open.p99_ms);
        let peer = others.first().map(|peer| PeerResult {
            name: peer.name,
            version: peer.version.clone(),
            setup: peer.setup,
            ops_per_s: median_closed(&others, |m| m.ops_per_s),
            open_ops_per_s: median_open(&others, |m| m.ops_per_s),
            p50_ms: median_open(&others, |m| m.p50_ms),
            p99_ms: median_open(&others, |m| m.p99_ms),
            cpu_us_per_op: median_closed(&others, |m| m.cpu_us_per_op),
            fsyncs_per_op: median_fsyncs(&others),
            written_bytes_per_op: median_closed(&others, |m| m.written_bytes_per_op),
            limited_by: limited_by(line.workload, &others),
        });
        let ops_per_s = median_closed(&own, |m| m.ops_per_s);
        let rsa_all = median_calibration(&turns, |c| c.rsa_sign_per_s_all_cores);
        let generator_share = median_closed(&own, |m| m.generator_share);
        // OpenBao signs no tokens: the comparison is of Conclave only.
        let is_authn = line.workload == Workload::Authn && first.name == "conclave";
        let rsa_shares: Vec<f64> = own
            .iter()
            .filter(|_| is_authn)
            .map(|turn| turn.closed.ops_per_s / turn.calibration.rsa_sign_per_s_all_cores)
            .collect();
        let rsa_share = median_if_any(&rsa_shares);
        let signs_tokens = first.name == "conclave"
            && matches!(
                line.workload,
                Workload::Authn | Workload::Fleet | Workload::Jwt | Workload::Ldap
            );
        Some(Self {
            workload: line.workload,
            subject: first.name,
            version: first.version.clone(),
            ops_per_s,
            p50_ms: median_open(&own, |m| m.p50_ms),
            p99_ms: median_open(&own, |m| m.p99_ms),
            open_ops_per_s: median_open(&own, |m| m.ops_per_s),
            cpu_us_per_op: median_closed(&own, |m| m.cpu_us_per_op),
            generator_cpu_us_per_op: median_closed(&own, |m| m.generator_cpu_us_per_op),
            fsyncs_per_op: median_fsyncs(&own),
            written_bytes_per_op: median_closed(&own, |m| m.written_bytes_per_op),
            share_of_rsa_all_cores: rsa_share,
            shares_of_rsa_all_cores: rsa_shares,
            share_of_rsa_without_generator: rsa_share.map(|share| share / (1.0 - generator_share)),
            ratio: median_if_any(&ratios),
            ratios,
            p99_ratio: median_if_any(&p99_ratios),
            p99_ratios,
            limits: MachineLimits {
                rsa_sign_per_s: median_calibration(&turns, |c| c.rsa_sign_per_s),
                rsa_sign_per_s_all_cores: rsa_all,
                fdatasync_p50_ms: median_calibration(&turns, |c| c.fdatasync_p50_ms),
                fdatasync_p99_ms: median_calibration(&turns, |c| c.fdatasync_p99_ms),
                limited_by: limited_by(line.workload, &own),
                disturbed: turns
                    .iter()
                    .any(|turn| other_processes_share(&turn.closed) > MAX_OTHER_PROCESSES_SHARE),
                too_few_hosts: signs_tokens
                    && own
                        .iter()
                        .any(|turn| turn.closed.ops_per_s * HOSTS_MARGIN > line.hosts as f64),
            },
            peer,
            clients: line.clients,
            value_bytes: line.value_bytes,
            seconds: line.seconds,
            interleaved: line.is_interleaved,
            provenance,
            turns,
        })
    }

    /// The report as text.
    pub fn text(&self) -> String {
        let mut out = String::new();
        // Writing to a string cannot fail.
        let _ = self.write_text(&mut out);
        out
    }

    fn write_text(&self, out: &mut String) -> std::fmt::Result {
        let place = &self.provenance;
        writeln!(
            out,
            "{} · {} clients · {} B values · {} s each · commit {} · {}",
            self.workload, self.clients, self.value_bytes, self.seconds, place.commit, place.time
        )?;
        writeln!(
            out,
            "machine: {} cores shared by servers and generator ({}, Linux {})",
            place.cores, place.processor, place.kernel
        )?;
        writeln!(
            out,
            "calibration: fdatasync p50 {:.3} ms, p99 {:.3} ms; RSA-2048 {:.0} signs/s on one core, {:.0} on all",
            self.limits.fdatasync_p50_ms,
            self.limits.fdatasync_p99_ms,
            self.limits.rsa_sign_per_s,
            self.limits.rsa_sign_per_s_all_cores
        )?;
        if self.limits.disturbed {
            writeln!(out, "DISTURBED: other processes used over 10 % of the machine; run again")?;
        }
        if self.limits.too_few_hosts {
            writeln!(out, "TOO FEW HOSTS: tokens may have been reused; raise --hosts")?;
        }
        writeln!(out)?;
        writeln!(
            out,
            "{:<10} {:<6} {:>9} {:>8} {:>8} {:>8} {:>9} {:>9} {:>9} {:>9} {:>6} {:>6}",
            "",
            "loop",
            "ops/s",
            "p50 ms",
            "p99 ms",
            "max ms",
            "CPU us/op",
            "gen us/op",
            "fsync/op",
            "bytes/op",
            "idle",
            "stolen"
        )?;
        for turn in &self.turns {
            for (name, measured) in [("closed", &turn.closed), ("open", &turn.open)] {
                writeln!(
                    out,
                    "{:<10} {:<6} {:>9.0} {:>8.3} {:>8.3} {:>8.1} {:>9.1} {:>9.1} {:>9} {:>9.0} {:>5.0}% {:>5.0}%",
                    turn.name,
                    name,
                    measured.ops_per_s,
                    measured.p50_ms,
                    measured.p99_ms,
                    measured.max_ms,
                    measured.cpu_us_per_op,
                    measured.generator_cpu_us_per_op,
                    measured.fsyncs_per_op.map_or("-".to_owned(), |count| format!("{count:.3}")),
                    measured.written_bytes_per_op,
                    measured.machine.idle * 100.0,
                    measured.machine.stolen * 100.0
                )?;
            }
        }
        writeln!(out)?;
        writeln!(
            out,
            "{} {}: {:.0}/s at the peak; at {:.0}/s p50 {:.2} ms, p99 {:.2} ms. Limited by {}",
            self.subject,
            self.version,
            self.ops_per_s,
            self.open_ops_per_s,
            self.p50_ms,
            self.p99_ms,
            self.limits.limited_by
        )?;
        if let Some(share) = self.share_of_rsa_all_cores {
            writeln!(
                out,
                "logins reach {:.0} % of the RSA signing rate of all cores (per round: {}), {:.0} % without the generator's share",
                share * 100.0,
                list(&self.shares_of_rsa_all_cores),
                self.share_of_rsa_without_generator.unwrap_or_default() * 100.0
            )?;
        }
        if let Some(peer) = &self.peer {
            writeln!(
                out,
                "{} {} ({}): {:.0}/s. Limited by {}",
                peer.name, peer.version, peer.setup, peer.ops_per_s, peer.limited_by
            )?;
            writeln!(
                out,
                "ratio {:.2} (per round: {})",
                self.ratio.unwrap_or_default(),
                list(&self.ratios)
            )?;
            writeln!(
                out,
                "p99 at {:.0}/s: {:.2} ms, {} {:.2} ms; ratio {:.2} (per round: {})",
                self.open_ops_per_s,
                self.p99_ms,
                peer.name,
                peer.p99_ms,
                self.p99_ratio.unwrap_or_default(),
                list(&self.p99_ratios)
            )?;
        }
        Ok(())
    }
}

fn list(ratios: &[f64]) -> String {
    ratios.iter().map(|ratio| format!("{ratio:.2}")).collect::<Vec<_>>().join(", ")
}

fn median_if_any(values: &[f64]) -> Option<f64> {
    (!values.is_empty()).then(|| median(values.iter().copied()))
}

fn median_closed(turns: &[&RoundResult], of: impl Fn(&Measurement) -> f64) -> f64 {
    median(turns.iter().map(|turn| of(&turn.closed)))
}

fn median_open(turns: &[&RoundResult], of: impl Fn(&Measurement) -> f64) -> f64 {
    median(turns.iter().map(|turn| of(&turn.open)))
}

fn median_fsyncs(turns: &[&RoundResult]) -> Option<f64> {
    let counts: Vec<f64> = turns.iter().filter_map(|turn| turn.closed.fsyncs_per_op).collect();
    median_if_any(&counts)
}

fn median_calibration(turns: &[RoundResult], of: impl Fn(&Calibration) -> f64) -> f64 {
    median(turns.iter().map(|turn| of(&turn.calibration)))
}

/// Share of processor time used by neither servers nor generator, including interrupts.
fn other_processes_share(measured: &Measurement) -> f64 {
    (measured.machine.busy + measured.machine.stolen
        - measured.servers_share
        - measured.generator_share)
        .max(0.0)
}

/// Above this share of other processes a report is marked as disturbed.
const MAX_OTHER_PROCESSES_SHARE: f64 = 0.10;
/// Hosts needed for each login per second. It exceeds 1 because some clients are faster than the average.
const HOSTS_MARGIN: f64 = 1.5;

/// What limited the server during the closed loops.
fn limited_by(workload: Workload, turns: &[&RoundResult]) -> String {
    let servers = median_closed(turns, |m| m.servers_share);
    let generator = median_closed(turns, |m| m.generator_share);
    let idle = median_closed(turns, |m| m.machine.idle);
    let others = median_closed(turns, other_processes_share);
    let asked: Vec<f64> = turns
        .iter()
        .filter_map(|turn| {
            let share = turn.closed.asked_cpu_us_per_op? / turn.closed.cpu_us_per_op;
            Some(turn.closed.servers_share * share)
        })
        .collect();
    let asked = if asked.is_empty() {
        String::new()
    } else {
        format!(" of which {:.0} % are its backends", median(asked) * 100.0)
    };
    let shares = format!(
        "servers {:.0} %{asked}, generator {:.0} %, idle {:.0} %, kernel and others {:.0} % of the cores",
        servers * 100.0,
        generator * 100.0,
        idle * 100.0,
        others * 100.0
    );
    if idle < 0.10 {
        return format!("the processors ({shares})");
    }
    if workload == Workload::Write {
        return format!("disk and quorum latency ({shares})");
    }
    format!("latency, not the processors ({shares})")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::usage::MachineShares;

    fn measurement(ops_per_s: f64) -> Measurement {
        Measurement {
            ops_per_s,
            p50_ms: 1.0,
            p99_ms: 2.0,
            p999_ms: 3.0,
            max_ms: 4.0,
            failed: 0,
            cpu_us_per_op: 50.0,
            asked_cpu_us_per_op: None,
            generator_cpu_us_per_op: 5.0,
            servers_share: 0.8,
            generator_share: 0.1,
            machine: MachineShares { busy: 0.95, idle: 0.05, stolen: 0.0 },
            fsyncs_per_op: Some(0.1),
            written_bytes_per_op: 900.0,
        }
    }

    fn turn(name: &'static str, ops_per_s: f64) -> RoundResult {
        RoundResult {
            name,
            version: "1".to_owned(),
            setup: "",
            calibration: Calibration {
                rsa_sign_per_s: 2000.0,
                rsa_sign_per_s_all_cores: 3900.0,
                fdatasync_p50_ms: 0.1,
                fdatasync_p99_ms: 0.2,
            },
            closed: measurement(ops_per_s),
            open: measurement(ops_per_s * 0.7),
        }
    }

    const SETTINGS: RunSettings = RunSettings {
        workload: Workload::Write,
        clients: 64,
        hosts: 4096,
        value_bytes: 256,
        seconds: 5,
        is_interleaved: false,
    };

    fn report(turns: Vec<RoundResult>) -> BenchReport {
        BenchReport::from_rounds(SETTINGS, turns, Provenance::now()).unwrap()
    }

    #[test]
    fn ratio_is_the_median_over_neighbouring_rounds() {
        let report = report(vec![
            turn("conclave", 300.0),
            turn("etcd", 100.0),
            turn("conclave", 200.0),
            turn("etcd", 200.0),
        ]);
        assert_eq!(report.ratios, [3.0, 1.0]);
        assert_eq!(report.ratio, Some(2.0));
        assert!((report.ops_per_s - 250.0).abs() < 1e-9);
        assert!(report.text().contains("ratio 2.00"), "{}", report.text());
        assert!(report.limits.limited_by.starts_with("the processors"));
    }

    #[test]
    fn p99_ratio_compares_the_open_loops() {
        let mut peer = turn("etcd", 100.0);
        peer.open.p99_ms = 8.0;
        assert_eq!(report(vec![turn("conclave", 300.0), peer]).p99_ratio, Some(0.25));
    }

    #[test]
    fn logins_are_compared_with_the_rsa_rate_of_their_round_and_the_number_of_hosts() {
        let turns = [(1000.0, 4000.0), (2000.0, 2000.0), (6000.0, 8000.0)].map(|(logins, rsa)| {
            let mut turn = turn("conclave", logins);
            turn.calibration.rsa_sign_per_s_all_cores = rsa;
            turn
        });
        let [few, many] = [4096, 16_384].map(|hosts| {
            let settings = RunSettings { workload: Workload::Authn, hosts, ..SETTINGS };
            BenchReport::from_rounds(settings, turns.to_vec(), Provenance::now()).unwrap()
        });
        assert_eq!(many.share_of_rsa_all_cores, Some(0.75));
        assert!(few.limits.too_few_hosts && !many.limits.too_few_hosts);
    }

    #[test]
    fn json_report_has_the_documented_fields() {
        let value =
            serde_json::to_value(report(vec![turn("conclave", 300.0), turn("etcd", 100.0)]))
                .unwrap();
        for pointer in [
            "/ops_per_s",
            "/p50_ms",
            "/p99_ms",
            "/cpu_us_per_op",
            "/ratio",
            "/peer/ops_per_s",
            "/limits/rsa_sign_per_s",
            "/limits/fdatasync_p50_ms",
        ] {
            assert!(value.pointer(pointer).is_some_and(serde_json::Value::is_number), "{pointer}");
        }
        for pointer in ["/workload", "/peer/name", "/peer/version", "/provenance/commit"] {
            assert!(value.pointer(pointer).is_some_and(serde_json::Value::is_string), "{pointer}");
        }
    }

    #[test]
    fn report_without_a_peer_has_no_ratio() {
        let report = report(vec![turn("conclave", 300.0)]);
        assert_eq!((report.ratio, report.peer.is_none()), (None, true));
        assert!(BenchReport::from_rounds(SETTINGS, Vec::new(), Provenance::now()).is_none());
    }

    #[test]
    fn cpu_share_of_backend_servers_is_reported_separately() {
        let mut asking = turn("conclave", 300.0);
        asking.closed.asked_cpu_us_per_op = Some(20.0);
        let words = report(vec![asking, turn("slapd", 900.0)]).limits.limited_by;
        assert!(words.contains("servers 80 % of which 32 % are its backends,"), "{words}");
    }

    #[test]
    fn median_of_odd_even_and_empty_input() {
        assert!(median([]).abs() < 1e-9);
        assert!((median([3.0, 1.0, 2.0]) - 2.0).abs() < 1e-9);
        assert!((median([4.0, 1.0, 2.0, 3.0]) - 2.5).abs() < 1e-9);
    }
}
