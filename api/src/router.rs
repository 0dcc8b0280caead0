//! All routes in one table, and the code that finds the route of a request.
//!
//! Patterns are matched against raw segments, which are decoded one by one after the match (see
//! `wire::path`). In a pattern, `:account` is one segment that decodes to an account name, `:kind`
//! one of the route's kinds, `:authn` the name of an authenticator, `:service`, `:login`, `:type`,
//! `:name` and `:token` one segment each, `:issuer` one or more, and `*id` the rest of the path.

use std::fmt;
use std::ops::Deref;
use std::sync::OnceLock;

use conclave_domain::id::ResourceKind;
use futures::future::BoxFuture;
use http::Method;

use crate::authn::Registry;
use crate::error::{self, ApiError};
use crate::request::context::{PathParams, RequestContext};
use crate::request::response::ApiResponse;
pub use crate::request::route_info::{Access, Auth, Feature, RouteInfo};
use crate::routes;
use crate::wire::path;

/// The function that handles a request.
#[derive(Clone, Copy)]
pub(crate) enum Handler {
    /// Needs only the request.
    Plain(for<'a> fn(&'a mut RequestContext) -> BoxFuture<'a, Result<ApiResponse, ApiError>>),
    /// Also needs the authenticators.
    WithAuthenticators(
        for<'a> fn(
            &'a mut RequestContext,
            &'a Registry,
        ) -> BoxFuture<'a, Result<ApiResponse, ApiError>>,
    ),
}

/// One row of the table.
pub struct Route {
    info: RouteInfo,
    pub(crate) handler: Handler,
}

impl Deref for Route {
    type Target = RouteInfo;

    fn deref(&self) -> &RouteInfo {
        &self.info
    }
}

impl fmt::Debug for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.info.fmt(f)
    }
}

/// Kinds that are roles.
const ROLES: &[ResourceKind] = &[
    ResourceKind::User,
    ResourceKind::Host,
    ResourceKind::Layer,
    ResourceKind::Group,
    ResourceKind::Policy,
    ResourceKind::HostFactory,
];
/// Kinds that are resources.
const RESOURCES: &[ResourceKind] = &ResourceKind::ALL;

macro_rules! route {
    ($method:ident $pattern:literal $(?$selector:literal)? $([$kinds:expr])?, $auth:ident $access:ident,
     $message:literal $operation:literal, $name:literal => $(@ $logins:ident)? $handler:path
     $(, $feature:ident)?) => {
        Route {
            info: RouteInfo {
                method: Method::$method,
                pattern: $pattern,
                kinds: route!(@kinds $($kinds)?),
                selector: route!(@selector $($selector)?),
                auth: Auth::$auth,
                access: Access::$access,
                feature: route!(@feature $($feature)?),
                message_id: $message,
                operation: $operation,
                name: $name,
            },
            handler: route!(@handler $($logins)? $handler),
        }
    };
    (@handler logins $handler:path) => {
        Handler::WithAuthenticators(|call, logins| Box::pin($handler(call, logins)))
    };
    (@handler $handler:path) => { Handler::Plain(|call| Box::pin($handler(call))) };
    (@feature) => { None };
    (@feature $feature:ident) => { Some(Feature::$feature) };
    (@kinds) => { &[] };
    (@kinds $kinds:expr) => { $kinds };
    (@selector) => { None };
    (@selector $selector:literal) => { Some($selector) };
}

/// Every route. The first match wins, so rows with a selector come first.
pub static ROUTES: &[Route] = &[
    route!(GET "/", Open Read, "status" "show", "root.show" => routes::status::root::show),
    route!(OPTIONS "/", Open Read, "status" "show", "root.options" => routes::status::root::options),
    route!(GET "/health", Open Read, "status" "show", "health.show" => routes::status::health::show),
    route!(GET "/health/live", Open Read, "status" "show", "health.live" => routes::status::health::live),
    route!(GET "/health/ready", Open Read, "status" "show", "health.ready" => routes::status::health::ready),
    route!(GET "/health/leader", Open Read, "status" "show", "health.leader" => routes::status::health::leader),
    route!(GET "/remote_health/:name", Open Read, "status" "show", "health.remote"
        => routes::status::health::remote),
    route!(GET "/info", Open Read, "status" "show", "info.show" => @logins routes::status::info::show),
    route!(GET "/metrics", Open Read, "status" "show", "metrics.show" => routes::status::metrics::show),
    route!(GET "/openapi.json", Open Read, "status" "show", "openapi.show"
        => routes::status::openapi::show),
    route!(GET "/authenticators", Open Read, "status" "show", "authenticators.list"
        => @logins routes::status::authenticators::list),
    route!(GET "/whoami", Token Read, "identity-check" "check", "whoami.show"
        => routes::status::whoami::show),
    route!(GET "/accounts", Token Read, "account" "list", "accounts.list"
        => routes::accounts::list::show),
    route!(POST "/accounts", Token Write, "account" "add", "accounts.create"
        => routes::accounts::create::create),
    route!(DELETE "/accounts/:account", Token Write, "account" "remove", "accounts.delete"
        => routes::accounts::delete::delete),
    route!(GET "/audit", Token Read, "audit" "list", "audit.list" => routes::audit::list::show),
    route!(GET "/audit/resources/*id", Token Read, "audit" "list", "audit.resources"
        => routes::audit::list::show),
    route!(GET "/audit/roles/*id", Token Read, "audit" "list", "audit.roles"
        => routes::audit::list::show),
    route!(GET "/audit/entities/*id", Token Read, "audit" "list", "audit.entities"
        => routes::audit::list::show),
    route!(POST "/configuration/:account/seed/follower", Token Write, "seed" "issue", "seeds.follower"
        => routes::seeds::follower::create, Seeds),
    route!(GET "/public_keys/:account/:kind/*id" [&[ResourceKind::User, ResourceKind::PublicKey]], Optional Read,
        "public-keys" "fetch", "public_keys.show" => routes::public_keys::show::show),
    route!(GET "/:authn/:account/login", Optional Read, "authn" "login", "authn.login"
        => @logins routes::authn::login::show),
    route!(GET "/:authn/:service/:account/login", Optional Read, "authn" "login", "authn.login_service"
        => @logins routes::authn::login::show),
    route!(POST "/authn-cert/:service/:account/authenticate", Optional Read, "authn" "authenticate",
        "authn.authenticate_cert" => @logins routes::authn::authenticate::create),
    route!(POST "/authn-gcp/:account/authenticate", Optional Read, "authn" "authenticate",
        "authn.authenticate_gcp" => @logins routes::authn::authenticate::create),
    route!(POST "/authn-jwt/:service/:account/authenticate", Optional Read, "authn" "authenticate",
        "authn.authenticate_jwt" => @logins routes::authn::authenticate::create),
    route!(POST "/authn-oidc/:service/:account/authenticate", Optional Read, "authn" "authenticate",
        "authn.authenticate_oidc" => @logins routes::authn::authenticate::create),
    route!(GET "/authn-oidc/:service/:account/authenticate", Optional Read, "authn" "authenticate",
        "authn.authenticate_oidc_code" => @logins routes::authn::authenticate::create),
    route!(POST "/authn-k8s/:service/inject_client_cert", Optional ExternalEffect, "authn"
        "k8s-inject-client-cert", "authn.k8s_inject" => @logins routes::authn::inject_client_cert::create),
    route!(GET "/authn-oidc/:account/providers", Open Read, "status" "show", "authn.oidc_providers"
        => @logins routes::authn::providers::list),
    route!(POST "/:authn/:account/:login/authenticate", Optional Read, "authn" "authenticate",
        "authn.authenticate" => @logins routes::authn::authenticate::create),
    route!(POST "/:authn/:service/:account/:login/authenticate", Optional Read, "authn" "authenticate",
        "authn.authenticate_service" => @logins routes::authn::authenticate::create),
    route!(PUT "/authn/:account/password", Optional Write, "password" "change", "authn.password"
        => routes::authn::password::update),
    route!(PUT "/:authn/:account/api_key", Optional Write, "api-key" "rotate", "authn.rotate"
        => routes::authn::api_key::rotate),
    route!(GET "/:authn/:account/api_key", Optional Read, "api-key" "show", "authn.key_age"
        => routes::authn::api_key::show),
    route!(PATCH "/:authn/:account", Optional Write, "authn" "update-authenticator-configuration",
        "authn.administer" => routes::authn::toggle::update),
    route!(PATCH "/:authn/:service/:account", Optional Write, "authn"
        "update-authenticator-configuration", "authn.administer_service"
        => routes::authn::toggle::update),
    route!(GET "/:authn/:account/status", Optional Read, "authn" "validate-status", "authn.status"
        => @logins routes::authn::status::show),
    route!(GET "/:authn/:service/:account/status", Optional Read, "authn" "validate-status",
        "authn.status_service" => @logins routes::authn::status::show),
    route!(POST "/:authn/:account/status", Optional Read, "authn" "validate-status", "authn.try"
        => @logins routes::authn::status::try_token),
    route!(POST "/:authn/:service/:account/status", Optional Read, "authn" "validate-status",
        "authn.try_service" => @logins routes::authn::status::try_token),
    route!(GET "/secrets", Token Read, "fetch" "fetch", "secrets.batch" => routes::secrets::batch::show),
    route!(GET "/secrets/:account/:kind/*id" [&[ResourceKind::Variable]], Token Read, "fetch" "fetch",
        "secrets.get" => routes::secrets::get::show),
    route!(POST "/secrets/:account/:kind/*id" ?"expirations" [&[ResourceKind::Variable, ResourceKind::PublicKey]],
        Token Write, "update" "update", "secrets.expire" => routes::secrets::expire::create),
    route!(POST "/secrets/:account/:kind/*id" [&[ResourceKind::Variable, ResourceKind::PublicKey]], Token Write,
        "update" "update", "secrets.set" => routes::secrets::set::create),
    route!(GET "/policies/:account/:kind/*id" [&[ResourceKind::Policy]], Token Read, "policy" "read",
        "policies.show" => routes::policies::show::show),
    route!(POST "/policies/:account/:kind/*id" [&[ResourceKind::Policy]], Token Write, "policy" "create",
        "policies.append" => routes::policies::load::append),
    route!(PATCH "/policies/:account/:kind/*id" [&[ResourceKind::Policy]], Token Write, "policy" "update",
        "policies.update" => routes::policies::load::update),
    route!(PUT "/policies/:account/:kind/*id" [&[ResourceKind::Policy]], Token Write, "policy" "replace",
        "policies.replace" => routes::policies::load::replace),
    route!(POST "/host_factory_tokens", Token Write, "host-factory" "create-tokens",
        "host_factories.create_tokens" => routes::host_factories::create_tokens::create, HostFactories),
    route!(DELETE "/host_factory_tokens/:token", Token Write, "host-factory" "revoke-token",
        "host_factories.revoke_token" => routes::host_factories::revoke_token::delete, HostFactories),
    route!(POST "/host_factories/hosts", Optional Write, "host-factory" "create-host",
        "host_factories.enrol" => routes::host_factories::enrol::create, HostFactories),
    route!(GET "/authenticators/:account", Token Read, "authenticators" "list", "v2.authenticators.list"
        => @logins routes::v2::authenticators::list),
    route!(POST "/authenticators/:account", Token Write, "authenticators" "create",
        "v2.authenticators.create" => @logins routes::v2::authenticators::create),
    route!(GET "/authenticators/:account/:type/:name", Token Read, "authenticators" "get",
        "v2.authenticators.show" => @logins routes::v2::authenticators::show),
    route!(PATCH "/authenticators/:account/:type/:name", Token Write, "authenticators" "enable",
        "v2.authenticators.update" => @logins routes::v2::authenticators::update),
    route!(DELETE "/authenticators/:account/:type/:name", Token Write, "authenticators" "delete",
        "v2.authenticators.delete" => routes::v2::authenticators::delete),
    route!(GET "/ldap-sync/policy", Token Read, "ldap-sync" "show", "ldap_sync.policy"
        => routes::ldap_sync::policy),
    route!(GET "/ldap-sync/:account/:name", Token Read, "ldap-sync" "show", "ldap_sync.show"
        => routes::ldap_sync::show),
    route!(POST "/ldap-sync/:account/:name", Token Write, "ldap-sync" "run", "ldap_sync.apply"
        => routes::ldap_sync::apply),
    route!(GET "/ldap-sync/:account/:name/runs", Token Read, "ldap-sync" "list", "ldap_sync.runs"
        => routes::ldap_sync::runs),
    route!(GET "/branches/:account", Token Read, "branch" "list", "v2.branches.list"
        => routes::v2::branches::list),
    route!(POST "/branches/:account", Token Write, "branch" "create", "v2.branches.create"
        => routes::v2::branches::create),
    route!(GET "/branches/:account/*id", Token Read, "branch" "get", "v2.branches.show"
        => routes::v2::branches::show),
    route!(PATCH "/branches/:account/*id", Token Write, "branch" "update", "v2.branches.update"
        => routes::v2::branches::update),
    route!(DELETE "/branches/:account/*id", Token Write, "branch" "delete", "v2.branches.delete"
        => routes::v2::branches::delete),
    route!(POST "/groups/:account/*id", Token Write, "membership" "create", "v2.members.create"
        => routes::v2::members::create),
    route!(DELETE "/groups/:account/*id", Token Write, "membership" "delete", "v2.members.delete"
        => routes::v2::members::delete),
    route!(GET "/issuers/:account", Token Read, "issuer" "list", "issuers.list"
        => routes::issuers::list::show, DynamicSecrets),
    route!(POST "/issuers/:account", Token Write, "issuer" "add", "issuers.create"
        => routes::issuers::create::create, DynamicSecrets),
    route!(GET "/issuers/:account/:name", Token Read, "issuer" "fetch", "issuers.show"
        => routes::issuers::show::show, DynamicSecrets),
    route!(PATCH "/issuers/:account/:name", Token Write, "issuer" "update", "issuers.update"
        => routes::issuers::update::update, DynamicSecrets),
    route!(DELETE "/issuers/:account/:name", Token Write, "issuer" "remove", "issuers.delete"
        => routes::issuers::delete::delete, DynamicSecrets),
    route!(GET "/v1/connect/ca/roots", Open Watch, "connect" "read-roots", "connect.roots"
        => routes::connect::roots::show),
    route!(GET "/v1/agent/connect/ca/roots", Open Watch, "connect" "read-roots", "connect.agent_roots"
        => routes::connect::roots::show_of_agent),
    route!(GET "/v1/agent/connect/ca/leaf/*id", Open Watch, "connect" "leaf", "connect.leaf"
        => routes::connect::leaf::show),
    route!(POST "/v1/agent/connect/authorize", Open Read, "connect" "authorize", "connect.authorize"
        => routes::connect::authorize::create),
    route!(PUT "/v1/agent/connect/authorize", Open Read, "connect" "authorize", "connect.authorize_put"
        => routes::connect::authorize::create),
    route!(GET "/v1/connect/ca/configuration", Open Watch, "connect" "read-configuration",
        "connect.configuration" => routes::connect::configuration::show),
    route!(PUT "/v1/connect/ca/configuration", Open Write, "connect" "configure", "connect.configure"
        => routes::connect::configuration::update),
    route!(PUT "/v1/connect/ca/rotate", Open Write, "connect" "rotate", "connect.rotate"
        => routes::connect::configuration::rotate),
    route!(POST "/v1/connect/ca/sign", Open Write, "connect" "sign", "connect.sign"
        => routes::connect::sign::create),
    route!(PUT "/v1/connect/ca/revoke", Open Write, "connect" "revoke", "connect.revoke"
        => routes::connect::revoke::update),
    route!(GET "/v1/connect/ca/crl", Open Read, "connect" "read-crl", "connect.crl"
        => routes::connect::revoke::show_list),
    route!(GET "/v1/connect/ca/status", Open Read, "connect" "read-status", "connect.status"
        => routes::connect::status::show),
    route!(GET "/v1/connect/intentions", Open Read, "connect" "read-intentions", "connect.intentions"
        => routes::connect::intentions::list),
    route!(GET "/v1/connect/intentions/exact", Open Read, "connect" "read-intentions",
        "connect.intention" => routes::connect::intentions::exact),
    route!(PUT "/v1/connect/intentions/exact", Open Write, "connect" "change-intention",
        "connect.set_intention" => routes::connect::intentions::exact),
    route!(DELETE "/v1/connect/intentions/exact", Open Write, "connect" "change-intention",
        "connect.delete_intention" => routes::connect::intentions::exact),
    route!(GET "/v1/connect/intentions/match", Open Read, "connect" "read-intentions",
        "connect.matching_intentions" => routes::connect::intentions::matching),
    route!(GET "/v1/connect/intentions/check", Open Read, "connect" "read-intentions",
        "connect.check_intention" => routes::connect::intentions::check),
    route!(GET "/v1/sys/health", Open Read, "status" "show", "vault.health"
        => routes::vault::system::health),
    route!(GET "/v1/sys/init", Open Read, "status" "show", "vault.init" => routes::vault::system::init),
    route!(GET "/v1/sys/seal-status", Open Read, "status" "show", "vault.seal_status"
        => routes::vault::system::seal_status),
    route!(GET "/v1/sys/internal/ui/mounts/*id", Open Read, "certificate" "show", "vault.mount"
        => routes::vault::system::mount),
    route!(GET "/v1/auth/token/lookup-self", Open Read, "authn" "show", "vault.token"
        => routes::vault::token::show),
    route!(POST "/v1/auth/token/renew-self", Open Read, "authn" "renew", "vault.renew_token"
        => routes::vault::token::renew),
    route!(POST "/v1/auth/token/revoke-self", Open Write, "authn" "revoke", "vault.revoke_token"
        => routes::vault::token::revoke),
    route!(POST "/v1/auth/:service/login", Open Read, "authn" "authenticate", "vault.login"
        => @logins routes::vault::login::create),
    route!(POST "/v1/:issuer/sign/:name", Open Write, "certificate" "sign", "vault.sign"
        => routes::vault::certificates::sign),
    route!(POST "/v1/:issuer/issue/:name", Open Write, "certificate" "issue", "vault.issue"
        => routes::vault::certificates::create),
    route!(POST "/v1/:issuer/revoke", Open Write, "certificate" "revoke", "vault.revoke"
        => routes::vault::revoke::create),
    route!(GET "/v1/:issuer/cert/:name", Open Read, "certificate" "show", "vault.certificate"
        => routes::vault::read::certificate),
    route!(GET "/v1/:issuer/certs", Open Read, "certificate" "list", "vault.certificates"
        => routes::vault::read::list),
    route!(GET "/v1/:issuer/ca/pem", Open Read, "certificate" "show", "vault.ca_pem"
        => routes::vault::read::ca_pem),
    route!(GET "/v1/:issuer/crl/pem", Open Read, "certificate" "show", "vault.crl_pem"
        => routes::vault::read::crl_pem),
    route!(GET "/v1/:issuer/ca", Open Read, "certificate" "show", "vault.ca"
        => routes::vault::read::ca),
    route!(GET "/v1/:issuer/ca_chain", Open Read, "certificate" "show", "vault.ca_chain"
        => routes::vault::read::ca_chain),
    route!(GET "/v1/:issuer/crl", Open Read, "certificate" "show", "vault.crl"
        => routes::vault::read::crl),
    route!(POST "/ca/:account/:issuer/sign", Token Write, "certificate" "sign", "ca.sign"
        => routes::ca::sign::create),
    route!(POST "/ca/:account/:issuer/rotate", Token Write, "certificate" "rotate", "ca.rotate"
        => routes::ca::keys::rotate),
    route!(POST "/ca/:account/:issuer/request", Token Write, "certificate" "request", "ca.request"
        => routes::ca::keys::request),
    route!(PUT "/ca/:account/:issuer/chain", Token Write, "certificate" "import", "ca.import"
        => routes::ca::keys::import),
    route!(GET "/ca/:account/:issuer/chain", Open Read, "certificate" "show", "ca.chain"
        => routes::ca::lists::show_chain),
    route!(GET "/ca/:account/:issuer/crl", Open Read, "certificate" "show", "ca.crl"
        => routes::ca::lists::show_list),
    route!(GET "/ca/:account/:issuer/crl/:name", Open Read, "certificate" "show", "ca.crl_of"
        => routes::ca::lists::show_list),
    route!(POST "/acme/:account/bindings", Token Write, "certificate" "bind", "bindings.create"
        => routes::acme::bindings::create),
    route!(DELETE "/acme/:account/bindings/:login", Token Write, "certificate" "unbind",
        "bindings.delete" => routes::acme::bindings::delete),
    route!(GET "/acme/:account/:issuer/:name/directory", Open Read, "certificate" "show",
        "acme.directory" => routes::acme::directory::show),
    route!(GET "/acme/:account/:issuer/:name/new-nonce", Open Read, "certificate" "show", "acme.nonce"
        => routes::acme::directory::nonce),
    route!(POST "/acme/:account/:issuer/:name/new-account", Open Write, "certificate" "register",
        "acme.new_account" => routes::acme::accounts::create),
    route!(POST "/acme/:account/:issuer/:name/account/:login", Open Write, "certificate" "change",
        "acme.account" => routes::acme::accounts::update),
    route!(POST "/acme/:account/:issuer/:name/key-change", Open Write, "certificate" "change-key",
        "acme.key_change" => routes::acme::accounts::change_key),
    route!(POST "/acme/:account/:issuer/:name/new-order", Open Write, "certificate" "order",
        "acme.new_order" => routes::acme::orders::create),
    route!(POST "/acme/:account/:issuer/:name/order/:login", Open Read, "certificate" "show",
        "acme.order" => routes::acme::orders::show),
    route!(POST "/acme/:account/:issuer/:name/order/:login/finalize", Open Write, "certificate" "sign",
        "acme.finalize" => routes::acme::finalize::create),
    route!(POST "/acme/:account/:issuer/:name/authorization/:login/:type", Open Write, "certificate" "show",
        "acme.authorization" => routes::acme::authorizations::show),
    route!(POST "/acme/:account/:issuer/:name/challenge/:login/:type/:service", Open Write, "certificate"
        "prove", "acme.challenge" => routes::acme::authorizations::answer_challenge),
    route!(POST "/acme/:account/:issuer/:name/certificate/:login", Open Read, "certificate" "show",
        "acme.certificate" => routes::acme::certificates::show),
    route!(POST "/acme/:account/:issuer/:name/certificate/:login/:type", Open Read, "certificate" "show",
        "acme.alternate_certificate" => routes::acme::certificates::show),
    route!(POST "/acme/:account/:issuer/:name/revoke-cert", Open Write, "certificate" "revoke",
        "acme.revoke" => routes::acme::certificates::revoke),
    route!(GET "/acme/:account/:issuer/:name/renewal-info/:login", Open Read, "certificate" "show",
        "acme.renewal" => routes::acme::renewal::show),
    route!(POST "/svid/:account/:issuer/:name/jwt", Token Read, "certificate" "token", "spiffe.token"
        => routes::spiffe::token::create),
    route!(GET "/spiffe/:account/:issuer/bundle", Open Read, "certificate" "show", "spiffe.bundle"
        => routes::spiffe::bundle::show),
    route!(GET "/certificates/:account", Token Read, "certificate" "list", "certificates.list"
        => routes::certificates::list::show),
    route!(GET "/certificates/:account/:name", Token Read, "certificate" "show", "certificates.show"
        => routes::certificates::show::show),
    route!(POST "/certificates/:account/:name/revoke", Token Write, "certificate" "revoke",
        "certificates.revoke" => routes::certificates::change::revoke),
    route!(POST "/certificates/:account/:issuer/renew", Token Write, "certificate" "renew",
        "certificates.renew" => routes::certificates::change::renew),
    route!(GET "/ca/:account", Token Read, "certificate" "list-cas", "ca.list"
        => routes::ca::authorities::list),
    route!(GET "/access/:account/:kind/*id" [RESOURCES], Token Read, "resource" "access", "access.show"
        => routes::access::show),
    route!(GET "/changes", Token Watch, "audit" "watch", "changes.show" => routes::changes::show),
    route!(GET "/cluster", Token Read, "cluster" "show", "cluster.members" => routes::cluster::members),
    route!(GET "/cluster/history", Token Read, "cluster" "show", "cluster.history"
        => routes::cluster::history),
    route!(GET "/cluster/certificates", Token Read, "cluster" "show", "cluster.certificates"
        => routes::cluster::certificates),
    route!(GET "/ui/session", Open Read, "authn" "show-session", "console.session"
        => @logins routes::console::session::show, Console),
    route!(POST "/ui/session", Open ExternalEffect, "authn" "login", "console.log_in"
        => @logins routes::console::log_in::create, Console),
    route!(DELETE "/ui/session", Open ExternalEffect, "authn" "logout", "console.log_out"
        => routes::console::log_out::delete, Console),
    route!(GET "/ui", Open Read, "status" "show", "console.page" => routes::console::files::page, Console),
    route!(GET "/ui/:name/*id", Open Read, "status" "show", "console.file"
        => routes::console::files::show, Console),
    route!(GET "/resources", Token Read, "list" "list", "resources.list" => routes::resources::list::show),
    route!(GET "/resources/:account", Token Read, "list" "list", "resources.list_account"
        => routes::resources::list::show),
    route!(GET "/resources/:account/:kind" [RESOURCES], Token Read, "list" "list",
        "resources.list_kind" => routes::resources::list::show),
    route!(GET "/resources/:account/:kind/*id" ?"check" [RESOURCES], Token Read, "check" "check",
        "resources.check" => routes::resources::check::show),
    route!(GET "/resources/:account/:kind/*id" ?"permitted_roles" [RESOURCES], Token Read, "resource" "get",
        "resources.permitted_roles" => routes::resources::permitted_roles::show),
    route!(GET "/resources/:account/:kind/*id" [RESOURCES], Token Read, "resource" "get",
        "resources.show" => routes::resources::show::show),
    route!(GET "/roles/:account/:kind/*id" ?"graph" [ROLES], Token Read, "role" "graph",
        "roles.graph" => routes::roles::graph::show),
    route!(GET "/roles/:account/:kind/*id" ?"all" [ROLES], Token Read, "memberships" "list",
        "roles.all" => routes::roles::all::show),
    route!(GET "/roles/:account/:kind/*id" ?"memberships" [ROLES], Token Read, "memberships" "list",
        "roles.memberships" => routes::roles::memberships::show),
    route!(GET "/roles/:account/:kind/*id" ?"members" [ROLES], Token Read, "members" "list",
        "roles.members" => routes::roles::members::show),
    route!(GET "/roles/:account/:kind/*id" [ROLES], Token Read, "role" "get",
        "roles.show" => routes::roles::show::show),
    route!(POST "/roles/:account/:kind/*id" ?"members" [ROLES], Token Write, "policy" "add",
        "roles.add_member" => routes::roles::add_member::create),
    route!(DELETE "/roles/:account/:kind/*id" ?"members" [ROLES], Token Write, "policy" "remove",
        "roles.remove_member" => routes::roles::remove_member::delete),
];

/// Whether a path needs a token. Decided on its raw text, before routing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PathClass {
    /// No token needed; one that is sent is ignored.
    Open,
    /// A token may be missing, but not invalid.
    Optional,
    /// A valid token is needed, even if the path does not exist.
    Required,
}

impl PathClass {
    /// The class of a path before any normalisation. `/metrics` counts as an unknown path when
    /// metrics are disabled.
    pub(crate) fn of(method: &Method, path: &str, has_metrics: bool) -> Self {
        let path = match path.strip_prefix("/api") {
            Some(rest) if rest.starts_with('/') => rest,
            _ => path,
        };
        let is_authn = path.starts_with("/authn/") || path.starts_with("/authn-");
        let open = matches!(
            path,
            "/" | "/authenticators"
                | "/host_factories/hosts"
                | "/health"
                | "/health/live"
                | "/health/ready"
                | "/health/leader"
                | "/info"
                | "/openapi.json"
        ) || has_metrics && path == "/metrics"
            || path.starts_with("/assets/")
            // Consul's API, whose handlers check its own kind of token.
            || path.starts_with("/v1/")
            || path.starts_with("/remote_health/")
            || path.starts_with("/acme/") && path::split(path).get(2) != Some(&"bindings")
            || path.starts_with("/spiffe/")
            || path == "/ui"
            || path.starts_with("/ui/")
            || path.starts_with("/ca/")
                && method.is_safe()
                && (path.ends_with("/chain") || path.ends_with("/crl") || path.contains("/crl/"))
            || is_authn && path.ends_with("/authenticate")
            || path.starts_with("/authn-k8s/") && path.ends_with("/inject_client_cert")
            || path.starts_with("/authn-oidc/") && path.ends_with("/providers");
        if open || *method == Method::OPTIONS && path == "*" {
            Self::Open
        } else if is_authn || path.starts_with("/public_keys/") {
            Self::Optional
        } else {
            Self::Required
        }
    }
}

/// One segment of a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Segment {
    Literal(&'static str),
    Account,
    Kind,
    Authenticator,
    Service,
    Login,
    Type,
    Name,
    Token,
    /// The name of a CA, which may have slashes: whatever the segments around it leave.
    Issuer,
    Tail,
}

/// The path as it may be logged: some paths contain a secret.
pub(crate) fn redact_path(path: &str) -> &str {
    if path::split(path).first() == Some(&"host_factory_tokens") {
        "/host_factory_tokens/…"
    } else {
        path
    }
}

/// The routes with parsed patterns.
pub(crate) struct RouteTable {
    rows: Vec<(Vec<Segment>, &'static Route)>,
}

impl RouteTable {
    pub(crate) fn new() -> Self {
        Self { rows: ROUTES.iter().map(|route| (segments(route.pattern), route)).collect() }
    }

    /// The methods that a path has, whatever the request's own.
    pub(crate) fn allowed_methods(&self, path: &str) -> Vec<&'static str> {
        let raw = path::split(path);
        let matching =
            self.rows.iter().filter(|(pattern, route)| match_path(pattern, route, &raw).is_some());
        matching.map(|(_, route)| route.method.as_str()).collect()
    }

    /// Finds the route of a request: its index in the table, the route and the path parameters.
    pub(crate) fn find(
        &self,
        method: &Method,
        path: &str,
        query: &str,
    ) -> Option<(usize, &'static Route, PathParams)> {
        // Vault's clients list with a method of its own.
        let is_read = *method == Method::HEAD || method.as_str() == "LIST";
        let method = if is_read { &Method::GET } else { method };
        let raw = path::split(path);
        let mut selectors: Option<crate::wire::query::Query> = None;
        self.rows.iter().enumerate().find_map(|(index, (pattern, route))| {
            // In Vault's API, PUT is the same as POST.
            let is_put = *method == Method::PUT && route.method == Method::POST && route.is_vault();
            if route.method != *method && !is_put {
                return None;
            }
            let params = match_path(pattern, route, &raw)?;
            if let Some(selector) = route.selector {
                let query =
                    selectors.get_or_insert_with(|| crate::wire::query::Query::parse(query));
                if !query.has(selector) {
                    return None;
                }
            }
            Some((index, *route, params))
        })
    }
}

fn segments(pattern: &'static str) -> Vec<Segment> {
    let parts = pattern.split('/').filter(|part| !part.is_empty());
    parts
        .map(|part| match part {
            ":account" => Segment::Account,
            ":kind" => Segment::Kind,
            ":authn" => Segment::Authenticator,
            ":service" => Segment::Service,
            ":login" => Segment::Login,
            ":type" => Segment::Type,
            ":name" => Segment::Name,
            ":token" => Segment::Token,
            ":issuer" => Segment::Issuer,
            "*id" => Segment::Tail,
            literal => Segment::Literal(literal),
        })
        .collect()
}

fn match_path(pattern: &[Segment], route: &Route, raw: &[&str]) -> Option<PathParams> {
    let is_greedy = |segment: &Segment| matches!(segment, Segment::Tail | Segment::Issuer);
    let greedy = pattern.iter().position(is_greedy);
    // Segments that a greedy one takes beyond the first.
    let more = raw.len().checked_sub(pattern.len())?;
    if more > 0 && greedy.is_none() {
        return None;
    }
    let mut params = PathParams::default();
    for (at, segment) in pattern.iter().enumerate() {
        let from = if greedy.is_some_and(|greedy| at > greedy) { at + more } else { at };
        let text = &raw[from];
        match segment {
            Segment::Literal(literal) => {
                if literal != text {
                    return None;
                }
                if at == 0 && literal.starts_with("authn-") {
                    params.authenticator = Some((*literal).to_owned());
                }
            }
            Segment::Account => {
                params.account = Some(error::parse_account(&path::decode(text)?).ok()?);
            }
            Segment::Kind => {
                let kind: ResourceKind = text.parse().ok()?;
                if !route.kinds.contains(&kind) {
                    return None;
                }
                params.kind = Some(kind);
            }
            Segment::Authenticator => {
                if *text != "authn" && !text.starts_with("authn-") {
                    return None;
                }
                params.authenticator = Some(path::decode(text)?.into_owned());
            }
            Segment::Service => params.service = Some(path::decode(text)?.into_owned()),
            Segment::Login => params.login = Some(path::decode(text)?.into_owned()),
            Segment::Type => params.r#type = Some(path::decode(text)?.into_owned()),
            Segment::Name => params.name = Some(path::decode(text)?.into_owned()),
            Segment::Token => params.token = Some(path::decode(text)?.into_owned().into()),
            Segment::Issuer => params.issuer = Some(path::decode_tail(&raw[at..=at + more])?),
            Segment::Tail => params.identifier = Some(path::decode_tail(&raw[at..])?),
        }
    }
    Some(params)
}

/// The route of a request, for the OpenAPI document; `None` when there is none.
pub(crate) fn find_route(method: &Method, path: &str, query: &str) -> Option<&'static Route> {
    static TABLE: OnceLock<RouteTable> = OnceLock::new();
    TABLE.get_or_init(RouteTable::new).find(method, path, query).map(|(_, route, _)| route)
}

/// The name of a request's route; `None` when there is none.
pub fn route_name(method: &Method, path: &str, query: &str) -> Option<&'static str> {
    find_route(method, path, query).map(|route| route.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(method: &Method, path: &str, query: &str) -> Option<(&'static str, PathParams)> {
        RouteTable::new().find(method, path, query).map(|(_, route, params)| (route.name, params))
    }

    #[test]
    fn requests_find_their_routes() {
        let get = |path, query| find(&Method::GET, path, query).map(|(name, _)| name);
        assert_eq!(get("/", ""), Some("root.show"));
        assert_eq!(get("/api/whoami/", ""), Some("whoami.show"));
        assert_eq!(get("//resources//a/variable/x/", "check"), Some("resources.check"));
        assert_eq!(get("/roles/a/user/x", "memberships&all&graph"), Some("roles.graph"));
        assert_eq!(get("/roles/a/variable/x", ""), None);
        assert_eq!(get("/secrets/a/public_key/x", ""), None);
        assert_eq!(get("/secrets/a%2Fb/variable/x", ""), None);
        assert_eq!(get("/secrets/a/variable", ""), None);
        assert_eq!(get("/authn/a/u/authenticate", ""), None);
        let (_, params) = find(&Method::HEAD, "/secrets/a/variable/x%2Fy/z%20+", "").unwrap();
        assert_eq!(params.identifier.as_deref(), Some("x/y/z +"));
        let (_, params) = find(&Method::POST, "/authn/a/host%2Fapp/authenticate", "").unwrap();
        assert_eq!(params.login.as_deref(), Some("host/app"));
    }

    #[test]
    fn token_requirement_follows_from_the_raw_path() {
        let class = |path| PathClass::of(&Method::GET, path, true);
        assert_eq!(class("/authenticators"), PathClass::Open);
        assert_eq!(class("/authenticators/"), PathClass::Required);
        assert_eq!(class("/authn/a/x/authenticate"), PathClass::Open);
        assert_eq!(class("/api/authn/a/x/authenticate"), PathClass::Open);
        assert_eq!(class("/authn/a/login"), PathClass::Optional);
        assert_eq!(class("/public_keys/a/user/x"), PathClass::Optional);
        assert_eq!(class("/x"), PathClass::Required);
        assert_eq!(class("/metrics"), PathClass::Open);
        assert_eq!(PathClass::of(&Method::GET, "/metrics", false), PathClass::Required);
    }

    #[test]
    fn host_factory_token_in_path_is_redacted_in_logs() {
        for path in ["/host_factory_tokens/s3cret", "//api//host_factory_tokens/s3cret/"] {
            assert_eq!(redact_path(path), "/host_factory_tokens/…");
        }
        assert_eq!(redact_path("/secrets/a/variable/x"), "/secrets/a/variable/x");
    }

    #[test]
    fn route_names_are_unique() {
        let mut names: Vec<_> = ROUTES.iter().map(|route| route.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), ROUTES.len());
    }
}
