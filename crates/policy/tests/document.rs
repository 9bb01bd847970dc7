//! The bytes of documents, records and messages, and what edits do to a document.
#![allow(clippy::unwrap_used, reason = "all of this is test code")]

use bytes::Bytes;
use clockwise_policy::{
    CHANGES, ClusterPolicy, Document, EditError, EditStamp, POLICY_BYTES, PolicyEdit, PolicyMessage,
    PolicyRecord, PolicyVersion, Rules,
};

const STAMP: EditStamp<'_> = EditStamp { author: "admin", time_ms: 1_700_000_000_000, epoch: 3, id: 0x0102 };
const HEADER: &[u8] = b"\x01\x03\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\x01\0\0\0\0\0\0";
const TEXT: &str = r#"{"users":{"default":"on startup-password-or-nopass ~* &* +@all"},"settings":{"timeout-ms":"900"},"changes":[{"number":1,"id":258,"time_ms":1700000000000,"author":"admin","summary":"set timeout-ms 900"}]}"#;

fn set(name: &str, text: &str) -> PolicyEdit {
    PolicyEdit::SetSettings([(name.to_owned(), Some(text.to_owned()))].into())
}

fn set_user(name: &'static str, rules: &[&str]) -> PolicyEdit {
    PolicyEdit::SetUser { name: name.into(), rules: Rules::parse(rules, None).unwrap() }
}

#[test]
fn a_document_keeps_its_bytes() {
    let mut policy = ClusterPolicy::default();
    set("timeout-ms", "900").apply(&mut policy, STAMP).unwrap();
    let golden = [HEADER, TEXT.as_bytes()].concat();
    assert_eq!(Document::new(policy).unwrap().bytes(), &golden);
    let record = PolicyRecord::decode(&golden);
    assert_eq!(record.version(), PolicyVersion { epoch: 3, number: 1, id: 0x0102 });
    assert_eq!(record.document().unwrap().policy().settings["timeout-ms"], "900");
    assert_eq!(record.encode().unwrap(), golden);
}

#[test]
fn levels_and_revocations_keep_their_text() {
    let golden =
        r#""carts":"on sanitize-payload read-level=one:sloppy write-level=2:strict -@all revocations=1""#;
    let mut policy = ClusterPolicy::default();
    set_user("carts", &["on", "write-level=2:strict", "read-level=one", "revoke"])
        .apply(&mut policy, STAMP)
        .unwrap();
    let bytes = Document::new(policy.clone()).unwrap().bytes().clone();
    assert!(String::from_utf8_lossy(&bytes).contains(golden), "{bytes:?}");
    assert_eq!(Document::decode(&bytes).unwrap().policy().users, policy.users);
}

#[test]
fn whatever_cannot_be_read_is_a_damaged_record() {
    let golden = [HEADER, TEXT.as_bytes()].concat();
    let is_damaged = |bytes: &[u8]| matches!(PolicyRecord::decode(bytes), PolicyRecord::Damaged);
    assert!((0..golden.len()).all(|length| is_damaged(&golden[..length])));
    assert!(is_damaged(&[&[2], &golden[1..]].concat()), "a later format");
    assert!(
        is_damaged(&[HEADER, br#"{"settings":{},"changes":[]}"#].concat()),
        "no users is not the default"
    );
    assert!(is_damaged(&PolicyRecord::Damaged.encode().unwrap()));
    assert!(!PolicyRecord::Damaged.policy().users.default_user().is_enabled());
    assert_eq!(PolicyRecord::Awaited.encode().unwrap(), [0][..]);
    assert!(matches!(PolicyRecord::decode(&[0]), PolicyRecord::Awaited));
}

#[test]
fn a_message_keeps_its_bytes() {
    let version = PolicyVersion { epoch: 3, number: 1, id: 0x0102 };
    let message = PolicyMessage {
        version,
        is_current: true,
        is_stored: false,
        wants_document: true,
        asks: 7,
        answers: 8,
        document: "text".into(),
    };
    let golden =
        Bytes::from([b"\x01\x05", &HEADER[1..], b"\x07\0\0\0\0\0\0\0\x08\0\0\0\0\0\0\0text"].concat());
    assert_eq!((message.encode(), PolicyMessage::decode(golden.clone())), (golden.clone(), Some(message)));
    assert!((0..golden.len() - 4).all(|length| PolicyMessage::decode(golden.slice(..length)).is_none()));
}

#[test]
fn fields_of_later_releases_survive_an_edit() {
    let text =
        TEXT.replace(r#""author""#, r#""via":"http","author""#).replacen('{', r#"{"backup":{"at":5},"#, 1);
    let document = Document::decode(&[HEADER, text.as_bytes()].concat()).unwrap();
    let mut policy = ClusterPolicy::clone(document.policy());
    set_user("shop", &["on"]).apply(&mut policy, EditStamp { epoch: 2, ..STAMP }).unwrap();
    let edited = Document::new(policy).unwrap();
    let text = String::from_utf8_lossy(edited.bytes());
    assert!(text.contains(r#""backup":{"at":5}"#) && text.contains(r#""via":"http""#), "{text}");
    assert_eq!((edited.version().epoch, edited.version().number), (3, 2), "the epoch does not go back");
}

#[test]
fn the_list_of_changes_is_short_and_has_no_secrets() {
    let mut policy = ClusterPolicy::default();
    for number in 0..CHANGES + 5 {
        set("hints", &number.to_string()).apply(&mut policy, STAMP).unwrap();
    }
    let (hash, author) = ("ab".repeat(32), format!("two\nlines{}", "x".repeat(1_000)));
    let edit = set_user("shop", &["on", ">hunter2", &format!("#{hash}"), "~cart:*"]);
    edit.apply(&mut policy, EditStamp { author: &author, ..STAMP }).unwrap();
    let document = Document::new(policy).unwrap();
    let (changes, shown) = (&document.policy().changes, format!("{document:?} {edit:?}"));
    let last = changes.back().unwrap();
    assert_eq!((changes.len(), last.number), (CHANGES, CHANGES as u64 + 6));
    assert!(last.summary.starts_with("set user shop on") && last.summary.ends_with("~cart:*"), "{last:?}");
    // The second text begins the SHA-256 of the password.
    for secret in ["hunter2", "f52fbd32", "abab"] {
        assert!(!last.summary.contains(secret) && !shown.contains(secret), "{last:?} {shown}");
    }
    assert!(last.author.starts_with("two lines") && last.author.chars().count() == 201);
}

#[test]
fn an_edit_that_fails_or_changes_nothing_makes_no_version() {
    let mut policy = ClusterPolicy::default();
    let delete = |name: &'static str| PolicyEdit::DeleteUsers(vec![name.into()]);
    assert_eq!(delete("nobody").apply(&mut policy, STAMP).unwrap().count, Some(0));
    assert!(matches!(delete("default").apply(&mut policy, STAMP), Err(EditError::Refused(_))));
    let error = set("large", &"x".repeat(POLICY_BYTES)).apply(&mut policy, STAMP).unwrap_err();
    assert!(error.to_string().starts_with("ERR users and settings may take at most"), "{error}");
    assert!(policy.version == PolicyVersion::NONE && policy.changes.is_empty() && policy.settings.is_empty());
}

#[test]
fn a_full_document_drops_old_changes_to_take_a_new_one() {
    let mut policy = ClusterPolicy::default();
    let long = "\u{1F511}".repeat(300);
    for number in 0..CHANGES {
        let edit = set("hints", &format!("{number}{long}"));
        edit.apply(&mut policy, EditStamp { author: &long, ..STAMP }).unwrap();
    }
    set("large", &"x".repeat(780_000)).apply(&mut policy, STAMP).unwrap();
    let document = Document::new(policy).unwrap();
    let changes = &document.policy().changes;
    assert!(document.bytes().len() <= POLICY_BYTES && (100..CHANGES).contains(&changes.len()));
    assert_eq!(changes.back().unwrap().number, document.version().number);
}
