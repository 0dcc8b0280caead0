//! Which annotations an enrolling host can give itself, at each feature level.

use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::annotation::{self, NAMESPACES, Syntax};
use conclave_domain::model::command::{Actor, Command, Envelope, LoadMode};
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::{DECLARED_ANNOTATIONS, NEWEST};
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::records::RequestId;
use conclave_domain::rules::evolve;
use conclave_domain::rules::host_factory::validate_requested_annotations;
use conclave_domain::types::id::ResourceKind;
use conclave_domain::types::time::{LogIndex, Timestamp};

use super::fixture::{PolicyFixture, id, key};

const ACCEPTED: &str = "accepted";
const PRIVILEGED: &str = "privileged_annotation";
const MALFORMED: &str = "malformed_annotation";

/// The verdicts of the log and of the route.
fn enroll(level: u32, allowed: &str, name: &str, value: &str) -> [&'static str; 2] {
    let (mut fixture, factory) = (PolicyFixture::at_level(level), id("host_factory:hf"));
    let list = format!("host-factory/allowed-annotations: '{allowed}'");
    let text =
        format!("[!layer l, !host-factory {{id: hf, layers: !layer l, annotations: {{{list}}}}}]");
    fixture.load(&id("policy:root"), LoadMode::Append, &text).unwrap();
    let (state, index, at) = (&mut fixture.state, LogIndex(100), Timestamp(100_000));
    let issued = Event::HostFactoryTokensIssued {
        factory: factory.clone(),
        tokens: vec![key(7)],
        cidr: Vec::new(),
        expires_at: Timestamp(200_000),
        uses: None,
    };
    for effect in evolve(state, index, at, &issued) {
        state.apply(&effect);
    }
    let annotations = vec![(name.to_owned(), value.to_owned())];
    let of_route = validate_requested_annotations(state, &factory, &annotations);
    let envelope = Envelope {
        request_id: RequestId([9; 16]),
        actor: Actor::Role(factory),
        at,
        client_ip: "127.0.0.1".to_owned(),
        body: Command::EnrolHost {
            token: key(7).digest,
            host: id("host:h"),
            key: key(8),
            annotations,
        },
    };
    let of_log =
        apply_in_memory(state, &mut MemoryArchive::default(), index, &envelope).reply.map(drop);
    [of_log, of_route].map(|verdict| match verdict {
        Ok(()) => ACCEPTED,
        Err(Rejection::Invalid(reason)) if reason.is(PRIVILEGED) => PRIVILEGED,
        Err(Rejection::Invalid(reason)) if reason.is(MALFORMED) => MALFORMED,
        Err(other) => panic!("{other}"),
    })
}

#[test]
fn log_keeps_the_rules_of_its_level_and_the_route_applies_the_newest() {
    for (allowed, name, value, before, since) in [
        ("", "vault/token-period", "60", ACCEPTED, PRIVILEGED),
        ("", "vault/unknown", "x", ACCEPTED, PRIVILEGED),
        ("", "authn-unknown", "x", PRIVILEGED, PRIVILEGED),
        ("", "authn/unknown", "x", PRIVILEGED, PRIVILEGED),
        ("", "kubernetes/unknown", "x", PRIVILEGED, PRIVILEGED),
        ("", "ca/names", "x", PRIVILEGED, PRIVILEGED),
        ("", "ca/keep", "x", PRIVILEGED, PRIVILEGED),
        ("", "authn/api-key", "x", ACCEPTED, ACCEPTED),
        ("", "access/zone", "x", ACCEPTED, ACCEPTED),
        ("", "rotation/ttl", "x", ACCEPTED, ACCEPTED),
        ("vault/*", "vault/unknown", "x", ACCEPTED, ACCEPTED),
        ("vault/*", "vault/token-period", "none", ACCEPTED, ACCEPTED),
        ("vault/*", "vault/token-period", "2764800", ACCEPTED, ACCEPTED),
        ("vault/*", "vault/token-period", "2764801", ACCEPTED, MALFORMED),
        ("vault/*", "vault/token-period", "0", ACCEPTED, MALFORMED),
        ("vault/*", "vault/token-period", "junk", ACCEPTED, MALFORMED),
        ("vault/*", "vault/auth-path", "a/b", ACCEPTED, ACCEPTED),
        ("vault/*", "vault/auth-path", "a/", ACCEPTED, MALFORMED),
        ("*", "authn-jwt-match/ci/ref", r#"["a", 1, true]"#, ACCEPTED, ACCEPTED),
        ("*", "authn-jwt-match/ci/ref", "[]", ACCEPTED, MALFORMED),
        ("*", "authn-jwt-match/ci/ref", "[1.5]", ACCEPTED, MALFORMED),
    ] {
        for (level, of_log) in
            [(DECLARED_ANNOTATIONS - 1, before), (DECLARED_ANNOTATIONS, since), (NEWEST, since)]
        {
            assert_eq!(
                enroll(level, allowed, name, value),
                [of_log, since],
                "{level}: {name}={value}"
            );
        }
    }
}

/// If this fails, give the new row or prefix the feature level of the next release.
#[test]
fn what_level_28_reads_from_the_table_never_changes() {
    const RESERVED: [&str; 5] = ["authn-", "authn/", "ca/", "kubernetes/", "vault/"];
    let is_reserved = |name: &str| RESERVED.iter().any(|prefix| name.starts_with(prefix));
    let rows = annotation::declarations("").filter(|row| row.applies_to(ResourceKind::Host));
    let prefixes = NAMESPACES.iter().map(|namespace| namespace.prefix).chain(RESERVED);
    let mut parsed = Vec::new();
    for name in rows.map(|row| row.name).chain(prefixes) {
        let syntax = annotation::privileged_on_host(&name.replace(['[', ']'], ""), 28);
        assert_eq!(syntax.is_some(), is_reserved(name) && name != "authn/api-key", "{name}");
        if !matches!(syntax, None | Some(Syntax::Text)) {
            parsed.push(name);
        }
    }
    assert_eq!(
        parsed,
        [
            "authn-iam-match/SERVICE/principals",
            "authn-jwt-match/SERVICE/CLAIM",
            "vault/auth-path",
            "vault/token-ttl",
            "vault/token-max-ttl",
            "vault/token-period"
        ]
    );
}
