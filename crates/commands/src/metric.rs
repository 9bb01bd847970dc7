//! The labels under which commands are counted. They are part of the released interface. Nothing is counted here.

use clockwise_core::protocol::request::{Basis, Op};

/// Declares [`Metric`] from a list of `Variant "label"`, so that variants, labels and indices cannot disagree.
macro_rules! metrics {
    ($($variant:ident $label:literal $($access:ident)?,)*) => {
        /// The label `command` of the metrics. Commands with the same effect share one: `DECR` counts as `incr`.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Metric {
            $(#[doc = concat!("`", $label, "`.")] $variant,)*
        }

        impl Metric {
            /// All metrics, by their [index](Metric::index).
            pub const ALL: &[Metric] = &[$(Metric::$variant),*];

            /// The value of the label.
            pub fn label(self) -> &'static str {
                match self {
                    $(Metric::$variant => $label,)*
                }
            }

            /// Whether the commands read or write keys. `None`: their latency counts as neither.
            #[inline]
            pub fn access(self) -> Option<Access> {
                match self {
                    $(Metric::$variant => None$(.or(Some(Access::$access)))?,)*
                }
            }
        }
    };
}

/// What a command does with keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// It only reads.
    Read,
    /// It may write. `CLIENT PAUSE WRITE` delays it.
    Write,
}

metrics! {
    Get "get" Read,
    Set "set" Write,
    Del "del" Write,
    Exists "exists" Read,
    Mget "mget" Read,
    Mset "mset" Write,
    Ttl "ttl" Read,
    Dbsize "dbsize",
    Wait "wait",
    CwGet "cw.get" Read,
    CwSet "cw.set" Write,
    CwDel "cw.del" Write,
    CwExplain "cw.explain",
    CwSession "cw.session",
    CwStatus "cw.status",
    CwIdentify "cw.identify",
    CwInstall "cw.install",
    Ping "ping",
    Cluster "cluster",
    Info "info",
    Strlen "strlen" Read,
    Getrange "getrange" Read,
    Type "type" Read,
    Getbit "getbit" Read,
    Bitcount "bitcount" Read,
    Bitpos "bitpos" Read,
    Dump "dump" Read,
    Object "object" Read,
    Memory "memory" Read,
    Lcs "lcs" Read,
    Scan "scan",
    Keys "keys",
    Randomkey "randomkey",
    Incr "incr" Write,
    Append "append" Write,
    Setrange "setrange" Write,
    Setbit "setbit" Write,
    Getdel "getdel" Write,
    Getex "getex" Write,
    Expire "expire" Write,
    Persist "persist" Write,
    Exec "exec" Write,
    Eval "eval" Write,
    Copy "copy" Write,
    Rename "rename" Write,
    Bitop "bitop" Write,
    Bitfield "bitfield" Write,
    Flushall "flushall" Write,
    Watch "watch",
    Script "script",
    Publish "publish",
    Connection "connection",
    Unparsable "unparsable",
    HyperLogLogRead "hyperloglog.read" Read,
    HyperLogLogWrite "hyperloglog.write" Write,
    GeoRead "geo.read" Read,
    GeoWrite "geo.write" Write,
    HashRead "hash.read" Read,
    HashWrite "hash.write" Write,
    SetRead "set.read" Read,
    SetWrite "set.write" Write,
    SortedSetRead "zset.read" Read,
    SortedSetWrite "zset.write" Write,
    ListRead "list.read" Read,
    ListWrite "list.write" Write,
    StreamRead "stream.read" Read,
    StreamWrite "stream.write" Write,
}

impl Metric {
    /// The position of the metric's counters in an array.
    #[inline]
    pub fn index(self) -> usize {
        self as usize
    }

    /// Whether the commands may write.
    #[inline]
    pub fn is_write(self) -> bool {
        self.access() == Some(Access::Write)
    }

    /// The metric of an HTTP request, which has no command. It counts as the equivalent command.
    pub fn of_request(op: &Op) -> Metric {
        match op {
            Op::Get => Metric::CwGet,
            Op::Set { basis: Basis::Plain, .. }
            | Op::Rmw { .. }
            | Op::Once { .. }
            | Op::Await { .. }
            | Op::Sweep { .. } => Metric::Set,
            Op::Set { .. } => Metric::CwSet,
            Op::Delete { basis: Basis::Plain } | Op::DeleteListed { .. } => Metric::Del,
            Op::Delete { .. } => Metric::CwDel,
            Op::Explain => Metric::CwExplain,
        }
    }
}
