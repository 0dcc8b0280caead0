//! Parses distinguished names (DNs, RFC 4514).

/// The types and unescaped values of each relative DN; `None` if the text is not a valid DN.
fn parse(text: &str) -> Option<Vec<Vec<(String, String)>>> {
    let mut parts = Vec::new();
    let mut rdn = Vec::new();
    let mut rest = text.chars().peekable();
    loop {
        let mut kind = String::new();
        loop {
            match rest.next()? {
                '=' => break,
                c => kind.push(c),
            }
        }
        let kind = kind.trim().to_lowercase();
        if kind.is_empty() {
            return None;
        }
        let mut bytes: Vec<u8> = Vec::new();
        let mut quoted = false;
        let mut end = None;
        while let Some(c) = rest.next() {
            match c {
                '"' => quoted = !quoted,
                '\\' => {
                    let first = rest.next()?;
                    match (first.to_digit(16), rest.peek().and_then(|c| c.to_digit(16))) {
                        (Some(high), Some(low)) => {
                            rest.next();
                            bytes.push(u8::try_from(high * 16 + low).ok()?);
                        }
                        _ => bytes.extend_from_slice(first.encode_utf8(&mut [0; 4]).as_bytes()),
                    }
                }
                ',' | ';' | '+' if !quoted => {
                    end = Some(c);
                    break;
                }
                c => bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        rdn.push((kind, String::from_utf8(bytes).ok()?));
        if end != Some('+') {
            parts.push(std::mem::take(&mut rdn));
        }
        if end.is_none() {
            return Some(parts);
        }
    }
}

/// Normalizes a DN, so that group members are found however a group spells them: types and values in
/// lower case, escapes as hexadecimal, no redundant spaces.
pub fn normalize(text: &str) -> Option<String> {
    let parts = parse(text)?.into_iter().map(|rdn| {
        let pairs = rdn.into_iter().map(|(kind, value)| {
            let value = value.to_lowercase();
            let words: Vec<&str> = value.split(' ').filter(|word| !word.is_empty()).collect();
            format!("{kind}={}", escape(&words.join(" ")))
        });
        let mut pairs: Vec<String> = pairs.collect();
        pairs.sort_unstable();
        pairs.join("+")
    });
    Some(parts.collect::<Vec<_>>().join(","))
}

/// The common name by which a DN names its entry. Other common names of the entry are not unique.
pub fn common_name(text: &str) -> Option<String> {
    let own = parse(text)?.into_iter().next()?;
    own.into_iter().find(|(kind, _)| kind == "cn").map(|(_, value)| value.trim().to_owned())
}

fn escape(value: &str) -> String {
    let mut text = String::with_capacity(value.len());
    for c in value.chars() {
        match c {
            ',' | ';' | '+' | '\\' | '"' | '=' => text.extend([format!("\\{:02x}", u32::from(c))]),
            c => text.push(c),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_name_is_unescaped() {
        for dn in
            [r"cn=Sales\, North,ou=g", r"CN=Sales\2C North,ou=g", r#"ou=x+cn="Sales, North",ou=g"#]
        {
            assert_eq!(common_name(dn).as_deref(), Some("Sales, North"), "{dn}");
        }
        assert_eq!(common_name(r"cn=B\C3\BCro,ou=g").as_deref(), Some("Büro"));
        assert_eq!(common_name("ou=x,cn=above"), None);
    }

    #[test]
    fn equivalent_names_normalize_to_one_text() {
        for (one, other) in [
            ("CN=Alice,OU=People,DC=example", "cn=alice, ou = people ,dc=EXAMPLE"),
            ("cn=Doe\\, Jane \\+ \\\"Q\\\",dc=x", "cn=doe\\2C jane \\2b \\22q\\22,dc=x"),
            ("cn=\"a, b\",dc=x", "cn=a\\, b,dc=x"),
            ("cn=zo\\c3\\ab,dc=x", "cn=Zoë,dc=x"),
            ("uid=a+cn=b,dc=x", "cn=B+uid=A;dc=x"),
            ("cn=a  b,dc=x", "cn=a b,dc=x"),
        ] {
            assert_eq!(normalize(one).unwrap(), normalize(other).unwrap(), "{one} {other}");
        }
        assert_ne!(normalize("cn=a\\,b,dc=x"), normalize("cn=a,b=c,dc=x"));
        assert_ne!(normalize("cn=a,dc=x"), normalize("cn=a,dc=y"));
        for bad in ["", "alice", "cn=a,", "=a", "cn=a\\", "cn=\\ff,dc=x"] {
            assert_eq!(normalize(bad), None, "{bad}");
        }
    }
}
