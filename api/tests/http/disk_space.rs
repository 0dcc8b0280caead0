//! What clients see while a disk is nearly full.

use conclave_api_core::disk_space::{DiskSpace, StorageStatus};
use http::{Method, StatusCode};

use crate::harness::TestServer;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disk_refuses_writes_with_507_and_still_serves_reads() {
    let server = TestServer::new();
    server.load_policy("demo", "- !variable v\n").await;
    let uri = "/secrets/demo/variable/v";
    let set = async |value: &str| {
        server.send_as("demo/admin", &Method::POST, uri, value.to_owned()).await
    };
    assert_eq!(set("before").await.status, StatusCode::CREATED);
    let disk = DiskSpace { free_bytes: 90, reserve_bytes: 100, is_low: true, is_used_up: false };
    let reason = "the disk of n1 is nearly full";
    server.app.set_storage_status(StorageStatus { disk, writes_refused: Some(reason.to_owned()) });

    let refused = set("meanwhile").await;
    assert_eq!(refused.status, StatusCode::INSUFFICIENT_STORAGE);
    assert_eq!(refused.header("x-conclave-reason"), reason);
    assert_eq!(refused.json()["error"]["code"], "insufficient_storage");
    assert_eq!(refused.json()["error"]["message"], reason);
    let read = server.send_as("demo/admin", &Method::GET, uri, "").await;
    assert_eq!((read.status, read.text().as_str()), (StatusCode::OK, "before"));
    let health = server.send(&Method::GET, "/health", &[], "").await;
    assert_eq!(health.status, StatusCode::OK, "reads can be served");
    assert_eq!(health.json()["disk"]["status"], "nearly full");
    assert_eq!(health.json()["writes"]["message"], reason);

    server.app.set_storage_status(StorageStatus::default());
    assert_eq!(set("after").await.status, StatusCode::CREATED);
}
