//! Chooses which [knobs](clockwise_core::Knob) are tiny in a run. A value depends only on the seed and the name of its knob, so a new
//! knob changes no other choice.

use crate::random::{chance, stream};
use clockwise_core::{KnobSpec, limits};
use std::{cell::RefCell, collections::BTreeMap};

/// How many of a thousand knobs are tiny in a seed. One tiny limit often keeps another from being reached, so the share varies.
const TINY_PER_MILLE: [u32; 5] = [0, 0, 200, 500, 800];

/// The values of all knobs.
#[derive(Clone, Debug)]
pub struct KnobChoice {
    seed: u64,
    tiny_per_mille: u32,
    /// Ends of names, each with what replaces the seed's choice.
    overrides: Vec<(String, Override)>,
}

#[derive(Clone, Copy, Debug)]
enum Override {
    Real,
    Value(u64),
    /// The lowest and the highest tiny value. The seed still decides whether the knob is tiny.
    Tiny(u64, u64),
}

impl Override {
    fn parse(text: &str) -> Option<Override> {
        match text.split_once('-') {
            None if text == "real" => Some(Override::Real),
            None => text.parse().ok().map(Override::Value),
            Some((low, high)) => {
                let (low, high) = (low.parse().ok()?, high.parse().ok()?);
                (low <= high).then_some(Override::Tiny(low, high))
            }
        }
    }
}

/// The choice of a thread, and the knobs that were read under it, by address.
struct InForce {
    choice: KnobChoice,
    read: BTreeMap<*const KnobSpec, (String, Option<u64>)>,
}

thread_local! {
    static IN_FORCE: RefCell<Option<InForce>> = const { RefCell::new(None) };
}

impl KnobChoice {
    /// The choice of a seed.
    pub fn of(seed: u64) -> KnobChoice {
        let tiny_per_mille = TINY_PER_MILLE[stream(seed, "knobs", 0).usize(..TINY_PER_MILLE.len())];
        KnobChoice { seed, tiny_per_mille, overrides: Vec::new() }
    }

    /// Whether the seed leaves all knobs at their real values.
    pub fn is_real(&self) -> bool {
        self.tiny_per_mille == 0
    }

    /// Applies a list such as `real,EXCHANGE_KEYS=2,limits::ROUNDS=real`. A bare `real` stands for all knobs that are not named.
    pub fn overridden(mut self, list: &str) -> Result<KnobChoice, String> {
        for item in list.split_terminator(',') {
            match item.split_once('=') {
                None if item == "real" => self.tiny_per_mille = 0,
                None => return Err(format!("{item} is neither `real` nor NAME=VALUE")),
                Some((name, value)) => {
                    let value =
                        Override::parse(value).ok_or(format!("{value} is no number, range or `real`"))?;
                    self.overrides.push((name.to_owned(), value));
                }
            }
        }
        Ok(self)
    }

    /// Puts the choice in force on this thread.
    pub fn apply(self) -> KnobGuard {
        let is_needed = !self.is_real() || !self.overrides.is_empty();
        let earlier = IN_FORCE.replace(Some(InForce { choice: self, read: BTreeMap::new() }));
        assert!(earlier.is_none(), "a thread does one run at a time");
        if is_needed {
            KnobSpec::choose_with(Some(read_knob));
        }
        KnobGuard(())
    }

    fn value_of(&self, name: &str, spec: &KnobSpec) -> Option<u64> {
        let ends_with =
            |end: &str| name.strip_suffix(end).is_some_and(|it| it.is_empty() || it.ends_with("::"));
        let tiny = match self.overrides.iter().find(|(end, _)| ends_with(end)) {
            Some((_, Override::Real)) => return None,
            Some((_, Override::Value(value))) => return Some(*value),
            Some((_, Override::Tiny(low, high))) => *low..=*high,
            None => spec.tiny.clone(),
        };
        let mut rng = stream(self.seed, name, 0);
        if chance(&mut rng, self.tiny_per_mille) { Some(rng.u64(tiny)) } else { None }
    }
}

/// The path of a knob. The subject of a module of `core` is left out, so the module can move without changing any run.
fn name_of(spec: &KnobSpec) -> String {
    let mut path: Vec<&str> = spec.name.trim_start_matches("clockwise_").split("::").collect();
    if path[0] == "core" && path[1] != "limits" {
        path.remove(1);
    }
    path.join("::")
}

fn read_knob(spec: &'static KnobSpec) -> Option<u64> {
    let value = chosen_value(spec)?;
    if !spec.name.ends_with("::BACKGROUND_LOOKUPS") {
        return Some(value);
    }
    // As on a server, the lookups of one message must fit. Otherwise each repeat of a fetch or an offer is refused at the same key.
    let messages =
        [limits::DELIVERED_WRITES, limits::EXCHANGE_KEYS, limits::EXCHANGE_RECORDS, limits::REBUILD_RECORDS];
    Some(messages.into_iter().fold(value, |most, knob| most.max(knob.get() as u64)))
}

fn chosen_value(spec: &'static KnobSpec) -> Option<u64> {
    IN_FORCE.with_borrow_mut(|in_force| {
        let InForce { choice, read } = in_force.as_mut()?;
        let (_, value) = read.entry(spec).or_insert_with(|| {
            let name = name_of(spec);
            let value = choice.value_of(&name, spec);
            (name, value)
        });
        *value
    })
}

/// Gives all knobs their real values back when it is dropped.
#[must_use]
#[derive(Debug)]
pub struct KnobGuard(());

impl KnobGuard {
    /// The tiny knobs that were read so far.
    pub fn tiny(&self) -> BTreeMap<String, u64> {
        IN_FORCE.with_borrow(|in_force| {
            let read = in_force.iter().flat_map(|it| it.read.values());
            read.filter_map(|(name, value)| Some((name.clone(), (*value)?))).collect()
        })
    }
}

impl Drop for KnobGuard {
    fn drop(&mut self) {
        KnobSpec::choose_with(None);
        IN_FORCE.set(None);
    }
}
