//! A directory entry, and the attributes that identify it whatever its name.

use std::collections::HashMap;

use conclave_domain::types::digest::hex;
use conclave_domain::types::time::Timestamp;
use ldap3::SearchEntry;
use time::OffsetDateTime;
use time::format_description::well_known::Iso8601;

/// The IDs that servers assign, by preference: those of Active Directory, FreeIPA, 389 Directory Server and RFC 4530.
pub const ID_ATTRIBUTES: [&str; 4] = ["objectGUID", "ipaUniqueID", "nsUniqueId", "entryUUID"];
/// When an entry was created (RFC 4512).
pub const CREATED_ATTRIBUTE: &str = "createTimestamp";
/// Active Directory does not list a user among the members of the user's primary group.
pub const PRIMARY_GROUP_ATTRIBUTE: &str = "primaryGroupID";
/// The security identifier (SID) of an entry in Active Directory.
pub const SID_ATTRIBUTE: &str = "objectSid";
const ID_BYTES_MAX: usize = 1024;

/// An entry, with attribute names in lower case.
#[derive(Debug, Clone, Default)]
pub struct DirectoryEntry {
    /// Its distinguished name.
    pub dn: String,
    /// The attributes whose values are valid UTF-8, which a binary value can be by chance.
    pub attributes: HashMap<String, Vec<String>>,
    /// The other attributes.
    pub binary: HashMap<String, Vec<Vec<u8>>>,
}

impl From<SearchEntry> for DirectoryEntry {
    fn from(SearchEntry { dn, attrs, bin_attrs }: SearchEntry) -> Self {
        Self {
            dn,
            attributes: attrs.into_iter().map(|(name, all)| (name.to_lowercase(), all)).collect(),
            binary: bin_attrs.into_iter().map(|(name, all)| (name.to_lowercase(), all)).collect(),
        }
    }
}

impl DirectoryEntry {
    /// The text values of an attribute.
    pub fn values(&self, name: &str) -> &[String] {
        self.attributes.get(&name.to_lowercase()).map_or(&[], Vec::as_slice)
    }

    /// The value of an attribute that has exactly one.
    pub fn bytes(&self, name: &str) -> Option<&[u8]> {
        match (self.values(name), self.binary.get(&name.to_lowercase()).map(Vec::as_slice)) {
            ([text], None) => Some(text.as_bytes()),
            ([], Some([bytes])) => Some(bytes),
            _ => None,
        }
    }

    /// The first value of an attribute, as a number.
    pub fn number(&self, name: &str) -> Option<i64> {
        self.values(name).first()?.parse().ok()
    }

    /// The stable ID from one attribute, in the form `attribute=value`. As in a DN, `#` precedes hexadecimal bytes.
    pub fn id(&self, attribute: &str) -> Option<String> {
        let bytes =
            self.bytes(attribute).filter(|bytes| (1..=ID_BYTES_MAX).contains(&bytes.len()))?;
        let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.@".contains(byte);
        Some(if bytes.iter().all(is_plain) {
            format!("{attribute}={}", String::from_utf8_lossy(bytes))
        } else {
            format!("{attribute}=#{}", hex(bytes))
        })
    }

    /// All of its stable IDs, the preferred one first.
    pub fn ids(&self, configured: Option<&str>) -> impl Iterator<Item = String> {
        configured.into_iter().chain(ID_ATTRIBUTES).filter_map(|attribute| self.id(attribute))
    }

    /// A user names only the last number of its primary group's SID. The rest is the domain, as in the user's own SID.
    pub fn primary_group_sid(&self) -> Option<Vec<u8>> {
        let (domain, _) = self.bytes(SID_ATTRIBUTE)?.split_last_chunk::<4>()?;
        let number = u32::try_from(self.number(PRIMARY_GROUP_ATTRIBUTE)?).ok()?;
        Some([domain, &number.to_le_bytes()].concat())
    }

    /// The first value of an attribute, as a generalized time (RFC 4517), whose minutes and seconds are optional.
    pub(super) fn time(&self, name: &str) -> Option<Timestamp> {
        let (date, rest) = self.values(name).first()?.split_at_checked(8)?;
        let (digits, zone) = rest.split_at(rest.find(|one: char| !one.is_ascii_digit())?);
        let time = OffsetDateTime::parse(&format!("{date}T{digits:0<6}{zone}"), &Iso8601::DEFAULT);
        Some(Timestamp(time.ok()?.unix_timestamp() * 1000))
    }

    pub(super) fn created_at(&self) -> Option<Timestamp> {
        self.time(CREATED_ATTRIBUTE)
    }
}
