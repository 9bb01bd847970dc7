//! Carries frames through the [bottleneck](crate::bottleneck).

use crate::{
    event::Event,
    network::{Frame, Sent},
    server::ShardInput,
    world::World,
};

/// Sends a frame, or queues it at the bottleneck.
pub(super) fn send(world: &mut World, (from, to): (usize, usize), frame: &Frame) -> Sent {
    let narrow = world.bottleneck.as_mut().filter(|narrow| narrow.carries(from, to));
    let (Some(narrow), Some(session)) = (narrow, world.network.session(from, to)) else {
        return travel(world, (from, to), frame);
    };
    if !narrow.push((from, to, session), frame) {
        return Sent::Full;
    }
    if narrow.is_idle() {
        next_turn(world);
    }
    Sent::Arrives { session, at_us: Vec::new() }
}

fn travel(world: &mut World, (from, to): (usize, usize), frame: &Frame) -> Sent {
    let sent = world.network.send(from, to, frame, world.queue.now_us());
    if let Sent::Arrives { session, at_us } = &sent {
        for &at_us in at_us {
            world.queue.at(at_us, Event::Frame { from, to, session: *session, bytes: frame.bytes.clone() });
        }
    }
    sent
}

/// The bottleneck has room for the next connection.
pub(super) fn next_turn(world: &mut World) {
    let is_open = |(from, to, session)| world.network.session(from, to) == Some(session);
    let Some(turn) = world.bottleneck.as_mut().and_then(|narrow| narrow.next_turn(is_open)) else { return };
    let (from, to, _) = turn.connection;
    world.queue.after(turn.lasts_us, Event::Turn);
    if turn.ended.is_empty() && !world.network.is_cut(from, to) {
        world.queue.after(turn.lasts_us, Event::Bytes { from, to });
    }
    for frame in turn.ended {
        // TCP loses no frame of a session that goes on.
        if travel(world, (from, to), &frame) == Sent::Full {
            world.break_link(from, to);
        }
    }
}

/// A part of a frame has arrived.
pub(super) fn bytes_arrive(world: &mut World, from: usize, to: usize) {
    let from = world.servers[from].number;
    if world.servers[to].process.is_some() {
        world.drive_all(to, || ShardInput::Bytes(from));
    }
}
