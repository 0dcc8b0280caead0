//! Translates the configuration of an authentication method into an authenticator, and the commands that complete it.

use conclave_domain::model::annotation;

use super::document::Service;
use super::inventory::{Method, text, texts};
use super::report::Report;
use super::static_keys;
use crate::terminal::output::shell_word;

const DEFAULT_GROUP_FILTER: &str =
    "(|(memberUid={{.Username}})(member={{.UserDN}})(uniqueMember={{.UserDN}}))";

/// The ID of the authenticator, such as `authn-jwt/kubernetes-prod`; `None` if the method needs or has none.
pub(super) fn authenticator(method: &Method) -> Option<String> {
    let kind = match method.kind.as_str() {
        "kubernetes" | "jwt" | "oidc" => "authn-jwt",
        "ldap" => "authn-ldap",
        "aws" => "authn-iam",
        _ => return None,
    };
    Some(format!("{kind}/{}", name(method)))
}

pub(super) fn name(method: &Method) -> String {
    method.path.replace('/', "-")
}

pub(super) fn translate(method: &Method, authenticator: &str, report: &mut Report) -> Service {
    let service = Service { id: format!("conjur/{authenticator}"), ..Service::default() };
    let mut builder = Builder { method, service, report };
    match method.kind.as_str() {
        "kubernetes" => builder.kubernetes(),
        "ldap" => builder.ldap(),
        "aws" => builder.aws(),
        _ => builder.jwt(),
    }
    let Builder { service, report, .. } = builder;
    report.commands.push(format!("conclave authenticator enable -i {}", shell_word(authenticator)));
    service
}

struct Builder<'a> {
    method: &'a Method,
    service: Service,
    report: &'a mut Report,
}

impl<'a> Builder<'a> {
    fn kubernetes(&mut self) {
        self.annotate(annotation::JWT_TOKEN_REVIEW, "only");
        self.copy("kubernetes/api-url", "kubernetes_host");
        if self.field("kubernetes_host").contains("//kubernetes.default") {
            self.note(
                "kubernetes_host names the cluster in which Vault runs; unless Conclave runs in the \
                 same cluster, set kubernetes/api-url to that cluster's external address",
            );
        }
        // Vault in a pod uses the mounted certificate.
        if self.field("kubernetes_ca_cert").is_empty() {
            self.set("", "kubernetes/ca-cert", "-f KUBERNETES_CA_FILE");
        }
        self.copy_certificate("kubernetes/ca-cert", "kubernetes_ca_cert");
        self.set("", "kubernetes/service-account-token", "-f REVIEWER_TOKEN_FILE");
        if self.method.config["disable_iss_validation"] == false {
            let issuer = match self.field("issuer") {
                "" => "kubernetes/serviceaccount",
                issuer => issuer,
            };
            self.set("", "issuer", &format!("-v {}", shell_word(issuer)));
        }
    }

    fn jwt(&mut self) {
        self.annotate(annotation::VAULT_DEFAULT_ROLE, &self.field("default_role").to_lowercase());
        self.copy("issuer", "bound_issuer");
        if !self.field("oidc_discovery_url").is_empty() {
            self.copy("provider-uri", "oidc_discovery_url");
            self.copy_certificate("ca-cert", "oidc_discovery_ca_pem");
            return;
        }
        if self.field("jwks_url").is_empty() {
            self.static_keys();
        } else {
            self.copy("jwks-uri", "jwks_url");
            self.copy_certificate("ca-cert", "jwks_ca_pem");
        }
        if !self.field("bound_issuer").is_empty() {
            return;
        }
        if let Some(issuer) = self.issuer_of_all_roles() {
            self.set("", "issuer", &format!("-v {}", shell_word(issuer)));
        } else {
            self.set("", "issuer", "-v ISSUER");
            self.note("it has no bound_issuer, but Conclave requires the variable issuer");
        }
    }

    fn static_keys(&mut self) {
        let (value, left_out) =
            static_keys::translate(&texts(&self.method.config, "jwt_validation_pubkeys"));
        for number in left_out {
            self.note(&format!(
                "key {number} of jwt_validation_pubkeys is left out, because it is not a PUBLIC KEY or CERTIFICATE \
                 for P-256, P-384, Ed25519, or RSA with at least 2048 bits"
            ));
        }
        let source = value.map(|value| format!("-v {}", shell_word(&value.to_string())));
        if source.is_none() {
            self.note(r#"it has no usable keys; save JSON Web Keys in JWKS_FILE as {"type": "jwks", "value": {"keys": [KEY, ...]}}"#);
        }
        self.set("", "public-keys", source.as_deref().unwrap_or("-f JWKS_FILE"));
    }

    fn issuer_of_all_roles(&self) -> Option<&'a str> {
        let mut issuers =
            self.method.roles.values().map(|role| role["bound_claims"]["iss"].as_str());
        let first = issuers.next()?.filter(|issuer| !issuer.contains('*'))?;
        issuers.all(|other| other == Some(first)).then_some(first)
    }

    fn aws(&mut self) {
        self.annotate(annotation::IAM_SERVER_ID, self.field("iam_server_id_header_value"));
        if !self.field("sts_endpoint").is_empty() {
            self.note("sts_endpoint is not imported; if it is a private endpoint, set api.sts_uri");
        }
    }

    fn ldap(&mut self) {
        self.annotate(annotation::LDAP_URI, &self.field("url").replace(',', " "));
        self.annotate(annotation::LDAP_BASE_DN, self.field("userdn"));
        self.annotate(annotation::LDAP_BIND_DN, self.field("binddn"));
        let filter = match self.field("userfilter") {
            "" => "({{.UserAttr}}={{.Username}})",
            filter => filter,
        };
        let (attribute, login) = match self.field("upndomain") {
            "" => (self.field("userattr"), "%s".to_owned()),
            domain => ("userPrincipalName", format!("%s@{domain}")),
        };
        let filter = filter.replace("{{.UserAttr}}", attribute).replace("{{.Username}}", &login);
        self.annotate(annotation::LDAP_FILTER_TEMPLATE, &filter);
        if !self.method.roles.is_empty() && self.method.config["case_sensitive_names"] != true {
            self.note(
                "Vault ignores the case of group names, but Conclave does not; if the directory spells \
                 a group differently, declare that name too, and grant it the imported group",
            );
        }
        if self.field("groupfilter") == DEFAULT_GROUP_FILTER && self.field("groupattr") == "cn" {
            self.annotate(annotation::LDAP_GROUP_BASE_DN, self.field("groupdn"));
        } else {
            self.annotate(annotation::LDAP_GROUP_BASE_DN, "");
            self.note(
                "groups are not mapped, because groupfilter or groupattr is customized; set \
                 ldap-authn/group_base_dn if Conclave's search finds the same groups",
            );
        }
        if !self.field("binddn").is_empty() {
            self.set("", "bind-password", "-f BIND_PASSWORD_FILE");
        }
        self.copy_certificate("tls-ca-cert", "certificate");
        let networks = texts(&self.method.config, "token_bound_cidrs").join(", ");
        if !networks.is_empty() {
            self.note(&format!("set restricted_to of each user to {networks}"));
        }
        let people = format!("{}/people", self.service.id);
        self.note(&format!("nobody can log in until you declare users and add them to {people}"));
    }

    fn field(&self, name: &str) -> &'a str {
        text(&self.method.config, name)
    }

    fn note(&mut self, message: &str) {
        self.report.add(&format!("auth/{}", self.method.path), message);
    }

    /// An empty value is written too, so that it replaces that of an earlier import.
    fn annotate(&mut self, name: &str, value: &str) {
        self.service.annotations.insert(name.to_owned(), value.to_owned());
    }

    fn copy(&mut self, variable: &'static str, field: &str) {
        let value = self.field(field);
        if !value.is_empty() {
            self.set("", variable, &format!("-v {}", shell_word(value)));
        }
    }

    /// A certificate has several lines, so it is piped instead of printed.
    fn copy_certificate(&mut self, variable: &'static str, field: &str) {
        if !self.field(field).is_empty() {
            let config = shell_word(&format!("auth/{}/config", self.method.path));
            self.set(&format!("vault read -field={field} {config} | "), variable, "-f -");
        }
    }

    fn set(&mut self, pipe: &str, variable: &'static str, source: &str) {
        self.service.variables.push(variable);
        let id = shell_word(&format!("{}/{variable}", self.service.id));
        self.report.commands.push(format!("{pipe}conclave secret set -i {id} {source}"));
    }
}
