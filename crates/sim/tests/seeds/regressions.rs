//! Single seeds that have shown a bug.

use clockwise_core::{bug::Bug, protocol::request::Level};
use clockwise_sim::{
    Profile, RunOptions, RunReport,
    knobs::KnobChoice,
    profile::RunPlan,
    run::{run_at_level, run_plan},
};

/// Runs a seed with the real limits and at the sloppy level, under which it has shown a bug.
fn replay(profile: Profile, seed: u64) -> RunReport {
    let report = run_plan(RunPlan { level: Level::SLOPPY, ..RunPlan::new(profile, seed, Bug::None) }, false);
    assert!(report.violations.is_empty(), "{:#?}", report.violations.first());
    report
}

/// Like [`replay`], with the tiny knobs that the seed chooses.
fn replay_with_knobs(profile: Profile, seed: u64, overrides: &str) {
    let options = RunOptions { profile, seed, bug: Bug::None, operations: 0, trace: false };
    let knobs = KnobChoice::of(seed).overridden(overrides).expect("a valid list");
    let report = run_at_level(options, knobs, Level::SLOPPY);
    assert!(report.violations.is_empty(), "{:#?}", report.violations.first());
}

/// In this seed a recovery decides a plain value again, while a causal write replaces that value (rule R68).
#[test]
fn a_replaced_value_does_not_return_by_a_recovery() {
    replay(Profile::Network, 1_798_550_359_333);
}

/// In this seed the retries of different keys can push each other out of a small table of promises (rule R30).
#[test]
fn retries_do_not_end_in_congestion_collapse() {
    let seed = 1_798_594_832_575;
    let [done, rejected, _] = replay(Profile::AppsHealthy, seed).outcomes;
    assert!(done > 20 * rejected, "{done} done, {rejected} rejected");
}

/// In this seed a new layout interrupts a seal, so the proposer settles the seal and the batch below it together (rule R53).
#[test]
fn a_proposer_does_not_preempt_its_own_seal() {
    replay(Profile::CommandsMembers, 1_798_620_000_483);
}

/// In this seed a peer has room for one list of keys, and is asked for eight at a time.
#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_an_exchange_goes_on_beside_busy_replies() {
    replay_with_knobs(Profile::Rot, 84_010_300_940, "EXCHANGE_SERVED=1");
}

/// In this seed one owner preempts a proposal that has failed six checks, and the disk of the other hangs.
#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_preempted_proposal_does_not_wait_for_a_hung_disk() {
    replay(Profile::BatchesLayout, 84_010_502_108);
}

/// In this seed one owner refuses a proposal while it holds a rival, and the disk of the other hangs.
#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_refused_proposal_does_not_wait_for_a_hung_disk() {
    replay_with_knobs(Profile::CommandsThree, 84_020_300_582, "");
}

/// In this seed the credit in bytes allows more deliveries of hints than their owner takes at a time.
#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_hints_do_not_overrun_their_owner() {
    replay(Profile::BatchesStorm, 84_020_401_858);
}

/// In this seed a transaction validates a key that is longer than a piece.
#[test]
fn a_validation_sends_at_least_one_key() {
    replay_with_knobs(Profile::CommandsHealthy, 840_401_280, "");
}

/// In this seed a link breaks in one direction while all peers count as late.
#[test]
fn requests_leave_a_proposer_that_they_do_not_reach() {
    replay(Profile::CommandsThree, 121);
}

/// In this seed a proposer has no links whenever it sends a commit again.
#[test]
fn a_commit_without_links_does_not_hold_up_its_slot() {
    replay(Profile::NamespacesThree, 3);
}

/// One shard reports an earlier record after another one has gone on.
#[test]
#[ignore = "long: the seed takes seconds"]
fn a_late_report_of_one_shard_does_not_disturb_a_layout_change() {
    replay(Profile::Layout, 1_001_499);
}

/// A link breaks just after the third owner has restarted, and only the owner behind that link knows the fate of a batch.
#[test]
fn a_silent_owner_does_not_hold_up_a_slot_for_requests_that_have_ended() {
    replay(Profile::BatchesThree, 1_798_700_000_335);
}

/// A server restarts just after an upgrade, and hears an outdated level of another member.
#[test]
fn outdated_gossip_causes_no_fallback() {
    replay(Profile::Upgrade, 1_799_000_001_770);
}

/// The proposer is paused just after a large change, so the first repeat of a write goes to it again.
#[test]
fn a_repeat_leaves_a_proposer_that_was_silent_already() {
    replay(Profile::BatchesDeletes, 1_799_100_000_728);
}

/// A slow read joins its coordinator's record from before a `RENAME` with the empty source of an owner that lacks the intent.
#[test]
fn a_read_that_began_before_a_rename_waits_for_it() {
    replay(Profile::CommandsFive, 1_799_200_001_359);
}

#[test]
fn a_read_repair_that_finds_its_link_full_is_sent_again() {
    replay(Profile::AppsRestarts, 1_800_300_000_527);
}

/// The table of commits is full of newer batches when an old one is released.
#[test]
fn a_batch_is_dropped_although_its_release_is_forgotten() {
    let options =
        RunOptions { profile: Profile::CommandsThree, seed: 1, bug: Bug::None, operations: 0, trace: false };
    let knobs = KnobChoice::of(1).overridden("real,REMEMBERED_BATCHES=2").unwrap();
    let report = run_at_level(options, knobs, Level::SLOPPY);
    assert_eq!(report.knobs.len(), 1);
    assert!(report.violations.is_empty(), "{:#?}", report.violations.first());
}

/// Both live owners have forgotten whether they committed an overtaken batch.
#[test]
fn a_slot_does_not_wait_for_the_report_of_a_dead_owner() {
    replay_with_knobs(Profile::NamespacesFive, 35, "REMEMBERED_BATCHES=3");
}

#[test]
fn a_batch_that_is_longer_than_the_inbox_is_settled() {
    replay_with_knobs(Profile::BatchesThree, 1, "real,BATCH_INBOX_BYTES=8000");
}

#[test]
#[ignore = "long: the seed takes seconds"]
fn owners_that_were_slow_propose_before_a_deaf_one() {
    replay_with_knobs(Profile::NamespacesUpgrade, 83_010_603_095, "");
}

#[test]
#[ignore = "long: the seed takes seconds"]
fn declined_batches_do_not_fill_the_time_while_an_owner_is_silent() {
    replay_with_knobs(Profile::BatchesStorm, 83_010_702_907, "");
}

#[test]
#[ignore = "long: the seed takes seconds"]
fn a_former_proposer_stops_its_sweep() {
    replay_with_knobs(Profile::BatchesUpgrade, 83_010_703_481, "");
}

#[test]
#[ignore = "long: the seed takes seconds"]
fn old_proposals_that_fill_the_table_are_settled_soon() {
    replay_with_knobs(Profile::BatchesFive, 83_010_804_600, "");
}

#[test]
#[ignore = "long: the seed takes seconds"]
fn a_reservation_does_not_stop_the_recovery_that_its_change_waits_for() {
    replay_with_knobs(Profile::BatchesStorm, 83_010_904_011, "");
}

#[test]
#[ignore = "long: the seed takes seconds"]
fn the_counts_of_an_abandoned_poll_admit_no_write() {
    replay_with_knobs(Profile::NamespacesFive, 83_010_902_156, "");
}

#[test]
#[ignore = "long: the seed takes seconds"]
fn a_late_move_does_not_double_a_job() {
    replay_with_knobs(Profile::BatchesFive, 84_010_600_786, "");
}

#[test]
#[ignore = "long: the seeds take seconds"]
fn a_request_with_an_extended_deadline_gets_its_outcome() {
    for seed in [84_010_602_449, 84_010_600_420] {
        replay_with_knobs(Profile::BatchesHealthy, seed, "LONG_RUN_COMMANDS=real,SMALL_RUN_LOADS=real");
    }
}

#[test]
#[ignore = "long: the seed takes seconds"]
fn a_forwarded_write_avoids_a_hung_disk_beside_owners_that_are_behind() {
    replay_with_knobs(Profile::Long, 840_504_673, "");
}

#[test]
#[ignore = "long: the seed takes seconds"]
fn a_sharded_flush_ends_beside_a_hung_disk() {
    replay_with_knobs(Profile::NamespacesFive, 840_504_239, "");
}

/// The former owner restarts, and learns of the move before it has read its stored batch.
#[test]
#[ignore = "long: the seed takes seconds"]
fn a_server_drops_the_stored_proposals_of_a_slot_that_it_has_lost() {
    replay_with_knobs(Profile::NamespacesMoves, 1_799_101_660_525, "");
}

/// A broken link hides the end of the lower reservation from the holder of the other one.
#[test]
#[ignore = "long: the seed takes seconds"]
fn two_reservations_of_a_slot_leave_an_owner_that_takes_its_requests() {
    replay_with_knobs(Profile::BatchesUpgrade, 1_799_101_661_398, "");
}

#[test]
#[ignore = "long: the seed takes seconds"]
fn a_forwarded_change_follows_a_reservation_that_moves() {
    replay_with_knobs(Profile::CommandsMembers, 1_799_102_715_663, "");
}

#[test]
#[ignore = "long: the seed takes seconds"]
fn a_listing_outlasts_a_link_that_breaks_after_a_large_change() {
    replay_with_knobs(Profile::NamespacesThree, 1_799_104_176_033, "");
}

#[test]
#[ignore = "long: the seed takes seconds"]
fn an_overtaken_batch_is_dropped_without_the_report_of_a_paused_owner() {
    replay_with_knobs(Profile::NamespacesMoves, 1_799_105_367_218, "");
}

/// The request waits in a long queue while the layout changes several times.
#[test]
#[ignore = "long: the seed takes seconds"]
fn a_change_that_starts_again_is_not_proposed_just_before_its_deadline() {
    replay_with_knobs(Profile::CommandsMembers, 1_799_106_072_158, "");
}

/// A proposer with full tables rejects the change as late, just before the sender would do so itself.
#[test]
fn a_late_change_is_not_forwarded_again() {
    replay(Profile::AppsRestarts, 1_799_121_106_016);
}

/// The later write is done before the owner reports the resent one as beaten (rule R40).
#[test]
fn a_resent_write_ends_with_its_successor() {
    replay_with_knobs(Profile::AppsRestarts, 1_799_122_702_984, "");
}

/// Two old owners are still in Joint, while the others acknowledge writes under the next layout (rule R60).
#[test]
fn a_snapshot_in_joint_needs_the_next_owners() {
    replay_with_knobs(Profile::NamespacesFive, 70, "");
}

/// The disk of an owner hangs while the owner enters the layouts that it has missed (rule R106).
#[test]
#[ignore = "long: the seed takes seconds"]
fn writes_are_not_forwarded_for_ever_to_an_owner_with_an_old_layout() {
    replay_with_knobs(Profile::BatchesLayout, 1_799_130_561_999, "");
}

/// The disk of an owner hangs from its start, before its clock is reserved (rule R106).
#[test]
fn writes_are_not_forwarded_for_ever_to_an_owner_without_a_reservation() {
    replay_with_knobs(Profile::NamespacesFrozen, 1_799_136_466_016, "");
}

/// An owner begins to settle while it reaches only an owner whose disk hangs (rule R53).
#[test]
fn a_round_does_not_wait_for_a_hung_disk_when_another_owner_is_back() {
    replay_with_knobs(Profile::NamespacesThree, 1_799_136_464_707, "");
}

/// Two of five owners are paused together, and the repeat goes to the second one (rule R70).
#[test]
fn a_repeat_leaves_a_proposer_that_failed_with_the_first_one() {
    replay_with_knobs(Profile::BatchesFive, 1_799_136_462_927, "");
}

/// A small namespace replaces all its keys during the pause after a search (rule R96).
#[test]
fn a_pause_of_the_search_does_not_refuse_writes_while_keys_can_go() {
    replay_with_knobs(Profile::NamespacesStorm, 1_799_136_464_827, "");
}
