//! The attributes of commands that `COMMAND` reports, with the names that Redis gives them.

/// Declares an enum whose variants have names in the protocol.
macro_rules! named_enum {
    ($(#[$doc:meta])* $type:ident { $($variant:ident = $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $type {
            $(#[doc = concat!("`", $name, "`")] $variant,)*
        }

        impl $type {
            /// All variants, in the order of their declaration.
            pub const ALL: &[$type] = &[$($type::$variant,)*];

            /// The name in replies.
            pub fn name(self) -> &'static str {
                [$($name,)*][self as usize]
            }
        }
    };
}

named_enum! {
    /// A flag of a command. `COMMAND INFO` lists flags in this order.
    Flag {
        Write = "write", ReadOnly = "readonly", DenyOom = "denyoom", Admin = "admin", PubSub = "pubsub",
        NoScript = "noscript", Blocking = "blocking",
        Loading = "loading", Stale = "stale", SkipMonitor = "skip_monitor", SkipSlowLog = "skip_slowlog",
        Asking = "asking", Fast = "fast", NoAuth = "no_auth", NoMandatoryKeys = "no_mandatory_keys",
        AllowBusy = "allow_busy", MovableKeys = "movablekeys",
    }
}

named_enum! {
    /// How a command uses its keys: one of read-only, read-write, overwrite and remove, then the details.
    KeyFlag {
        Ro = "RO", Rw = "RW", Ow = "OW", Rm = "RM",
        Access = "access", Update = "update", Insert = "insert", Delete = "delete", Variable = "variable_flags",
        NotKey = "not_key",
    }
}

named_enum! {
    /// A tip for clients that send a command to several servers.
    Tip {
        Nondeterministic = "nondeterministic_output", Unordered = "nondeterministic_output_order",
        AllNodes = "request_policy:all_nodes", AllShards = "request_policy:all_shards",
        MultiShard = "request_policy:multi_shard", SpecialRequest = "request_policy:special",
        AllSucceeded = "response_policy:all_succeeded", OneSucceeded = "response_policy:one_succeeded",
        AggSum = "response_policy:agg_sum", AggMin = "response_policy:agg_min",
        AggAnd = "response_policy:agg_logical_and", SpecialResponse = "response_policy:special",
    }
}

named_enum! {
    /// The group of a command in `COMMAND DOCS`.
    Group {
        String = "string", Bitmap = "bitmap", Generic = "generic", Connection = "connection",
        Transactions = "transactions", Scripting = "scripting", Server = "server", Cluster = "cluster",
        Hash = "hash", Set = "set", SortedSet = "sorted-set", List = "list", PubSub = "pubsub",
        HyperLogLog = "hyperloglog", Geo = "geo", Stream = "stream",
    }
}

named_enum! {
    /// An ACL category. `ACL CAT` and `COMMAND INFO` list categories in this order.
    Category {
        Keyspace = "keyspace", Read = "read", Write = "write", Set = "set", SortedSet = "sortedset",
        List = "list", Hash = "hash", String = "string", Bitmap = "bitmap", HyperLogLog = "hyperloglog",
        Geo = "geo", Stream = "stream", PubSub = "pubsub", Admin = "admin", Fast = "fast", Slow = "slow",
        Blocking = "blocking", Dangerous = "dangerous", Connection = "connection",
        Transaction = "transaction", Scripting = "scripting",
    }
}

impl Category {
    /// The category with this name, in any case and without `@`.
    pub fn find(name: &[u8]) -> Option<Category> {
        Category::ALL.iter().copied().find(|category| name.eq_ignore_ascii_case(category.name().as_bytes()))
    }
}
