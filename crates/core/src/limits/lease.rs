//! The times of read leases (rule R115), in milliseconds.

/// How long a lease lasts, from the moment at which its check is sent.
pub const LEASE_MS: u64 = 120;
/// How long an owner that has granted a lease refuses other proposers.
pub const GRANT_MS: u64 = 150;
/// The holder asks again after this time.
pub const LEASE_RENEW_MS: u64 = 40;
/// The holder stops asking so long after the last read.
pub const LEASE_IDLE_MS: u64 = 1_000;
/// The longest round trip with which a renewal arrives before the lease ends.
pub const LEASE_TRIP_MS: u64 = 60;
/// An owner that has refused a rival grants nothing for this time.
pub const GRANT_PAUSE_MS: u64 = 1_000;

// A holder's clock may be a tenth slow and a grantor's a tenth fast. Each reading loses up to a millisecond.
const _: () = assert!((LEASE_MS + 1) * 11 <= (GRANT_MS - 1) * 9);
// A frozen or cut-off holder costs a failover no further time.
const _: () = assert!(GRANT_MS < super::UNRESPONSIVE_MS.0 + super::EARLY_PING_MS);
