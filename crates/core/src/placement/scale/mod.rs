//! Automatic scaling: decides from the load of all servers when the cluster grows or shrinks.
//!
//! Each server measures itself with a [`Meter`] and gossips its [`ScaleReport`]. [`decide()`] is a pure function of the
//! [`Policy`] and the [`Situation`], so servers with the same inputs reach the same decision. Every decision carries
//! its reason.
//!
//! **Why the size does not oscillate.** When the expected load exceeds the target, enough servers are added to bring the load
//! down to [`SCALE_AIM_PERMILLE`](crate::limits::SCALE_AIM_PERMILLE) of the target. A server is removed only if, without it, the
//! peak of the whole cool-down would stay below [`SCALE_SPARE_PERMILLE`](crate::limits::SCALE_SPARE_PERMILLE). So between growing
//! and shrinking the load must really have changed, even if the forecast was wrong. If the load keeps changing, [`History`] makes
//! the cluster wait longer before it shrinks.
//!
//! The [`Scaler`] carries decisions out, on one server at a time. This module starts no server itself and formats no
//! messages.
//!
//! | file | contents |
//! |---|---|
//! | `load` | what a server reports, and its short form in gossip |
//! | `meter` | smooths a server's own measurements, and extrapolates their trend |
//! | `policy` | targets and bounds |
//! | `history` | the time since the last change, and how long the cluster waits before it shrinks |
//! | `situation` | the cluster as the decision sees it, and the load of each data centre |
//! | `gain` | measures what a new server adds |
//! | `indivisible` | load that new servers cannot share |
//! | `decision` | what is decided, with reasons |
//! | `decide` | the decision |
//! | `turn` | which server carries it out |
//! | `relief` | moves namespaces off full disks |
//! | `order` | what the scaler sees and orders, and what can go wrong |
//! | `scaler` | carries decisions out, with time limits |
//! | `choice` | asks the provider which member may leave |
//! | `spares` | the servers that are to be added or stopped |
//! | `orphans` | cleans up after a scaler that has died |
//! | `late` | servers that arrive although their order has failed |
//! | `backoff` | exponential back-off after failures |

mod backoff;
mod choice;
mod decide;
mod decision;
mod gain;
mod history;
mod indivisible;
mod late;
mod load;
mod meter;
mod order;
mod orphans;
mod policy;
mod relief;
mod scaler;
mod situation;
mod spares;
mod turn;

pub use choice::Consent;
pub use decide::decide;
pub use decision::{Decision, Direction, More, Need, Pressure, Stay};
pub use gain::GainMeter;
pub use history::History;
pub use load::{Resource, ResourceLoad, ScaleReport, Usage};
pub use meter::{Meter, Sample};
pub use order::{Order, Tally, Task, Trouble, View};
pub use policy::{BadPolicy, Policy, Targets};
pub use relief::{DiskFills, ReliefGoal};
pub use scaler::Scaler;
pub use situation::{NamespaceShare, ScaledServer, Situation};
pub use turn::actors;
