//! The default budgets of memory, which fit what the process may have.

use crate::{
    limits::{CLIENT_MEMORY_BYTES, CLIENT_MEMORY_LEAST_BYTES, LOG_BACKLOG_BYTES, LOG_BACKLOG_LEAST_BYTES},
    machine,
};
use std::sync::LazyLock;

/// Least memory for data, in bytes.
pub(super) const DATA_LEAST_BYTES: usize = 10 << 20;
const DATA_BYTES: usize = 320 << 20;
/// With less memory than this, the defaults shrink in proportion.
const AMPLE_MIB: usize = 1_024;

/// The defaults for this machine or container.
pub(super) static DEFAULTS: LazyLock<Budgets> =
    LazyLock::new(|| Budgets::within(machine::memory_bytes().unwrap_or(u64::MAX)));

/// Whether this machine or container has too little memory for the usual defaults.
pub fn is_memory_scarce() -> bool {
    DEFAULTS.data_bytes < DATA_BYTES
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Budgets {
    pub(super) data_bytes: usize,
    pub(super) client_bytes: usize,
    pub(super) log_bytes: usize,
}

impl Budgets {
    fn within(has_bytes: u64) -> Budgets {
        let has_mib = (has_bytes >> 20).min(AMPLE_MIB as u64) as usize;
        let share = |bytes: usize| ((bytes >> 20) * has_mib / AMPLE_MIB) << 20;
        let client_bytes = share(CLIENT_MEMORY_BYTES).max(CLIENT_MEMORY_LEAST_BYTES);
        let log_bytes = share(LOG_BACKLOG_BYTES).max(LOG_BACKLOG_LEAST_BYTES);
        // A quarter stays for the program, the links and the allocator.
        let left_bytes = ((has_mib * 3 / 4) << 20).saturating_sub(client_bytes + log_bytes);
        Budgets {
            data_bytes: share(DATA_BYTES).min(left_bytes).max(DATA_LEAST_BYTES),
            client_bytes,
            log_bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Budgets;

    #[test]
    fn the_defaults_fit_the_limit() {
        let in_mib = |has_mib: u64| {
            let Budgets { data_bytes, client_bytes, log_bytes } = Budgets::within(has_mib << 20);
            [data_bytes, client_bytes, log_bytes].map(|bytes| bytes as u64 >> 20)
        };
        assert_eq!([1 << 20, 1_024].map(in_mib), [[320, 256, 64]; 2]);
        assert_eq!([512, 256, 0].map(in_mib), [[160, 128, 32], [80, 96, 16], [10, 96, 16]]);
        for has_mib in 163..1_100 {
            assert!(in_mib(has_mib).iter().sum::<u64>() <= has_mib * 3 / 4, "{has_mib}");
        }
    }
}
