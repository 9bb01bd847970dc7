//! Answers as JSON, with the fields of `CW.GET` and `CW.SET`.

use crate::{
    reports::collection_view::{self, CollectionSummary},
    reports::version_view::{Viewer, collection_of, summary_of},
};
use axum::{
    body::Body,
    http::header,
    response::{IntoResponse, Response},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use clockwise_commands::collection::{Collection, ValueType};
use clockwise_core::{
    protocol::request::{Ack, ReadAnswer, Receipt},
    records::version::{Record, Version},
};
use serde::{Serialize, Serializer};

/// All that is known of a key.
#[derive(Serialize)]
pub(super) struct KeyView<'a> {
    context: Option<&'a str>,
    values: Vec<ValueView<'a>>,
    tombstone: bool,
    receipt: ReceiptView,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Content<'a> {
    String {
        r#type: &'static str,
        /// The value, if it is text.
        value: Option<&'a str>,
        /// The value in base64, for text and binary values alike.
        base64: String,
    },
    Collection(#[serde(serialize_with = "serialize_collection")] Collection),
    Summary(CollectionSummary),
}

fn serialize_collection<S: Serializer>(collection: &Collection, serializer: S) -> Result<S::Ok, S::Error> {
    collection_view::json(collection).serialize(serializer)
}

#[derive(Serialize)]
struct ValueView<'a> {
    #[serde(flatten)]
    content: Content<'a>,
    dot: String,
    kind: &'static str,
    clock: String,
    time: String,
    ttl_ms: Option<u64>,
}

#[derive(Serialize)]
pub(super) struct ReceiptView {
    epoch: u64,
    required: u8,
    acks: Vec<AckView>,
}

#[derive(Serialize)]
struct AckView {
    member: String,
    owner: bool,
    durable: bool,
}

#[derive(Serialize)]
pub(super) struct WrittenView<'a> {
    pub(super) context: Option<&'a str>,
    pub(super) receipt: ReceiptView,
}

impl<'a> KeyView<'a> {
    /// `live`: the versions of the record that have not expired.
    pub(super) fn of(
        read: &'a ReadAnswer,
        live: &[&'a Version],
        viewer: &Viewer<'_>,
        context: Option<&'a str>,
    ) -> KeyView<'a> {
        KeyView {
            context,
            values: live.iter().map(|version| ValueView::of(&read.record, version, viewer)).collect(),
            tombstone: live.is_empty() && !read.record.is_empty(),
            receipt: ReceiptView::of(&read.receipt),
        }
    }
}

impl ReceiptView {
    pub(super) fn of(receipt: &Receipt) -> ReceiptView {
        let ack =
            |ack: &Ack| AckView { member: ack.member.to_string(), owner: ack.owner, durable: ack.durable };
        ReceiptView {
            epoch: receipt.epoch.0,
            required: receipt.required,
            acks: receipt.acks.iter().map(ack).collect(),
        }
    }
}

impl<'a> ValueView<'a> {
    fn of(record: &Record, version: &'a Version, viewer: &Viewer<'_>) -> ValueView<'a> {
        let shown = viewer.show(record, version);
        let bytes = shown.string.unwrap_or_default();
        let string = || Content::String {
            r#type: ValueType::String.name(),
            value: std::str::from_utf8(bytes).ok(),
            base64: STANDARD.encode(bytes),
        };
        let collection = collection_of(version).map(Content::Collection);
        ValueView {
            content: collection.or_else(|| summary_of(version).map(Content::Summary)).unwrap_or_else(string),
            dot: shown.dot,
            kind: shown.kind,
            clock: shown.clock,
            time: shown.time,
            ttl_ms: shown.ttl_ms,
        }
    }
}

pub(super) fn json(contents: &impl Serialize) -> Response {
    let text = serde_json::to_string(contents).expect("strings and numbers are JSON");
    ([(header::CONTENT_TYPE, "application/json")], Body::from(text)).into_response()
}
