//! The namespaces of a cluster: their list, the choice of a slot for a new one, and the edits.

mod edit;
mod list;
mod slots;
#[cfg(test)]
mod tests;

pub use edit::NamespaceEdit;
pub use list::{NamespaceEntry, Namespaces, RemovedNamespace};
pub use slots::SlotChooser;
