//! Asks the masters of a source about everything but their keys. Managed services refuse some of the questions.

use super::super::server::RedisServer;
use crate::{
    ReplyError, Result,
    foreign::{field, text_of},
};
use clockwise_admin::Credentials;
use clockwise_wire::resp::Reply;
use std::collections::{BTreeMap, BTreeSet};

/// The answers of all masters together.
#[derive(Default)]
pub(super) struct SourceSurvey {
    /// The `INFO` of each master.
    pub(super) infos: Vec<String>,
    /// The calls of each command or `command|subcommand`.
    pub(super) calls: BTreeMap<String, u64>,
    /// The lines of `ACL LIST`.
    pub(super) users: BTreeSet<String>,
    pub(super) libraries: BTreeSet<String>,
    pub(super) modules: BTreeSet<String>,
    pub(super) has_notifications: bool,
    /// The topics without an answer, each with the reason.
    pub(super) unasked: BTreeMap<&'static str, String>,
}

fn elements(reply: &Reply) -> &[Reply] {
    reply.as_elements().unwrap_or_default()
}

/// The value of `name` in a list of names and values.
fn value_of(pairs: &Reply, name: &str) -> Option<String> {
    elements(pairs).chunks(2).find(|pair| text_of(&pair[0]) == name)?.get(1).map(text_of)
}

impl SourceSurvey {
    pub(super) fn of(masters: &[String], credentials: &Credentials) -> Result<SourceSurvey> {
        let mut survey = SourceSurvey::default();
        for master in masters {
            survey.add(&mut RedisServer::open(master, credentials)?)?;
        }
        Ok(survey)
    }

    /// A field of `INFO`, from each master that has it.
    pub(super) fn fields<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.infos.iter().filter_map(move |info| field(info, name))
    }

    fn add(&mut self, server: &mut RedisServer) -> Result<()> {
        let info = text_of(&self.ask(server, "eviction", "INFO")?);
        if field(&info, "maxmemory_policy").is_none() {
            self.lacks("eviction", "INFO has no maxmemory_policy");
        }
        let statistics = text_of(&self.ask(server, "commands", "INFO commandstats")?);
        self.add_calls(&statistics);
        // A version without a feature has nothing to tell about it.
        let major = field(&info, "redis_version")
            .and_then(|it| it.split('.').next()?.parse().ok())
            .unwrap_or(u32::MAX);
        if major >= 4 {
            let modules = self.ask(server, "modules", "MODULE LIST")?;
            self.modules.extend(elements(&modules).iter().filter_map(|it| value_of(it, "name")));
        }
        if major >= 6 {
            let users = self.ask(server, "users", "ACL LIST")?;
            self.users.extend(elements(&users).iter().map(text_of));
        }
        if major >= 7 && field(&info, "number_of_libraries") != Some("0") {
            let libraries = self.ask(server, "functions", "FUNCTION LIST")?;
            self.libraries.extend(elements(&libraries).iter().filter_map(|it| value_of(it, "library_name")));
        }
        let setting = self.ask(server, "notifications", "CONFIG GET notify-keyspace-events")?;
        match value_of(&setting, "notify-keyspace-events") {
            Some(classes) => self.has_notifications |= classes.contains(['K', 'E']),
            None => self.lacks("notifications", "CONFIG GET hides notify-keyspace-events"),
        }
        self.infos.push(info);
        Ok(())
    }

    pub(super) fn add_calls(&mut self, statistics: &str) {
        let mut commands =
            crate::foreign::command_calls(statistics).filter(|(_, calls)| *calls > 0).peekable();
        // A server that counts has at least the `INFO` of this connection.
        if commands.peek().is_none() {
            self.lacks("commands", "INFO commandstats is empty");
        }
        for (name, calls) in commands {
            let sum = self.calls.entry(name.to_lowercase()).or_default();
            *sum = sum.saturating_add(calls);
        }
    }

    /// A refusal is noted, and gives an empty reply.
    fn ask(&mut self, server: &mut RedisServer, topic: &'static str, command: &str) -> Result<Reply> {
        server.call(&Vec::from_iter(command.split(' ').map(str::as_bytes))).or_else(|error| {
            let Some(reply) = error.decoded() else { return Err(error) };
            let why =
                if reply == ReplyError::NoPermission { "the user may not run" } else { "the source refuses" };
            self.lacks(topic, &format!("{why} {command}"));
            Ok(Reply::Null)
        })
    }

    fn lacks(&mut self, topic: &'static str, why: &str) {
        self.unasked.entry(topic).or_insert_with(|| why.to_owned());
    }
}
