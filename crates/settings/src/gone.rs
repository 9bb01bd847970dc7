//! Settings that were removed. Each is refused with its upgrade step, because a server that ignored it would behave differently.

use clap::{Arg, ArgMatches};

struct GoneSetting {
    flag: &'static str,
    variable: &'static str,
    step: &'static str,
}

const GONE: [GoneSetting; 3] = [
    GoneSetting {
        flag: "rmw",
        variable: "CLOCKWISE_RMW",
        step: "delete it. A majority of the owners decides every read-modify-write. Data that must stay writable without a majority \
           belongs in CW.SET",
    },
    GoneSetting {
        flag: "non-atomic-transactions",
        variable: "CLOCKWISE_NON_ATOMIC_TRANSACTIONS",
        step: "delete it. Every transaction is atomic",
    },
    GoneSetting {
        flag: "writes-in-pieces",
        variable: "CLOCKWISE_WRITES_IN_PIECES",
        step: "delete it. A write that is too large to be atomic is refused",
    },
];

impl GoneSetting {
    fn error(&self) -> String {
        format!("the setting `{}` ({}) is gone: {}", self.flag, self.variable, self.step)
    }
}

/// Hidden flags that only notice such a setting.
pub(crate) fn flags() -> impl Iterator<Item = Arg> {
    GONE.iter().map(|it| Arg::new(it.flag).long(it.flag).env(it.variable).hide(true))
}

/// The error for the first such setting among the flags and variables.
pub(crate) fn among(flags: &ArgMatches) -> Option<String> {
    GONE.iter().find(|it| flags.contains_id(it.flag)).map(GoneSetting::error)
}

/// The error for a key of the file, if it names such a setting.
pub(crate) fn named(key: &str) -> Option<String> {
    GONE.iter().find(|it| it.flag.replace('-', "_") == key).map(GoneSetting::error)
}
