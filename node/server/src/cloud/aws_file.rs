//! Reads the `default` profile of an AWS shared credentials file.

use std::io;

use conclave_outbound::sigv4::Credentials;
use zeroize::Zeroizing;

/// Errors never quote the text. Settings before the first profile count as `default`.
pub(super) fn parse(text: &str) -> io::Result<Credentials> {
    let mut is_default = true;
    let mut settings = Vec::new();
    for line in text.trim_start_matches('\u{feff}').split(['\r', '\n']).map(str::trim) {
        if let Some(header) = line.strip_prefix('[') {
            is_default = header.split_once(']').is_some_and(|(name, _)| name.trim() == "default");
        } else if is_default {
            settings.extend(line.split_once('='));
        }
    }
    let optional = |wanted: &str| {
        let (_, value) =
            settings.iter().rfind(|(name, _)| name.trim().eq_ignore_ascii_case(wanted))?;
        // A comment may follow.
        value.split_whitespace().next().map(|value| Zeroizing::new(value.to_owned()))
    };
    let required = |name| {
        optional(name).ok_or_else(|| {
            io::Error::other(format!("{name} is missing; set it in the [default] profile"))
        })
    };
    Ok(Credentials {
        key_id: required("aws_access_key_id")?,
        secret: required("aws_secret_access_key")?,
        session_token: optional("aws_session_token"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_default_profile_of_a_file_from_windows() {
        let text = "\u{feff}[default]\r\nAWS_ACCESS_KEY_ID=id # new\r\n#aws_access_key_id=old\r\n\
                    aws_secret_access_key = a/b+\r\naws_session_token = t==\r\n\
                    [other]\r\naws_access_key_id = other";
        let found = parse(text).unwrap();
        assert_eq!([&*found.key_id, &*found.secret], ["id", "a/b+"]);
        assert_eq!(*found.session_token.unwrap(), "t==");
        assert!(parse(&text.replace("default", "first")).is_err());
        assert!(parse(&text.replace("a/b+", "")).is_err());
    }
}
