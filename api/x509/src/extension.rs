//! Writes the extensions of certificates, CSRs and CRLs.

use std::net::IpAddr;

use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::rules::pki::policy::profile::CertificateUsage;
use yasna::models::ObjectIdentifier;
use yasna::{DERWriter, Tag, construct_der};

/// An extension of a certificate, CSR or CRL.
#[derive(Debug, Clone)]
pub(crate) struct Extension {
    pub(crate) oid: Vec<u64>,
    pub(crate) critical: bool,
    pub(crate) value: Vec<u8>,
}

const SUBJECT_KEY_ID: [u64; 4] = [2, 5, 29, 14];
const KEY_USAGE: [u64; 4] = [2, 5, 29, 15];
const SUBJECT_ALTERNATIVE_NAME: [u64; 4] = [2, 5, 29, 17];
const BASIC_CONSTRAINTS: [u64; 4] = [2, 5, 29, 19];
const CRL_NUMBER: [u64; 4] = [2, 5, 29, 20];
const REASON_CODE: [u64; 4] = [2, 5, 29, 21];
const NAME_CONSTRAINTS: [u64; 4] = [2, 5, 29, 30];
const CRL_DISTRIBUTION_POINTS: [u64; 4] = [2, 5, 29, 31];
pub(crate) const AUTHORITY_KEY_ID: [u64; 4] = [2, 5, 29, 35];
const EXTENDED_KEY_USAGE: [u64; 4] = [2, 5, 29, 37];
const SERVER_AUTH: [u64; 9] = [1, 3, 6, 1, 5, 5, 7, 3, 1];
const CLIENT_AUTH: [u64; 9] = [1, 3, 6, 1, 5, 5, 7, 3, 2];

impl Extension {
    fn new(oid: &[u64], critical: bool, write: impl FnOnce(DERWriter<'_>)) -> Self {
        Self { oid: oid.to_vec(), critical, value: construct_der(write) }
    }

    /// Whether it is a CA, and how many CAs may follow below it.
    pub(crate) fn basic_constraints(is_ca: bool, path_length: Option<u8>) -> Self {
        Self::new(&BASIC_CONSTRAINTS, true, |writer| {
            writer.write_sequence(|writer| {
                if is_ca {
                    writer.next().write_bool(true);
                }
                if let Some(length) = path_length {
                    writer.next().write_u8(length);
                }
            });
        })
    }

    /// Of a CA: it signs certificates and revocation lists.
    pub(crate) fn ca_key_usage() -> Self {
        Self::new(&KEY_USAGE, true, |writer| writer.write_bitvec_bytes(&[0b0000_0110], 7))
    }

    /// Of a service. RSA keys also encrypt keys, for clients with TLS 1.2, and data in Conjur's
    /// certificates.
    pub(crate) fn leaf_key_usage(has_rsa_key: bool, encrypts_data: bool) -> Self {
        let (bits, length) = match (has_rsa_key, encrypts_data) {
            (true, true) => (0b1011_0000, 4),
            (true, false) => (0b1010_0000, 3),
            (false, _) => (0b1000_0000, 1),
        };
        Self::new(&KEY_USAGE, true, |writer| writer.write_bitvec_bytes(&[bits], length))
    }

    /// Servers, clients or both.
    pub(crate) fn usage(usage: CertificateUsage) -> Self {
        let usages: &[[u64; 9]] = match usage {
            CertificateUsage::Server => &[SERVER_AUTH],
            CertificateUsage::Client => &[CLIENT_AUTH],
            CertificateUsage::Both => &[SERVER_AUTH, CLIENT_AUTH],
        };
        Self::new(&EXTENDED_KEY_USAGE, false, |writer| {
            writer.write_sequence(|writer| {
                for usage in usages {
                    writer.next().write_oid(&ObjectIdentifier::from_slice(usage));
                }
            });
        })
    }

    /// Of a CA: it signs only for these domains and what is below them, and for no addresses.
    pub(crate) fn name_constraints(domains: &[String]) -> Self {
        // Address and mask, both zero: all of IPv4 and of IPv6.
        const ALL_ADDRESSES: [&[u8]; 2] = [&[0; 8], &[0; 32]];
        Self::new(&NAME_CONSTRAINTS, true, |writer| {
            writer.write_sequence(|writer| {
                writer.next().write_tagged_implicit(Tag::context(0), |writer| {
                    writer.write_sequence(|writer| {
                        for domain in domains {
                            write_subtree(
                                writer.next(),
                                2,
                                domain.trim_start_matches('.').as_bytes(),
                            );
                        }
                    });
                });
                writer.next().write_tagged_implicit(Tag::context(1), |writer| {
                    writer.write_sequence(|writer| {
                        for range in ALL_ADDRESSES {
                            write_subtree(writer.next(), 7, range);
                        }
                    });
                });
            });
        })
    }

    /// The URL of the CRL.
    pub(crate) fn crl_distribution_point(url: &str) -> Self {
        Self::new(&CRL_DISTRIBUTION_POINTS, false, |writer| {
            writer.write_sequence(|writer| {
                writer.next().write_sequence(|writer| {
                    writer.next().write_tagged(Tag::context(0), |writer| {
                        writer.write_tagged_implicit(Tag::context(0), |writer| {
                            writer.write_sequence(|writer| {
                                writer.next().write_tagged_implicit(Tag::context(6), |writer| {
                                    writer.write_bytes(url.as_bytes());
                                });
                            });
                        });
                    });
                });
            });
        })
    }

    pub(crate) fn subject_key_id(id: &[u8]) -> Self {
        Self::new(&SUBJECT_KEY_ID, false, |writer| writer.write_bytes(id))
    }

    pub(crate) fn authority_key_id(id: &[u8]) -> Self {
        Self::new(&AUTHORITY_KEY_ID, false, |writer| {
            writer.write_sequence(|writer| {
                let tag = Tag::context(0);
                writer.next().write_tagged_implicit(tag, |writer| writer.write_bytes(id));
            });
        })
    }

    /// Critical in certificates without a subject.
    pub(crate) fn subject_names(names: &[SubjectName], critical: bool) -> Self {
        Self::new(&SUBJECT_ALTERNATIVE_NAME, critical, |writer| {
            writer.write_sequence(|writer| {
                for name in names {
                    let (tag, bytes) = match name {
                        SubjectName::Dns(name) => (2, name.as_bytes().to_vec()),
                        SubjectName::Uri(uri) => (6, uri.as_bytes().to_vec()),
                        SubjectName::Address(IpAddr::V4(v4)) => (7, v4.octets().to_vec()),
                        SubjectName::Address(IpAddr::V6(v6)) => (7, v6.octets().to_vec()),
                    };
                    writer.next().write_tagged_implicit(Tag::context(tag), |writer| {
                        writer.write_bytes(&bytes);
                    });
                }
            });
        })
    }

    pub(crate) fn crl_number(number: u64) -> Self {
        Self::new(&CRL_NUMBER, false, |writer| writer.write_u64(number))
    }

    pub(crate) fn reason_code(reason: u8) -> Self {
        Self::new(&REASON_CODE, false, |writer| writer.write_enum(i64::from(reason)))
    }

    pub(crate) fn write_all(writer: DERWriter<'_>, extensions: &[Self]) {
        writer.write_sequence(|writer| {
            for extension in extensions {
                extension.write(writer.next());
            }
        });
    }

    fn write(&self, writer: DERWriter<'_>) {
        writer.write_sequence(|writer| {
            writer.next().write_oid(&ObjectIdentifier::from_slice(&self.oid));
            if self.critical {
                writer.next().write_bool(true);
            }
            writer.next().write_bytes(&self.value);
        });
    }
}

/// A name and what is below it.
fn write_subtree(writer: DERWriter<'_>, tag: u64, name: &[u8]) {
    writer.write_sequence(|writer| {
        writer.next().write_tagged_implicit(Tag::context(tag), |writer| writer.write_bytes(name));
    });
}
