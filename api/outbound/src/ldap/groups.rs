//! The searches for the groups of a user, and for those with a name.

use std::time::Duration;

use ldap3::adapters::PagedResults;
use ldap3::{DerefAliases, Ldap, LdapError, Scope, SearchEntry, SearchOptions, ldap_escape};

use crate::ldap::connection::DirectoryError;
use crate::ldap::dn::common_name;
use crate::ldap::entry::{DirectoryEntry, ID_ATTRIBUTES, SID_ATTRIBUTE};

/// Bounds the memory of a search whose pages never end.
const ENTRIES_MAX: usize = 200_000;

const SIZE_LIMIT_EXCEEDED: u32 = 4;
const ADMIN_LIMIT_EXCEEDED: u32 = 11;

/// A group of a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirectoryGroup {
    /// Its common name.
    pub name: String,
    /// Its distinguished name.
    pub dn: String,
    /// Its stable ID, or one that is derived from the DN.
    pub id: String,
}

impl DirectoryGroup {
    fn of(entry: DirectoryEntry) -> Option<Self> {
        let id =
            entry.ids(None).next().unwrap_or_else(|| format!("dn={}", entry.dn.to_lowercase()));
        Some(Self { name: common_name(&entry.dn)?, id, dn: entry.dn })
    }
}

/// The filter for the groups that list an entry by its DN or, as in RFC 2307, by its `uid`. It includes the primary
/// group if the entry was read with the attributes that name it.
pub(super) fn with_member(entry: &DirectoryEntry, uid: Option<&str>) -> String {
    let dn = ldap_escape(entry.dn.as_str());
    let by_uid = uid.map_or_else(String::new, |uid| format!("(memberUid={})", ldap_escape(uid)));
    let primary = entry.primary_group_sid().map_or_else(String::new, |sid| {
        let escaped: Vec<_> = sid.iter().map(|byte| format!("\\{byte:02x}")).collect();
        format!("({SID_ATTRIBUTE}={})", escaped.concat())
    });
    format!("(|(member={dn})(uniqueMember={dn}){by_uid}{primary})")
}

/// The filter for the groups with a common name, including empty ones.
pub(super) fn with_name(name: &str) -> String {
    let classes = "(objectClass=group)(objectClass=groupOfNames)(objectClass=posixGroup)";
    format!("(&(cn={})(|{classes}(member=*)(uniqueMember=*)(memberUid=*)))", ldap_escape(name))
}

/// The groups below a DN that match a filter. The outer error is that of the connection.
pub(super) async fn find_groups(
    mut ldap: Ldap,
    base: &str,
    filter: &str,
    timeout: Duration,
) -> Result<Result<Vec<DirectoryGroup>, DirectoryError>, LdapError> {
    let seconds = i32::try_from(timeout.as_secs()).unwrap_or(i32::MAX).max(1);
    let options = || SearchOptions::new().deref(DerefAliases::Never).timelimit(seconds);
    // A directory can forbid paging, or pages above some size, so only a truncated search is paged (RFC 2696).
    let found = ldap
        .with_search_options(options())
        .search(base, Scope::Subtree, filter, ID_ATTRIBUTES)
        .await?;
    let (mut entries, mut code) = (found.0, found.1.rc);
    if code == SIZE_LIMIT_EXCEEDED && !entries.is_empty() {
        let pages = PagedResults::new(i32::try_from(entries.len()).unwrap_or(i32::MAX));
        let mut search = ldap
            .with_search_options(options())
            .streaming_search_with(
                pages,
                base,
                Scope::Subtree,
                filter,
                ID_ATTRIBUTES.map(str::to_owned).to_vec(),
            )
            .await?;
        entries.clear();
        while let Some(entry) = search.next().await? {
            if entries.len() >= ENTRIES_MAX {
                let reason = format!("the directory returned more than {ENTRIES_MAX} groups");
                return Ok(Err(DirectoryError::new(reason)));
            }
            entries.push(entry);
        }
        code = search.finish().await.rc;
    }
    let entries = entries.into_iter().filter(|entry| !entry.is_ref() && !entry.is_intermediate());
    Ok(match code {
        0 => Ok(entries
            .filter_map(|entry| DirectoryGroup::of(SearchEntry::construct(entry).into()))
            .collect()),
        SIZE_LIMIT_EXCEEDED | ADMIN_LIMIT_EXCEEDED => Err(DirectoryError::new(format!(
            "the directory returned {code} for the group search, which exceeds its limits: raise \
             the paged search limit of the bind user (size.prtotal in OpenLDAP), or narrow \
             group_base_dn"
        ))),
        code => {
            Err(DirectoryError::new(format!("the directory returned {code} for the group search")))
        }
    })
}
