//! Reads and writes saved logins in `.netrc`, compatible with other Conjur clients:
//! `machine <url>/authn login <login> password <key>`. Entries of other programs are preserved.
//!
//! Values can be quoted, with `\` as escape character; in unquoted values `\` escapes spaces. `#` starts a comment
//! where a keyword is expected.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use conclave_common::exit::{Context, Exit, Failure};
use zeroize::Zeroizing;

use super::settings::replace_private_file;
use crate::terminal::input;

/// The login of entries that contain an access token instead of an API key, plain or in base64.
pub const TOKEN_LOGIN: &str = "[oidc]";

/// A saved login.
pub struct NetrcEntry {
    /// The login: `alice` or `host/app`; or [`TOKEN_LOGIN`].
    pub login: String,
    /// The API key, or the access token.
    pub api_key: Zeroizing<String>,
}

/// An entry as written in the file, still escaped, and its position.
struct RawNetrcEntry<'t> {
    /// `None` for the `default` entry, which applies if no machine matches.
    machine: Option<&'t str>,
    login: Option<&'t str>,
    password: Option<&'t str>,
    start: usize,
    end: usize,
}

/// Splits the file into keywords and values.
struct Tokenizer<'t> {
    text: &'t str,
    at: usize,
}

impl<'t> Tokenizer<'t> {
    fn skip_space(&mut self) {
        let rest = &self.text[self.at..];
        self.at += rest.len() - rest.trim_start().len();
    }

    /// The next keyword and its position; skips comments.
    fn keyword(&mut self) -> Option<(&'t str, usize)> {
        loop {
            self.skip_space();
            let rest = &self.text[self.at..];
            if rest.starts_with('#') {
                self.at += rest.find('\n').unwrap_or(rest.len());
                continue;
            }
            let start = self.at;
            self.at += rest.find(char::is_whitespace).unwrap_or(rest.len());
            return (self.at > start).then(|| (&self.text[start..self.at], start));
        }
    }

    /// The value after a keyword, still escaped.
    fn value(&mut self) -> Option<&'t str> {
        self.skip_space();
        let rest = &self.text[self.at..];
        let length = quoted_length(rest).unwrap_or_else(|| {
            let mut before = ' ';
            let end = rest.char_indices().find(|(_, c)| {
                let is_meant = before == '\\' && matches!(c, ' ' | '\t');
                before = *c;
                c.is_whitespace() && !is_meant
            });
            end.map_or(rest.len(), |(at, _)| at)
        });
        self.at += length;
        (length > 0).then(|| &rest[..length])
    }

    /// Skips a macro, which ends with an empty line.
    fn skip_macro(&mut self) {
        let rest = &self.text[self.at..];
        let ends = ["\n\n", "\n\r\n"].iter().filter_map(|end| rest.find(end));
        self.at += ends.min().unwrap_or(rest.len());
    }
}

/// The length of the quoted value at the start of the text, if there is one.
fn quoted_length(text: &str) -> Option<usize> {
    let inner = text.strip_prefix('"')?;
    let mut is_meant = false;
    let end = inner.find(|c| {
        let ends = c == '"' && !is_meant;
        is_meant = c == '\\' && !is_meant;
        ends
    })?;
    let after = inner[end + 1..].chars().next();
    after.is_none_or(char::is_whitespace).then_some(end + 2)
}

/// Removes quotes and escapes from a value.
fn unescape(written: &str) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(written.len()));
    let is_quoted = quoted_length(written) == Some(written.len());
    let inner = if is_quoted { &written[1..written.len() - 1] } else { written };
    let mut characters = inner.chars().peekable();
    while let Some(c) = characters.next() {
        // Other clients do not escape unquoted values, for example `CORP\alice`.
        let escapes = c == '\\' && (is_quoted || matches!(characters.peek(), Some(' ' | '\t')));
        text.extend(if escapes { characters.next() } else { Some(c) });
    }
    text
}

/// Quotes and escapes a value if necessary.
fn escape(word: &str) -> Zeroizing<String> {
    let is_plain =
        !word.is_empty() && !word.starts_with('"') && !word.contains(char::is_whitespace);
    let mut text = Zeroizing::new(String::with_capacity(word.len() * 2 + 2));
    if is_plain {
        text.push_str(word);
        return text;
    }
    text.push('"');
    for c in word.chars() {
        if matches!(c, '"' | '\\') {
            text.push('\\');
        }
        text.push(c);
    }
    text.push('"');
    text
}

fn entries(text: &str) -> Vec<RawNetrcEntry<'_>> {
    let mut tokenizer = Tokenizer { text, at: 0 };
    let mut entries: Vec<RawNetrcEntry<'_>> = Vec::new();
    // Values after a macro belong to no entry.
    let mut is_open = false;
    while let Some((keyword, start)) = tokenizer.keyword() {
        let machine = match keyword {
            "machine" => tokenizer.value(),
            "default" => None,
            "macdef" => {
                tokenizer.skip_macro();
                is_open = false;
                continue;
            }
            "login" | "user" | "password" | "account" => {
                let value = tokenizer.value();
                if let Some(entry) = entries.last_mut().filter(|_| is_open) {
                    match keyword {
                        "password" => entry.password = value,
                        "account" => {}
                        _ => entry.login = value,
                    }
                    entry.end = tokenizer.at;
                }
                continue;
            }
            _ => continue,
        };
        is_open = true;
        entries.push(RawNetrcEntry {
            machine,
            login: None,
            password: None,
            start,
            end: tokenizer.at,
        });
    }
    entries
}

/// A machine name without extra slashes after the server's URL, for comparisons.
fn normalize_machine(name: &str) -> String {
    let (url, path) = name.split_at(name.find("/authn").unwrap_or(name.len()));
    format!("{}{}", url.trim_end_matches('/'), path.trim_end_matches('/'))
}

impl RawNetrcEntry<'_> {
    fn is_for_machine(&self, machine: &str) -> bool {
        self.machine
            .is_some_and(|name| normalize_machine(&unescape(name)) == normalize_machine(machine))
    }

    fn entry(&self) -> Option<NetrcEntry> {
        Some(NetrcEntry {
            login: unescape(self.login?).to_string(),
            api_key: unescape(self.password?),
        })
    }
}

/// Finds the login of the first of `machines` that has one, otherwise the default login.
pub fn find(text: &str, machines: &[String]) -> Option<NetrcEntry> {
    let entries = entries(text);
    let of = |machine: &String| {
        entries.iter().filter(|entry| entry.is_for_machine(machine)).find_map(RawNetrcEntry::entry)
    };
    let default = || entries.iter().find(|entry| entry.machine.is_none())?.entry();
    machines.iter().find_map(of).or_else(default)
}

/// Whether there is an entry for one of these machines.
pub fn has_entry(text: &str, machines: &[String]) -> bool {
    entries(text).iter().any(|entry| machines.iter().any(|machine| entry.is_for_machine(machine)))
}

/// Returns the text without the entries of `machines`.
pub fn remove_entries(text: &str, machines: &[String]) -> Zeroizing<String> {
    let mut remaining = Zeroizing::new(String::with_capacity(text.len()));
    let mut at = 0;
    for entry in entries(text) {
        if !machines.iter().any(|machine| entry.is_for_machine(machine)) {
            continue;
        }
        remaining.push_str(&text[at..entry.start]);
        at = entry.end;
        // Also remove the rest of the line if it is empty.
        let rest = &text[at..];
        let after = rest.trim_start_matches([' ', '\t', '\r']);
        if remaining.is_empty() || remaining.ends_with('\n') {
            at += rest.len() - after.strip_prefix('\n').unwrap_or(after).len();
        }
    }
    remaining.push_str(&text[at..]);
    remaining
}

/// Returns the text with this login for the first of `machines`, replacing all their entries.
pub fn set_entry(text: &str, machines: &[String], entry: &NetrcEntry) -> Zeroizing<String> {
    let rest = remove_entries(text, machines);
    // Clients in Go need the default entry to be last.
    let end = entries(&rest).iter().find(|entry| entry.machine.is_none()).map(|entry| entry.start);
    let (before, after) = rest.split_at(end.unwrap_or(rest.len()));
    let machine = machines.first().map_or("", String::as_str);
    let values = [escape(machine), escape(&entry.login), escape(&entry.api_key)];
    let mut text = Zeroizing::new(String::with_capacity(
        rest.len() + values.iter().map(|word| word.len()).sum::<usize>() + 64,
    ));
    text.push_str(before);
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    for (keyword, word) in ["machine ", "\n  login ", "\n  password "].iter().zip(&values) {
        text.push_str(keyword);
        text.push_str(word);
    }
    text.push('\n');
    text.push_str(after);
    text
}

/// Reads a `.netrc`; returns an empty text if it does not exist. Refuses a file that other users can read.
///
/// # Errors
/// When it cannot be read, or other users can read it.
pub fn read(path: &Path) -> Result<Zeroizing<String>, Failure> {
    match std::fs::metadata(path) {
        Ok(metadata) if metadata.permissions().mode() & 0o077 != 0 => Err(Failure::new(
            Exit::Configuration,
            format!("other users can read {}; run: chmod 600 {}", path.display(), path.display()),
        )),
        Ok(_) => {
            let bytes = std::fs::read(path).context(Exit::Configuration, path.display())?;
            input::decode_secret_text(path, &Zeroizing::new(bytes))
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Zeroizing::default()),
        Err(error) => Err(error).context(Exit::Configuration, path.display()),
    }
}

/// Writes a `.netrc`, mode 0600.
///
/// # Errors
/// When it cannot be written.
pub fn write(path: &Path, text: &str) -> Result<(), Failure> {
    replace_private_file(path, text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(login: &str) -> NetrcEntry {
        NetrcEntry { login: login.to_owned(), api_key: Zeroizing::new("k1".to_owned()) }
    }

    fn names<const N: usize>(names: [&str; N]) -> Vec<String> {
        names.map(str::to_owned).to_vec()
    }

    fn found(text: &str, machine: &str) -> (String, String) {
        let entry = find(text, &names([machine])).unwrap();
        (entry.login, entry.api_key.to_string())
    }

    fn pair(login: &str, key: &str) -> (String, String) {
        (login.to_owned(), key.to_owned())
    }

    #[test]
    fn set_entry_keeps_entries_of_other_machines() {
        let before = "machine example.com login bob password x\n";
        let machines = names(["https://h/authn", "https://h"]);
        let text = set_entry(before, &machines, &entry("alice"));
        assert_eq!(found(&text, "https://h/authn"), pair("alice", "k1"));
        assert_eq!(found(&text, "example.com"), pair("bob", "x"));
        let text = set_entry(&text, &machines, &entry("host/app"));
        assert_eq!(found(&text, "https://h/authn"), pair("host/app", "k1"));
        assert_eq!(*remove_entries(&text, &machines), before);
    }

    #[test]
    fn incomplete_entry_is_ignored() {
        assert!(find("machine a login b", &names(["a"])).is_none());
        assert!(find("machine", &names(["a"])).is_none());
    }

    #[test]
    fn escaped_logins_round_trip() {
        let logins = [
            "a b",
            "alice@corp.example",
            "CORP\\alice smith",
            "CORP\\alice",
            "\"x\"",
            "\"",
            "a\"b",
            "#1",
            "a\\",
            "tab\there",
            "machine",
            "zo\u{eb}",
        ];
        for login in logins {
            let text = set_entry("", &names(["https://h/authn"]), &entry(login));
            assert_eq!(found(&text, "https://h/authn"), pair(login, "k1"), "{}", *text);
        }
    }

    #[test]
    fn logins_that_other_clients_wrote_are_found() {
        let go = "machine example.com\n\tlogin x\n\tpassword y\nmachine https://h//authn\n\tlogin CORP\\al\n\tpassword k";
        assert_eq!(found(go, "https://h/authn"), pair("CORP\\al", "k"));
        let python = "machine https://h\nlogin admin\npassword k\n";
        let machines = names(["https://h/authn", "https://h"]);
        assert_eq!(find(python, &machines).unwrap().login, "admin");
        assert!(has_entry(python, &machines) && remove_entries(python, &machines).is_empty());
        let by_hand =
            "machine https://h/authn user \"al \\\"ice\\\\\" account z password pass\\ word";
        assert_eq!(found(by_hand, "https://h/authn"), pair("al \"ice\\", "pass word"));
        let default = "default login any password x\n";
        assert_eq!(found(default, "https://h/authn"), pair("any", "x"));
        assert!(!has_entry(default, &machines));
        let text = set_entry(default, &machines, &entry("alice"));
        assert!(text.starts_with("machine") && text.ends_with(default), "{}", *text);
    }

    #[test]
    fn comments_and_macros_are_skipped() {
        let text = "# machine h login old password old\nmacdef init\nmachine h login no password no\n\n\
                    machine h #login x password y\n  login new # of today\n  password pa#ss\n# the end\n";
        assert_eq!(found(text, "h"), pair("new", "pa#ss"));
        let rest = remove_entries(text, &names(["h"]));
        assert!(
            rest.starts_with("# machine h") && rest.ends_with("no\n\n# the end\n"),
            "{}",
            *rest
        );
    }
}
