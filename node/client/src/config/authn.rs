//! The authenticator to log in with, from the settings `authn_type` and `service_id` of Conjur clients.

use conclave_common::exit::{Exit, Failure};

use crate::api::escape_segment;

/// The type of an authenticator.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum AuthnType {
    /// `authn`: a password or API key of the server.
    #[default]
    ApiKey,
    /// `authn-ldap`: the password of a user in an LDAP directory, or an API key.
    Ldap,
    /// `authn-oidc`: a login at an OpenID provider.
    Oidc,
    /// `authn-jwt`: a JSON web token.
    Jwt,
    /// One that only other clients support, such as the identity of a cloud machine.
    Unsupported(String),
}

/// An authenticator.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AuthnSettings {
    /// The type.
    pub kind: AuthnType,
    /// The service id; empty for types without one.
    pub service: String,
}

impl AuthnSettings {
    /// Parses the two settings.
    ///
    /// # Errors
    /// When the service is missing.
    pub fn new(authn_type: Option<String>, service: Option<String>) -> Result<Self, Failure> {
        let Some(name) = authn_type.filter(|name| name != "authn") else {
            return Ok(Self::default());
        };
        let kind = match name.as_str() {
            "ldap" => AuthnType::Ldap,
            "oidc" => AuthnType::Oidc,
            "jwt" => AuthnType::Jwt,
            _ => AuthnType::Unsupported(name.clone()),
        };
        let is_service_optional = matches!(kind, AuthnType::Unsupported(_));
        match service {
            Some(service) => Ok(Self { kind, service }),
            None if is_service_optional => Ok(Self { kind, service: String::new() }),
            None => Err(Failure::new(
                Exit::Configuration,
                format!(
                    "authn_type {name} requires a service ID; set service_id in .conjurrc, \
                     or CONJUR_SERVICE_ID"
                ),
            )),
        }
    }

    fn name(&self) -> Option<&str> {
        match &self.kind {
            AuthnType::ApiKey => None,
            AuthnType::Ldap => Some("ldap"),
            AuthnType::Oidc => Some("oidc"),
            AuthnType::Jwt => Some("jwt"),
            AuthnType::Unsupported(name) => Some(name),
        }
    }

    /// The machine name of the login in `.netrc`.
    pub fn netrc_machine(&self, appliance_url: &str) -> String {
        let url = appliance_url.trim_end_matches('/');
        match self.name() {
            None => format!("{url}/authn"),
            Some(name) => format!("{url}/authn-{name}/{}", self.service),
        }
    }

    /// The start of the path at which this login exchanges its password or API key, escaped.
    pub fn route(&self, login: &str) -> String {
        // Only users are in the directory; hosts and the admin log in at the server itself.
        let is_person = login != "admin" && !login.starts_with("host/");
        if self.kind == AuthnType::Ldap && is_person {
            return format!("authn-ldap/{}", escape_segment(&self.service));
        }
        "authn".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn netrc_machine_and_login_route_match_conjur_clients() {
        let authn = |kind: Option<&str>, service: Option<&str>| {
            AuthnSettings::new(kind.map(str::to_owned), service.map(str::to_owned))
        };
        let at = |kind, service| authn(kind, service).unwrap().netrc_machine("https://h/");
        assert_eq!(at(None, None), "https://h/authn");
        assert_eq!(at(Some("authn"), Some("x")), "https://h/authn");
        assert_eq!(at(Some("ldap"), Some("corp")), "https://h/authn-ldap/corp");
        assert_eq!(at(Some("gcp"), None), "https://h/authn-gcp/");
        assert!(authn(Some("ldap"), None).unwrap_err().message.contains("service_id"));
        let directory = authn(Some("ldap"), Some("a/b")).unwrap();
        assert_eq!(directory.route("alice"), "authn-ldap/a%2Fb");
        assert_eq!(directory.route("host/app"), "authn");
    }
}
