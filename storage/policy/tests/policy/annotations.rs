//! The warnings of a load about annotations, and which annotations affect access.

use conclave_domain::model::annotation::{self, Bearing, NAMESPACES};
use conclave_domain::model::command::LoadMode;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::types::id::ResourceKind;

use super::fixture::{PolicyFixture, id};

fn record(kind: &str, annotations: &str) -> String {
    format!("- !{kind} {{id: r, annotations: {{{annotations}}}}}")
}

fn warnings(text: &str) -> Vec<String> {
    PolicyFixture::new().plan(&id("policy:root"), LoadMode::Append, text).unwrap().warnings
}

#[test]
fn each_mistake_is_stored_with_one_warning_that_has_a_remedy() {
    for (kind, annotation, remedy) in [
        ("group", "access/aprovals: 2", "mean 'access/approvals'"),
        ("variable", "rotation/rotater: x", "mean 'rotation/rotator'"),
        ("variable", "Rotation/ttl: P1D", "mean 'rotation/ttl'"),
        ("variable", "conjur/mime-type: x", "mean 'conjur/mime_type'"),
        ("host", "vault/auth-pth: x", "mean 'vault/auth-path'"),
        ("host", "valut/auth-path: x", "mean 'vault/auth-path'"),
        ("variable", "rotaton/ttl: P1D", "mean 'rotation/ttl'"),
        ("host", "authn-cert/p/cn: x", "mean 'authn-cert/p/"),
        ("policy", "kv/verison: 2", "mean 'kv/version'"),
        ("host", "authn-k8s/prod/namspace: x", "mean 'authn-k8s/prod/namespace'"),
        ("host", "authn-k9s/namespace: x", "mean 'authn-k8s/namespace'"),
        ("host", "authn-jwt/sub: x", "mean 'authn-jwt/SERVICE/CLAIM'"),
        ("webservice", "ldap-sync/usre_filter: x", "mean 'ldap-sync/user_filter'"),
        ("variable", "rotation/ttl: junk", "'junk'. Specify a duration"),
        ("group", "access/approvals: 11", "from 0 to 10"),
        ("webservice", "mfa/trusted: maybe", "true or false"),
        ("host", "authn-jwt-match/ci/ref: main", "JSON array"),
        ("host", "authn-jwt/ci/aud: x", "such as sub"),
        ("host", "authn-jwt-match/ci/exp: '[1]'", "such as sub"),
        ("policy", "issuer/type: postgresql", "'issuer/allow-stored-code'"),
        ("layer", "authn-jwt/ci/sub: x", "to a host or user"),
        ("policy", "mfa/trusted: true", "to an authenticator's webservice"),
    ] {
        let (mut fixture, text) = (PolicyFixture::new(), record(kind, annotation));
        for mode in [LoadMode::Append, LoadMode::Update, LoadMode::Replace] {
            let found = fixture.load(&id("policy:root"), mode, &text).unwrap().0.warnings;
            assert!(matches!(&found[..], [one] if one.contains(remedy)), "{text}: {found:?}");
            assert_eq!(fixture.state.annotations(&id(&format!("{kind}:r"))).count(), 1);
        }
    }
}

#[test]
fn own_imported_and_disabled_annotations_cause_no_warning() {
    for (kind, annotations) in [
        ("host", "team/owner: x, authn-method: x, kubernetes: true, kubernetes/cluster: x, é/é: x"),
        ("host", "authn/api-key: true, authn-k8s/pod: x, authn-jwt/ci/kubernetes.io/namespace: x"),
        ("host", "authn-jwt-match/ci/aud: '[\"a\"]', authn-jwt-match/ci/exp: none"),
        ("variable", "vault/team: x, vault/token-period: x, conjur/editable: true"),
        ("policy", "issuer/type: postgresql, issuer/allow-stored-code: true"),
        ("host", "ci/names: x, fault/domain: x"),
        ("user", "ldap-sync/mail: x, ldap-sync/uri: x, ldap-sync/source: x"),
        ("webservice", "ca/max-ttl: P1D, ca/ttl: '', ldap-authn/typo: '', ldap-sync/port: ' 389'"),
    ] {
        assert_eq!(warnings(&record(kind, annotations)), [""; 0]);
    }
}

#[test]
fn warnings_are_few_short_and_printable() {
    let long = "é".repeat(400);
    let line = |n| {
        let annotations = format!(r#""kv/\e\n{long}": 1, rotation/ttl: "\u202e{long}""#);
        format!("- !variable {{id: v{n}, annotations: {{{annotations}}}}}\n")
    };
    let found = warnings(&(0..100).map(line).collect::<String>());
    assert_eq!(found.len(), 21);
    assert!(found[20].ends_with(": 180."));
    for warning in found {
        assert!(warning.chars().count() < 400, "{warning}");
        assert!(!warning.contains(['\x1b', '\n', '\u{202e}']), "{warning:?}");
    }
}

#[test]
fn ignored_annotation_of_another_branch_is_reported_to_those_who_see_the_record() {
    let mut fixture = PolicyFixture::new();
    let root = "[!policy app, !user other, !host {id: app/r, annotations: {a: one}}]";
    fixture.load(&id("policy:root"), LoadMode::Append, root).unwrap();
    for (actor, annotations, count) in [
        ("user:admin", "a: one", 0),
        ("user:admin", "a: two, b: new", 2),
        ("user:other", "a: two", 0),
    ] {
        fixture.actor = id(actor);
        for mode in [LoadMode::Append, LoadMode::Update, LoadMode::Replace] {
            let plan = fixture.plan(&id("policy:app"), mode, &record("host", annotations)).unwrap();
            assert_eq!((plan.changes.len(), plan.warnings.len()), (0, count), "{plan:?}");
        }
    }
}

#[test]
fn unknown_names_affect_access_if_their_prefix_does() {
    let declared = ["mfa/trusted", "ca/names", "ca/max-ttl", "vault/role-id", "authn-jwt/ci/sub"];
    let unknown = ["vault/new", "authn-new/x", "authn/new", "ldap-sync/new", "access/new"];
    for name in declared.into_iter().chain(unknown) {
        for kind in [ResourceKind::Host, ResourceKind::Webservice] {
            assert!(annotation::bearing(kind, name).affects_access(), "{name}");
        }
    }
    for name in ["", "description", "build/number", "authn/api-key", "conjur/new"] {
        assert_eq!(annotation::bearing(ResourceKind::Host, name), Bearing::Neutral, "{name}");
    }
    assert_eq!(annotation::bearing(ResourceKind::Webservice, "ca/keep"), Bearing::Neutral);
    assert_eq!(annotation::bearing(ResourceKind::Variable, "vault/team"), Bearing::Neutral);
    assert_eq!(annotation::bearing(ResourceKind::Host, "vault/team"), Bearing::Login);
}

#[test]
fn every_row_can_be_found_and_its_prefix_fails_closed() {
    for namespace in NAMESPACES {
        for row in namespace.declarations {
            let found = annotation::find(row.place.kinds[0], &row.name.replace(['[', ']'], ""));
            assert_eq!(found.map(|found| found.name), Some(row.name));
            assert!(row.level <= NEWEST, "{row:?}");
            if row.bearing.affects_access() {
                let is_reserved = namespace.reserved_on_hosts.is_some();
                assert!(namespace.bearing.affects_access(), "{row:?}");
                assert!(is_reserved || !row.applies_to(ResourceKind::Host), "{row:?}");
            }
        }
    }
}
