//! Reads the small XML documents of S3 and STS.

use xmlparser::{ElementEnd, Token, Tokenizer};

/// Every element in the order of the end tags: its name without a namespace, and its text. `None`: not XML.
pub(super) fn elements(body: &[u8]) -> Option<Vec<(&str, String)>> {
    let (mut elements, mut open, mut text) = (Vec::new(), Vec::new(), String::new());
    for token in Tokenizer::from(std::str::from_utf8(body).ok()?) {
        match token.ok()? {
            Token::ElementStart { local, .. } => {
                open.push(local.as_str());
                text.clear();
            }
            Token::Text { text: part } => text += &unescape(part.as_str())?,
            Token::Cdata { text: part, .. } => text += part.as_str(),
            Token::ElementEnd { end: ElementEnd::Close(..) | ElementEnd::Empty, .. } => {
                elements.push((open.pop()?, std::mem::take(&mut text)));
            }
            _ => {}
        }
    }
    open.is_empty().then_some(elements)
}

/// The text of the first element with this name.
pub(super) fn find<'a>(elements: &'a [(&str, String)], name: &str) -> Option<&'a str> {
    elements.iter().find(|(found, _)| *found == name).map(|(_, text)| text.as_str())
}

fn unescape(text: &str) -> Option<String> {
    let mut parts = text.split('&');
    let mut plain = parts.next()?.to_owned();
    for part in parts {
        let (entity, rest) = part.split_once(';')?;
        plain.push(match entity {
            "amp" => '&',
            "lt" => '<',
            "gt" => '>',
            "quot" => '"',
            "apos" => '\'',
            _ => char::from_u32(match entity.strip_prefix("#x") {
                Some(digits) => u32::from_str_radix(digits, 16).ok()?,
                None => entity.strip_prefix('#')?.parse().ok()?,
            })?,
        });
        plain += rest;
    }
    Some(plain)
}

/// The status of a response, with the code and the message of its body.
pub(super) fn refusal(status: u16, body: &[u8]) -> (String, String) {
    const TEXT_CHARS: usize = 200;
    let elements = elements(body).unwrap_or_default();
    let text = |name| -> String {
        find(&elements, name)
            .unwrap_or_default()
            .chars()
            .filter(|c| !c.is_control())
            .take(TEXT_CHARS)
            .collect()
    };
    let (code, message) = (text("Code"), text("Message"));
    let shown = format!("status {status} {code}: {message}");
    (code, shown.trim_end_matches([' ', ':', '.']).to_owned())
}
