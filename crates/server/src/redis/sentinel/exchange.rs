//! Keeps the latest announcement of each Sentinel, and decides who gets this server's.
//!
//! A change goes to all peers at once. A link may drop or reorder messages, so the announcement is also repeated.

use super::announcement::{Announcement, Nominations};
use bytes::Bytes;
use clockwise_core::base::{ids::MemberNumber, small_map::SmallMap};

/// Time between two repeats, in milliseconds.
const REPEAT_MS: u64 = 1_000;
/// How many peers get each repeat, in turn.
const REPEAT_PEERS: usize = 4;

/// The announcements that were heard and sent.
#[derive(Default)]
pub(super) struct AnnouncementExchange {
    pub(super) known: SmallMap<MemberNumber, Announcement>,
    sent: Bytes,
    /// The peers that have got `sent`.
    informed: Vec<MemberNumber>,
    /// A peer has restarted or regained a link, and may have missed the latest announcement.
    is_missed: bool,
    repeat_at_ms: u64,
    turn: usize,
}

impl AnnouncementExchange {
    /// Takes the announcement of a peer, or of this server.
    pub(super) fn hear(&mut self, member: MemberNumber, announcement: Announcement, me: MemberNumber) {
        let link = |it: &Announcement| (it.process, it.unreached.contains(&me));
        self.is_missed |= self.known.get(&member).map(link) != Some(link(&announcement));
        self.known.insert(member, announcement);
    }

    pub(super) fn retain(&mut self, is_current: impl Fn(MemberNumber, u32) -> bool) {
        self.known.retain(|member, announcement| is_current(*member, announcement.process));
    }

    /// The peers that get this server's announcement now, and its bytes.
    pub(super) fn due(
        &mut self,
        own: &Announcement,
        nominations: &Nominations,
        mut peers: Vec<MemberNumber>,
        now_ms: u64,
    ) -> Option<(Vec<MemberNumber>, Bytes)> {
        let before = std::mem::replace(&mut self.sent, own.encode(nominations));
        self.is_missed |= std::mem::replace(&mut self.informed, peers.clone()) != peers;
        if !std::mem::take(&mut self.is_missed) && before == self.sent {
            if now_ms < self.repeat_at_ms {
                return None;
            }
            self.turn = (self.turn + REPEAT_PEERS).checked_rem(peers.len())?;
            peers.rotate_left(self.turn);
            peers.truncate(REPEAT_PEERS);
        }
        self.repeat_at_ms = now_ms + REPEAT_MS;
        Some((peers, self.sent.clone()))
    }
}
