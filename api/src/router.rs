//! Finds the route of a request in the tables of all protocols.
//!
//! Patterns are matched against raw segments, which are decoded one by one after the match (see
//! `wire::path`). In a pattern, `:account` is one segment that decodes to an account name, `:kind`
//! one of the route's kinds, `:authn` the name of an authenticator, `:service`, `:login`, `:type`,
//! `:name` (or `:index`) and `:token` one segment each, `:issuer` and `*service` one or more, and
//! `*id` the rest of the path.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use conclave_api_core::error;
use conclave_domain::types::id::ResourceKind;
use http::Method;

use crate::protocols;
pub use crate::protocols::protocol::Route;
use crate::protocols::protocol::{Circumstances, Protocol};
use conclave_api_core::request::context::PathParams;
pub use conclave_api_core::request::route_info::{Access, Auth, Barrier, Feature, RouteInfo};
use conclave_api_core::wire::path;
use conclave_api_core::wire::query::Query;

/// Every route, in the order in which they are tried.
pub static ROUTES: LazyLock<Vec<&'static Route>> = LazyLock::new(|| {
    let of_protocols = protocols::ALL.iter().flat_map(|(_, routes)| *routes);
    of_protocols.chain(protocols::operations::ROUTES.iter().map(|(route, _)| route)).collect()
});

/// The parsed pattern of each route.
static PATTERNS: LazyLock<Vec<Vec<Segment>>> =
    LazyLock::new(|| ROUTES.iter().map(|route| segments(route.pattern)).collect());

/// For each literal that begins a pattern, the positions of the routes that can match such a path. `None` has those for
/// all other paths.
static BY_FIRST_SEGMENT: LazyLock<BTreeMap<Option<&'static str>, Vec<usize>>> =
    LazyLock::new(|| {
        let first = |index: usize| match PATTERNS[index][..] {
            [Segment::Literal(text), ..] => Some(text),
            _ => None,
        };
        let all = || 0..ROUTES.len();
        let mut table: BTreeMap<_, Vec<_>> =
            all().map(first).chain([None]).map(|key| (key, Vec::new())).collect();
        for (key, positions) in &mut table {
            positions.extend(all().filter(|index| [None, *key].contains(&first(*index))));
        }
        table
    });

/// One segment of a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Segment {
    Literal(&'static str),
    Account,
    Kind,
    Authenticator,
    Service,
    /// An authentication path of Vault's API, which may have slashes.
    ServicePath,
    Login,
    Type,
    Name,
    Token,
    /// The name of a CA, which may have slashes: whatever the segments around it leave.
    Issuer,
    Tail,
}

/// Whether a session of the web console may use a route, below `/ui/api`.
pub fn is_offered_to_console(route: &Route) -> bool {
    protocols::ALL.iter().any(|(protocol, _)| protocol.mounts(route))
}

/// The path as it may be logged: some paths contain a secret.
pub(crate) fn redact_path(path: &str) -> &str {
    if path::split(path).first() == Some(&"host_factory_tokens") {
        "/host_factory_tokens/…"
    } else {
        path
    }
}

/// Where a request goes.
pub(crate) struct Resolved<'a> {
    pub(crate) route: &'static Route,
    /// Its position in [`ROUTES`]; `None` for a path that does not exist.
    pub(crate) index: Option<usize>,
    /// The path, without the prefix of a protocol that has mounted the route.
    pub(crate) path: &'a str,
    pub(crate) params: PathParams,
    /// The credential that the request needs, and the protocol that finds it.
    pub(crate) auth: Auth,
    pub(crate) entry: &'static dyn Protocol,
}

/// The routes that the listener for CRLs serves.
const CRL_LISTENER_ROUTES: [&str; 4] = ["ca.chain", "ca.crl", "ca.crls", "ca.crl_of"];

/// Which routes a listener serves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Offer {
    Everything,
    /// Only CRLs and CA certificates, and nothing that looks at a credential.
    Crls,
}

impl Resolved<'_> {
    /// Treats a route that the listener does not serve as a path that does not exist.
    pub(crate) fn within(self, offer: Offer) -> Self {
        let is_public =
            || self.auth == Auth::Open && CRL_LISTENER_ROUTES.contains(&self.route.name);
        if offer == Offer::Everything || is_public() {
            return self;
        }
        let (route, _) = protocols::default_fallback(self.path);
        let params = PathParams::default();
        Self {
            route,
            index: None,
            path: self.path,
            params,
            auth: Auth::Open,
            entry: route.protocol,
        }
    }
}

/// Finds the route of a request, or the route that says that there is none.
pub(crate) fn resolve<'a>(
    method: &Method,
    path: &'a str,
    query: &Query,
    request: Circumstances<'_>,
) -> Resolved<'a> {
    let mut all = protocols::ALL.iter().map(|(protocol, _)| *protocol);
    let mount = all.clone().find_map(|protocol| Some((protocol, protocol.mounted_path(path)?)));
    // A browser's preflight request has no credential.
    let mount = mount.filter(|_| *method != Method::OPTIONS);
    let path = mount.map_or(path, |(_, rest)| rest);
    let serves = |route: &Route| route.protocol.serves(route, path, request);
    let found = find(method, path, query, serves).filter(|(index, _)| {
        let route = ROUTES[*index];
        route.feature.is_none_or(|feature| feature.is_enabled(request.settings))
            && mount.is_none_or(|(protocol, _)| protocol.mounts(route))
    });
    let (route, auth, index, params) = if let Some((index, params)) = found {
        let route = ROUTES[index];
        (route, route.protocol.auth_at(route, path), Some(index), params)
    } else {
        let claimed = all.find_map(|protocol| protocol.fallback(path, request.headers));
        let (route, auth) = claimed.unwrap_or_else(|| protocols::default_fallback(path));
        let params =
            PathParams { other_methods: methods_of(path, serves), ..PathParams::default() };
        (route, auth, None, params)
    };
    let (entry, auth) = mount.map_or((route.protocol, auth), |(entry, _)| (entry, Auth::Token));
    Resolved { route, index, path, params, auth, entry }
}

/// The positions of the routes to try, so that a new route does not slow down unrelated requests.
fn candidates<'a>(raw: &[&'a str]) -> &'a [usize] {
    let table: &'a BTreeMap<Option<&'a str>, Vec<usize>> = &BY_FIRST_SEGMENT;
    table.get(&raw.first().copied()).unwrap_or_else(|| &table[&None])
}

fn methods_of(path: &str, serves: impl Fn(&Route) -> bool) -> Vec<&'static str> {
    let raw = path::split(path);
    let rows = candidates(&raw).iter().map(|index| (ROUTES[*index], &PATTERNS[*index]));
    let matching =
        rows.filter(|(route, pattern)| match_path(pattern, route, &raw).is_some() && serves(route));
    matching.map(|(route, _)| route.method.as_str()).collect()
}

fn find(
    method: &Method,
    path: &str,
    query: &Query,
    serves: impl Fn(&Route) -> bool,
) -> Option<(usize, PathParams)> {
    let method = if *method == Method::HEAD { &Method::GET } else { method };
    let raw = path::split(path);
    candidates(&raw).iter().find_map(|&index| {
        let route = ROUTES[index];
        if route.method != *method && !route.protocol.is_method_alias(method, route) {
            return None;
        }
        let params = match_path(&PATTERNS[index], route, &raw)?;
        let is_selected = route.selector.is_none_or(|selector| query.has(selector));
        (is_selected && serves(route)).then_some((index, params))
    })
}

fn segments(pattern: &'static str) -> Vec<Segment> {
    let parts = pattern.split('/').filter(|part| !part.is_empty());
    parts
        .map(|part| match part {
            ":account" => Segment::Account,
            ":kind" => Segment::Kind,
            ":authn" => Segment::Authenticator,
            ":service" => Segment::Service,
            "*service" => Segment::ServicePath,
            ":login" => Segment::Login,
            ":type" => Segment::Type,
            ":name" | ":index" => Segment::Name,
            ":token" => Segment::Token,
            ":issuer" => Segment::Issuer,
            "*id" => Segment::Tail,
            literal => Segment::Literal(literal),
        })
        .collect()
}

fn match_path(pattern: &[Segment], route: &Route, raw: &[&str]) -> Option<PathParams> {
    let is_greedy = |segment: &Segment| {
        matches!(segment, Segment::Tail | Segment::Issuer | Segment::ServicePath)
    };
    let greedy = pattern.iter().position(is_greedy);
    // Segments that a greedy one takes beyond the first.
    let more = raw.len().checked_sub(pattern.len())?;
    if more > 0 && greedy.is_none() {
        return None;
    }
    let text_at = |at| &raw[if greedy.is_some_and(|greedy| at > greedy) { at + more } else { at }];
    // Literals are compared first, because parameters cost allocations.
    let differs =
        |(at, one): (usize, &Segment)| matches!(one, Segment::Literal(text) if text != text_at(at));
    if pattern.iter().enumerate().any(differs) {
        return None;
    }
    let mut params = PathParams::default();
    for (at, segment) in pattern.iter().enumerate() {
        let text = text_at(at);
        match segment {
            Segment::Literal(literal) => {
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
            Segment::ServicePath => params.service = Some(path::decode_tail(&raw[at..=at + more])?),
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
    find(method, path, &Query::parse(query), |_| true).map(|(index, _)| ROUTES[index])
}

/// The name of a request's route; `None` when there is none.
pub fn route_name(method: &Method, path: &str, query: &str) -> Option<&'static str> {
    find_route(method, path, query).map(|route| route.name)
}

#[cfg(test)]
mod tests {
    use conclave_api_core::settings::Settings;
    use conclave_domain::state::State;
    use http::HeaderMap;

    use super::*;

    fn find(method: &Method, path: &str, query: &str) -> Option<(&'static str, PathParams)> {
        let found = super::find(method, path, &Query::parse(query), |_| true);
        found.map(|(index, params)| (ROUTES[index].name, params))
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
        let auth = |path, metrics| {
            let settings = Settings { metrics, ..Settings::default() };
            let request = Circumstances {
                headers: &HeaderMap::new(),
                settings: &settings,
                state: &State::new(),
            };
            resolve(&Method::GET, path, &Query::default(), request).auth
        };
        assert_eq!(auth("/authenticators", true), Auth::Open);
        assert_eq!(auth("/authenticators/", true), Auth::Token);
        assert_eq!(auth("/authn/a/x/authenticate", true), Auth::Open);
        assert_eq!(auth("/api/authn/a/x/authenticate", true), Auth::Open);
        assert_eq!(auth("/authn/a/login", true), Auth::Optional);
        assert_eq!(auth("/public_keys/a/user/x", true), Auth::Optional);
        assert_eq!(auth("/x", true), Auth::Token);
        assert_eq!(auth("/ui/api/health", true), Auth::Token);
        assert_eq!(auth("/metrics", true), Auth::Open);
        assert_eq!(auth("/metrics", false), Auth::Token);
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
