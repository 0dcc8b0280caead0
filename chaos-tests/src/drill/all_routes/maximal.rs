//! Requests at and beyond the limits: some that are costly for one route, and enlargements for any route.

use bytes::Bytes;
use conclave_domain::types::id::IDENTIFIER_BYTES_MAX;
use conclave_policy::limits::TEXT_BYTES_MAX;

use super::fixture::{VARIABLES, nested_groups};
use super::request::RouteRequest;
use crate::process::command::HarnessError;
use crate::rng::Rng;

const BODY_BYTES_MAX: usize = 1 << 20;
const SANDBOX: &str = "/policies/chaos/policy/sandbox";
const DRY_RUN: &str = "dryRun=true&access=true";

fn joined(count: usize, separator: &str, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(separator)
}

/// Requests that make a route work as much as it can.
pub(super) fn costly() -> Result<Vec<RouteRequest>, HarnessError> {
    let reads = costly_reads().into_iter().map(|(name, target)| (name, target, String::new()));
    let all = reads.chain(costly_writes());
    all.map(|(name, target, body)| RouteRequest::new(name, target, body)).collect()
}

fn costly_reads() -> Vec<(&'static str, String)> {
    let words = |count| joined(count, "+", |at| format!("w{}", 8_999 - at));
    let batch = |ids: String| ("secrets.batch", format!("/secrets?variable_ids={ids}"));
    vec![
        ("resources.list", format!("/resources?words={}", words(64))),
        ("resources.list", format!("/resources?words={}", words(9_000))),
        ("resources.list", format!("/resources?search={}", words(64))),
        ("resources.list", "/resources?limit=100000".into()),
        ("resources.show", "/resources/chaos/policy/sandbox".into()),
        ("audit.list", format!("/audit?words={}", words(64))),
        ("audit.list", "/audit?limit=1000".into()),
        ("audit.records", "/audit/records?subject=missing".into()),
        ("audit.history", "/history?about=missing".into()),
        ("access.show", "/access/chaos/variable/deep/v?limit=1000".into()),
        ("roles.graph", "/roles/chaos/group/deep/g50?graph".into()),
        ("vault.kv_read", "/v1/conjur?list=true".into()),
        ("folders.show", "/folders/chaos/wide".into()),
        ("folders.export", "/folder-exports/chaos/wide?format=json".into()),
        ("folders.diff", "/folder-diffs/chaos/wide?with=secret/wide&with=sandbox".into()),
        ("roles.all", "/roles/chaos/user/admin?all".into()),
        ("policies.show", "/policies/chaos/policy/root?depth=64&limit=100000".into()),
        ("certificates.list", "/certificates/chaos?limit=1000&details=true".into()),
        batch(joined(VARIABLES, ",", |at| format!("chaos:variable:wide/v{at}"))),
        batch(joined(VARIABLES, ",", |_| "chaos:variable:large".into())),
    ]
}

fn costly_writes() -> Vec<(&'static str, String, String)> {
    let dry_run = |text: String| ("policies.append", format!("{SANDBOX}?{DRY_RUN}"), text);
    let root = |policy: &str| format!("/policies/chaos/policy/{policy}?{DRY_RUN}");
    let variables = |count| joined(count, "\n", |at| format!("- !variable v{at}"));
    let annotation = "a".repeat(60_000);
    let annotated = |at| format!("- !variable {{id: v{at}, annotations: {{a: {annotation}}}}}");
    let aliased = |at| format!("- !variable {{id: v{at}, annotations: *long}}");
    let doubled = |at: usize| format!("- &a{} [*a{at}, *a{at}]", at + 1);
    let grant = "- !grant {role: !group readers, member: !group staff}";
    let keys = joined(VARIABLES, ",", |at| format!("\"k{at}\":{at}"));
    let tokens = "host_factory=chaos:host_factory:hf&expiration=2050-12-31&count=1000";
    vec![
        dry_run(variables(5_000)),
        dry_run(joined(TEXT_BYTES_MAX / (annotation.len() + 100), "\n", annotated)),
        dry_run("#".repeat(TEXT_BYTES_MAX + 1)),
        dry_run(format!("- &a0 [!variable v]\n{}", joined(40, "\n", doubled))),
        dry_run(format!(
            "- !variable {{id: first, annotations: &long {{a: {annotation}}}}}\n{}",
            joined(5_000, "\n", aliased)
        )),
        dry_run("[".repeat(100_000)),
        dry_run(nested_groups(2_000)),
        ("policies.update", root("wide"), grant.into()),
        ("policies.replace", root("wide"), "- !group staff".into()),
        ("policies.replace", root("deep"), "- !variable v".into()),
        ("policies.replace", SANDBOX.into(), variables(1_000)),
        ("policies.replace", SANDBOX.into(), nested_groups(95)),
        ("vault.kv_write", "/v1/secret/data/wide".into(), format!("{{\"data\":{{{keys}}}}}")),
        (
            "folders.change",
            "/folders/chaos/copy?dryRun=true".into(),
            r#"{"copy_from":"wide"}"#.into(),
        ),
        (
            "folders.move",
            "/moves/chaos?dryRun=true".into(),
            r#"{"from":"wide/","to":"moved/"}"#.into(),
        ),
        ("secrets.set", "/secrets/chaos/variable/large".into(), "w".repeat(BODY_BYTES_MAX)),
        ("host_factories.create_tokens", format!("/host_factory_tokens?{tokens}"), String::new()),
    ]
}

/// Requests that wait for a change, for at most two seconds.
pub(super) fn waiting() -> Result<Vec<RouteRequest>, HarnessError> {
    let blocking = |path: &str| format!("{path}?index=999999999&wait=2s");
    let requests = [
        ("connect.roots", blocking("/v1/connect/ca/roots")),
        ("connect.agent_roots", blocking("/v1/agent/connect/ca/roots")),
        ("connect.leaf", blocking("/v1/agent/connect/ca/leaf/web")),
        ("connect.configuration", blocking("/v1/connect/ca/configuration")),
        ("events.watch", "/events?until=0".to_owned()),
        ("changes.show", "/changes?after=0.0.0.0&wait=2".to_owned()),
    ];
    requests.into_iter().map(|(name, target)| RouteRequest::new(name, target, "")).collect()
}

/// Oversized parts that fit into any request.
pub(super) struct Enlargements {
    bodies: Vec<Bytes>,
    parameters: Vec<String>,
}

impl Enlargements {
    pub(super) fn new() -> Self {
        let bodies = [
            "x".repeat(BODY_BYTES_MAX),
            "x".repeat(BODY_BYTES_MAX + 1),
            "x".repeat(17 << 20),
            "{\"a\":".repeat(3_000),
            "{\"a\":".repeat(200_000),
            format!("{{{}}}", joined(1_000, ",", |at| format!("\"k{at}\":0"))),
            format!("{{\"name\":\"{0}\",\"id\":\"{0}\",\"csr\":\"{0}\"}}", "n".repeat(20_000)),
            joined(50_000, "&", |at| format!("k{at}[a][b]=1")),
        ];
        let parameters = vec![
            joined(990, "&", |at| format!("p{at}=1")),
            joined(5_000, "&", |at| format!("p{at}=1")),
            format!("{}=1", "p".repeat(50_000)),
            format!("search={0}&name={0}&role={0}", "%C3%A9".repeat(3_000)),
            format!("p={}", "v".repeat(61_000)),
            "limit=4294967295&offset=18446744073709551615&version=2147483648".to_owned(),
        ];
        Self { bodies: bodies.map(Bytes::from).into(), parameters }
    }

    /// Enlarges the body, the query or a name in the path.
    pub(super) fn apply(&self, request: &RouteRequest, rng: &mut Rng) -> RouteRequest {
        match rng.below(3) {
            0 => request.with_body(&self.bodies[rng.index(self.bodies.len())]),
            1 => request.with_parameters(&self.parameters[rng.index(self.parameters.len())]),
            _ => with_long_name(request, rng),
        }
    }
}

fn with_long_name(request: &RouteRequest, rng: &mut Rng) -> RouteRequest {
    let mut target = request.target.clone();
    let path = target.split('?').next().unwrap_or_default();
    let ends: Vec<usize> = path.match_indices('/').skip(1).map(|(at, _)| at).collect();
    let at = rng.pick(&ends).copied().filter(|_| rng.chance(500)).unwrap_or(path.len());
    let length = if rng.chance(500) { IDENTIFIER_BYTES_MAX - 32 } else { 50_000 };
    target.insert_str(at, &"n".repeat(length));
    RouteRequest { target, ..request.clone() }
}
