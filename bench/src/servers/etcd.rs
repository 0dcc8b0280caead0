//! Starts etcd: three members on loopback, mutual TLS for clients and peers, fsync on.
//!
//! Clients send gRPC to the leader, as etcd's own benchmark does, because the JSON gateway would add work on the
//! server. Each client has its own connection.

use std::net::SocketAddr;

use super::process::{self, ServerProcess, free_ports};
use super::running::{
    BenchConfig, KEYS_PER_CLIENT, MetricCounter, RunningServer, Workload, generate_value,
    request_ok, sum_metric, wait_ready,
};
use crate::error::BenchError;
use crate::load::Client;
use crate::util::scratch::ScratchDir;
use crate::util::tls::{SERVER_NAME, TlsFiles};
use crate::wire::{Endpoint, Protocol, Request, put_message, range_message};

const NAME: &str = "etcd";
const MEMBERS: usize = 3;
const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";

pub(super) async fn start(
    setting: BenchConfig,
    scratch: &ScratchDir,
) -> Result<RunningServer, BenchError> {
    start_advertising(setting, scratch, async |address| Ok(address)).await
}

/// `advertise` maps the address at which a member listens for its peers to the one that they dial.
pub(super) async fn start_advertising(
    setting: BenchConfig,
    scratch: &ScratchDir,
    mut advertise: impl AsyncFnMut(SocketAddr) -> Result<SocketAddr, BenchError>,
) -> Result<RunningServer, BenchError> {
    let path = match setting.workload {
        Workload::Write => PUT,
        Workload::Read => RANGE,
        other @ (Workload::Authn
        | Workload::Fleet
        | Workload::Jwt
        | Workload::Ldap
        | Workload::Sign
        | Workload::Kv
        | Workload::Credentials) => {
            let text = format!("etcd has no workload `{other}` to compare with");
            return Err(BenchError::Usage(text));
        }
    };
    let program = conclave_toolbox::program("etcd")?;
    let folder = scratch.subdirectory(NAME)?;
    let material = TlsFiles::create(&folder)?;
    let found = free_ports::<{ 2 * MEMBERS }>()?;
    let ports: Vec<(u16, u16)> =
        found.as_chunks::<2>().0.iter().map(|&[one, other]| (one, other)).collect();
    let mut dialed_urls = Vec::new();
    for (_, peer) in &ports {
        let address = advertise(SocketAddr::from(([127, 0, 0, 1], *peer))).await?;
        dialed_urls.push(format!("https://{address}"));
    }
    let cluster: Vec<String> =
        dialed_urls.iter().enumerate().map(|(number, url)| format!("m{number}={url}")).collect();
    let file = |path: &std::path::Path| path.display().to_string();
    let (ca, certificate, key) =
        (file(&material.ca), file(&material.certificate), file(&material.key));
    let mut daemons = Vec::new();
    for (number, (client, peer)) in ports.iter().enumerate() {
        let member = format!("m{number}");
        let client_url = format!("https://127.0.0.1:{client}");
        let peer_url = format!("https://127.0.0.1:{peer}");
        let arguments = [
            ("--name", member.as_str()),
            ("--data-dir", &file(&folder.join(&member))),
            ("--listen-client-urls", &client_url),
            ("--advertise-client-urls", &client_url),
            ("--listen-peer-urls", &peer_url),
            ("--initial-advertise-peer-urls", dialed_urls[number].as_str()),
            ("--initial-cluster", &cluster.join(",")),
            ("--initial-cluster-state", "new"),
            ("--trusted-ca-file", &ca),
            ("--cert-file", &certificate),
            ("--key-file", &key),
            ("--peer-trusted-ca-file", &ca),
            ("--peer-cert-file", &certificate),
            ("--peer-key-file", &key),
            ("--logger", "zap"),
            ("--log-level", "error"),
        ];
        let mut arguments: Vec<String> =
            arguments.iter().map(|(flag, value)| format!("{flag}={value}")).collect();
        arguments.push("--client-cert-auth".to_owned());
        arguments.push("--peer-client-cert-auth".to_owned());
        daemons.push(ServerProcess::start(&member, &folder, &program, &arguments)?);
    }
    let plain = material.mtls_config(b"http/1.1")?;
    let endpoints: Vec<Endpoint> = ports
        .iter()
        .map(|(client, _)| Endpoint {
            address: SocketAddr::from(([127, 0, 0, 1], *client)),
            name: SERVER_NAME.to_owned(),
            tls: plain.clone(),
        })
        .collect();
    let mut leader = None;
    wait_ready(&mut daemons, async || {
        leader = find_leader(&endpoints).await;
        leader.is_some()
    })
    .await?;
    let leader = leader.unwrap_or_else(|| endpoints[0].clone());
    let endpoint = Endpoint { tls: material.mtls_config(b"h2")?, ..leader };

    let clients = (0..setting.clients).map(|client| {
        let requests = (0..KEYS_PER_CLIENT).map(|index| {
            let key = format!("bench/c{client}-{index}");
            match setting.workload {
                Workload::Read => Request::grpc(&range_message(key.as_bytes())),
                Workload::Write
                | Workload::Authn
                | Workload::Fleet
                | Workload::Jwt
                | Workload::Ldap
                | Workload::Sign
                | Workload::Kv
                | Workload::Credentials => {
                    let value = generate_value(setting.value_bytes, client as u64);
                    Request::grpc(&put_message(key.as_bytes(), &value)).stamped()
                }
            }
        });
        Client {
            endpoint: endpoint.clone(),
            protocol: Protocol::Grpc { path },
            requests: requests.collect(),
        }
    });
    let clients: Vec<Client> = clients.collect();
    if setting.workload == Workload::Read {
        write_initial_values(&endpoint, setting).await?;
    }
    let version = process::command_output(&program.to_string_lossy(), &["--version"])
        .and_then(|text| text.lines().next().map(|line| line.replace("etcd Version: ", "")))
        .unwrap_or_default();
    Ok(RunningServer {
        name: NAME,
        version,
        setup: "3 members, fsync, TLS with client and peer certificates, gRPC to the leader",
        processes: daemons.iter().map(ServerProcess::pid).collect(),
        backends: Vec::new(),
        clients,
        fsync_counter: Some(MetricCounter {
            endpoints,
            metric: "etcd_disk_wal_fsync_duration_seconds_count",
        }),
        cluster: None,
        daemons,
    })
}

/// The clients, connected to the member that leads now.
pub(crate) async fn clients_of_leader(server: &RunningServer) -> Result<Vec<Client>, BenchError> {
    let members = server.fsync_counter.as_ref().map(|counter| counter.endpoints.as_slice());
    let leader = find_leader(members.unwrap_or_default()).await;
    let leader = leader.ok_or_else(|| BenchError::Server {
        name: NAME.to_owned(),
        what: "has no leader".to_owned(),
        log: String::new(),
    })?;
    let mut clients = server.clients.clone();
    for client in &mut clients {
        client.endpoint.address = leader.address;
    }
    Ok(clients)
}

/// The member that leads, once all are healthy.
async fn find_leader(endpoints: &[Endpoint]) -> Option<Endpoint> {
    let mut leader = None;
    for endpoint in endpoints {
        request_ok(NAME, endpoint, "GET", "/health", &[], b"").await.ok()?;
        let metrics = request_ok(NAME, endpoint, "GET", "/metrics", &[], b"").await.ok()?;
        if sum_metric(&String::from_utf8_lossy(&metrics), "etcd_server_is_leader") == Some(1.0) {
            leader = Some(endpoint.clone());
        }
    }
    leader
}

/// Writes each key that will be read.
async fn write_initial_values(endpoint: &Endpoint, setting: BenchConfig) -> Result<(), BenchError> {
    let mut connection = crate::wire::Connection::open(endpoint, Protocol::Grpc { path: PUT })
        .await
        .map_err(BenchError::io("cannot connect to etcd"))?;
    for client in 0..setting.clients {
        for index in 0..KEYS_PER_CLIENT {
            let key = format!("bench/c{client}-{index}");
            let value = generate_value(setting.value_bytes, client as u64);
            let mut request = Request::grpc(&put_message(key.as_bytes(), &value));
            connection.exchange(&mut request).await.map_err(BenchError::io("cannot fill etcd"))?;
        }
    }
    Ok(())
}
