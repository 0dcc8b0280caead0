//! The computations of the default authentication plugins of MySQL and MariaDB.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA256, digest};
use aws_lc_rs::rsa::{OAEP_SHA1_MGF1SHA1, OaepPublicEncryptingKey, PublicEncryptingKey};
use data_encoding::HEXUPPER;
use rustls_pki_types::SubjectPublicKeyInfoDer;
use rustls_pki_types::pem::PemObject as _;
use zeroize::Zeroizing;

/// The server's challenge.
pub(super) type Nonce = [u8; 20];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Plugin {
    Native,
    CachingSha2,
}

impl Plugin {
    pub(super) fn named(name: &[u8]) -> Option<Self> {
        [Self::Native, Self::CachingSha2].into_iter().find(|plugin| plugin.name() == name)
    }

    pub(super) fn name(self) -> &'static [u8] {
        match self {
            Self::Native => b"mysql_native_password",
            Self::CachingSha2 => b"caching_sha2_password",
        }
    }

    /// The response to a challenge.
    pub(super) fn proof(self, password: &str, nonce: &Nonce) -> Zeroizing<Vec<u8>> {
        let algorithm = if self == Self::Native { &SHA1 } else { &SHA256 };
        let once = digest(algorithm, password.as_bytes());
        let twice = digest(algorithm, once.as_ref());
        let salted = Zeroizing::new(match self {
            Self::Native => [nonce, twice.as_ref()].concat(),
            Self::CachingSha2 => [twice.as_ref(), nonce].concat(),
        });
        xor(once.as_ref(), digest(algorithm, &salted).as_ref())
    }
}

/// What the server stores for [`Plugin::Native`].
pub(super) fn native_hash(password: &str) -> Zeroizing<String> {
    let twice = digest(&SHA1, digest(&SHA1, password.as_bytes()).as_ref());
    Zeroizing::new(format!("*{}", HEXUPPER.encode(twice.as_ref())))
}

/// Encrypts the password for the server's RSA key, as [`Plugin::CachingSha2`] requires without TLS.
pub(super) fn encrypt(password: &str, nonce: &Nonce, pem: &[u8]) -> Option<Vec<u8>> {
    let der = SubjectPublicKeyInfoDer::from_pem_slice(pem).ok()?;
    let key = OaepPublicEncryptingKey::new(PublicEncryptingKey::from_der(&der).ok()?).ok()?;
    let terminated = Zeroizing::new([password.as_bytes(), &[0]].concat());
    let mut encrypted = vec![0; key.ciphertext_size()];
    key.encrypt(&OAEP_SHA1_MGF1SHA1, &xor(&terminated, nonce), &mut encrypted, None).ok()?;
    Some(encrypted)
}

fn xor(bytes: &[u8], mask: &[u8]) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(bytes.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask).collect())
}
