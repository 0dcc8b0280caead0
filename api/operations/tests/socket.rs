//! Compares the messages of the admin socket with those that release 0.1.0 sends and expects.

use std::collections::BTreeSet;

use conclave_operations::{Operation, Privilege, TABLE, Visitor, socket, visit};
use serde_json::Value;

/// Each request is followed by its response.
const RELEASED: &str = include_str!("socket-0.1.0.jsonl");

/// Decodes both messages, and returns them as this version encodes them.
struct Exchange<'a>(&'a str, &'a str);

impl<O: Operation> Visitor<O> for Exchange<'_> {
    type Output = serde_json::Result<[Value; 2]>;

    fn visit(self) -> Self::Output {
        let request = socket::encode_request(&serde_json::from_str::<O>(self.0)?)?;
        let response = if let Some(refusal) = socket::refusal_in(self.1.as_bytes())? {
            socket::encode_refusal(&refusal)?
        } else {
            let body = socket::to_bytes(&socket::decode_response::<O>(self.1.as_bytes())?)?;
            socket::encode_response(&O::SPEC, &body)?
        };
        Ok([serde_json::from_slice(&request)?, serde_json::from_slice(&response)?])
    }
}

fn has_all_of(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            old.iter().all(|(name, old)| new.get(name).is_some_and(|new| has_all_of(new, old)))
        }
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| has_all_of(new, old))
        }
        _ => new == old,
    }
}

#[test]
fn messages_of_the_first_release_keep_their_form() {
    let (lines, mut names) = (RELEASED.lines().collect::<Vec<_>>(), BTreeSet::new());
    for pair in lines.chunks(2) {
        let name = socket::name_in(pair[0].as_bytes()).unwrap();
        let [request, response] =
            visit(&name, Exchange(pair[0], pair[1])).expect(&name).expect(&name);
        assert_eq!(request, serde_json::from_str::<Value>(pair[0]).unwrap());
        assert!(has_all_of(&response, &serde_json::from_str(pair[1]).unwrap()), "{response}");
        names.insert(name);
    }
    assert_eq!(names.len(), 45);
}

#[test]
fn changes_over_https_need_the_privilege_to_operate_and_keys_stay_local() {
    for entry in TABLE {
        let Some(route) = entry.spec.route else { continue };
        assert!(
            entry.audit_operation.is_none() || route.privilege == Privilege::Operate,
            "{route:?}"
        );
        let schemas = &mut schemars::SchemaGenerator::default();
        (entry.response)(schemas);
        let fields = serde_json::to_string(schemas.definitions()).unwrap();
        for secret in ["api_key", "key_pem", "token"] {
            // An edge receives no key of the cluster, and `AddEdge` checks that the caller controls its host.
            if (entry.spec.name, secret) == ("add-edge", "token") {
                continue;
            }
            assert!(!fields.contains(&format!("\"{secret}\":")), "{route:?} returns {secret}");
        }
    }
    for name in [
        "issue-balancer-certificate",
        "unseal",
        "rewrap",
        "seed",
        "backup",
        "rotate-all-keys",
        "reset-admin",
    ] {
        assert!(conclave_operations::find(name).unwrap().spec.route.is_none(), "{name}");
    }
}
