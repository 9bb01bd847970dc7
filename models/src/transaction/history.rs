//! Whether the answers so far are strictly serializable.
//!
//! A history is the set of serial orders that explain it. Few such sets occur, so a state holds only the number of its set.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::hash::BuildHasherDefault;

use super::job::{MEMBERS, Replies, Value};
use super::scope::{JOBS, KEYS, Scope};
use crate::hashing::Mixer;

/// What clients see.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// All members of a job begin. An earlier start would allow more orders.
    Begin { job: usize },
    /// One member is answered. A member whose outcome is unknown has no such event.
    Answer { job: usize, member: usize, replies: Replies },
    /// The members without an answer learn that they have had no effect.
    Refusal { job: usize },
    /// A plain request that takes no time, which is the hardest case.
    Plain { key: usize, found: Option<Value>, stored: Value },
    /// A `GET` that takes time begins.
    BeginGet { key: usize },
    /// It is answered.
    EndGet { found: Value },
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Status<Request, Answer> {
    #[default]
    Closed,
    Open(Request),
    Applied(Answer),
}

/// What later events can tell about one serial order.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Order {
    values: [Value; KEYS],
    members: [[Status<(), Replies>; MEMBERS]; JOBS],
    get: Status<usize, Value>,
}

impl Order {
    /// The order after the event, if it agrees with it.
    fn after(mut self, scope: &Scope, event: Event) -> Option<Order> {
        match event {
            Event::Begin { job } => {
                scope.jobs[job].members().iter().for_each(|it| self.members[job][it] = Status::Open(()));
            }
            Event::Answer { job, member, replies } => match self.members[job][member] {
                Status::Applied(found) if found == replies => self.members[job][member] = Status::Closed,
                Status::Closed => {}
                _ => return None,
            },
            Event::Refusal { job }
                if !self.members[job].iter().any(|it| matches!(it, Status::Applied(_))) =>
            {
                self.members[job] = Default::default();
            }
            Event::Plain { key, found, stored } if found.is_none_or(|it| it == self.values[key]) => {
                self.values[key] = stored;
            }
            Event::BeginGet { key } => self.get = Status::Open(key),
            Event::EndGet { found } if self.get == Status::Applied(found) => self.get = Status::Closed,
            _ => return None,
        }
        Some(self)
    }

    fn with_member(mut self, scope: &Scope, job: usize, member: usize) -> Order {
        let mut replies = Replies::default();
        for (place, entry) in scope.jobs[job].entries.iter().enumerate().filter(|(_, it)| it.member == member)
        {
            let value = &mut self.values[entry.key()];
            replies[place] = *value;
            *value = entry.new_value(job, *value, &replies).unwrap_or(*value);
        }
        self.members[job][member] = Status::Applied(replies);
        self
    }

    /// Adds the orders in which one more open request has taken effect.
    fn add_extensions(self, scope: &Scope, found: &mut Vec<Order>) {
        for (job, members) in self.members.iter().enumerate() {
            let open = (0..MEMBERS).filter(|&member| members[member] == Status::Open(()));
            found.extend(open.map(|member| self.with_member(scope, job, member)));
        }
        if let Status::Open(key) = self.get {
            found.push(Order { get: Status::Applied(self.values[key]), ..self });
        }
    }
}

/// The number of a set of orders. The default is the history without events.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct History(u32);

#[derive(Default)]
struct Tables {
    sets: Vec<BTreeSet<Order>>,
    numbers: HashMap<BTreeSet<Order>, History, BuildHasherDefault<Mixer>>,
    transitions: HashMap<(History, Event), History, BuildHasherDefault<Mixer>>,
}

impl Tables {
    fn number(&mut self, orders: BTreeSet<Order>) -> History {
        *self.numbers.entry(orders).or_insert_with_key(|orders| {
            self.sets.push(orders.clone());
            History(self.sets.len() as u32 - 1)
        })
    }
}

/// The histories of one search.
pub struct Histories<'a> {
    scope: &'a Scope,
    tables: RefCell<Tables>,
}

impl Histories<'_> {
    pub fn new(scope: &Scope) -> Histories<'_> {
        let mut tables = Tables::default();
        tables.number(BTreeSet::from([Order::default()]));
        Histories { scope, tables: RefCell::new(tables) }
    }

    pub fn after(&self, history: History, event: Event) -> History {
        let mut tables = self.tables.borrow_mut();
        if let Some(&next) = tables.transitions.get(&(history, event)) {
            return next;
        }
        let before = &tables.sets[history.0 as usize];
        let mut open = Vec::from_iter(before.iter().filter_map(|it| it.after(self.scope, event)));
        let mut orders = BTreeSet::new();
        while let Some(order) = open.pop() {
            if orders.insert(order) {
                order.add_extensions(self.scope, &mut open);
            }
        }
        let next = tables.number(orders);
        tables.transitions.insert((history, event), next);
        next
    }

    pub fn is_serializable(&self, history: History) -> bool {
        !self.tables.borrow().sets[history.0 as usize].is_empty()
    }

    /// Whether some order ends with these values.
    pub fn allows(&self, history: History, values: [Value; KEYS]) -> bool {
        self.tables.borrow().sets[history.0 as usize].iter().any(|it| it.values == values)
    }
}
