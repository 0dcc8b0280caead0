//! Asks each member for a scrub, and searches its disk for the values that it reports as erased (E4).

use std::cell::Cell;
use std::collections::BTreeSet;
use std::error::Error;
use std::io::BufRead;
use std::ops::ControlFlow;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use conclave_domain::types::time::LogIndex;
use conclave_server::running_node::member::Member as _;
use conclave_storage::StorageError;
use conclave_storage::disk::Disk;
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::engine::Profile;
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::invariants::DESTROY;
use super::rows::{VALUE_MARK, Value};
use super::scenario::{Scenario, is_alive};
use crate::rng::Rng;
use crate::sim::machine::{ROOT, RunningNode};

/// Far longer than a scrub needs without faults.
const SCRUB_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) async fn run(scenario: Rc<Scenario>, at: usize, mut rng: Rng) {
    while scenario.pause(&mut rng, 200).await {
        let Some((node, _)) = scenario.member(at).filter(|_| rng.chance(80)) else { continue };
        scrub(&scenario, at, &node, &scenario.is_stopped).await.ok();
        scenario.findings.count("E4 scrubs interrupted by a crash", !is_alive(&node));
    }
}

/// After the faults, every member must be able to erase all destroyed values.
pub(super) async fn check_all_members(scenario: &Scenario) {
    join_all((0..scenario.member_count()).map(async |at| {
        let Some((node, _)) = scenario.member(at) else { return };
        let result = timeout(SCRUB_TIMEOUT, scrub(scenario, at, &node, &Cell::new(false))).await;
        scenario.check(DESTROY, &node, |_, model| {
            let reported = result.map_err(|_| "the scrub does not finish")??;
            if model.at(reported).destroyed != model.newest().destroyed {
                return Err(format!("the scrub ended at entry {}", reported.0).into());
            }
            Ok(())
        });
    }))
    .await;
}

/// Returns the index that the member reports. That may come from an earlier process, so it is checked in any case.
async fn scrub(
    scenario: &Scenario,
    at: usize,
    node: &RunningNode,
    is_stopped: &Cell<bool>,
) -> Result<LogIndex, Box<dyn Error>> {
    let (process, destroyed) = (node.process.as_ref().ok_or("no jobs")?, node.state.last_destroy());
    while !process.scrubber().request(destroyed) {
        if is_stopped.get() || !is_alive(node) {
            return Err("the scrub was interrupted".into());
        }
        sleep(POLL_INTERVAL).await;
    }
    let reported = LogIndex(node.state.scrubbed_index()?);
    scenario.check(DESTROY, node, |_, model| {
        let erased = model.at(reported);
        if erased.destroyed.is_empty() {
            return Ok(());
        }
        let image = scenario.simulation.machines.borrow()[at].disk.image(0);
        search(&image, Path::new(ROOT), &mut |path, found| {
            if !found.is_disjoint(&erased.destroyed) {
                let (id, path) = (at + 1, path.display());
                let detail = format!(
                    "node {id} reported entry {}, but {path} has a destroyed value",
                    reported.0
                );
                scenario.findings.report(DESTROY, detail);
            }
            let others = erased.rows.values().filter(|(value, _)| found.contains(value));
            scenario.findings.count("E4 other values found on a disk", others.count());
        })?;
        scenario.findings.count("E4 disks searched", true);
        Ok(())
    });
    Ok(reported)
}

/// Visits each file and database below a path, with all byte sequences in it that could be values.
fn search(
    disk: &SimDisk,
    path: &Path,
    visit: &mut impl FnMut(&Path, &BTreeSet<Value>),
) -> Result<(), StorageError> {
    let mut found = BTreeSet::new();
    let mut names = disk.list_dir(path)?;
    if let Some(bytes) = (disk as &dyn Disk).read_file(path, usize::MAX)? {
        collect_values(&bytes, &mut found);
    } else if names.iter().any(|name| name == "CURRENT") {
        // A simulated database never rewrites the checkpoint from which it was opened; its rows replace that file.
        names.retain(|name| name != "DATA");
        disk.open_engine(path, Profile::State)?.snapshot().scan(
            &[],
            &[u8::MAX],
            &mut |_, bytes| {
                collect_values(bytes, &mut found);
                Ok(ControlFlow::Continue(()))
            },
        )?;
    }
    visit(path, &found);
    names.iter().try_for_each(|name| search(disk, &path.join(name), visit))
}

fn collect_values(bytes: &[u8], found: &mut BTreeSet<Value>) {
    let mut rest = bytes;
    while rest.skip_until(VALUE_MARK).is_ok() && !rest.is_empty() {
        found.extend(bytes[bytes.len() - rest.len() - 1..].first_chunk().copied());
    }
}
