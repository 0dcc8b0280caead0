//! Checks what a cloud's token says of a machine against the host's annotations. Pure.

use crate::attempt::Denied;

/// An attribute: its annotation name, and its value in the token, if there is one.
pub(super) type CloudAttribute<'a> = (&'static str, Option<&'a str>);

/// Checks that every annotation is a known attribute and has the same value as the token.
pub(super) fn check_attributes(
    required: &[(String, String)],
    attributes: &[CloudAttribute<'_>],
    is_same: fn(&str, &str) -> bool,
) -> Result<(), Denied> {
    for (name, value) in required {
        let Some((_, found)) = attributes.iter().find(|(known, _)| known == name) else {
            let all: Vec<&str> = attributes.iter().map(|(known, _)| *known).collect();
            return Err(Denied::new(format!(
                "CONJ00050E Annotation '{name}' is not one of {}",
                all.join(", ")
            )));
        };
        // An empty value counts as missing, even if the annotation is empty, too.
        match found.filter(|found| !found.is_empty()) {
            None => {
                return Err(Denied::new(format!("CONJ00051E The token has no '{name}'")));
            }
            Some(found) if is_same(found, value) => {}
            Some(_) => {
                let reason = format!("CONJ00049E '{name}' does not match its annotation");
                return Err(Denied::new(reason));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn annotations_must_match_cloud_attributes() {
        let facts = [("project", Some("p")), ("zone", None), ("name", Some(""))];
        let error_code = |required: &[(&str, &str)]| {
            let required: Vec<_> =
                required.iter().map(|(a, b)| ((*a).to_owned(), (*b).to_owned())).collect();
            check_attributes(&required, &facts, |a, b| a == b)
                .err()
                .map(|denied| denied.reason[..10].to_owned())
        };
        assert_eq!(error_code(&[]), None);
        assert_eq!(error_code(&[("project", "p")]), None);
        for (required, code) in [
            (&[("project", "q")][..], "CONJ00049E"),
            (&[("project", "P")][..], "CONJ00049E"),
            (&[("project", "")][..], "CONJ00049E"),
            (&[("zone", "z")][..], "CONJ00051E"),
            (&[("zone", "")][..], "CONJ00051E"),
            (&[("name", "")][..], "CONJ00051E"),
            (&[("colour", "red")][..], "CONJ00050E"),
            (&[("project", "p"), ("zone", "z")][..], "CONJ00051E"),
        ] {
            assert_eq!(error_code(required).as_deref(), Some(code), "{required:?}");
        }
    }
}
