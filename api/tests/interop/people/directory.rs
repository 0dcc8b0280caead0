//! The company's OpenLDAP server, which all sequences share.

use std::collections::{BTreeMap, HashSet};

use ldap3::{Ldap, Mod};

use super::model::{LEAD, Person};
use super::steps::PEOPLE_MAX;
use crate::slapd::{SEARCHER_PASSWORD, Slapd, attribute_sets};

pub(super) const BASE: &str = "dc=example,dc=org";

const CONFIG: &str = "dbnosync\n";
const HIDDEN_IDS: &str = "access to attrs=entryUUID,createTimestamp by * none\n";

pub(super) fn password(who: usize) -> String {
    format!("{who}-Secret1!")
}

fn base_ldif() -> String {
    let mut text = format!(
        "dn: {BASE}\nobjectClass: dcObject\nobjectClass: organization\no: Example\ndc: example\n\n\
         dn: cn=searcher,{BASE}\nobjectClass: simpleSecurityObject\nobjectClass: organizationalRole\n\
         cn: searcher\nuserPassword: {SEARCHER_PASSWORD}\n\n\
         dn: cn=passwords,{BASE}\nobjectClass: organizationalRole\nobjectClass: pwdPolicy\n\
         cn: passwords\npwdAttribute: userPassword\npwdLockout: TRUE\n\n"
    );
    text.extend((0..PEOPLE_MAX).map(|unit| {
        format!("dn: ou={unit},{BASE}\nobjectClass: organizationalUnit\nou: {unit}\n\n")
    }));
    text
}

pub(super) struct Directory {
    slapd: Slapd,
    root: Ldap,
    /// The DN of each person who has an entry.
    entries: BTreeMap<usize, String>,
    /// The members of each group, by DN.
    groups: BTreeMap<String, HashSet<String>>,
}

impl Directory {
    pub(super) async fn start(shows_ids: bool) -> Self {
        let config = [CONFIG, if shows_ids { "" } else { HIDDEN_IDS }].concat();
        let slapd = Slapd::with_config(&base_ldif(), &config, "none");
        let root = slapd.connect_as_root().await;
        Self { slapd, root, entries: BTreeMap::new(), groups: BTreeMap::new() }
    }

    pub(super) fn url(&self) -> String {
        format!("ldap://127.0.0.1:{}", self.slapd.plain_port)
    }

    /// Deletes all people, and the namesakes of the groups.
    pub(super) async fn clear(&mut self) {
        let groups = ["staff", "leads"].map(|name| format!("cn={name},ou=1,{BASE}"));
        let mut all: Vec<String> = std::mem::take(&mut self.entries).into_values().collect();
        all.extend(groups.into_iter().filter(|dn| self.groups.remove(dn).is_some()));
        for dn in all {
            self.root.delete(&dn).await.unwrap().success().unwrap();
        }
    }

    pub(super) async fn add(&mut self, who: usize, name: &str) {
        let dn = self.free_dn(name);
        let (password, policy) = (password(who), format!("cn=passwords,{BASE}"));
        let attributes = attribute_sets(&[
            ("objectClass", "inetOrgPerson"),
            ("uid", name),
            ("cn", "x"),
            ("sn", "x"),
            ("userPassword", password.as_str()),
            ("pwdPolicySubentry", policy.as_str()),
        ]);
        self.root.add(&dn, attributes).await.unwrap().success().unwrap();
        self.entries.insert(who, dn);
    }

    pub(super) async fn delete(&mut self, who: usize) {
        let dn = self.entries.remove(&who).unwrap();
        self.root.delete(&dn).await.unwrap().success().unwrap();
    }

    pub(super) async fn rename(&mut self, who: usize, name: &str) {
        let old = self.entries.remove(&who).unwrap();
        let new = self.free_dn(name);
        let (rdn, unit) = new.split_once(',').unwrap();
        self.root.modifydn(&old, rdn, true, Some(unit)).await.unwrap().success().unwrap();
        self.entries.insert(who, new);
    }

    pub(super) async fn set_lock(&mut self, who: usize, time: Option<&str>) {
        let change = Mod::Replace("pwdAccountLockedTime", time.into_iter().collect());
        self.root.modify(&self.entries[&who], vec![change]).await.unwrap().success().unwrap();
    }

    /// Makes the groups list the current DNs of their members.
    pub(super) async fn update_groups(&mut self, people: &[Person]) {
        self.set_members("staff", 0, |who| !people[who].has_left_group).await;
        self.set_members("leads", 0, |who| who == LEAD).await;
        if people.iter().any(|person| person.is_in_namesakes) {
            for name in ["staff", "leads"] {
                self.set_members(name, 1, |who| people[who].is_in_namesakes).await;
            }
        }
    }

    async fn set_members(&mut self, name: &str, unit: usize, is_member: impl Fn(usize) -> bool) {
        let dn = format!("cn={name},ou={unit},{BASE}");
        let listed = self.entries.iter().filter(|(who, _)| is_member(**who));
        // The schema does not allow an empty group.
        let members: HashSet<String> =
            listed.map(|(_, dn)| dn.clone()).chain([BASE.to_owned()]).collect();
        let result = match self.groups.insert(dn.clone(), members.clone()) {
            Some(before) if before == members => return,
            Some(_) => {
                self.root.modify(&dn, vec![Mod::Replace("member".to_owned(), members)]).await
            }
            None => {
                let mut attributes =
                    attribute_sets(&[("objectClass", "groupOfNames"), ("cn", name)]);
                attributes.push(("member".to_owned(), members));
                self.root.add(&dn, attributes).await
            }
        };
        result.unwrap().success().unwrap();
    }

    /// A reused name gets the same DN, and a duplicate goes to another unit.
    fn free_dn(&self, name: &str) -> String {
        let mut all = (0..PEOPLE_MAX).map(|unit| format!("uid={name},ou={unit},{BASE}"));
        all.find(|dn| self.entries.values().all(|taken| !taken.eq_ignore_ascii_case(dn))).unwrap()
    }
}
