//! Reads attributes with more values than Active Directory returns at once. It returns a range, as
//! in `member;range=0-1499`; the next ones are requested until a range ends in `*`.

use ldap3::{Ldap, Scope, SearchEntry};

use crate::client::OutboundClient;
use crate::ldap::connection::{DirectoryError, with_deadline};

/// A range of an attribute's values.
#[derive(Debug, PartialEq, Eq)]
struct AttributeRange<'a> {
    attribute: &'a str,
    /// The first missing value; `None` after the last range.
    next: Option<u32>,
}

impl<'a> AttributeRange<'a> {
    fn parse(name: &'a str) -> Option<Self> {
        let (attribute, option) = name.split_once(';')?;
        let (key, range) = option.split_once('=')?;
        let (_, end) = range.split_once('-')?;
        if !key.eq_ignore_ascii_case("range") {
            return None;
        }
        let next = if end == "*" { None } else { Some(end.parse::<u32>().ok()?.checked_add(1)?) };
        Some(Self { attribute, next })
    }
}

/// Puts the values of all ranges of an entry under the attribute's own name, and fetches the
/// missing ones, at most `values_left`.
pub(super) async fn fetch_missing_values(
    ldap: &mut Ldap,
    outbound: &OutboundClient,
    entry: &mut SearchEntry,
    values_left: &mut usize,
) -> Result<(), DirectoryError> {
    let ranged: Vec<String> =
        entry.attrs.keys().filter(|name| AttributeRange::parse(name).is_some()).cloned().collect();
    for name in ranged {
        let Some(AttributeRange { attribute, mut next }) = AttributeRange::parse(&name) else {
            continue;
        };
        let mut values = entry.attrs.remove(&name).unwrap_or_default();
        while let Some(first) = next {
            let required = format!("{attribute};range={first}-*");
            let searching =
                ldap.search(&entry.dn, Scope::Base, "(objectClass=*)", vec![required.as_str()]);
            let (found, _) = with_deadline(outbound, searching).await??.success()?;
            let more = found.into_iter().map(SearchEntry::construct).flat_map(|found| found.attrs);
            let more = more.into_iter().find_map(|(name, more)| {
                let range = AttributeRange::parse(&name)?;
                range.attribute.eq_ignore_ascii_case(attribute).then_some((range.next, more))
            });
            let Some((after, more)) =
                more.filter(|(after, _)| after.is_none_or(|after| after > first))
            else {
                let reason = format!("the directory did not return {required} for {}", entry.dn);
                return Err(DirectoryError::new(reason));
            };
            *values_left = values_left.checked_sub(more.len()).ok_or_else(|| {
                DirectoryError::new(format!(
                    "the attribute {attribute} of {} exceeds the limit on the total number of \
                     values",
                    entry.dn
                ))
            })?;
            next = after;
            values.extend(more);
        }
        entry.attrs.entry(attribute.to_owned()).or_default().extend(values);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::ldap::client::{LdapClient, LdapServer, TlsMode};

    /// Members of the group, and how many are returned at once, as by default in Active Directory.
    const MEMBERS: usize = 4000;
    const RANGE_SIZE: usize = 1500;

    #[test]
    fn only_range_options_are_parsed() {
        let range = |attribute, next| Some(AttributeRange { attribute, next });
        assert_eq!(AttributeRange::parse("member;range=0-1499"), range("member", Some(1500)));
        assert_eq!(AttributeRange::parse("member;Range=3000-*"), range("member", None));
        for other in ["member", "cn;lang-en", "member;range=x", "member;range=0-x"] {
            assert_eq!(AttributeRange::parse(other), None, "{other}");
        }
    }

    /// A BER element: tag, length in four bytes, and content.
    fn ber_element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
        let content = parts.concat();
        let length = u32::try_from(content.len()).unwrap().to_be_bytes();
        [&[tag, 0x84][..], &length, &content].concat()
    }

    /// One client message without its outermost header; `None` after the client has disconnected.
    async fn read_message(stream: &mut TcpStream) -> Option<Vec<u8>> {
        stream.read_u8().await.ok()?;
        let first = stream.read_u8().await.ok()?;
        let mut length = usize::from(first & 0x7f);
        if first >= 0x80 {
            let mut bytes = vec![0; length];
            stream.read_exact(&mut bytes).await.ok()?;
            length = bytes.iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
        }
        let mut content = vec![0; length];
        stream.read_exact(&mut content).await.ok()?;
        Some(content)
    }

    /// Answers every search with one group, whose members come in ranges.
    async fn serve_active_directory(mut stream: TcpStream) {
        while let Some(request) = read_message(&mut stream).await {
            // The message id is the first element; its second byte is its length.
            let (number, rest) = request.split_at(2 + usize::from(request[1]));
            let text = String::from_utf8_lossy(rest);
            let first: usize = text
                .split_once("member;range=")
                .map_or(0, |(_, rest)| rest.split_once('-').unwrap().0.parse().unwrap());
            let last = (first + RANGE_SIZE).min(MEMBERS);
            let end = if last == MEMBERS { "*".to_owned() } else { (last - 1).to_string() };
            let name = format!("member;range={first}-{end}");
            let values: Vec<Vec<u8>> = (first..last)
                .map(|member| ber_element(4, &[format!("CN=u{member},DC=corp").as_bytes()]))
                .collect();
            let values: Vec<&[u8]> = values.iter().map(Vec::as_slice).collect();
            // Active Directory also returns the attribute itself, without values.
            let empty =
                ber_element(0x30, &[&ber_element(4, &[b"member"]), &ber_element(0x31, &[])]);
            let ranged = [ber_element(4, &[name.as_bytes()]), ber_element(0x31, &values)].concat();
            let attributes = ber_element(0x30, &[&empty, &ber_element(0x30, &[&ranged])]);
            let entry = ber_element(0x64, &[&ber_element(4, &[b"CN=all,DC=corp"]), &attributes]);
            let done = ber_element(0x65, &[&[0x0a, 1, 0, 4, 0, 4, 0]]);
            for answer in [entry, done] {
                let answer = ber_element(0x30, &[number, &answer]);
                if stream.write_all(&answer).await.is_err() {
                    return;
                }
            }
        }
    }

    #[tokio::test]
    async fn a_group_of_active_directory_with_4000_members_has_all_of_them() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve_active_directory(stream));
            }
        });
        let directory = LdapClient {
            servers: vec![LdapServer {
                tls_mode: TlsMode::Plain,
                host: "127.0.0.1".to_owned(),
                port,
            }],
            base_dn: "DC=corp".to_owned(),
            search_user: None,
            filter_template: "(cn=%s)".to_owned(),
            login_attribute: None,
            shadow_expire: crate::ldap::account::ShadowExpire::Enforce,
            authorities: None,
        };
        let outbound = OutboundClient::new(
            vec!["127.0.0.0/8".parse().unwrap()],
            Duration::from_secs(10),
            None,
        );
        let mut session = directory.open(&outbound).await.unwrap();
        let attributes = ["cn".to_owned(), "member".to_owned()];
        let listing =
            session.search_all(&outbound, "DC=corp", "(objectClass=group)", &attributes, 500);
        let found = listing.await.unwrap();
        assert_eq!(found.len(), 1);
        let members: std::collections::BTreeSet<&String> =
            found[0].attrs["member"].iter().collect();
        assert_eq!((members.len(), found[0].attrs.len()), (MEMBERS, 1));

        // The limit is for a whole listing, not for one entry.
        let stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap().into_std().unwrap();
        let settings = ldap3::LdapConnSettings::new().set_std_stream(ldap3::StdStream::Tcp(stream));
        let connecting = ldap3::LdapConnAsync::with_settings(settings, "ldap://localhost");
        let (connection, mut ldap) = connecting.await.unwrap();
        ldap3::drive!(connection);
        let mut values_left = MEMBERS;
        for fits in [true, false] {
            let mut entry = SearchEntry {
                dn: "CN=all,DC=corp".to_owned(),
                attrs: [("member;range=0-1499".to_owned(), Vec::new())].into(),
                bin_attrs: std::collections::HashMap::new(),
            };
            let completed =
                fetch_missing_values(&mut ldap, &outbound, &mut entry, &mut values_left).await;
            assert_eq!(completed.is_ok(), fits, "{completed:?}");
        }
    }
}
