//! Connects the applications of a run to its servers, and ends such a run.

use crate::{
    apps::ServerView,
    client::ClientAnswer,
    event::Event,
    server::{MemberState, ProcessState},
    world::{World, namespaces::forbidden_siblings, sweep::await_sweep, unfinished::await_transactions},
};
use clockwise_core::limits::AWAIT_MS;

/// When applications begin, in microseconds. Servers take no fast path in the first seconds after their start.
const BEGIN_US: u64 = (AWAIT_MS + 200) * 1_000;
/// How long after `BEGIN_US` the first fault comes, in microseconds.
const FIRST_FAULT_US: u64 = 200_000;
/// How long the calls that are under way at the healing may take, and the last reads, in microseconds.
const LAST_US: u64 = 20_000_000;

impl World {
    /// Lets the servers settle, then starts the applications and the faults.
    pub fn start_applications(&mut self) {
        self.idle = true;
        self.run_for(BEGIN_US);
        self.idle = false;
        for client in 0..self.plan.clients {
            self.queue.after(50_000 + client as u64 * 1_000, Event::Wake { client });
        }
        if self.plan.faults > 0 {
            self.queue.after(FIRST_FAULT_US, Event::Fault);
        }
    }

    fn show_servers(&mut self) {
        let Some(apps) = &mut self.apps else { return };
        let mut servers = self.servers.iter_mut().map(|server| {
            let serves = server.state != ProcessState::Down && server.member_state == MemberState::Member;
            ServerView {
                process_number: serves.then_some(server.process_number),
                number: server.number,
                wall_ms: server.clock.steady_ms(self.queue.now_us()),
            }
        });
        apps.see_servers(&mut servers);
    }

    /// An application sends its next commands. After the healing it sends only the last reads.
    pub fn wake_application(&mut self, client: usize) {
        self.show_servers();
        if let Some(apps) = self.apps.as_mut().filter(|apps| !self.healing || apps.unread().is_some()) {
            apps.wake(client, &mut self.queue);
        }
    }

    /// An application gets an answer, or gives up waiting.
    pub fn notify_application(&mut self, ticket: u64, answer: Option<ClientAnswer>) {
        self.show_servers();
        let Some(apps) = &mut self.apps else { return };
        let is_taken = !matches!(answer, Some(ClientAnswer::Refused));
        let outcome = match apps.end(ticket, answer, &mut self.queue) {
            Ok(None) => return,
            Ok(Some(ending)) => ending as usize,
            Err(why) => return self.broken = Some(why),
        };
        self.trace.number(outcome as u64);
        self.stats.outcomes[outcome] += u64::from(is_taken);
        self.stats.operations += u64::from(is_taken);
        self.heal_when_due();
    }

    /// Waits until the healed cluster has nothing left to do. Then the applications read every key.
    pub fn end_applications(&mut self) {
        let until_us = self.queue.now_us() + LAST_US;
        while self.apps.as_ref().is_some_and(|apps| apps.waits())
            && self.queue.now_us() < until_us
            && self.step()
        {}
        while !self.all_serve() && self.queue.now_us() < until_us && self.step() {}
        self.await_layout();
        self.drain_hints();
        if self.plan.profile.has_commands() {
            await_transactions(self);
        }
        let Some(apps) = &mut self.apps else { return };
        apps.begin_last_reads(&mut self.queue);
        let has_read_all =
            |world: &World| world.apps.as_ref().is_some_and(|apps| apps.unread() == Some(0) && !apps.waits());
        let until_us = self.queue.now_us() + LAST_US;
        while !has_read_all(self) && self.queue.now_us() < until_us && self.step() {}
        if !has_read_all(self) && self.broken.is_none() {
            self.broken = Some("some keys cannot be read long after healing".to_owned());
        }
        if self.plan.profile.has_namespaces() {
            for slot in self.slots_in_use() {
                let found =
                    self.servers.iter_mut().find_map(|it| forbidden_siblings(it, slot, self.queue.now_us()));
                self.broken = self.broken.take().or(found);
            }
        }
        if self.plan.batches.is_some() {
            await_sweep(self);
            self.drain_hints();
            let stats = self.servers.iter().flat_map(|server| server.stats());
            self.stats.collected = stats.map(|stats| stats.collect.collected).sum();
        }
    }
}
