//! The work that callgrind counts.

use crate::{
    case::{Case, DEPTH},
    cluster::Cluster,
    workload::Workload,
};
use anyhow::Result;
use clockwise_core::protocol::request::Level;

/// Prepares all keys, then serves the requests that callgrind counts.
pub fn serve(case: Case) -> Result<()> {
    if case == Case::Node {
        #[cfg(feature = "node")]
        return crate::node::serve();
        #[cfg(not(feature = "node"))]
        anyhow::bail!("this case needs the feature `node`");
    }
    let _cache = clockwise_heap::ThreadCache::start();
    let mut cluster = Cluster::new(1 + case.other_servers() as u32, case.senders())?;
    let mut workload = Workload::new(case, |key| !case.is_forwarded() || !cluster.first_owns(key));
    for first in (0..case.keys()).step_by(DEPTH as usize) {
        let pipeline = workload.preparing(first);
        pipeline.check(&cluster.serve(0, &pipeline.input, Level::DEFAULT))?;
    }
    if case == Case::GetCold {
        cluster.move_to_tables();
    }
    for batch in 0..case.requests() / DEPTH {
        let pipeline = workload.counted(batch * DEPTH);
        let at = if case.is_forwarded() { 0 } else { batch as usize % 3 };
        pipeline.check(&cluster.measured_requests(at, &pipeline.input, case.level()))?;
    }
    Ok(())
}
