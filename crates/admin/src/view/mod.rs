//! What servers answer to the commands of operators. Servers write these types as JSON, and tools read them.
//!
//! Unknown fields are ignored. A new field needs a default, because builds with the same peer protocol run side by side.

mod change;
mod collection;
mod encryption;
mod history;
mod identity;
mod keys;
mod metrics;
mod namespace;
mod policy;
mod scale;
mod sentinel;
mod settings;
mod status;
mod tls;
mod usage;

pub use change::{ChangeView, PartView, WorkView};
pub use clockwise_wire::text::is_text;
pub use collection::{CollectionView, Element};
pub use encryption::{EncryptionView, LinksView};
pub use history::{Durations, EventKind, EventView, FlushClient, FlushView, HistoryView, SampleView};
pub(crate) use identity::Mismatch;
pub use identity::{Capacity, Identified, ServerAddresses};
pub use keys::{
    FoundKeyView, FoundKeysView, HotKeyView, HotKeysView, KeyName, LockView, PlacedKey, Unanswered,
};
pub use metrics::{
    AuditCounts, CommandCounts, HistogramSnapshot, MetricGroup, MetricsSnapshot, Numbers, Rates,
    ShardNumbers, Traffic,
};
pub use namespace::NamespaceView;
pub use policy::{FeedView, PolicyChangeView, PolicyCounts, PolicyMemberView, PolicyView};
pub use scale::{ScaleEvent, ScaleLoad, ScaleView};
pub use sentinel::SentinelView;
pub use settings::{SettingSource, SettingView, is_level};
pub use status::{
    ClockView, DefaultUserView, GossipView, HealthView, HintsView, LoadView, MemberView, StatusView, WaitView,
};
pub use tls::TlsView;
pub use usage::NamespaceUsage;
