//! Tests of `authn-k8s` in containers that have their own processes and users, which needs root.

#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

#[expect(dead_code, reason = "this tier uses only a part of it")]
#[path = "http/harness/mod.rs"]
mod harness;
#[expect(dead_code, reason = "this tier uses only a part of it")]
#[path = "http/k8s/fixture.rs"]
mod k8s;
#[expect(dead_code, reason = "this tier uses only a part of it")]
#[path = "http/mocks/mod.rs"]
mod mocks;

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use http::StatusCode;

use crate::k8s::K8sFixture;
use crate::mocks::kubernetes::ContainerUsers;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_file_has_mode_0600_if_the_container_has_one_user() {
    let user = std::fs::metadata("/proc/self").unwrap().uid();
    assert_eq!(user, 0, "the system tier needs root: run this test as root");
    let fixture = K8sFixture::new().await;
    let file = fixture.certificate_path("web-1", "authenticator");
    for (users, expected_mode) in [(ContainerUsers::One, 0o600), (ContainerUsers::Several, 0o644)] {
        fixture.cluster.set_behavior(|behavior| behavior.users = users);
        let reply = fixture.inject_certificate_for_host("web", "web-1").await;
        assert_eq!(
            reply.status,
            StatusCode::ACCEPTED,
            "{:?}",
            fixture.server.audit_records().pop()
        );
        let mode = std::fs::metadata(&file).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, expected_mode, "{users:?}");
    }
}
