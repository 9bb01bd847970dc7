//! Prepares an empty data folder for a member that has lost its own. `rejoin` and `dev` both do that.

use crate::out::CommandResult;
use clockwise::folder::{self, BootError, KnownAddresses, Problem};
use clockwise_admin::rejoin::LostMember;
use clockwise_core::records::slot::Slot;
use std::path::Path;

/// Gives the member a new node id, and makes its folder. Returns how many slots the other owners will fill.
pub fn prepare_folder(mut lost: LostMember, data: &Path, accept_loss: bool) -> CommandResult<usize> {
    let explained = |error: BootError| match error.problem {
        Problem::InUse => format!("{error}: stop that one first"),
        _ => error.to_string(),
    };
    let LostMember { number, starts, sole_slots, .. } = lost;
    if sole_slots > 0 && !accept_loss {
        let advice = "what they held is gone. To go on without it, say --accept-loss";
        return Err(format!("{sole_slots} slots have no owner but {number}: {advice}").into());
    }
    folder::may_rejoin(data).map_err(explained)?;
    let record = lost.renew()?;
    let addresses = KnownAddresses { announced: lost.addresses.into_iter().collect(), given: Vec::new() };
    folder::rejoin(data, &record, number, starts, &addresses).map_err(explained)?;
    Ok(Slot::all().filter(|slot| record.holders(*slot).contains(&number)).count() - sole_slots)
}
