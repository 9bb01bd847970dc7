//! Passes the owners of a namespace on to the slot that will hold its next content.

use super::{facts::ClusterFacts, follow::follow, possible, propose, target_layout::TargetLayout};
use crate::{
    error::{Result, ensure, err},
    members::Members,
};
use clockwise_core::records::slot::Slot;

/// If `from` is pinned, gives `to` the same pin, and waits for that layout change.
pub fn inherit_pin(members: &mut Members, from: Slot, to: Slot) -> Result<()> {
    members.refresh();
    let record = &members.record;
    let present = record.next().map_or(record.layout(), |next| &next.layout).spec();
    let mut pins = present.pins();
    let Some(pin) = pins.get(&from).cloned() else { return Ok(()) };
    ensure!(record.next().is_none(), Conflict, "a layout change is under way");
    pins.insert(to, pin);
    let invalid = |error| err!(Invalid, "the layout is not valid: {error}");
    let spec = present.clone().with_pins(&pins).map_err(invalid)?;
    let copy = record.begin(spec.clone(), Vec::new()).map_err(invalid)?;
    possible::check(&ClusterFacts::ask(members, Vec::new())?, &copy)?;
    let target = TargetLayout { spec, dead: Vec::new() };
    propose::begin(members, &target)?;
    follow(members, Some(&target.spec), |_| Ok(()))
}
