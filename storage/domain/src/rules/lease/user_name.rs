//! The names of leased users: `cv_MARK_EXPIRY_RANDOM`, which fits MySQL's limit of 32 characters. The name alone
//! tells a sweep whether it may drop the user, even after the log that recorded the lease is lost.

use data_encoding::BASE32_DNSSEC;

use crate::model::lease::LeaseId;
use crate::model::records::IssuerKey;
use crate::types::digest::sha256;
use crate::types::time::Timestamp;

const MARK_LENGTH: usize = 8;
const EXPIRY_LENGTH: usize = 8;
const RANDOM_LENGTH: usize = 11;

/// What the name of a leased user reveals.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UserName<'a> {
    /// See [`UserName::mark`].
    pub mark: &'a str,
    /// The latest expiry of the lease, rounded up to a second.
    pub max_expires_at: Timestamp,
}

impl<'a> UserName<'a> {
    /// The beginning of all names.
    pub const PREFIX: &'static str = "cv_";

    /// Identifies the users of one issuer of one cluster.
    pub fn mark(cluster: &str, issuer: &IssuerKey) -> String {
        digest(
            [cluster, issuer.account.as_str(), &issuer.issuer].join("\0").as_bytes(),
            MARK_LENGTH,
        )
    }

    /// The name for a lease.
    pub fn to_text(self, id: LeaseId) -> String {
        let expiry =
            u32::try_from(self.max_expires_at.0.saturating_add(999) / 1000).unwrap_or(u32::MAX);
        format!("{}{}_{expiry:08x}_{}", Self::PREFIX, self.mark, digest(&id.0, RANDOM_LENGTH))
    }

    /// `None` for a name of any other form. Such users are never changed.
    pub fn parse(name: &'a str) -> Option<Self> {
        let mut parts = name.strip_prefix(Self::PREFIX)?.splitn(3, '_');
        let [mark, expiry, random] = [MARK_LENGTH, EXPIRY_LENGTH, RANDOM_LENGTH].map(|length| {
            let is_base32 =
                |part: &str| part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'v'));
            parts.next().filter(|part| part.len() == length && is_base32(part))
        });
        let seconds = i64::from_str_radix(expiry?, 16).ok()?;
        Some(Self { mark: random.and(mark)?, max_expires_at: Timestamp(seconds * 1000) })
    }
}

fn digest(bytes: &[u8], length: usize) -> String {
    BASE32_DNSSEC.encode(&sha256(bytes))[..length].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_generated_names_are_recognized() {
        let name = UserName { mark: "0123abuv", max_expires_at: Timestamp(1001) }
            .to_text(LeaseId([7; 16]));
        assert_eq!(name.len(), 32);
        assert_eq!(
            UserName::parse(&name),
            Some(UserName { mark: "0123abuv", max_expires_at: Timestamp(2000) })
        );
        for other in [
            "cv_admin",
            "cv_reporter_accounts_maintainers",
            &name[..31],
            &format!("{name}_1"),
            &name.to_uppercase(),
        ] {
            assert_eq!(UserName::parse(other), None, "{other}");
        }
    }
}
