//! Tests of `cert issue`, `cert issued` and `cert revoke`.

use std::fs;
use std::os::unix::fs::MetadataExt;

use super::internal_ca::{InternalCa, NAME};
use super::pki::{Chain, Csr, Rejected, Verifier};
use crate::fixture::{conclave, run};

#[tokio::test]
async fn certificate_is_issued_listed_and_revoked_on_the_command_line() {
    let ca = InternalCa::start().await;
    let cli = async |line: &str| ca.cluster.admin_cli(&line.split(' ').collect::<Vec<_>>()).await;
    let as_host = async |line: &str| {
        let mut command = conclave(&ca.cluster.path(""));
        command.args(line.split(' '));
        run(command).await
    };
    as_host(&format!("init -u {} -a dev -c root.pem", ca.client.url())).await.assert_success();
    as_host(&format!("login host/shop -p {}", ca.api_key("host/shop"))).await.assert_success();
    let read = |name: &str| fs::read_to_string(ca.cluster.path(name)).unwrap();

    let issue = format!("cert issue internal/web {NAME} www.corp.example --ttl 3d --dir tls");
    cli(&issue).await.assert_exit_code(5);
    let issued = as_host(&issue).await;
    issued.assert_success();
    assert_eq!(issued.stderr, "");
    as_host(&issue).await.assert_exit_code(3);
    as_host("cert issue internal/web other.example --dir tls --force").await.assert_exit_code(7);
    let reserved = as_host("cert issue internal/web n1.conclave.internal --dir tls --force").await;
    reserved.assert_exit_code(7);
    assert!(reserved.stderr.contains("cluster cert issue-balancer"), "{}", reserved.stderr);
    as_host("cert issue missing/web other.example --dir tls --force").await.assert_exit_code(6);
    let chain = Chain::new(&read("tls/tls.crt"), &read("tls/tls.key"));
    assert!(issued.stdout.contains(&chain.serial()));
    assert_eq!(chain.names(), [NAME, "www.corp.example"]);
    assert_eq!(chain.hours_left(), 72);
    let verifier = Verifier::new(&read("tls/ca.crt"));
    verifier.assert_valid_server(&chain, NAME);

    let mode = |name: &str| fs::metadata(ca.cluster.path(name)).unwrap().mode() & 0o777;
    fs::write(ca.cluster.path("umask"), "").unwrap();
    let public = mode("umask") & 0o644;
    assert_eq!(["tls/tls.key", "tls/tls.crt", "tls/ca.crt"].map(mode), [0o600, public, public]);

    let csr = Csr::new(&[NAME]);
    ca.cluster.write("csr", csr.pem());
    as_host("cert issue internal/web www.corp.example --csr csr --dir own")
        .await
        .assert_exit_code(2);
    as_host("cert issue internal/web --csr csr --dir own").await.assert_success();
    verifier.assert_valid_server(&Chain::new(&read("own/tls.crt"), &csr.key_pem), NAME);

    as_host("cert issue internal/workload spiffe://corp.example/shop --dir svid")
        .await
        .assert_success();
    let svid = Chain::new(&read("svid/tls.crt"), &read("svid/tls.key"));
    assert_eq!(svid.names(), ["spiffe://corp.example/shop"]);

    let lists = async |line| cli(line).await.assert_success().contains(&chain.serial());
    assert!(lists("cert issued --expires-within 4d").await);
    assert!(lists("cert list --issued --ends-within 4").await);
    assert!(!lists("cert issued --expires-within 1d").await);
    assert!(lists("cert issued --issuer internal").await);
    assert!(lists("cert issued --issuer internal/web").await);
    assert!(!lists("cert issued --issuer internal/workload").await);
    assert!(!lists("cert issued --issuer internal --state revoked").await);
    assert!(!lists("cert issued --issuer internal/web --state revoked").await);
    for issuer in ["intrenal", "intrenal/web", "internal/wbe"] {
        cli(&format!("cert issued --issuer {issuer}")).await.assert_exit_code(6);
    }
    let missing = cli("cert revoke 0a:1b").await;
    missing.assert_exit_code(6);
    assert!(missing.stderr.contains("cert issued"));
    assert!(cli("cert list").await.stderr.contains("cert issued"));
    cli("cert issued --state unknown").await.assert_exit_code(2);
    cli("cert list --state ready").await.assert_exit_code(2);

    cli(&format!("cert revoke {} --reason lost", chain.serial())).await.assert_exit_code(2);
    cli(&format!("cert revoke {} --reason keyCompromise", chain.serial())).await.assert_success();
    let verifier = verifier.with_crl(&ca.crl().await);
    assert_eq!(verifier.verify_server(&chain, NAME), Err(Rejected::Revoked));
    for line in ["cert ca list", "cert acme-binding shop --ttl 2h", "mesh roots -pem", "ca roots"] {
        cli(line).await.assert_success();
    }
}
