//! The parameters of the routes about one key.

use super::require_database;
use crate::http::{guard::Viewer, keys::Failure};
use bytes::Bytes;
use clockwise_core::{
    limits::KEY_BYTES,
    protocol::request::{Op, Request},
    records::key::{self, Database},
};
use clockwise_wire::decimal;
use std::{collections::BTreeMap, ops::RangeInclusive};

type Parameters = BTreeMap<&'static str, Vec<u8>>;

/// A key that the user may read.
pub(super) struct NamedKey {
    pub(super) database: Database,
    pub(super) name: Bytes,
    pub(super) stored: Bytes,
}

impl NamedKey {
    /// Reads `key`, `db` and `namespace`, and requires the right to `command` of that key.
    pub(super) fn of(
        parameters: &Parameters,
        viewer: &Viewer<'_>,
        command: &[u8],
    ) -> Result<NamedKey, Failure> {
        let name = parameters.get("key").ok_or_else(|| Failure::bad_request("`key` is missing"))?;
        if name.len() > KEY_BYTES {
            return Err(Failure::bad_request(format!("`key`: expected at most {KEY_BYTES} bytes")));
        }
        let database =
            Database::new(number(parameters, "db", 0, 0..=Database::COUNT as u64 - 1)?).unwrap_or_default();
        let database =
            database.within(viewer.login.namespace(parameters.get("namespace").map(Vec::as_slice))?);
        require_database(viewer, database)?;
        viewer.require(&[command, name])?;
        let name = Bytes::copy_from_slice(name);
        let stored = key::stored(database, name.clone());
        Ok(NamedKey { database, name, stored })
    }

    /// A request at the viewer's read level.
    pub(super) fn request(&self, viewer: &Viewer<'_>, op: Op) -> Request {
        let timeout_ms = viewer.service().request_defaults().timeout_ms;
        Request { key: self.stored.clone(), op, level: viewer.read_level(self.database), timeout_ms }
    }
}

pub(super) fn number(
    parameters: &Parameters,
    name: &str,
    default: u64,
    range: RangeInclusive<u64>,
) -> Result<u64, Failure> {
    let number = parameters.get(name).map_or(Some(default), |text| decimal::parse_u64(text));
    number.filter(|number| range.contains(number)).ok_or_else(|| {
        Failure::bad_request(format!("`{name}`: expected a number from {} to {}", range.start(), range.end()))
    })
}
