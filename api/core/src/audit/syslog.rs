//! Formats audit records as RFC 5424 lines, never longer than collectors accept.
//!
//! Collectors split longer lines, and some treat the rest as a record of its own, so a client could
//! forge records. Long values are therefore truncated here; the audit chain has them in full.

use std::borrow::Cow;
use std::fmt::Write as _;

use conclave_domain::types::digest::{hex, sha256};

/// The private enterprise number in structured data element names.
const ENTERPRISE_NUMBER: &str = "43868";

/// Longest line in bytes: rsyslog accepts 8,096, and RFC 5425 (section 4.3.1) recommends 8,192.
pub(super) const LINE_BYTES_MAX: usize = 8000;
/// Limits for each value in lines that are too long, tried in this order.
const VALUE_BYTES_MAX: [usize; 5] = [2000, 1000, 500, 250, SHORTEST];
/// The last of them: with this and [`SUBJECTS_MAX`] every line fits.
const SHORTEST: usize = 160;
/// Most parameters of the subject in lines that are still too long.
const SUBJECTS_MAX: usize = 20;
/// Limits of RFC 5424, section 6, for time, host name, process id and message id.
const TIME_BYTES_MAX: usize = 32;
const HOST_BYTES_MAX: usize = 255;
const PROCESS_BYTES_MAX: usize = 128;
const MESSAGE_ID_BYTES_MAX: usize = 32;
/// Longest parameter name (RFC 5424).
const NAME_BYTES_MAX: usize = 32;

/// The fields of an RFC 5424 line.
#[derive(Default)]
pub(super) struct SyslogFields<'a> {
    pub(super) priority: u8,
    pub(super) at: Cow<'a, str>,
    pub(super) host: &'a str,
    pub(super) request_id: &'a str,
    pub(super) message_id: &'a str,
    pub(super) subject: Vec<(&'a str, &'a str)>,
    pub(super) user: Option<&'a str>,
    pub(super) authenticator: Option<&'a str>,
    pub(super) service: Option<&'a str>,
    pub(super) client_ip: &'a str,
    /// Empty in lines that record no decision; these have only the `meta` element.
    pub(super) result: &'a str,
    pub(super) operation: &'a str,
    pub(super) policy: Option<(&'a str, u32)>,
    /// The node, its sequence number there, and its number in the chain.
    pub(super) chain_position: Option<(u64, u64, u64)>,
    pub(super) message: &'a str,
}

impl SyslogFields<'_> {
    /// The line without a line break, at most [`LINE_BYTES_MAX`] bytes long.
    pub(super) fn to_line(&self) -> String {
        let whole = LineBuilder::render(self, usize::MAX, usize::MAX);
        if whole.len() <= LINE_BYTES_MAX {
            return whole;
        }
        let shorter = VALUE_BYTES_MAX.map(|value_max| (value_max, usize::MAX));
        let tries = shorter.into_iter().chain([(SHORTEST, SUBJECTS_MAX)]);
        let mut lines =
            tries.map(|(value_max, subjects)| LineBuilder::render(self, value_max, subjects));
        lines.find(|line| line.len() <= LINE_BYTES_MAX).unwrap_or_default()
    }
}

/// Builds one line.
struct LineBuilder {
    text: String,
    /// Longest value.
    value_max: usize,
    /// Number of truncated values.
    truncated_values: usize,
}

impl LineBuilder {
    fn render(fields: &SyslogFields<'_>, value_max: usize, subjects_max: usize) -> String {
        let mut line = Self { text: String::with_capacity(512), value_max, truncated_values: 0 };
        // Writing to a string cannot fail.
        let _infallible = write!(line.text, "<{}>1 ", fields.priority);
        line.push_header_field(&fields.at, TIME_BYTES_MAX);
        line.push_header_field(fields.host, HOST_BYTES_MAX);
        line.text.push_str("conjur ");
        line.push_header_field(fields.request_id, PROCESS_BYTES_MAX);
        line.push_header_field(fields.message_id, MESSAGE_ID_BYTES_MAX);
        if !fields.result.is_empty() {
            line.push_decision(fields, subjects_max);
        }
        let message = line.truncate(fields.message, value_max, |_| 1);
        line.push_meta(fields.chain_position);
        if line.text.ends_with(' ') {
            line.text.push('-');
        }
        line.text.push(' ');
        line.text.extend(message.chars().map(printable));
        line.text
    }

    /// A field of the header, which allows printable ASCII only.
    fn push_header_field(&mut self, word: &str, bytes_max: usize) {
        let word = self.truncate(word, bytes_max, |_| 1);
        let graphic = |c: char| if c.is_ascii_graphic() { c } else { '_' };
        if word.is_empty() {
            self.text.push('-');
        }
        self.text.extend(word.chars().map(graphic).take(bytes_max));
        self.text.push(' ');
    }

    fn push_decision(&mut self, fields: &SyslogFields<'_>, subjects_max: usize) {
        let left_out = fields.subject.get(subjects_max..).unwrap_or_default();
        let rest = (!left_out.is_empty()).then(|| {
            self.truncated_values += left_out.len();
            format!("{} more", left_out.len())
        });
        let subject = fields.subject.iter().take(subjects_max).copied();
        let subject = subject.chain(rest.as_deref().map(|rest| ("cut", rest)));
        let auth = [
            ("user", fields.user),
            ("authenticator", fields.authenticator),
            ("service", fields.service),
        ];
        let auth = auth.into_iter().filter_map(|(name, value)| Some((name, value?)));
        if fields.message_id == "authn" {
            self.push_element("subject", subject);
            self.push_element("auth", auth);
        } else {
            self.push_element("auth", auth);
            self.push_element("subject", subject);
        }
        self.push_element("client", [("ip", fields.client_ip)]);
        self.push_element("action", [("result", fields.result), ("operation", fields.operation)]);
        if let Some((id, version)) = fields.policy {
            let version = version.to_string();
            self.push_element("policy", [("id", id), ("version", version.as_str())]);
        }
    }

    /// The position in the chain, and the number of truncated values. A client can imitate the mark
    /// inside a value, but not this element.
    fn push_meta(&mut self, position: Option<(u64, u64, u64)>) {
        let position = position.map(|(node, sequence, number)| {
            [("node", node), ("sequence", sequence), ("number", number)]
        });
        let cut = (self.truncated_values > 0)
            .then(|| ("cut", u64::try_from(self.truncated_values).unwrap_or(u64::MAX)));
        let numbers = position.into_iter().flatten().chain(cut);
        let numbers: Vec<_> = numbers.map(|(name, value)| (name, value.to_string())).collect();
        if !numbers.is_empty() {
            self.push_element("meta", numbers.iter().map(|(name, value)| (*name, value.as_str())));
        }
    }

    fn push_element<'a>(
        &mut self,
        name: &str,
        parameters: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) {
        let _infallible = write!(self.text, "[{name}@{ENTERPRISE_NUMBER}");
        for (name, value) in parameters {
            // Names can come from a client's query, and RFC 5424 allows few characters in them.
            let fits = |c: &char| c.is_ascii_graphic() && !matches!(c, '=' | ']' | '"');
            let name: String = name.chars().filter(fits).take(NAME_BYTES_MAX).collect();
            self.text.push(' ');
            self.text.push_str(if name.is_empty() { "_" } else { &name });
            self.text.push_str("=\"");
            let value = self.truncate(value, self.value_max, |c| 1 + usize::from(is_escaped(c)));
            for character in value.chars() {
                if is_escaped(character) {
                    self.text.push('\\');
                }
                self.text.push(printable(character));
            }
            self.text.push('"');
        }
        self.text.push(']');
    }

    /// The value, truncated if it is too long, and counted then.
    fn truncate<'a>(
        &mut self,
        value: &'a str,
        bytes_max: usize,
        ascii_width: fn(char) -> usize,
    ) -> Cow<'a, str> {
        let value = truncate_middle(value, bytes_max, ascii_width);
        self.truncated_values += usize::from(matches!(value, Cow::Owned(_)));
        value
    }
}

/// The text if it fits; otherwise its start and end, and between them its length and SHA-256, by
/// which the full text can be found in the audit chain.
pub(super) fn truncate_middle(
    text: &str,
    bytes_max: usize,
    ascii_width: fn(char) -> usize,
) -> Cow<'_, str> {
    let width = |c: char| if c.is_ascii() { ascii_width(c) } else { c.len_utf8() };
    if text.len() <= bytes_max / 2 || text.chars().map(width).sum::<usize>() <= bytes_max {
        return Cow::Borrowed(text);
    }
    let mark = format!("...({}_bytes,sha256:{})...", text.len(), hex(&sha256(text.as_bytes())));
    let room = bytes_max.saturating_sub(mark.len());
    // The start of an id matters most, and messages end with the reason.
    let end_room = room / 3;
    let fitting = |room: usize, characters: &mut dyn Iterator<Item = char>| {
        let mut taken = 0;
        let fits = characters.take_while(|c| {
            taken += width(*c);
            taken <= room
        });
        fits.map(char::len_utf8).sum::<usize>()
    };
    let begin = fitting(room - end_room, &mut text.chars());
    let end = fitting(end_room, &mut text.chars().rev());
    Cow::Owned(format!("{}{mark}{}", &text[..begin], &text[text.len() - end..]))
}

fn is_escaped(character: char) -> bool {
    matches!(character, '"' | '\\' | ']')
}

/// Replaces everything that a collector could read as the end of a line or text with a space.
fn printable(character: char) -> char {
    let ends_line = matches!(character, '\u{2028}' | '\u{2029}');
    if character.is_control() || ends_line { ' ' } else { character }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Text from clients, from short to very long and unusual.
    fn text() -> impl Strategy<Value = String> {
        let piece = prop::sample::select(vec![
            "a",
            "]",
            "\\",
            "\"",
            "é",
            "漢",
            "🔑",
            "\n",
            "\r\n<86>1 ",
            "\0",
            "\u{85}",
            "\u{2028}",
            " ",
            "=",
            "...(9_bytes,sha256:0)...",
        ]);
        prop_oneof![
            "[a-z:/]{0,20}",
            (prop::collection::vec(piece, 1..6), 1_usize..500)
                .prop_map(|(pieces, times)| pieces.concat().repeat(times)),
        ]
    }

    fn message_id() -> impl Strategy<Value = &'static str> {
        prop::sample::select(vec!["authn", "fetch", "update", "policy", "cluster", "audit"])
    }

    /// Names and values.
    type Parameters = Vec<(String, String)>;

    /// Parses a line strictly by RFC 5424: the parameters of each element, and the message.
    fn read(line: &str) -> (Vec<(String, Parameters)>, String) {
        let head: Vec<&str> = line.splitn(7, ' ').collect();
        assert_eq!(head.len(), 7, "{line}");
        for (word, most) in [(head[2], 255), (head[4], 128), (head[5], 32)] {
            assert!((1..=most).contains(&word.len()) && word.is_ascii(), "{word}");
        }
        let mut rest = head[6];
        let mut elements = Vec::new();
        while let Some(inside) = rest.strip_prefix('[') {
            let end = inside.find([' ', ']']).unwrap();
            let (name, mut inner) = inside.split_at(end);
            let mut parameters = Vec::new();
            while let Some(parameter) = inner.strip_prefix(' ') {
                let (name, quoted) = parameter.split_once("=\"").unwrap();
                assert!((1..=32).contains(&name.len()) && name.is_ascii(), "{name}");
                let mut value = String::new();
                let mut characters = quoted.char_indices();
                let end = loop {
                    match characters.next().unwrap() {
                        (_, '\\') => value.push(characters.next().unwrap().1),
                        (at, '"') => break at,
                        (_, character) => value.push(character),
                    }
                };
                parameters.push((name.to_owned(), value));
                inner = &quoted[end + 1..];
            }
            rest = inner.strip_prefix(']').unwrap();
            elements.push((name.to_owned(), parameters));
        }
        let message = if elements.is_empty() { rest.strip_prefix('-').unwrap() } else { rest };
        (elements, message.strip_prefix(' ').unwrap().to_owned())
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]
        #[test]
        fn client_text_never_makes_a_line_too_long_or_ambiguous(
            message_id in message_id(),
            texts in prop::collection::vec(text(), 10),
            subject in prop_oneof![
                prop::collection::vec((text(), text()), 0..4),
                prop::collection::vec(("[a-z]{0,9}", "[a-z\"]{0,40}"), 300),
            ],
            is_decision in any::<bool>(),
            has_place in any::<bool>(),
        ) {
            let subject: Vec<_> = subject.iter().map(|(name, value)| (&**name, &**value)).collect();
            let fields = SyslogFields {
                priority: 84,
                at: "2026-11-22T05:28:19.123Z".into(),
                host: &texts[0],
                request_id: &texts[1],
                message_id,
                subject,
                user: Some(&texts[2]),
                authenticator: Some(&texts[3]),
                service: Some(&texts[4]),
                client_ip: &texts[5],
                result: if is_decision { "failure" } else { "" },
                operation: &texts[6],
                policy: Some((&texts[7], u32::MAX)),
                chain_position: has_place.then_some((u64::MAX, u64::MAX, u64::MAX)),
                message: &texts[8],
            };
            let line = fields.to_line();
            prop_assert!(!line.is_empty() && line.len() <= LINE_BYTES_MAX, "{} bytes", line.len());
            prop_assert!(!line.contains(|c: char| c.is_control()));
            let (elements, message) = read(&line);
            let meta = elements.iter().rfind(|(name, _)| name == "meta@43868");
            prop_assert_eq!(elements.len(), 5 * usize::from(is_decision) + usize::from(meta.is_some()));
            let is_cut = meta.is_some_and(|(_, all)| all.iter().any(|(name, _)| name == "cut"));
            if !is_cut {
                let whole: String = texts[8].chars().map(printable).collect();
                prop_assert_eq!(message, whole);
            }
        }
    }

    #[test]
    fn truncated_value_keeps_both_ends_its_length_and_its_sha256() {
        let id = format!("dev:variable:{}/password", "é\"".repeat(2000));
        let message = format!("dev:user:alice tried to fetch {id}: Not found");
        let fields = SyslogFields {
            priority: 84,
            at: "-".into(),
            host: "n1",
            request_id: "rid",
            message_id: "fetch",
            subject: vec![("resource", &id), ("é", "x")],
            user: Some("dev:user:alice"),
            authenticator: None,
            service: None,
            client_ip: "::1",
            result: "failure",
            operation: "fetch",
            policy: None,
            chain_position: Some((1, 17, 42)),
            message: &message,
        };
        let (elements, text) = read(&fields.to_line());
        assert_eq!(elements[0].1, [("user".to_owned(), "dev:user:alice".to_owned())]);
        let resource = &elements[1].1[0].1;
        let mark = format!("...({}_bytes,sha256:{})...", id.len(), hex(&sha256(id.as_bytes())));
        assert!(resource.starts_with("dev:variable:é\"é") && resource.ends_with("/password"));
        assert!(resource.contains(&mark), "{resource}");
        // Invalid parameter names are replaced.
        assert_eq!(elements[1].1[1], ("_".to_owned(), "x".to_owned()));
        assert_eq!(elements[4].1.last(), Some(&("cut".to_owned(), "2".to_owned())));
        assert!(text.starts_with("dev:user:alice tried to fetch dev:variable:"), "{text}");
        assert!(text.ends_with("/password: Not found"), "{text}");
    }
}
