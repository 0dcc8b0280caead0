//! Measures every report of `results/` with one server, so that their figures can be compared.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use tokio::time::Instant;

use crate::error::BenchError;

/// The name of each report, and its arguments.
const REPORTS: [(&str, &str); 33] = [
    ("write-etcd", "write --peer etcd --interleave --seconds 6 --warm-up 1 --rounds 3"),
    ("write-one-client", "write --clients 1 --seconds 2 --warm-up 1 --rounds 3"),
    ("write-distance", "write-distance"),
    ("write-scale", "write-scale"),
    ("write-scale-kv", "write-scale --route kv"),
    ("read-openbao", "read --peer openbao --interleave --seconds 4 --warm-up 1 --rounds 3"),
    ("read-nginx", "read --peer nginx --interleave --seconds 4 --warm-up 1 --rounds 3"),
    ("fleet-openbao", "fleet --peer openbao --seconds 6 --warm-up 1 --rounds 3"),
    ("policy-load", "policy-load"),
    ("policy-load-200000", "policy-load --records 200000 --rounds 1"),
    ("paging", "paging"),
    ("capacity", "capacity"),
    ("cost", "cost"),
    ("sign-openbao", "sign --peer openbao --seconds 3 --warm-up 1 --rounds 3"),
    ("authn", "authn --hosts 16384 --seconds 3 --warm-up 1 --rounds 3"),
    ("jwt", "jwt --hosts 16384 --seconds 3 --warm-up 1 --rounds 3"),
    ("ldap-argon2", "ldap --hash argon2 --seconds 3 --warm-up 1 --rounds 3"),
    // A user's first login stores its binding, so the warm-up must reach all users.
    ("ldap-ssha", "ldap --hash ssha --seconds 3 --warm-up 12 --rounds 3"),
    ("ldap-sync", "ldap-sync"),
    ("stalls", "stalls"),
    ("events", "events"),
    ("review", "review"),
    ("revocation", "revocation"),
    ("followers", "followers"),
    ("followers-15", "followers --followers 15 --reads 100000"),
    ("edge", "edge"),
    ("idle", "idle"),
    ("delivery", "delivery"),
    ("certificates", "certificates"),
    ("folders", "folders"),
    ("audit", "audit"),
    ("audit-batches", "audit --batch 100 --clients 8"),
    // Last, because it leaves this process with the memory of a million secrets.
    ("scale", "scale"),
];

/// What to measure.
#[derive(Debug, clap::Args)]
pub(crate) struct Suite {
    /// Reports to measure. Default: all.
    #[arg(value_parser = REPORTS.map(|(name, _)| name))]
    reports: Vec<String>,
    /// Path of the `conclave` to measure.
    #[arg(long, value_name = "PATH")]
    server: PathBuf,
    /// Directory in which to write the reports, as NAME.json.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

impl Suite {
    /// `measure` runs a command line. A failure does not stop the other reports.
    pub(crate) async fn run(
        &self,
        measure: impl AsyncFn(Vec<OsString>) -> Result<String, BenchError>,
    ) -> Result<String, BenchError> {
        fs::metadata(&self.server).map_err(BenchError::path("find the server", &self.server))?;
        fs::create_dir_all(&self.out).map_err(BenchError::path("create", &self.out))?;
        let mut failed = Vec::new();
        for (name, arguments) in REPORTS {
            if !self.reports.is_empty() && !self.reports.iter().any(|one| one == name) {
                continue;
            }
            // An earlier report must not pass for one of this run.
            let (file, began) = (self.out.join(format!("{name}.json")), Instant::now());
            if file.exists() {
                fs::remove_file(&file).map_err(BenchError::path("remove", &file))?;
            }
            match measure(command_line(arguments, &self.server)).await {
                Ok(report) => {
                    fs::write(&file, report + "\n").map_err(BenchError::path("write", &file))?;
                    eprintln!("{name}: finished in {} s", began.elapsed().as_secs());
                }
                Err(error) => {
                    eprintln!("{name}: {}", error.with_causes());
                    failed.push(name);
                }
            }
        }
        if !failed.is_empty() {
            return Err(BenchError::ReportsFailed(failed));
        }
        Ok(format!("The reports are in {}.", self.out.display()))
    }
}

fn command_line(arguments: &str, server: &Path) -> Vec<OsString> {
    let words = ["conclave-bench", "--json"].into_iter().chain(arguments.split(' '));
    words.chain(["--server"]).map(OsString::from).chain([server.into()]).collect()
}
