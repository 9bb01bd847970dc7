//! A server's load report, and its encoding as one integer for gossip.
//!
//! The encoding rounds shares to half a percent, and operations to a relative precision of about half a percent. A
//! server uses the rounded values of its own report too, so that all servers decide from the same numbers.

/// What a server can run short of.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Resource {
    /// CPU time, in permille of the machine's cores.
    Cpu,
    /// Memory that grows with the data, in permille of what the server may use for it.
    Memory,
    /// The disk, in permille of what the server may fill.
    Disk,
    /// Client operations per second.
    Operations,
}

impl Resource {
    /// All of them.
    pub const ALL: [Resource; 4] = [Resource::Cpu, Resource::Memory, Resource::Disk, Resource::Operations];

    /// Whether stored data uses the resource. Then it changes slowly, and the fullest server counts
    /// instead of the average.
    pub fn holds_data(self) -> bool {
        matches!(self, Resource::Memory | Resource::Disk)
    }
}

/// How much of a resource a server uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    /// The expected usage by the time that a server ordered now could help.
    pub soon: u32,
    /// The highest usage during the last cool-down.
    pub peak: u32,
}

/// The load of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ResourceLoad([Usage; 4]);

impl ResourceLoad {
    /// A load with these values.
    pub fn new(usage: impl Fn(Resource) -> Usage) -> ResourceLoad {
        ResourceLoad(Resource::ALL.map(usage))
    }

    /// How much of a resource the server uses.
    pub fn of(&self, resource: Resource) -> Usage {
        self.0[resource as usize]
    }
}

/// What a server gossips for automatic scaling.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ScaleReport {
    /// The server's load. `None`: it has just started, or its version does not measure load.
    pub load: Option<ResourceLoad>,
    /// The server's settings let it order and remove servers.
    pub scales: bool,
    /// An operator has paused scaling here, which counts for the whole cluster.
    pub paused: bool,
    /// The server is carrying out a decision.
    pub acts: bool,
}

/// Bits for one share: CPU, memory or disk.
const SHARE: u32 = 8;
/// Permille for each unit of a share.
const STEP: u32 = 5;
/// Bits for operations per second: an 8-bit mantissa and a 4-bit shift.
const RATE: u32 = 12;

impl ScaleReport {
    /// The integer for gossip. Values that are often 0 are in the high bits, because small varints take fewer bytes.
    pub fn encode(&self) -> u64 {
        let flags = [self.load.is_some(), self.scales, self.paused, self.acts];
        let load = self.load.unwrap_or_default();
        let [cpu, memory, disk, operations] = load.0;
        let shares = [memory.peak, disk.peak, cpu.soon, cpu.peak].map(|it| (shortened(it), SHARE));
        let rates = [operations.soon, operations.peak].map(|it| (rate(it), RATE));
        let flags = flags.map(|it| (u64::from(it), 1));
        let parts = flags.into_iter().chain(shares).chain(rates);
        parts.fold((0, 0), |(all, at), (value, bits)| (all | value << at, at + bits)).0
    }

    /// The reverse of [`ScaleReport::encode`].
    pub fn decode(mut number: u64) -> ScaleReport {
        let mut take = |bits: u32| {
            let value = (number & ((1 << bits) - 1)) as u32;
            number >>= bits;
            value
        };
        let [measured, scales, paused, acts] = [1; 4].map(|bits| take(bits) == 1);
        let [memory, disk, soon, peak] = [SHARE; 4].map(|bits| take(bits) * STEP);
        let rates = [RATE; 2].map(|bits| {
            let rate = take(bits);
            (rate & 0xff) << (rate >> 8)
        });
        let steady = |value| Usage { soon: value, peak: value };
        let operations = Usage { soon: rates[0], peak: rates[1] };
        let load = ResourceLoad([Usage { soon, peak }, steady(memory), steady(disk), operations]);
        ScaleReport { load: measured.then_some(load), scales, paused, acts }
    }
}

/// Permille in units of `STEP`, rounded.
fn shortened(permille: u32) -> u64 {
    u64::from((permille.saturating_add(STEP / 2) / STEP).min((1 << SHARE) - 1))
}

/// Encodes a rate: its highest 8 bits as the mantissa, and the shift in the bits above.
fn rate(value: u32) -> u64 {
    let shift = (u32::BITS - value.leading_zeros()).saturating_sub(8).min(15);
    u64::from((value >> shift).min(0xff) | shift << 8)
}
