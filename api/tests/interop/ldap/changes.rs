//! Changes of the directory, and of the service `corp`.

use std::time::Duration;

use super::LdapFixture;
use crate::slapd::attribute_sets;

/// The default time between two checks of a user.
pub(super) const RECHECK: Duration = Duration::from_mins(5);

pub(super) fn person(name: &str) -> String {
    format!("cn={name},ou=people,dc=example,dc=org")
}

impl LdapFixture {
    pub(super) async fn change_setting(&self, name: &str, value: &str) {
        let text = format!(
            "- !webservice {{id: conjur/authn-ldap/corp, owner: !policy conjur/authn-ldap/corp, \
             annotations: {{ldap-authn/{name}: '{value}'}}}}"
        );
        self.server.update_root(&text).await;
    }

    pub(super) async fn allow_any_attribute(&self, name: &str) {
        let change = vec![ldap3::Mod::Add("objectClass", ["extensibleObject"].into())];
        self.slapd
            .connect_as_root()
            .await
            .modify(&person(name), change)
            .await
            .unwrap()
            .success()
            .unwrap();
    }

    pub(super) async fn remove_entry(&self, dn: &str) {
        self.slapd.connect_as_root().await.delete(dn).await.unwrap().success().unwrap();
    }

    /// Replaces a user's entry with one that has the same DN, name and password.
    pub(super) async fn reuse_name(&self, name: &str) {
        self.remove_entry(&person(name)).await;
        let mut attributes = attribute_sets(&[
            ("cn", name),
            ("uid", name),
            ("uidNumber", "1000"),
            ("gidNumber", "1000"),
            ("homeDirectory", "/"),
            ("userPassword", &format!("{name}-Secret1!")),
        ]);
        attributes.push((
            "objectClass".to_owned(),
            ["account", "posixAccount"].map(str::to_owned).into(),
        ));
        let mut root = self.slapd.connect_as_root().await;
        root.add(&person(name), attributes).await.unwrap().success().unwrap();
    }
}
