//! Ids and logins: those that parse are written back unchanged.

use conclave_domain::types::id::{AccountName, Id};

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "id",
    seeds: || seeds::lines(include_str!("../../seeds/ids.txt")),
    dictionary: include_str!("../../dictionaries/id.json"),
    check,
    memory_bytes_max: 64 << 10,
};

fn check(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let account = AccountName::new("demo").expect("a valid name");
    if let Ok(id) = Id::from_login(&account, &text) {
        assert_eq!(Id::from_login(&account, &id.to_login()).as_ref(), Ok(&id));
        assert!(id.kind().is_role());
    }
    let Ok(id) = Id::parse(&text, Some(&account)) else { return false };
    assert_eq!(Id::parse(&id.to_string(), None).as_ref(), Ok(&id));
    assert!(!id.account().as_str().contains([':', '/', ' ', '\0']));
    assert!(!id.identifier().is_empty() && !id.identifier().contains('\0'));
    if id.kind().is_role() {
        let login = id.to_login();
        assert_eq!(Id::from_login(id.account(), &login).as_ref(), Ok(&id), "login {login:?}");
    }
    true
}
