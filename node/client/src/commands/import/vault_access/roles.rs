//! Translates the roles of authentication methods into hosts, and LDAP group mappings into groups.

use std::collections::BTreeSet;

use conclave_domain::model::annotation;
use conclave_domain::model::secret_id::{AUTH_PATH_ANNOTATION, ROLE_ID_ANNOTATION};
use serde_json::{Value, json};

use super::document::{Document, Role, has_parent_segment, is_valid_id};
use super::inventory::{Identity, Inventory, Method, number, policy_names, text};
use super::lifetimes::TokenLifetime;
use super::report::Report;
use super::{bounds, principals, services, templates};
use crate::terminal::output::shell_word;

const USE_LIMIT: &str = "token_num_uses cannot be enforced";

pub(super) fn translate(inventory: &Inventory, document: &mut Document, report: &mut Report) {
    for identity in &inventory.identities {
        let message = if identity.is_disabled {
            "it is disabled in Vault; make sure that it cannot log in to Conclave"
        } else {
            "its policies are not granted, but their restrictions apply to the roles that it can use"
        };
        report.add(&identity.label, message);
    }
    for method in &inventory.methods {
        let subject = format!("auth/{}", method.path);
        let authenticator = services::authenticator(method);
        if let Some(reason) = refusal(method, &inventory.methods) {
            report.add(&subject, format!("left out, because {reason}"));
            continue;
        }
        let service = authenticator.as_ref().map(|id| format!("conjur/{id}"));
        let login = Login { method, service, identities: &inventory.identities };
        let roles = if method.kind == "ldap" { login.groups(report) } else { login.hosts(report) };
        if let Some(id) = authenticator.filter(|_| !roles.is_empty()) {
            document.services.push(services::translate(method, &id, report));
        }
        document.roles.extend(roles);
    }
}

fn refusal(method: &Method, all: &[Method]) -> Option<String> {
    let Some(id) = services::authenticator(method) else {
        return (!["approle", "token", "ns_token"].contains(&method.kind.as_str())).then(|| {
            format!("the method {} is not imported; declare its users or hosts", method.kind)
        });
    };
    if all.iter().filter(|other| services::authenticator(other).as_ref() == Some(&id)).count() > 1 {
        Some(format!("another path also maps to {id}"))
    } else if !is_valid_id(&id) {
        Some(format!("{id} is not a valid ID"))
    } else if method.config.is_null() && method.kind != "aws" {
        Some("it is not configured".to_owned())
    } else {
        (number(&method.config, "token_num_uses") > 0).then(|| USE_LIMIT.to_owned())
    }
}

fn token_policies(settings: &Value) -> BTreeSet<String> {
    let mut policies = policy_names(settings);
    if settings["token_no_default_policy"] != true {
        policies.insert("default".to_owned());
    }
    policies
}

struct Login<'a> {
    method: &'a Method,
    service: Option<String>,
    identities: &'a [Identity],
}

impl Login<'_> {
    fn hosts(&self, report: &mut Report) -> Vec<Role> {
        let mut hosts = Vec::new();
        for (name, settings) in &self.method.roles {
            let source = format!("auth/{}/role/{name}", self.method.path);
            let mut differences = Vec::new();
            match self.host(name, settings, &source, &mut differences) {
                Ok(mut host) => {
                    for message in differences {
                        report.add(&source, message);
                    }
                    report_host(&mut host, settings, report);
                    hosts.push(host);
                }
                Err(reason) => report.add(&source, format!("left out, because {reason}")),
            }
        }
        hosts
    }

    fn host(
        &self,
        name: &str,
        settings: &Value,
        source: &str,
        differences: &mut Vec<String>,
    ) -> Result<Role, String> {
        let mut host = Role {
            source: source.to_owned(),
            id: match &self.service {
                Some(service) => format!("{service}/roles/{}", name.to_lowercase()),
                None => format!("vault/{}/{name}", self.method.path),
            },
            restricted_to: bounds::networks(settings)?,
            service: self.service.clone(),
            policies: token_policies(settings),
            ..Role::default()
        };
        if !is_valid_id(&host.id) {
            return Err(format!("{} is not a valid ID", host.id));
        }
        if number(settings, "token_num_uses") > 0 {
            host.draft = Some(USE_LIMIT.to_owned());
        }
        // The policy that such a name selects could contain a `deny`.
        if settings["token_policies_template_claims"] == true
            && host.policies.iter().any(|policy| policy.contains("{{"))
        {
            return Err("the names of its policies depend on claims".to_owned());
        }
        // A role of the aws method has this field too.
        let role_id = settings["role_id"].as_str().filter(|_| self.service.is_none());
        for identity in self.identities(role_id) {
            if identity.is_disabled && role_id.is_some() {
                return Err(format!("{} is disabled", identity.label));
            }
            host.possible_policies.extend(identity.policies.iter().cloned());
        }
        let service = services::name(self.method);
        let prefix = format!("{}{service}", annotation::JWT_MATCH_PREFIX);
        let claims = match self.method.kind.as_str() {
            "approle" => bounds::Claims::new(),
            "aws" => {
                let found = principals::translate(settings)?;
                let patterns = json!(found.patterns).to_string();
                host.annotations
                    .insert(annotation::IAM_PRINCIPALS.replace("SERVICE", &service), patterns);
                host.draft = host.draft.or(found.widening);
                differences.extend(found.differences);
                bounds::Claims::new()
            }
            "kubernetes" => bounds::kubernetes_claims(settings)?,
            _ => bounds::jwt_claims(settings, differences)?,
        };
        host.template_values = templates::values(self.method, name, settings, &claims);
        // An update keeps the annotations that a file omits, so those that can allow more are always written.
        if !claims.is_empty() {
            host.annotations.insert(format!("{prefix}/aud"), "none".to_owned());
        }
        for (claim, values) in claims {
            host.annotations.insert(format!("{prefix}/{claim}"), json!(values).to_string());
        }
        if let Some(role_id) = role_id {
            host.annotations.insert(ROLE_ID_ANNOTATION.to_owned(), role_id.to_owned());
        }
        if self.service.is_none() {
            host.annotations.insert(AUTH_PATH_ANNOTATION.to_owned(), self.method.path.clone());
        }
        if let Some((name, _)) =
            host.annotations.iter().find(|(_, value)| has_parent_segment(value))
        {
            return Err(format!("the value of {name} contains the path segment .."));
        }
        let lifetime = TokenLifetime::of(settings, &self.method.tuning);
        host.annotations.extend(lifetime.annotations());
        differences.extend(lifetime.reduction());
        Ok(host)
    }

    /// The group of all users, and one for each mapping. A user can have any combination of the mappings.
    fn groups(&self, report: &mut Report) -> Vec<Role> {
        let Method { path, config, tuning, roles, users, .. } = self.method;
        let lifetime = json!(TokenLifetime::of(config, tuning).annotations());
        let message =
            format!("to keep the lifetime of its tokens, annotate each user with {lifetime}");
        report.add(&format!("auth/{path}"), message);
        let service = self.service.as_deref().unwrap_or_default();
        let mut possible: BTreeSet<String> =
            roles.values().chain(users.values()).flat_map(policy_names).collect();
        possible.extend(self.identities(None).flat_map(|one| one.policies.iter().cloned()));
        let group = |source: String, name: &str, mapping: &Value| Role {
            source,
            id: format!("{service}/{name}"),
            is_group: true,
            policies: &token_policies(config) | &policy_names(mapping),
            possible_policies: possible.clone(),
            ..Role::default()
        };
        let mut people = group(format!("auth/{path}/config"), "people", &Value::Null);
        people.service.clone_from(&self.service);
        let mut groups = vec![people];
        for (name, mapping) in roles {
            let one =
                group(format!("auth/{path}/groups/{name}"), &format!("groups/{name}"), mapping);
            if is_valid_id(&one.id) {
                groups.push(one);
            } else {
                report.add(&one.source, "left out, because its name is not a valid ID");
            }
        }
        for name in users.keys() {
            let message = "user mappings are left out; grant the groups to the user";
            report.add(&format!("auth/{path}/users/{name}"), message);
        }
        groups
    }

    /// The identities that a login can have. Only for an AppRole is the name of the alias known: its role ID.
    fn identities(&self, role_id: Option<&str>) -> impl Iterator<Item = &Identity> {
        self.identities.iter().filter(move |identity| {
            identity.aliases.iter().any(|(accessor, name)| {
                *accessor == self.method.accessor
                    && role_id.is_none_or(|id| id.eq_ignore_ascii_case(name))
            })
        })
    }
}

fn report_host(host: &mut Role, settings: &Value, report: &mut Report) {
    if !text(settings, "bound_service_account_namespace_selector").is_empty() {
        report
            .add(&host.source, "the namespace selector is left out; only listed namespaces match");
    }
    let groups = text(settings, "groups_claim");
    if !groups.is_empty() {
        let message = format!("a token without the groups_claim {groups} is not refused");
        report.add(&host.source, message);
    }
    if settings["token_strictly_bind_ip"] == true {
        report.add(&host.source, "its tokens are not bound to the address that logged in");
    }
    if host.service.is_some() {
        return;
    }
    if settings["bind_secret_id"] == false {
        report.add(&host.source, "bind_secret_id is false, but Conclave requires a secret ID");
    }
    if number(settings, "secret_id_num_uses") > 0 {
        let message = "secret_id_num_uses cannot be enforced; a secret ID that you register for \
                       this host can be used any number of times";
        report.add(&host.source, message);
        return;
    }
    let ttl = match number(settings, "secret_id_ttl") {
        0 => String::new(),
        seconds => format!(" --ttl {seconds}s"),
    };
    let id = shell_word(&host.id);
    host.command = Some(format!("conclave app secret-id add {id} --file SECRET_IDS_FILE{ttl}"));
}
