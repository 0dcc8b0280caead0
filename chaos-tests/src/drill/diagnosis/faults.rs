//! The table of faults: how each is injected and healed, and the problem code that the status must report.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::OpenOptionsExt as _;
use std::time::Duration;

use conclave_server::membership::seed::SeedRole;
use futures::future::LocalBoxFuture;
use rustix::fs::{OFlags, statvfs};
use rustix::process::Signal;

use super::scene::{Done, Scene};
use crate::process::cluster::status;
use crate::process::command::{HarnessError, run_command};
use crate::process::node::{API_PORT, PEER_PORT};
use crate::process::poll::poll_until;

type Step = for<'s> fn(&'s mut Scene<'_>) -> LocalBoxFuture<'s, Done>;

pub(super) struct Row {
    pub(super) name: &'static str,
    pub(super) code: &'static str,
    pub(super) hits_leader: bool,
    pub(super) inject: Step,
    pub(super) heal: Step,
}

macro_rules! row {
    ($name:literal, $code:literal, |$scene:ident| $inject:expr, $heal:expr) => {
        Row {
            name: $name,
            code: $code,
            hits_leader: false,
            inject: |$scene| Box::pin(async move { $inject }),
            heal: |$scene| Box::pin(async move { $heal }),
        }
    };
}

const WAIT_MAX: Duration = Duration::from_mins(1);
const BLOCK_UDP: &str = "iptables -A INPUT -p udp -j DROP; iptables -A OUTPUT -p udp -j DROP";
const DNS_NAME: &str = "member.conclave.test";
/// The address of the machine on which a copy runs.
const CLONE_NUMBER: u8 = 9;

#[rustfmt::skip]
pub(super) const FAULTS: [Row; 25] = [
    // Processes
    row!("killed", "member-down", |it| it.node().kill().await, it.restart().await),
    row!("suspended", "member-unresponsive", |it| it.node().signal(Signal::STOP), it.node().signal(Signal::CONT)),
    row!("drained", "member-not-ready", |it| it.conclave(&["cluster", "drain"]).await,
        it.conclave(&["cluster", "drain", "--undo"]).await),
    row!("sealed", "member-sealed", |it| seal(it).await, unseal(it).await),
    row!("clone", "duplicate-member", |it| start_clone(it).await, remove_clone(it).await),
    row!("majority-lost", "no-leader", |it| kill_majority(it).await, start_majority(it).await),
    // Hosts
    row!("stalled-log", "log-stalled", |it| stall_log(it).await, it.restart().await),
    row!("low-file-limit", "file-limit-low", |it| it.restart_in(&["prlimit", "--nofile=256:256"]).await, it.restart().await),
    row!("too-many-connections", "connection-limit", |it| hold_connections(it).await, it.restart().await),
    // Networks
    row!("machine-unplugged", "member-unreachable",
        |it| it.cluster.network()?.isolate_completely(it.spec().number()), it.heal_network()),
    row!("udp-blocked", "peer-port-blocked", |it| it.shell(BLOCK_UDP), it.heal_network()),
    row!("link-to-leader-cut", "link-down", |it| cut_link(it), it.heal_network()),
    row!("slow-link", "member-stale", |it| slow_down_link(it).await, it.limit_bandwidth(None)),
    row!("dns-outage", "dns-failing", |it| fail_dns(it).await, restore_dns(it).await),
    // Disks
    row!("disk-full", "disk-low", |it| fill_disk(it), it.shell("rm -f filler")),
    row!("inodes-exhausted", "inodes-low", |it| use_up_inodes(it), it.shell("rm -rf inodes")),
    row!("hanging-disk", "disk-hanging", |it| it.shell("fsfreeze --freeze ."), it.shell("fsfreeze --unfreeze .")),
    row!("hanging-disk-with-clients", "disk-hanging", |it| freeze_with_clients(it).await, it.shell("fsfreeze --unfreeze .")),
    Row { hits_leader: true, ..row!("slow-leader-disk", "disk-slow", |it| slow_down_disk(it).await, speed_up_disk(it).await) },
    row!("disk-errors", "member-stopped", |it| it.cluster.fail_disk(it.victim).await, remount(it).await),
    row!("rolled-back-disk", "member-old-disk", |it| roll_back(it).await, roll_forward(it).await),
    row!("damaged-state", "storage-repaired", |it| it.damage("state", "sst").await, it.shell("rm -r data/set-aside")),
    row!("damaged-state-without-peers", "member-repairing", |it| damage_without_peers(it).await, finish_repair(it).await),
    row!("damaged-log", "member-stopped", |it| it.damage("log", "log").await, it.rebuild().await),
    row!("deleted-directories", "member-stopped", |it| it.shell("rm -rf data/log data/state data/snapshots"),
        it.rebuild().await),
];

/// With recovery shares, a node waits for its missing key instead of exiting.
async fn seal(scene: &mut Scene<'_>) -> Done {
    let shares = scene.path("shares");
    scene.conclave(&["keys", "recovery", "create", "--out", &shares.to_string_lossy()]).await?;
    scene.shell("mv master.key master.key.away")?;
    scene.restart().await
}

async fn unseal(scene: &mut Scene<'_>) -> Done {
    scene.shell("mv master.key.away master.key")?;
    scene.restart().await
}

async fn start_clone(scene: &mut Scene<'_>) -> Done {
    let position = scene.cluster.add_node(CLONE_NUMBER, "clone", SeedRole::Voter)?;
    let (copy, name) = (scene.cluster.nodes[position].spec.clone(), scene.spec().name.clone());
    scene.node().freeze_all_threads().await?;
    let copied = scene.shell(&format!("cp -a data master.key {}", copy.folder.display()));
    scene.node().signal(Signal::CONT).and(copied)?;
    let text = std::fs::read_to_string(copy.config())?;
    std::fs::write(copy.config(), text.replace("name = \"clone\"", &format!("name = \"{name}\"")))?;
    scene.cluster.nodes[position].start()
}

/// The original must be accepted after a restart, although the clone has been started as often.
async fn remove_clone(scene: &mut Scene<'_>) -> Done {
    scene.cluster.remove_node(scene.cluster.nodes.len() - 1);
    scene.restart().await
}

fn third_voter(scene: &Scene<'_>) -> usize {
    (scene.victim + 1) % scene.cluster.nodes.len()
}

async fn kill_majority(scene: &mut Scene<'_>) -> Done {
    let third = third_voter(scene);
    scene.node().kill().await?;
    scene.cluster.nodes[third].kill().await
}

async fn start_majority(scene: &mut Scene<'_>) -> Done {
    let third = third_voter(scene);
    scene.cluster.nodes[third].start()?;
    scene.restart().await
}

async fn stall_log(scene: &mut Scene<'_>) -> Done {
    scene.shell("mkfifo log.pipe")?;
    let (path, flags) = (scene.path("log.pipe"), OFlags::NONBLOCK.bits().cast_signed());
    let mut pipe = OpenOptions::new().read(true).write(true).custom_flags(flags).open(&path)?;
    while pipe.write(&[b'\n'; 4096]).is_ok() {}
    scene.held.push(Box::new(pipe));
    scene.restart_in(&["sh", "-c", &format!("exec \"$@\" 2>{}", path.display()), "sh"]).await
}

/// The node raises its soft limit, and must still have descriptors for a snapshot.
async fn hold_connections(scene: &mut Scene<'_>) -> Done {
    scene.restart_in(&["prlimit", "--nofile=256:2048"]).await?;
    scene.cluster.wait_healthy().await?;
    for _ in 0..800 {
        let stream = TcpStream::connect(SocketAddr::new(scene.spec().address, API_PORT))?;
        scene.held.push(Box::new(stream));
    }
    scene.conclave(&["cluster", "snapshot"]).await
}

fn cut_link(scene: &Scene<'_>) -> Done {
    let leader = scene.cluster.nodes[scene.observer].spec.address;
    scene.shell(&format!(
        "iptables -A INPUT -s {leader} -j DROP; iptables -A OUTPUT -d {leader} -j DROP"
    ))
}

/// The threads that serve requests then wait for the disk too.
async fn freeze_with_clients(scene: &mut Scene<'_>) -> Done {
    scene.shell("fsfreeze --freeze .")?;
    for _ in 0..4 {
        let client = scene.cluster.client(scene.victim)?;
        let read = client.request(scene.cluster.admin.read_request(&scene.secret, None));
        drop(tokio::time::timeout(Duration::from_millis(300), read).await);
    }
    Ok(())
}

async fn slow_down_link(scene: &mut Scene<'_>) -> Done {
    scene.limit_bandwidth(Some("500kbit"))?;
    for _ in 0..40 {
        let write = || scene.cluster.admin.write_request(&scene.secret, "x".repeat(100_000));
        scene.cluster.request_leader(&scene.secret, write).await?;
    }
    Ok(())
}

/// The victim moves to a name that only a private `/etc/hosts` has. The namespaces have no route to a DNS server.
async fn fail_dns(scene: &mut Scene<'_>) -> Done {
    let (hosts, spec) = (scene.spec().log().with_file_name("hosts"), scene.spec().clone());
    std::fs::write(&hosts, format!("{} {DNS_NAME}\n", spec.address))?;
    let named = format!("[peer]\nadvertise = \"{DNS_NAME}:{PEER_PORT}\"\n");
    std::fs::write(
        spec.config(),
        std::fs::read_to_string(spec.config())?.replace("[peer]\n", &named),
    )?;
    let mount = format!("mount --bind {} /etc/hosts && exec \"$@\"", hosts.display());
    for node in &mut scene.cluster.nodes {
        node.stop().await?;
        node.wrapper = ["unshare", "--mount", "sh", "-c", &mount, "sh"].map(str::to_owned).to_vec();
        node.start()?;
    }
    wait_for_address(scene, DNS_NAME).await?;
    File::create(&hosts)?;
    scene.node().kill().await?;
    scene.node().start()
}

/// It also ends the mount namespaces, which would keep the disks from being mounted afresh.
async fn restore_dns(scene: &mut Scene<'_>) -> Done {
    let spec = scene.spec().clone();
    let named = format!("advertise = \"{DNS_NAME}:{PEER_PORT}\"\n");
    std::fs::write(spec.config(), std::fs::read_to_string(spec.config())?.replace(&named, ""))?;
    for node in &mut scene.cluster.nodes {
        node.stop().await?;
        node.wrapper.clear();
        node.start()?;
    }
    wait_for_address(scene, &spec.address.to_string()).await
}

async fn wait_for_address(scene: &mut Scene<'_>, host: &str) -> Done {
    let (data, address) =
        (scene.cluster.nodes[scene.observer].spec.data(), format!("{host}:{PEER_PORT}"));
    poll_until(WAIT_MAX, async || {
        let status = status(data.clone())
            .await
            .filter(|it| it.members.iter().any(|one| one.peer_address == address));
        status.map(drop).ok_or_else(|| HarnessError(format!("no member has moved to {address}")))
    })
    .await?;
    scene.cluster.wait_healthy().await.map(drop)
}

fn fill_disk(scene: &Scene<'_>) -> Done {
    let disk = statvfs(scene.path(".")).map_err(std::io::Error::from)?;
    scene.shell(&format!("fallocate -l {} filler", disk.f_bavail * disk.f_frsize - (32 << 20)))
}

fn use_up_inodes(scene: &Scene<'_>) -> Done {
    let free = statvfs(scene.path(".")).map_err(std::io::Error::from)?.f_favail;
    scene.shell(&format!("mkdir inodes; cd inodes; seq {} | xargs touch", free - 100))
}

/// The leader must also hand over.
async fn slow_down_disk(scene: &mut Scene<'_>) -> Done {
    let pid = scene.node().pid().unwrap_or_default().to_string();
    let tracer = tokio::process::Command::new(conclave_toolbox::program("strace")?)
        .args(["--follow-forks", "-qq", "--output=/dev/null", "--trace=fsync,fdatasync"])
        .args(["--inject=fsync,fdatasync:delay_enter=700ms", "--attach", &pid])
        .kill_on_drop(true)
        .spawn()?;
    scene.held.push(Box::new(tracer));
    let (data, slow) = (scene.cluster.nodes[scene.observer].spec.data(), scene.node().id);
    poll_until(WAIT_MAX, async || {
        scene.write_a_little().await;
        let leader = status(data.clone()).await.and_then(|status| status.leader);
        leader
            .filter(|id| *id != slow)
            .map(drop)
            .ok_or_else(|| HarnessError::new("the slow leader still leads"))
    })
    .await
}

async fn speed_up_disk(scene: &mut Scene<'_>) -> Done {
    scene.held.clear();
    scene.restart().await
}

async fn remount(scene: &mut Scene<'_>) -> Done {
    scene.stop().await;
    scene.cluster.disks[scene.victim].restore_power().await?;
    scene.node().start()
}

async fn roll_back(scene: &mut Scene<'_>) -> Done {
    scene.node().stop().await?;
    scene.shell("cp -a data old")?;
    scene.node().start()?;
    scene.cluster.wait_healthy().await?;
    scene.node().stop().await?;
    scene.shell("mv data current; mv old data")?;
    scene.node().start()
}

/// The advice is to start the node with its current directory.
async fn roll_forward(scene: &mut Scene<'_>) -> Done {
    scene.stop().await;
    scene.shell("rm -r data; mv current data")?;
    scene.node().start()
}

async fn damage_without_peers(scene: &mut Scene<'_>) -> Done {
    scene.shell(BLOCK_UDP)?;
    scene.damage("state", "sst").await
}

async fn finish_repair(scene: &mut Scene<'_>) -> Done {
    scene.heal_network()?;
    scene.cluster.wait_healthy().await?;
    run_command(&["rm", "-r", &scene.path("data/set-aside").to_string_lossy()]).map(drop)
}
