//! Decides from the use of the disk whether a server must evict, and in which cell.

use clockwise_core::local::eviction::Blocked;
use clockwise_store::CellSize;

/// The margin above the reserve is as large as the reserve, but between these parts of the room for data.
const MARGIN_PARTS: (u64, u64) = (16, 4);
/// No key is evicted while keys take less than this part of the room: the space is then lacking for another reason.
const LEAST_DATA_PART: u64 = 4;
/// A cell below this part of the average cell has no turn.
const SMALL_CELL_PART: u64 = 4;
/// About the most that the proposals of one value add to the keys for a while.
const PROPOSAL_BYTES: u64 = 8 << 20;
/// About the most that the commit log and the memtables hold of one value.
const UNFLUSHED_BYTES: u64 = 256 << 20;

/// What takes the space of the disk, in bytes.
#[derive(Clone, Debug, Default)]
pub(super) struct DiskUse {
    pub(super) free: u64,
    pub(super) reserve: u64,
    /// The setting `evict-above`. It covers the keys in tables and memtables.
    pub(super) limit: Option<u64>,
    pub(super) log: u64,
    pub(super) memtables: u64,
    pub(super) hints: u64,
    pub(super) cells: Vec<CellSize>,
    /// All that was written to the log since the start.
    pub(super) logged: u64,
}

/// What a server has to do about its disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Remedy {
    Nothing,
    Evict,
    /// The log takes the space, and shrinks when the memtables are in tables.
    Flush,
    Blocked(Blocked),
}

impl DiskUse {
    pub(super) fn tables(&self) -> u64 {
        self.cells.iter().map(|cell| cell.table_bytes).sum()
    }

    fn keys(&self) -> u64 {
        self.tables().saturating_sub(self.hints)
    }

    /// The files of the server.
    pub(super) fn own(&self) -> u64 {
        self.tables() + self.log
    }

    /// What the server's files may take before writes are refused.
    fn room(&self) -> u64 {
        (self.own() + self.free).saturating_sub(self.reserve)
    }

    /// What the next flushes add to the tables. Memtables are allocated in large steps, so the log bounds the estimate.
    pub(super) fn unflushed(&self) -> u64 {
        self.memtables.min(self.log)
    }

    /// The space that eviction keeps for the writes that arrive during a turn.
    pub(super) fn margin(&self) -> u64 {
        let of_disk = self.reserve.clamp(self.room() / MARGIN_PARTS.0, self.room() / MARGIN_PARTS.1);
        self.limit.map_or(of_disk, |limit| of_disk.min(limit / MARGIN_PARTS.1))
    }

    /// How much can be written before a flush and a merge would reach the reserve, or the keys would be one margin above their limit.
    pub(super) fn slack(&self) -> u64 {
        self.slack_of_disk().min(self.slack_of_limit())
    }

    fn slack_of_disk(&self) -> u64 {
        let largest = self.cells.iter().map(|cell| cell.merge_bytes).max().unwrap_or(0);
        self.free.saturating_sub(self.reserve.saturating_add(self.unflushed() + largest))
    }

    fn slack_of_limit(&self) -> u64 {
        let most = self.limit.unwrap_or(u64::MAX).saturating_add(self.margin());
        most.saturating_sub(self.keys() + self.unflushed())
    }

    /// Whether eviction should begin now if writes are fast. The second margin lets them go on at their rate during a turn.
    pub(super) fn is_short_for_fast_writes(&self) -> bool {
        self.slack() <= 2 * self.margin() && self.keys() >= self.room() / 2
    }

    /// The largest value that can be written at any rate before eviction may begin.
    pub(super) fn room_before_eviction(&self) -> u64 {
        let (of_disk, of_limit) = (self.usable(self.slack_of_disk()), self.usable(self.slack_of_limit()));
        // A proposal and its record may both be in the log and in a table. The limit does not cover the log.
        let on_disk = (of_disk / 4).max(of_disk.saturating_sub(UNFLUSHED_BYTES));
        on_disk.min((of_limit / 2).max(of_limit.saturating_sub(PROPOSAL_BYTES)))
    }

    /// Whether a flush could add more than a quarter to that room. It compresses, and drops replaced records.
    pub(super) fn may_gain_room_by_flush(&self) -> bool {
        let (room, bytes) = (self.room_before_eviction(), self.unflushed());
        let flushed =
            DiskUse { memtables: 0, log: self.log - bytes, free: self.free + bytes, ..self.clone() };
        flushed.room_before_eviction().saturating_sub(room) > room / 4
    }

    /// The part of a slack that causes no eviction. A part of the margin covers the writes since this measurement.
    fn usable(&self, slack: u64) -> u64 {
        let when_slow = slack.saturating_sub(self.margin());
        let to_half = (self.room() / 2).saturating_sub(self.keys() + self.unflushed());
        let when_fast = when_slow.saturating_sub(self.margin()).max(to_half);
        when_slow.min(when_fast).saturating_sub(self.margin() / 4)
    }

    /// `most_own`: the highest [`DiskUse::own`] under the present settings. With it, a foreign file that grows slowly is noticed too.
    pub(super) fn remedy(&self, most_own: u64) -> Remedy {
        // Memtables may shrink much in a flush, so only tables show that the limit is near.
        let is_at_limit = self.limit.is_some_and(|limit| self.keys() + self.margin() / 2 >= limit);
        let has_keys = is_at_limit || self.keys() >= self.room() / LEAST_DATA_PART;
        match () {
            () if self.slack() > self.margin() => Remedy::Nothing,
            () if self.room() < most_own.max(self.own()) / 2 => Remedy::Blocked(Blocked::OtherFiles),
            () if has_keys => Remedy::Evict,
            () if self.unflushed() > self.margin() / 2 => Remedy::Flush,
            () => Remedy::Blocked(Blocked::NoKeys),
        }
    }
}

/// Gives each cell one turn in a round. So all cells lose the same share, and keys reach about the same age in all of them.
#[derive(Default)]
pub(super) struct Round {
    /// The cells that have had their turn, as bits.
    done: u16,
}

impl Round {
    /// The cell that has grown most since its last full merge, because it has the most replaced records. `None` ends the round.
    pub(super) fn next(&mut self, disk: &DiskUse) -> Option<CellSize> {
        let least = disk.tables() / disk.cells.len().max(1) as u64 / SMALL_CELL_PART;
        let is_left = |cell: &&CellSize| self.done & 1 << cell.cell == 0 && cell.table_bytes > least;
        let growth = |cell: &&CellSize| cell.table_bytes.saturating_mul(1_024) / cell.oldest_bytes.max(1);
        let next = disk.cells.iter().filter(is_left).max_by_key(growth).copied();
        self.done = next.map_or(0, |cell| self.done | 1 << cell.cell);
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A disk of 1,000 with a reserve of 50 and a log of 10.
    fn disk(cell_bytes: u64, other_files: u64) -> DiskUse {
        let cell = |cell| CellSize {
            cell,
            table_bytes: cell_bytes,
            oldest_bytes: cell_bytes,
            merge_bytes: cell_bytes,
        };
        let free = 990 - 16 * cell_bytes - other_files;
        DiskUse { free, reserve: 50, log: 10, cells: (0..16).map(cell).collect(), ..DiskUse::default() }
    }

    #[test]
    fn eviction_begins_while_a_merge_fits_above_twice_the_reserve() {
        assert_eq!(disk(51, 0).remedy(0), Remedy::Nothing);
        assert_eq!(disk(52, 0).remedy(0), Remedy::Evict);
        assert!(disk(52, 0).free >= 2 * 50 + 52);
        assert_eq!(DiskUse { memtables: 500, ..disk(51, 5) }.remedy(0), Remedy::Evict);
        assert_eq!(
            DiskUse { reserve: 0, ..disk(55, 0) }.remedy(0),
            Remedy::Evict,
            "there is always a margin"
        );
    }

    #[test]
    fn a_limit_acts_on_an_empty_disk_and_does_not_hide_a_full_one() {
        let limited = |cell_bytes| DiskUse { limit: Some(100), ..disk(cell_bytes, 0) };
        assert_eq!(limited(6).remedy(0), Remedy::Nothing);
        assert_eq!(limited(7).remedy(0), Remedy::Evict);
        assert_eq!(limited(40).remedy(826), Remedy::Evict, "the limit was lowered");
        assert_eq!(DiskUse { hints: 50, ..limited(7) }.remedy(0), Remedy::Nothing);
        assert_eq!(DiskUse { log: 90, memtables: 90, ..limited(2) }.remedy(0), Remedy::Flush);
        assert_eq!(DiskUse { limit: Some(u64::MAX), ..disk(52, 0) }.remedy(0), Remedy::Evict);
    }

    #[test]
    fn the_room_ends_before_eviction_begins() {
        for (limit, roomy) in [(None, 45), (Some(100), 5)] {
            let disks = Vec::from_iter((0..60).map(|bytes| DiskUse { limit, ..disk(bytes, 0) }));
            assert!(disks[roomy].room_before_eviction() > 0);
            for disk in disks.iter().filter(|it| it.room_before_eviction() > 0) {
                assert!(disk.remedy(0) == Remedy::Nothing && !disk.is_short_for_fast_writes(), "{disk:?}");
            }
        }
    }

    #[test]
    fn the_log_takes_room_only_from_the_disk() {
        let limited = DiskUse { free: 1 << 40, limit: Some(100 << 20), ..DiskUse::default() };
        assert_eq!(limited.room_before_eviction() >> 20, 85);
        assert_eq!(DiskUse { free: 100 << 20, ..limited }.room_before_eviction() >> 20, 21);
    }

    #[test]
    fn memtables_are_flushed_early_only_if_they_take_the_room() {
        let unflushed = |cell_bytes, limit| DiskUse { limit, log: 63, memtables: 63, ..disk(cell_bytes, 0) };
        let short = unflushed(2, Some(100));
        assert_eq!((short.remedy(0), short.room_before_eviction()), (Remedy::Nothing, 0));
        assert!(short.may_gain_room_by_flush());
        assert!(!unflushed(2, None).may_gain_room_by_flush(), "there is much room");
        assert!(!unflushed(6, Some(100)).may_gain_room_by_flush(), "tables take the room");
    }

    #[test]
    fn other_files_displace_at_most_half_of_the_data() {
        let blocked = Remedy::Blocked(Blocked::OtherFiles);
        assert_eq!(disk(40, 300).remedy(826), Remedy::Evict);
        assert_eq!(disk(20, 600).remedy(826), blocked, "the file has grown slowly");
        assert_eq!(disk(20, 600).remedy(330), Remedy::Evict, "the file has always been there");
        assert_eq!(disk(2, 950).remedy(0), blocked);
        assert_eq!(DiskUse { reserve: u64::MAX, ..disk(40, 0) }.remedy(0), blocked);
    }

    #[test]
    fn no_keys_are_evicted_for_the_log_or_for_hints() {
        let long_log = DiskUse { log: 500, memtables: 400, free: 484, ..disk(1, 0) };
        assert_eq!(long_log.remedy(0), Remedy::Flush);
        assert_eq!(DiskUse { hints: 700, ..disk(55, 0) }.remedy(0), Remedy::Blocked(Blocked::NoKeys));
    }

    #[test]
    fn a_round_has_each_cell_once_and_the_most_grown_first() {
        let (mut disk, mut round) = (disk(40, 0), Round::default());
        (disk.cells[3].oldest_bytes, disk.cells[9].table_bytes) = (20, 1);
        for _ in 0..2 {
            let mut cells: Vec<u16> = std::iter::from_fn(|| Some(round.next(&disk)?.cell)).collect();
            assert_eq!(cells[0], 3);
            cells.sort_unstable();
            assert_eq!(cells, (0..16).filter(|cell| *cell != 9).collect::<Vec<_>>());
        }
    }
}
