//! The rows of a CSV or TSV file as entries. `docs/operate/import-csv.md` has the rules.
//!
//! | file | owns |
//! |---|---|
//! | `options` | what the user says about a table |
//! | `rows` | rows with their lines, and the check of quotes |
//! | `header` | the delimiter, the header and the names of columns |
//! | `template`, `convert` | the key, the value and the expiry of a row |
//! | `repeats` | finding two rows with the same key |
//! | `reader` | which rows are data |

mod convert;
mod header;
mod options;
mod reader;
mod repeats;
mod rows;
mod template;

#[cfg(test)]
mod tests;

pub use options::{ParseDuration, RowExpiry, TableOptions, Totals};
pub(crate) use reader::{TableReader, advice};
pub use template::Template;
