//! A company's root CA outside the cluster. It has a P-521 key and signs with SHA-512.

use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertificateSigningRequestParams, DnType,
    GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose, NameConstraints,
    PKCS_ECDSA_P521_SHA512,
};

pub(super) struct Company {
    params: CertificateParams,
    pub(super) key: KeyPair,
    pub(super) root: Certificate,
}

impl Company {
    pub(super) fn new() -> Self {
        Self::with(|_| {})
    }

    pub(super) fn with(change: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "Company root");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        change(&mut params);
        let key = KeyPair::generate_for(&PKCS_ECDSA_P521_SHA512).unwrap();
        Self { root: params.self_signed(&key).unwrap(), params, key }
    }

    /// Signs the CSR of a CA. The result and the root are joined without a line end, as Vault prints them.
    pub(super) fn sign(&self, csr: &str, change: impl FnOnce(&mut CertificateParams)) -> String {
        let mut request = CertificateSigningRequestParams::from_pem(csr).unwrap();
        request.params.use_authority_key_identifier_extension = true;
        change(&mut request.params);
        let signed = request.signed_by(&Issuer::from_params(&self.params, &self.key)).unwrap();
        signed.pem().trim_end().to_owned() + &self.root.pem()
    }
}

/// Adds name constraints.
pub(super) fn permit(params: &mut CertificateParams, domains: &[&str]) {
    let permitted_subtrees =
        domains.iter().map(|domain| GeneralSubtree::DnsName((*domain).to_owned())).collect();
    params.name_constraints =
        Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
}
