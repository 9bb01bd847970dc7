//! Reads the small XML documents of S3 and STS.

use roxmltree::{Document, Node};

/// `None`: not XML.
pub(super) fn parse(body: &[u8]) -> Option<Document<'_>> {
    Document::parse(str::from_utf8(body).ok()?).ok()
}

/// The text of the first element with this name, in any namespace.
pub(super) fn find<'a>(within: Node<'a, '_>, name: &str) -> Option<&'a str> {
    within.descendants().find(|node| node.has_tag_name(name)).map(|node| node.text().unwrap_or_default())
}

/// The status of a response, with the code and the message of its body.
pub(super) fn refusal(status: u16, body: &[u8]) -> (String, String) {
    const TEXT_CHARS: usize = 200;
    let document = parse(body);
    let text = |name| -> String {
        let text = document.as_ref().and_then(|it| find(it.root(), name)).unwrap_or_default();
        text.chars().filter(|c| !c.is_control()).take(TEXT_CHARS).collect()
    };
    let (code, message) = (text("Code"), text("Message"));
    let shown = format!("status {status} {code}: {message}");
    (code, shown.trim_end_matches([' ', ':', '.']).to_owned())
}
