//! LDAP Sync with real directory servers.

mod absent;
mod active_directory;
mod changes;
mod identity;
mod logins;
mod runs;

use std::collections::HashSet;
use std::time::Duration;

use http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::harness::authenticators::with_defaults;
use crate::harness::{Reply, TestServer};
use crate::slapd::{GROUP_COUNT, SEARCHER_PASSWORD, Slapd};

/// The entries that every small test directory has.
const BASE_LDIF: &str = "dn: dc=example,dc=org
objectClass: dcObject
objectClass: organization
o: Example
dc: example

dn: cn=searcher,dc=example,dc=org
objectClass: simpleSecurityObject
objectClass: organizationalRole
cn: searcher
userPassword: searcher-4711

";

fn person_ldif(uid: &str, number: u32) -> String {
    format!(
        "dn: uid={uid},dc=example,dc=org\nobjectClass: inetOrgPerson\nobjectClass: posixAccount\n\
         cn: x\nsn: x\nuid: {uid}\nmail: {uid}@example.org\nuidNumber: {number}\ngidNumber: 1\n\
         homeDirectory: /\nuserPassword: {uid}-Secret1!\n\n"
    )
}

fn group_ldif(name: &str, members: &[&str]) -> String {
    let mut text =
        format!("dn: cn={name},dc=example,dc=org\nobjectClass: groupOfNames\ncn: {name}\n");
    for member in members {
        text.extend([format!("member: {member},dc=example,dc=org\n")]);
    }
    text + "\n"
}

fn small_directory_ldif() -> String {
    let people = ["ann", "ben", "cat", "dan"];
    let people: String = (1..).zip(people).map(|(at, uid)| person_ldif(uid, at)).collect();
    let groups = [
        group_ldif("devs", &["uid=ann", "uid=ben", "cn=leads"]),
        group_ldif("leads", &["uid=cat", "cn=ring"]),
        group_ldif("ring", &["cn=devs"]),
        group_ldif("ops", &["uid=dan", "uid=ann"]),
    ];
    BASE_LDIF.to_owned() + &people + &groups.concat()
}

struct LdapSyncFixture {
    server: TestServer,
    slapd: Slapd,
}

impl LdapSyncFixture {
    async fn new(ldif: Option<String>) -> Self {
        let start = move || ldif.map_or_else(Slapd::start, |text| Slapd::with_ldif(&text));
        let slapd = tokio::task::spawn_blocking(start).await.unwrap();
        let server = TestServer::with_outbound_calls(|settings| {
            settings.request_time_max = Duration::from_mins(5);
            settings.outbound_time_max = Duration::from_secs(5);
            // The groups of the large directory form a ring.
            settings.group_depth_max = GROUP_COUNT;
        });
        // Admits the node, whose audit records travel with a load.
        server.append_audit_records(&[]);
        Self { server, slapd }
    }

    /// Adds a profile and the policy that it writes to.
    async fn add_profile(&self, name: &str, more: &[(&str, &str)]) {
        let uri = self.slapd.start_tls_url();
        let defaults = [
            ("uri", uri.as_str()),
            ("base_dn", "dc=example,dc=org"),
            ("bind_dn", "cn=searcher,dc=example,dc=org"),
        ];
        let annotations: Vec<String> = with_defaults(more, &defaults)
            .iter()
            .map(|(name, value)| format!("      ldap-sync/{name}: {}\n", Value::from(*value)))
            .collect();
        let policy = format!(
            "- !policy\n  id: conjur/ldap-sync/{name}\n  body:\n  - !webservice\n    annotations:\n{}  \
             - !variable bind-password\n  - !variable tls-ca-cert\n  - !variable runs\n\
             - !policy\n  id: ldap-sync/{name}\n  owner: !policy conjur/ldap-sync/{name}\n",
            annotations.join("")
        );
        self.server.load_policy("demo", &policy).await;
        for (variable, value) in
            [("bind-password", SEARCHER_PASSWORD), ("tls-ca-cert", self.slapd.ca_pem.as_str())]
        {
            let id = format!("conjur/ldap-sync/{name}/{variable}");
            self.server.set_variable(&id, value).await;
        }
    }

    /// Changes the annotations of a profile.
    async fn set_annotations(&self, name: &str, annotations: &[(&str, &str)]) {
        let lines: Vec<String> = (annotations.iter())
            .map(|(name, value)| format!("    ldap-sync/{name}: {}\n", Value::from(*value)))
            .collect();
        // The annotations belong to the policy that declared them.
        let service = format!("conjur/ldap-sync/{name}");
        let text = format!(
            "- !webservice\n  id: {service}\n  owner: !policy {service}\n  annotations:\n{}",
            lines.join("")
        );
        let reply = self.send(&Method::PATCH, "/policies/demo/policy/root", &text).await;
        assert_eq!(reply.status, StatusCode::CREATED, "{service}: {}", reply.text());
    }

    async fn send(&self, method: &Method, uri: &str, body: &str) -> Reply {
        self.server.send_as("demo/admin", method, uri, body.to_owned()).await
    }

    async fn send_for_json(&self, method: &Method, uri: &str) -> Value {
        let reply = self.send(method, uri, "").await;
        assert_eq!(reply.status, StatusCode::OK, "{uri}: {}", reply.text());
        serde_json::from_slice(&reply.body).unwrap()
    }

    async fn run_sync(&self, name: &str) -> Value {
        self.send_for_json(&Method::POST, &format!("/ldap-sync/demo/{name}")).await
    }

    async fn preview_sync(&self, name: &str) -> Value {
        self.send_for_json(&Method::GET, &format!("/ldap-sync/demo/{name}")).await
    }

    async fn history(&self, name: &str) -> Vec<Value> {
        let runs = self.send_for_json(&Method::GET, &format!("/ldap-sync/demo/{name}/runs")).await;
        runs.as_array().unwrap().clone()
    }

    async fn group_members(&self, group: &str) -> Vec<String> {
        let group = utf8_percent_encode(group, NON_ALPHANUMERIC);
        let rows =
            self.send_for_json(&Method::GET, &format!("/roles/demo/group/{group}?members")).await;
        let rows = rows.as_array().unwrap().clone();
        let owner = |row: &Value| row["ownership"] == true;
        let member = |row: &Value| row["member"].as_str().unwrap().replacen("demo:", "", 1);
        rows.iter().filter(|row| !owner(row)).map(member).collect()
    }

    async fn annotations(&self, kind: &str, id: &str) -> Option<Value> {
        let id = utf8_percent_encode(id, NON_ALPHANUMERIC);
        let reply = self.send(&Method::GET, &format!("/resources/demo/{kind}/{id}"), "").await;
        if reply.status == StatusCode::NOT_FOUND {
            return None;
        }
        let document: Value = serde_json::from_slice(&reply.body).unwrap();
        let mut all = serde_json::Map::new();
        for row in document["annotations"].as_array().unwrap() {
            all.insert(row["name"].as_str().unwrap().to_owned(), row["value"].clone());
        }
        Some(Value::Object(all))
    }

    async fn delete_entry(&self, name: &str) {
        let dn = format!("{name},dc=example,dc=org");
        self.slapd.connect_as_root().await.delete(&dn).await.unwrap().success().unwrap();
    }

    async fn rename_entry(&self, name: &str, to: &str) {
        let dn = format!("{name},dc=example,dc=org");
        self.slapd
            .connect_as_root()
            .await
            .modifydn(&dn, to, true, None)
            .await
            .unwrap()
            .success()
            .unwrap();
    }

    async fn add_entry(&self, name: &str, attributes: &[(&str, &[&str])]) {
        let dn = format!("{name},dc=example,dc=org");
        let attributes = attributes
            .iter()
            .map(|(name, values)| (*name, values.iter().copied().collect::<HashSet<&str>>()));
        let added =
            self.slapd.connect_as_root().await.add(&dn, attributes.collect()).await.unwrap();
        added.success().unwrap();
    }

    /// Replaces the members of a group in the directory.
    async fn set_directory_members(&self, group: &str, members: &[&str]) {
        let dn = format!("cn={group},dc=example,dc=org");
        let names = members.iter().map(|name| format!("{name},dc=example,dc=org"));
        let change = ldap3::Mod::Replace("member".to_owned(), names.collect::<HashSet<String>>());
        let done = self.slapd.connect_as_root().await.modify(&dn, vec![change]).await.unwrap();
        done.success().unwrap();
    }
}
