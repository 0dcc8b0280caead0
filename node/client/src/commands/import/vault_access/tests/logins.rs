//! Tests the translation of login roles and authentication methods.

use super::*;

#[test]
fn roles_whose_bounds_cannot_be_expressed_are_left_out() {
    let jwt = json!({
        "glob": {"role_type": "jwt", "bound_claims_type": "glob", "bound_claims": {"/a/b": "x*", "a/b~": "y"},
                 "token_bound_cidrs": ["10.1.2.3/16", "192.0.2.1"], "bound_cidrs": ["10.0.0.0/8"],
                 "token_period": 31_536_000},
        "star": {"role_type": "jwt", "bound_claims": {"ref": "x*"}},
        "fraction": {"role_type": "jwt", "bound_claims": {"n": 7.5}},
        "audience": {"role_type": "jwt", "bound_claims": {"aud": "x"}},
        "typed": {"role_type": "jwt", "bound_claims": {"n": [7, "8", true]}},
        "once": {"role_type": "jwt", "bound_subject": "s", "token_num_uses": 1},
        "open": {"role_type": "jwt"},
        "dots": {"role_type": "jwt", "bound_subject": "a/../b"},
    });
    let pods = json!({"r": {"bound_service_account_names": ["a"], "bound_service_account_namespaces": ["b"]}});
    let methods = vec![
        method("ci/main", "jwt", jwt),
        method("k/prod", "kubernetes", pods.clone()),
        method("k-prod", "kubernetes", pods),
    ];
    let inventory = vault(&[], &[], methods);
    let (document, _) = translate(&inventory);
    let [host, typed] = document.roles.as_slice() else { panic!("{}", render(&document)) };
    assert_eq!(typed.annotations["authn-jwt-match/ci-main/n"], r#"[7,"8",true]"#);
    assert_eq!(host.annotations["authn-jwt-match/ci-main/a~1b~0"], r#"["y"]"#);
    assert_eq!(host.id, "conjur/authn-jwt/ci-main/roles/glob");
    assert_eq!(host.annotations["authn-jwt-match/ci-main/a/b"], r#"["x*"]"#);
    assert_eq!(host.annotations["vault/token-period"], "2764800");
    assert_eq!(host.restricted_to, ["10.1.0.0/16"]);
    let imported = Imported::new(&inventory);
    for role in ["star", "fraction", "audience", "once", "open", "dots"] {
        assert!(imported.reports(&format!("auth/ci/main/role/{role}")), "{role}");
    }
    assert!(imported.reports("auth/k/prod") && imported.reports("auth/k-prod"));
}

#[test]
fn services_have_the_settings_that_vault_takes_from_its_defaults() {
    let pods = json!({"r": {"bound_service_account_names": ["a"], "bound_service_account_namespaces": ["b"]}});
    let mut cluster = method("k", "kubernetes", pods);
    cluster.config = json!({"kubernetes_host": "https://kubernetes.default.svc", "disable_iss_validation": false});
    let mut directory = method("ad", "ldap", json!({}));
    directory.config = json!({"userattr": "cn", "upndomain": "example.com"});
    let (document, report) = translate(&vault(&[], &[], vec![cluster, directory]));
    assert_eq!(
        document.services[0].variables,
        ["kubernetes/api-url", "kubernetes/ca-cert", "kubernetes/service-account-token", "issuer"]
    );
    assert!(report.inexact.iter().any(|one| one.subject == "auth/k"));
    let filter = &document.services[1].annotations["ldap-authn/filter_template"];
    assert_eq!(filter, "(userPrincipalName=%s@example.com)");
}

#[test]
fn a_jwt_role_requires_its_user_claim() {
    let role = |claim: &str, is_pointer: bool| json!({"role_type": "jwt", "bound_subject": "s", "user_claim": claim, "user_claim_json_pointer": is_pointer});
    let mut roles =
        json!({"a": role("x/y", false), "b": role("/x/y", true), "c": role("sub", false)});
    roles["c"]["groups_claim"] = json!("teams");
    let imported = Imported::new(&vault(&[], &[], vec![method("ci", "jwt", roles)]));
    for (name, claim, expected) in
        [("a", "x~1y", r#"["*"]"#), ("b", "x/y", r#"["*"]"#), ("c", "sub", r#"["s"]"#)]
    {
        let host = id(&format!("host:conjur/authn-jwt/ci/roles/{name}"));
        let found = imported.state.annotation(&host, &format!("authn-jwt-match/ci/{claim}"));
        assert_eq!(found.unwrap().value, expected, "{name}");
        assert_eq!(imported.reports(&format!("auth/ci/role/{name}")), name == "c");
    }
}

#[test]
fn bounds_on_issuer_and_audience_are_imported() {
    let role = |audiences: &[&str], claims: Value| {
        let mut role =
            json!({"role_type": "jwt", "bound_claims_type": "glob", "user_claim": "iss"});
        role["bound_audiences"] = json!(audiences);
        role["bound_claims"] = claims;
        role["bound_claims"]["iss"] = json!("ci");
        role
    };
    let roles = json!({
        "same": role(&["a"], json!({"aud": "a"})),
        "subset": role(&["a", "b"], json!({"aud": "b"})),
        "glob": role(&["ab", "cb"], json!({"aud": "a*"})),
        "disjoint": role(&["a"], json!({"aud": "b"})),
        "unlisted": role(&[], json!({"aud": "a"})),
    });
    let imported = Imported::new(&vault(&[], &[], vec![method("ci", "jwt", roles)]));
    for (name, audience, is_exact) in [
        ("same", Some(r#"["a"]"#), true),
        ("subset", Some(r#"["b"]"#), true),
        ("glob", Some(r#"["ab"]"#), false),
        ("disjoint", None, false),
        ("unlisted", None, false),
    ] {
        let host = format!("host:conjur/authn-jwt/ci/roles/{name}");
        assert_eq!(imported.annotation(&host, "authn-jwt-match/ci/aud"), audience, "{name}");
        let issuer = imported.annotation(&host, "authn-jwt-match/ci/iss");
        assert_eq!(issuer, audience.and(Some(r#"["ci"]"#)), "{name}");
        assert_eq!(imported.reports(&format!("auth/ci/role/{name}")), !is_exact, "{name}");
    }
    assert!(imported.report.commands.iter().any(|one| one.ends_with("/issuer -v ci")));
}

#[test]
fn iam_roles_admit_no_other_principals_than_in_vault() {
    let arn = |resource: &str| format!("arn:aws:iam::123456789012:{resource}");
    for (resource, extra, is_imported, is_exact) in [
        ("role/web", json!({}), true, true),
        ("role/*", json!({"resolve_aws_unique_ids": true}), true, true),
        ("user/ci/*", json!({}), true, true),
        ("role/team/web", json!({"resolve_aws_unique_ids": true}), true, false),
        ("role/team/web", json!({}), false, false),
        ("role/team/*", json!({}), false, false),
        ("role/web-*", json!({}), false, false),
        ("role/*-prod", json!({}), false, false),
        ("role/web", json!({"auth_type": "ec2"}), false, false),
        ("role/web", json!({"inferred_entity_type": "ec2_instance"}), false, false),
        ("role/web", json!({"bound_vpc_id": ["vpc-1"]}), false, false),
    ] {
        let mut role =
            json!({"auth_type": "iam", "role_id": "1", "bound_iam_principal_arn": [arn(resource)]});
        role.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
        let mut aws = method("aws/eu", "aws", json!({"web": role}));
        aws.config = Value::Null;
        let imported = Imported::new(&vault(&[], &[], vec![aws]));
        let host = "host:conjur/authn-iam/aws-eu/roles/web";
        let expected = is_imported.then(|| json!([arn(resource)]).to_string());
        let found = imported.annotation(host, "authn-iam-match/aws-eu/principals");
        assert_eq!(found, expected.as_deref(), "{resource} {extra}");
        assert_eq!(imported.annotation(host, "vault/role-id"), None);
        let service = id("webservice:conjur/authn-iam/aws-eu");
        assert_eq!(is_allowed(&imported.state, &id(host), "authenticate", &service), is_imported);
        assert_eq!(imported.report.inexact.is_empty(), is_exact, "{resource} {extra}");
    }
}

#[test]
fn static_keys_are_converted_or_reported() {
    // The example of RFC 8410, section 10.1.
    let ed25519 = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n-----END PUBLIC KEY-----";
    for (keys, is_exact) in [(vec![ed25519], true), (vec!["damaged", ed25519], false)] {
        let mut jwt =
            method("ci", "jwt", json!({"job": {"role_type": "jwt", "bound_subject": "s"}}));
        jwt.config = json!({"bound_issuer": "ci", "jwt_validation_pubkeys": keys});
        let (_, report) = translate(&vault(&[], &[], vec![jwt]));
        let key = r#""x":"Gb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE""#;
        assert!(
            report.commands.iter().any(|one| one.contains("/public-keys -v") && one.contains(key))
        );
        assert_eq!(report.inexact.is_empty(), is_exact);
    }
}
