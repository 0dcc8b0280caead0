//! The subset of XML that S3 and STS use below the root element: no attributes, comments or CDATA.

/// The raw content of each element with this name.
pub fn elements<'a>(xml: &'a str, name: &str) -> Vec<&'a str> {
    let (open, close) = (format!("<{name}>"), format!("</{name}>"));
    xml.split(&open).skip(1).filter_map(|rest| Some(rest.split_once(&close)?.0)).collect()
}

/// The text of the first element with this name.
pub fn text(xml: &str, name: &str) -> Option<String> {
    elements(xml, name).into_iter().next().and_then(unescape)
}

fn unescape(raw: &str) -> Option<String> {
    let mut pieces = raw.split('&');
    let mut text = pieces.next()?.to_owned();
    for piece in pieces {
        let (entity, rest) = piece.split_once(';')?;
        text.push(match entity {
            "amp" => '&',
            "lt" => '<',
            "gt" => '>',
            "quot" => '"',
            "apos" => '\'',
            _ => {
                let number = entity.strip_prefix('#')?;
                let (digits, radix) =
                    number.strip_prefix('x').map_or((number, 10), |hex| (hex, 16));
                char::from_u32(u32::from_str_radix(digits, radix).ok()?)?
            }
        });
        text.push_str(rest);
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_entities_once_and_rejects_incomplete_documents() {
        let xml = "<KeyCount>1</KeyCount><Key>a&amp;lt;&#34;&#xe9;</Key>";
        assert_eq!(text(xml, "Key").unwrap(), "a&lt;\"é");
        for broken in ["<html></html>", "<Key>a", "<Key>&a</Key>"] {
            assert!(text(broken, "Key").is_none(), "{broken}");
        }
    }
}
