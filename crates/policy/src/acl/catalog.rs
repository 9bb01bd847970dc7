//! Numbers the commands of this version, so that the commands of a user are a bit set.
//!
//! Every row of the command table has a number. `HELP` of a command with subcommands has no row, but rules can name it,
//! so it gets the number after that of its command.

use clockwise_commands::{Category, CommandSpec, Group, all_specs};
use std::sync::LazyLock;

/// The most commands that a [`CommandSet`] holds.
const CAPACITY: usize = 1024;
/// The size of the hash table, which is at most half full.
const BUCKETS: usize = 2 * CAPACITY;
const EMPTY: u16 = u16::MAX;

static CATALOG: LazyLock<Catalog> = LazyLock::new(Catalog::new);

/// A command or subcommand that a rule can allow.
pub(super) struct Entry {
    /// In lower case; a subcommand is `parent|name`.
    pub(super) name: String,
    spec: &'static CommandSpec,
    pub(super) works_in_namespaces: bool,
}

impl Entry {
    pub(super) fn is_in(&self, category: Category) -> bool {
        // `HELP` has the category of its group, as in Redis.
        let of_group = match self.spec.group {
            Group::Connection => Some(Category::Connection),
            Group::Scripting => Some(Category::Scripting),
            Group::Generic => Some(Category::Keyspace),
            _ => None,
        };
        self.spec.is_in(category) || self.name != self.spec.name && of_group == Some(category)
    }
}

struct Catalog {
    entries: Vec<Entry>,
    /// The numbers by the hash of their names, with linear probing.
    buckets: Vec<u16>,
}

impl Catalog {
    fn new() -> Catalog {
        let mut entries = Vec::new();
        for spec in all_specs() {
            let works_in_namespaces = spec.works_in_namespaces();
            entries.push(Entry { name: spec.name.to_owned(), spec, works_in_namespaces });
            if !spec.subcommands.is_empty() {
                entries.push(Entry { name: format!("{}|help", spec.name), spec, works_in_namespaces });
            }
        }
        assert!(entries.len() <= CAPACITY, "the command table has outgrown the bit set");
        let mut buckets = vec![EMPTY; BUCKETS];
        for (number, entry) in (0..).zip(&entries) {
            let free = probe(entry.name.as_bytes()).find(|bucket| buckets[*bucket] == EMPTY);
            buckets[free.expect("at most half of the buckets are used")] = number;
        }
        Catalog { entries, buckets }
    }
}

/// The buckets in which a name may be, in order.
fn probe(name: &[u8]) -> impl Iterator<Item = usize> + use<> {
    let hash = name.iter().fold(0usize, |hash, byte| hash.wrapping_mul(31).wrapping_add(usize::from(*byte)));
    (0..BUCKETS).map(move |step| hash.wrapping_add(step) % BUCKETS)
}

/// All commands. The index is the number.
pub(super) fn entries() -> &'static [Entry] {
    &CATALOG.entries
}

/// The number of the command with this name in lower case.
pub(super) fn number(name: &[u8]) -> Option<usize> {
    let catalog = &*CATALOG;
    let numbers = probe(name).map(|bucket| catalog.buckets[bucket]).take_while(|number| *number != EMPTY);
    numbers.map(usize::from).find(|number| catalog.entries[*number].name.as_bytes() == name)
}

/// A set of the numbers of commands.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CommandSet([u64; CAPACITY / 64]);

impl CommandSet {
    pub(super) fn contains(&self, number: usize) -> bool {
        self.0[number / 64] & 1 << (number % 64) != 0
    }

    pub(super) fn set(&mut self, number: usize, contained: bool) {
        let word = &mut self.0[number / 64];
        *word = *word & !(1 << (number % 64)) | u64::from(contained) << (number % 64);
    }

    /// Whether the set has every command.
    pub(super) fn is_full(&self) -> bool {
        self.0.iter().map(|word| word.count_ones() as usize).sum::<usize>() == entries().len()
    }
}
