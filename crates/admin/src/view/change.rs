//! The answer to `CW.CHANGE STATUS`.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A change of the layout as one server sees it.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct ChangeView {
    /// Epoch of the newest record on its disk.
    pub epoch: u64,
    /// `stable`: no change is under way; `copy`: new owners copy their slots; `joint`: operations need the old and the
    /// new owners, and new owners catch up.
    pub stage: String,
    /// Members that have not done their part yet.
    pub waits_for: Vec<String>,
    /// Bytes that this server may copy per second; 0: paused, `null`: no limit.
    pub pace: Option<u64>,
    /// What `pace` becomes when a pause ends.
    pub pace_after_pause: Option<u64>,
    /// Its setting `transfer-limit`.
    pub transfer_limit: Option<u64>,
    /// Bytes that it has stored per second in its present or last copy; `null` if its process has made none.
    pub copy_rate: Option<u64>,
    /// The cluster ports of new servers that have notified this server that they wait to be added.
    pub new_servers: Vec<String>,
    /// The addresses of `new_servers`, by node id.
    pub new_nodes: BTreeMap<String, String>,
    /// Free bytes of this server's disk above its reserve; `null` if that is not known.
    pub room_bytes: Option<u64>,
    /// This server's disk is so full that it takes no data.
    pub disk_full: bool,
    /// Members to which this server has no connection during a change.
    pub unreached: Vec<String>,
    /// The members that take part.
    pub members: Vec<PartView>,
}

/// One member's work in a layout change.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct PartView {
    /// Its name.
    pub member: String,
    /// Whether it is the server that answers.
    pub own: bool,
    /// It has done its part of the present stage, or has none.
    pub ready: bool,
    /// The change removes the member.
    pub leaves: bool,
    /// Slots that it gains.
    pub slots: u64,
    /// What it still has to do; `null` if only the member itself knows.
    pub left: Option<WorkView>,
}

/// What a member still has to do for a change, as of about a second ago.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct WorkView {
    /// Slots to copy.
    pub slots_to_copy: u64,
    /// Slots in which it has not caught up with the old owners.
    pub slots_behind: u64,
    /// Hints that it must hand over before it leaves.
    pub hints: u64,
    /// The size of these hints in bytes.
    pub hint_bytes: u64,
    /// Bytes that it has copied; `null` if that is not known.
    pub copied_bytes: Option<u64>,
    /// Bytes that it still has to copy, estimated.
    pub left_bytes: Option<u64>,
    /// How long that takes at the rate so far; `null` until the copy has shown its size and its rate.
    pub left_ms: Option<u64>,
    /// Records that its process has fetched for copies and rebuilds. Only this figure grows within one large slot.
    pub fetched_records: u64,
}
