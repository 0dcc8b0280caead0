//! Creates backups on random voters during the faults. Each one that was reported as created must verify afterward.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::checker::Violation;
use crate::drill::report::DrillReport;
use crate::process::cluster::{Cluster, run_conclave};
use crate::process::command::HarnessError;
use crate::process::node::{NodeSpec, Program};
use crate::rng::Rng;

const CREATE_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct Backups {
    program: Program,
    stop: Arc<AtomicBool>,
    task: JoinHandle<Vec<(NodeSpec, PathBuf)>>,
}

impl Backups {
    pub(super) fn start(cluster: &Cluster, program: &Program, mut rng: Rng) -> Self {
        let voters: Vec<_> =
            cluster.voters().into_iter().map(|at| cluster.nodes[at].spec.clone()).collect();
        let stop = Arc::new(AtomicBool::new(false));
        let (is_stopped, creator) = (Arc::clone(&stop), program.clone());
        let task = tokio::spawn(async move {
            let mut created = Vec::new();
            while !is_stopped.load(Ordering::Relaxed) {
                let spec = &voters[rng.index(voters.len())];
                let file = spec.folder.with_extension(format!("{:x}.backup", rng.below(u64::MAX)));
                let (config, out) = (spec.config(), file.to_string_lossy().into_owned());
                let create =
                    ["backup", "create", "--config", &config.to_string_lossy(), "--out", &out];
                if let Ok(Ok(_)) =
                    timeout(CREATE_TIMEOUT, run_conclave(spec, &creator, &create)).await
                {
                    created.push((spec.clone(), file));
                }
                sleep(Duration::from_millis(rng.between(4_000, 12_000))).await;
            }
            created
        });
        Self { program: program.clone(), stop, task }
    }

    pub(super) async fn finish(self, report: &mut DrillReport) -> Result<(), HarnessError> {
        self.stop.store(true, Ordering::Relaxed);
        for (spec, file) in self.task.await.map_err(|error| HarnessError(error.to_string()))? {
            let (config, path) = (spec.config(), file.to_string_lossy());
            let verify = ["backup", "verify", "--config", &config.to_string_lossy(), &path];
            match run_conclave(&spec, &self.program, &verify).await {
                Ok(_) => {
                    *report.work.entry("verified backups").or_default() += 1;
                    std::fs::remove_file(&file)?;
                }
                Err(HarnessError(detail)) => {
                    report.add_violations([Violation { invariant: "a backup verifies", detail }]);
                }
            }
        }
        Ok(())
    }
}
