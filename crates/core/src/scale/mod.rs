//! Automatic scaling: decides from the load of all servers when the cluster grows or shrinks.
//!
//! Each server measures itself with a [`Meter`] and tells the others its [`ScaleReport`] by gossip. [`decide()`] is a pure
//! function of the [`Policy`] and the [`Situation`], so servers that know the same decide the same. What it returns
//! always has its reason.
//!
//! **Why the size does not oscillate.** Servers are added when the expected load exceeds the target, and so many that it
//! falls to [`SCALE_AIM_PERMILLE`](crate::limits::SCALE_AIM_PERMILLE) of it. One is removed only if the highest load of
//! the whole cool-down would stay below [`SCALE_SPARE_PERMILLE`](crate::limits::SCALE_SPARE_PERMILLE) without it. Between
//! the two the load must really have changed, also when the expectation was wrong. If it keeps changing, [`History`]
//! makes the cluster wait longer before it shrinks.
//!
//! The [`Scaler`] carries decisions out, on one server at a time. This module starts no server itself and makes no text for
//! people.
//!
//! | file | contents |
//! |---|---|
//! | `load` | what a server reports, and its short form in gossip |
//! | `meter` | smooths a server's own measurements, and expects the next ones |
//! | `policy` | targets and bounds |
//! | `history` | the time since the last change, and how long the cluster waits before it shrinks |
//! | `situation` | the cluster as the decision sees it, and the load of each data centre |
//! | `decision` | what is decided, with reasons |
//! | `decide` | the decision |
//! | `turn` | which server carries it out |
//! | `order` | what the scaler sees and orders, and what can go wrong |
//! | `scaler` | carries decisions out, with time limits |
//! | `choice` | asks the provider which member may leave |
//! | `late` | servers that come although their order has failed |
//! | `backoff` | exponential back-off after failures |

mod backoff;
mod choice;
mod decide;
mod decision;
mod history;
mod late;
mod load;
mod meter;
mod order;
mod policy;
mod scaler;
mod situation;
mod turn;

pub use choice::Consent;
pub use decide::decide;
pub use decision::{Decision, Direction, More, Need, Pressure, Stay};
pub use history::History;
pub use load::{Resource, ResourceLoad, ScaleReport, Usage};
pub use meter::{Meter, Sample};
pub use order::{Order, Tally, Trouble, View};
pub use policy::{BadPolicy, Policy, Targets};
pub use scaler::{Scaler, Task};
pub use situation::{ScaledServer, Situation};
