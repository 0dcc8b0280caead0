//! The certificates of the cluster itself.

use conclave_domain::model::cluster_ca::{
    CLUSTER_CA, CLUSTER_CERT, Certificate, CertificateKey, CertificateOrigin, ROOT_CA,
    RenewalStatus,
};
use conclave_domain::model::command::Command;

use super::members::node;
use crate::context::{Context, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 1,
    level: 0,
    setup: &[],
    scripts: &[(2, &[install_chain]), (3, &[install_one]), (2, &[mark]), (3, &[retire])],
};

fn next(
    cx: &Context<'_>,
    name: &str,
    issuer: Option<&CertificateKey>,
) -> (CertificateKey, Certificate) {
    let newest = cx.state.newest_certificate(name).map_or(0, |(key, _)| key.generation);
    let generation = newest + if cx.one_in(16) { cx.one_of([0, 2]) } else { 1 };
    let is_imported = issuer.is_none() && name != ROOT_CA;
    let certificate = Certificate {
        origin: if is_imported { CertificateOrigin::Imported } else { CertificateOrigin::Internal },
        issuer: issuer.cloned(),
        chain_pem: cx.word(),
        key: cx.sealed(),
        names: vec!["api.example.org".into()],
        configured_names: Vec::new(),
        nodes: vec!["n1".into()],
        key_holders: vec![node(cx)],
        not_before: cx.now,
        not_after: cx.expiry(),
        renew_at: cx.now,
    };
    (CertificateKey { name: name.into(), generation }, certificate)
}

fn install_chain(cx: &Context<'_>) -> Option<Proposal> {
    let root = next(cx, ROOT_CA, None);
    let intermediate = next(cx, CLUSTER_CA, Some(&root.0));
    let leaf = next(cx, CLUSTER_CERT, Some(&intermediate.0));
    by_node(Command::InstallCertificates { certificates: vec![root, intermediate, leaf] })
}

fn install_one(cx: &Context<'_>) -> Option<Proposal> {
    let name =
        cx.one_of([CLUSTER_CERT, "follower/n1", "edge/api", "request/api", "balancer/front"]);
    let issuer =
        cx.state.newest_certificate(CLUSTER_CA).map(|(key, _)| key).filter(|_| !cx.one_in(3));
    by_node(Command::InstallCertificates { certificates: vec![next(cx, name, issuer)] })
}

fn mark(cx: &Context<'_>) -> Option<Proposal> {
    let failed =
        RenewalStatus::Failed { reason: "unreachable".into(), attempts: 1, retry_at: cx.expiry() };
    let status = cx.one_of([RenewalStatus::Ready, RenewalStatus::Issuing, failed]);
    by_node(Command::MarkCertificate { key: cx.pick(cx.state.certificates())?.0.clone(), status })
}

fn retire(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::RetireCertificate { key: cx.pick(cx.state.certificates())?.0.clone() })
}
