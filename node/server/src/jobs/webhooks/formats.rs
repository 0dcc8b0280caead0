//! The bodies of messages. No escape syntax works in all chat services, so users' text loses the characters that any of
//! them interprets.

use std::fmt::Write as _;

use conclave_api_types::time::whole_seconds;
use conclave_domain::model::webhook::Format;
use conclave_domain::types::id::RoleId;
use serde_json::{Value, json};

use super::notice::Notice;

/// With these limits, a message stays below Discord's 2,000 characters.
const NAMES_CHARS_MAX: usize = 150;
const REASON_CHARS_MAX: usize = 500;

pub(super) fn body(notice: &Notice<'_>, format: Format) -> Value {
    match format {
        Format::Text => text(notice),
        Format::Teams => adaptive_card(notice),
        Format::Json => event(notice),
    }
}

/// Google Chat rejects fields that it does not know. Values are code spans, in which emphasis has no effect.
fn text(notice: &Notice<'_>) -> Value {
    let mut text = notice.title.to_owned();
    for (label, value) in facts(notice) {
        let _ = write!(text, "\n{label}: `{value}`");
    }
    json!({ "text": format!("{text}\n{}", notice.link) })
}

/// Unlike a `TextBlock` or a `FactSet`, a `TextRun` does not interpret Markdown.
fn adaptive_card(notice: &Notice<'_>) -> Value {
    let title =
        json!({ "type": "TextBlock", "text": notice.title, "weight": "Bolder", "wrap": true });
    let lines = facts(notice).into_iter().map(|(label, value)| {
        json!({
            "type": "RichTextBlock",
            "inlines": [
                { "type": "TextRun", "text": format!("{label}: "), "weight": "Bolder" },
                { "type": "TextRun", "text": value },
            ],
        })
    });
    let content = json!({
        "type": "AdaptiveCard",
        "version": "1.2",
        "body": std::iter::once(title).chain(lines).collect::<Vec<_>>(),
        "actions": [{ "type": "Action.OpenUrl", "title": "Open in Conclave", "url": notice.link }],
    });
    json!({
        "type": "message",
        "attachments": [{ "contentType": "application/vnd.microsoft.card.adaptive", "content": content }],
    })
}

fn event(notice: &Notice<'_>) -> Value {
    let data = match notice.request {
        None => json!({ "group": notice.group.to_text(), "url": notice.link }),
        Some((number, terms)) => json!({
            "id": number.to_string(),
            "group": notice.group.to_text(),
            "member": terms.key.member.to_text(),
            "ttl": terms.ttl_seconds,
            "reason": terms.reason,
            "decided_by": notice.decided_by.iter().map(|role| role.to_text()).collect::<Vec<_>>(),
            "denial_reason": notice.denial_reason,
            "url": notice.link,
        }),
    };
    json!({ "type": notice.kind, "timestamp": whole_seconds(notice.at), "data": data })
}

fn facts(notice: &Notice<'_>) -> Vec<(&'static str, String)> {
    let names = |roles: &[&RoleId]| {
        let logins: Vec<_> = roles.iter().map(|role| role.to_login()).collect();
        inert(&logins.join(", "), NAMES_CHARS_MAX)
    };
    let reason = |text: &str| inert(&without_domains(text), REASON_CHARS_MAX);
    let mut facts = vec![("Group", inert(notice.group.identifier(), NAMES_CHARS_MAX))];
    if let Some((_, terms)) = notice.request {
        facts.insert(0, ("Requester", names(&[&terms.key.member])));
        facts.extend([
            ("Duration", duration(terms.ttl_seconds)),
            ("Reason", reason(&terms.reason)),
            ("Decided by", names(&notice.decided_by)),
            ("Reason for denial", reason(notice.denial_reason.unwrap_or_default())),
        ]);
    }
    facts.retain(|(_, value)| !value.is_empty());
    facts
}

/// In the largest unit that is exact.
fn duration(seconds: u32) -> String {
    let mut units = [(86_400, "day"), (3600, "hour"), (60, "minute")].into_iter();
    let (size, unit) =
        units.find(|(size, _)| seconds.is_multiple_of(*size)).unwrap_or((1, "second"));
    format!("{} {unit}{}", seconds / size, if seconds == size { "" } else { "s" })
}

/// Chat services turn a bare domain name into a link.
fn without_domains(text: &str) -> String {
    let mut parts = text.split('.');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| {
        let dot = if part.starts_with(char::is_alphabetic) { "[.]" } else { "." };
        text + dot + part
    })
}

/// One line that cannot end its code span, mention anyone, or contain a URL.
fn inert(text: &str, chars_max: usize) -> String {
    let mut plain = String::new();
    for character in text.replace("://", "[:]//").chars() {
        match character {
            '`' => plain.push('\''),
            '<' => plain.push('‹'),
            '>' => plain.push('›'),
            '\\' => plain.push('∖'),
            '@' => plain.push('＠'),
            // These change the direction of text.
            '\u{61c}'
            | '\u{200e}'
            | '\u{200f}'
            | '\u{202a}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}' => {
                plain.push(char::REPLACEMENT_CHARACTER);
            }
            _ if character.is_control() || character.is_whitespace() => plain.push(' '),
            _ => plain.push(character),
        }
    }
    let plain = plain.trim();
    match plain.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &plain[..end]),
        None => plain.to_owned(),
    }
}
