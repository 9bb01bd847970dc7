//! `status`: the status of each server of a cluster, and which other servers see it as live.

use crate::{
    flags::ServerFlags,
    out::{self, CommandResult, columns},
};
use clap::Args;
use clockwise_admin::{
    amounts::span,
    findings::{Findings, Grade, unfit, warnings},
    names::find_member,
    replicas::shown,
    survey::{StatusReply, Survey, Surveyed, ask_first},
    view::{FeedView, HintsView, MemberView, MetricGroup, StatusView},
};
use clockwise_tls::{format_time, now_s};
use serde_json::{Value, json};
use std::{collections::BTreeMap, process::ExitCode};

/// Flags of `status`.
#[derive(Args)]
pub struct Status {
    /// Print everything as JSON
    #[arg(long)]
    json: bool,
    /// Print only what is wrong. Exit code 0: healthy; 3: degraded; 5: requests at quorum fail; 1: no answer
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    server: ServerFlags,
}

impl Status {
    /// Asks one server, then all members that it names.
    pub fn run(self) -> CommandResult {
        let credentials = self.server.credentials()?;
        let (address, first) = ask_first(&self.server.server, &credentials)?;
        let survey = Survey::around(first, &credentials);
        let findings = Findings::of(&survey);
        if self.json {
            out::line(serde_json::to_string_pretty(&as_json(&address, &survey, &findings))?)?;
        } else if self.check {
            out::line(findings.grade().name())?;
            findings.reasons().try_for_each(out::line)?;
            warnings(&survey, now_s()).iter().try_for_each(|why| out::line(format!("warning: {why}")))?;
        } else {
            out::print(&page(&address, &survey))?;
        }
        Ok(match findings.grade() {
            Grade::Degraded if self.check => ExitCode::from(3),
            Grade::Unavailable if self.check => ExitCode::from(5),
            _ => ExitCode::SUCCESS,
        })
    }
}

fn as_json(server: &str, survey: &Survey, findings: &Findings) -> Value {
    let entry = |server: &Surveyed| match &server.answer {
        Ok(StatusReply { json: status, .. }) => json!({ "member": server.member.member, "status": status }),
        Err(why) => json!({ "member": server.member.member, "error": why.message }),
    };
    let all =
        |joins| survey.servers.iter().filter(|server| server.joins == joins).map(entry).collect::<Vec<_>>();
    json!({
        "asked": server,
        "status": survey.first.json,
        "servers": all(false),
        "joining": all(true),
        "health": findings.grade().name(),
        "problems": findings.reasons().collect::<Vec<_>>(),
        "warnings": warnings(survey, now_s()),
        "fault_tolerance": survey.tolerance(),
    })
}

fn page(server: &str, survey: &Survey) -> String {
    let first = &survey.first.view;
    let Some(cluster) = &first.identity.cluster else {
        let advice = first.waits_for.as_deref().unwrap_or("run `clockwise init`");
        return format!("{server} (node {}) belongs to no cluster yet: {advice}\n", first.identity.node);
    };
    let mut text = format!(
        "cluster {cluster}  epoch {}  replicas {}  {}\nas {} at {server} sees it\n\n",
        first.identity.epoch,
        shown(first.replicas, &first.replicas_by_dc),
        if first.quorum { "every slot has a quorum" } else { "NOT every slot has a quorum" },
        first.name().unwrap_or("the server"),
    );
    if survey.changes() {
        text.insert_str(
            text.len() - 1,
            "a change of the cluster is under way: see `clockwise cluster status`\n",
        );
    }
    let cells: Vec<_> = survey.servers.iter().map(|server| row(server, survey)).collect();
    let mut rows =
        Vec::from_iter(cells.first().map(|row| row.iter().map(|(head, _)| (*head).to_owned()).collect()));
    rows.extend(cells.into_iter().map(|row| row.into_iter().map(|(_, cell)| cell).collect::<Vec<_>>()));
    let same = collapse_equal_columns(&mut rows);
    text.push_str(&columns(&rows));
    text.push_str(&same);
    text.extend(survey.tolerance().map(|tolerance| format!("\nlayout: {tolerance}\n")));
    for remark in REMARKS {
        text.extend(survey.views().map(|(name, view)| remark(name, view)));
    }
    text.push_str(&super::status_links::remarks(survey));
    for server in &survey.servers {
        if let Err(why) = &server.answer {
            text.push_str(&format!("\n{}: {why}", server.member.member));
        }
    }
    for finding in Findings::of(survey).iter().filter(|finding| finding.server.is_none()) {
        let (grade, (remedy, _)) = (finding.grade.name().to_uppercase(), finding.cause.remedy());
        text.push_str(&format!("\n{grade}: {}. {remedy}", finding.message()));
    }
    text.extend(warnings(survey, now_s()).iter().map(|why| format!("\nwarning: {why}")));
    text.push_str(&last_backup(survey));
    text.extend(survey.first.view.feeds.iter().map(feed));
    text.push_str(default_user(survey));
    text.trim_end().to_owned() + "\n"
}

/// A server that was down during a backup knows only an earlier one.
fn last_backup(survey: &Survey) -> String {
    let newest_ms = survey.views().filter_map(|(_, view)| view.last_backup_ms).max();
    let line = |time_ms| {
        format!(
            "\nlast backup: {}, {} ago",
            format_time((time_ms / 1_000) as i64),
            span((now_s() as u64 * 1_000).saturating_sub(time_ms))
        )
    };
    newest_ms.map(line).unwrap_or_default()
}

fn feed(FeedView { name, namespace, lag_ms, ended, .. }: &FeedView) -> String {
    let state = ended.as_ref().map_or(format!("{} behind", span(*lag_ms)), |why| format!("ENDED: {why}"));
    format!("\nfeed {name}{}: {state}", namespace.as_ref().map_or_default(|it| format!(" of {it}")))
}

/// The reminder of `user secure`. A cluster for development needs none.
fn default_user(survey: &Survey) -> &'static str {
    let users = || survey.views().map(|(_, view)| view.default_user);
    if !users().all(|user| user.is_admin) || users().all(|user| user.is_local_and_open) {
        return "";
    }
    "\nthe user `default` may administer the cluster and delete all keys: run `clockwise user secure`"
}

/// Columns that matter only where servers differ.
const MOSTLY_SAME: [&str; 10] =
    ["dc", "rack", "weight", "epoch", "shards", "durability", "version", "owned slots", "policy", "backlog"];

/// Removes each `MOSTLY_SAME` column on which all answering servers agree, so that the table fits a terminal. Returns them as one line.
fn collapse_equal_columns(rows: &mut [Vec<String>]) -> String {
    let mut same = Vec::new();
    for name in MOSTLY_SAME {
        let Some(at) = rows.first().and_then(|heads| heads.iter().position(|head| head == name)) else {
            continue;
        };
        let mut known = rows[1..].iter().map(|row| &row[at]).filter(|cell| *cell != "?");
        let Some(first) = known.next().cloned() else { continue };
        if known.all(|cell| *cell == first) {
            same.push(format!("{name} {first}"));
            rows.iter_mut().for_each(|row| drop(row.remove(at)));
        }
    }
    if same.is_empty() { String::new() } else { format!("all: {}\n", same.join(", ")) }
}

/// Lines about a server, each with a line break in front; the first argument is its name.
type Remark = fn(&str, &StatusView) -> String;
const REMARKS: [Remark; 8] = [health, disk, eviction, clock, anti_entropy, hints, gc, certificate];

/// The certificate that a server shows to clients.
fn certificate(name: &str, view: &StatusView) -> String {
    let Some(tls) = &view.tls else { return String::new() };
    let mut text = format!("\n{name}: TLS certificate {} expires {}", tls.serial, tls.expires);
    if !tls.required {
        text += &format!("; TLS is optional, and {} connected clients do not use it", tls.plain_clients);
    }
    if !tls.covers_advertised_host {
        text += "; it does not cover the advertised host";
    }
    text.extend(tls.problems.iter().map(|why| format!("\n{name}: {why}")));
    text
}

/// Why requests through a server fail, or why others avoid it.
fn health(name: &str, view: &StatusView) -> String {
    let health = &view.health;
    let no_writes = if health.no_quorum.is_some() { None } else { health.no_write_quorum.as_ref() };
    let not_ready = health.not_ready.as_ref().filter(|why| Some(*why) != health.no_quorum.as_ref());
    let unfit = unfit(view);
    let lines = [
        ("NO QUORUM", health.no_quorum.as_ref()),
        ("NO WRITE QUORUM", no_writes),
        ("NOT READY", not_ready),
        ("UNFIT", unfit.as_ref()),
    ];
    lines.iter().filter_map(|(word, why)| Some(format!("\n{name}: {word}, {}", (*why)?))).collect()
}

fn disk(name: &str, view: &StatusView) -> String {
    let most = |name| view.metrics.each(MetricGroup::Engine, name).max().unwrap_or(0);
    if !view.metrics.disk_full() {
        return String::new();
    }
    format!(
        "\n{name}: DISK FULL, writes are refused and reads go on: {} MiB are free, {} MiB must be (--disk-reserve)",
        most("disk_free_bytes") >> 20,
        most("disk_reserve_bytes") >> 20,
    )
}

fn eviction(name: &str, view: &StatusView) -> String {
    match (&view.metrics.eviction_blocked, view.metrics.total(MetricGroup::Own, "evicted_keys")) {
        (Some(why), _) => format!("\n{name}: DISK SPACE IS SHORT, {why}"),
        (None, 0) => String::new(),
        (None, keys) => format!("\n{name}: has evicted {keys} keys since its start"),
    }
}

/// Clocks that are wrong, or that no majority agrees with.
fn clock(name: &str, view: &StatusView) -> String {
    let off_ms = view.clock.off_ms;
    let off = format!("{} ms {}", off_ms.unsigned_abs(), if off_ms < 0 { "behind" } else { "ahead of" });
    match view.clock.state.as_str() {
        "wrong" => format!(
            "\n{name}: CLOCK WRONG, {off} those of most other servers; it leaves requests to them until its machine's clock is set"
        ),
        "apart" => format!(
            "\n{name}: the servers' clocks differ and no majority agrees; it keeps the time that it had, and its machine's clock is \
             {off} that"
        ),
        _ => String::new(),
    }
}

/// Anti-entropy, and slots that are not complete.
fn anti_entropy(name: &str, view: &StatusView) -> String {
    let sum = |name| view.metrics.total(MetricGroup::Exchange, name);
    let most = |name| view.metrics.each(MetricGroup::Exchange, name).max();
    let Some(age_ms) = most("round_age_ms") else { return String::new() };
    let round = match age_ms {
        u64::MAX => "not compared with all others yet".to_owned(),
        age_ms => format!("compared with all others within {}", span(age_ms)),
    };
    let doubt = match (sum("slots_in_doubt"), most("oldest_doubt_ms").unwrap_or(0)) {
        (0, _) => "no slot in doubt".to_owned(),
        (slots, oldest_ms) => format!("{slots} slots in doubt, the oldest for {}", span(oldest_ms)),
    };
    let fetched = sum("records_fetched");
    let mut text = format!("\n{name}: {round}, {doubt}, {fetched} records fetched");
    if age_ms != u64::MAX {
        let oldest = span(view.metrics.oldest_unreplicated_ms);
        text.push_str(&format!(", no owner lacks a write older than {oldest}"));
    }
    text + &fill(name, view)
}

/// Slots that are not complete after damage or the loss of a disk.
fn fill(name: &str, view: &StatusView) -> String {
    let [salvaging, filling] =
        ["slots_salvaging", "slots_filling"].map(|name| view.metrics.total(MetricGroup::Fill, name));
    if salvaging + filling == 0 {
        return String::new();
    }
    if view.health.incomplete_slots == 0 && view.health.change_stage_ms.is_some() {
        return format!("\n{name}: copies {} slots for the change of the cluster", salvaging + filling);
    }
    let mut text = format!("\n{name}: INCOMPLETE, {salvaging} slots being salvaged, {filling} being filled");
    text.extend(view.health.fill_left_ms.map(|ms| format!(", about {} left", span(ms.max(1_000)))));
    let mut owners: BTreeMap<&str, u64> = BTreeMap::new();
    for (owner, slots) in view.metrics.shards.iter().flat_map(|shard| &shard.fill_waits) {
        *owners.entry(owner).or_default() += slots;
    }
    let waits: Vec<String> = owners.iter().map(|(owner, slots)| format!("{owner} ({slots})")).collect();
    if !waits.is_empty() {
        text.push_str(&format!("; they wait for {}", waits.join(", ")));
    }
    text
}

fn hints(name: &str, view: &StatusView) -> String {
    let describe = |hints: &HintsView| {
        format!("{} bytes for {}, the oldest of {}", hints.bytes, hints.member, age(hints.oldest_age_ms))
    };
    let parts: Vec<String> = view.hints.iter().map(describe).collect();
    if parts.is_empty() { String::new() } else { format!("\n{name}: holds {}", parts.join("; ")) }
}

/// Reports slots in which GC is blocked, and the members that it waits for.
fn gc(name: &str, view: &StatusView) -> String {
    let slots = view.metrics.total(MetricGroup::Collect, "slots_waiting");
    if slots == 0 {
        return String::new();
    }
    let oldest = span(view.metrics.each(MetricGroup::Collect, "oldest_wait_ms").max().unwrap_or(0));
    let members: Vec<String> =
        view.collection_waits.iter().map(|wait| format!("{} in {}", wait.member, wait.slots)).collect();
    let members = if members.is_empty() { String::new() } else { format!(", for {}", members.join(", ")) };
    format!("\n{name}: deletes of {slots} slots wait to be collected, the oldest for {oldest}{members}")
}

/// The table cells of a server, each with its column heading.
fn row(server: &Surveyed, survey: &Survey) -> Vec<(&'static str, String)> {
    let Surveyed { member, joins, answer } = server;
    let owned = survey.record.as_ref().and_then(|record| {
        Some(record.layout().slots_owned(find_member(record.everyone(), &member.member)?))
    });
    let own =
        |part: fn(&StatusView) -> String| answer.as_ref().map_or("?".to_owned(), |reply| part(&reply.view));
    let has_policy = survey.views().any(|(_, view)| view.policy_version > 0);
    let mut cells = vec![
        ("server", member.member.clone()),
        ("state", if *joins { "joining" } else { member.state() }.to_owned()),
        ("seen by", if *joins { "-".to_owned() } else { witnesses(&member.member, survey) }),
        ("missed by", missing(member, survey)),
        ("heartbeat", member.gossip.as_ref().map_or("-".to_owned(), |gossip| age(gossip.heartbeat_age_ms))),
        ("cluster port", member.addresses.cluster.clone()),
        ("plain port", member.addresses.plain.clone()),
        ("dc", member.dc.clone()),
        ("rack", member.rack.clone()),
        ("weight", member.weight.to_string()),
        ("slots", member.slots.to_string()),
        ("epoch", own(|view| view.identity.epoch.to_string())),
        ("life", own(|view| view.incarnation.to_string())),
        ("shards", own(|view| view.shards.to_string())),
        ("keys", own(|view| view.metrics.total(MetricGroup::Own, "live_keys").to_string())),
        ("clients", own(|view| view.metrics.clients.to_string())),
        ("durability", own(|view| view.durability.clone())),
        ("up", own(|view| span(view.uptime_ms))),
        ("version", own(|view| view.identity.version.clone())),
        ("owned slots", owned.map_or("?".to_owned(), |slots| slots.to_string())),
    ];
    cells.extend(has_policy.then(|| ("policy", own(|view| view.policy_version.to_string()))));
    cells.push(("backlog", own(|view| view.health.backlog_slots.to_string())));
    cells
}

/// The other servers that see a member alive.
fn witnesses(name: &str, survey: &Survey) -> String {
    let sees =
        |(_, view): &(&str, &StatusView)| view.member(name).is_some_and(|other| other.live && !other.own);
    let names: Vec<&str> = survey.views().filter(sees).map(|(name, _)| name).collect();
    if names.is_empty() { "nobody".to_owned() } else { names.join(",") }
}

/// The other servers that consider a member down, or have seen no newer heartbeat from it than the first server has.
fn missing(member: &MemberView, survey: &Survey) -> String {
    let holds_down = |(_, view): &(&str, &StatusView)| {
        view.member(&member.member).is_some_and(|other| other.state() == "down")
    };
    let mut names: Vec<&str> = survey.views().filter(holds_down).map(|(name, _)| name).collect();
    if let Some(gossip) = &member.gossip {
        names.extend(gossip.said_by.iter().map(String::as_str));
    }
    names.sort_unstable();
    names.dedup();
    if names.is_empty() { "nobody".to_owned() } else { names.join(",") }
}

/// A time span, with tenths of a second below a minute.
fn age(ms: u64) -> String {
    if ms < 60_000 { format!("{}.{}s", ms / 1_000, ms % 1_000 / 100) } else { span(ms) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_admin::{
        error::{Error, ErrorKind},
        view::{ClockView, GossipView, HealthView, Identified, ServerAddresses, WaitView},
    };

    fn view(own: &str, silent: &str) -> StatusView {
        let down = GossipView {
            state: "down".into(),
            said_by: vec!["s3".into()],
            heartbeat_age_ms: 4_250,
            ..GossipView::default()
        };
        let member = |name: &str| MemberView {
            member: name.into(),
            own: name == own,
            live: name != silent,
            dc: "dc1".into(),
            rack: "rack1".into(),
            gossip: (name == silent).then(|| down.clone()),
            weight: 1,
            slots: 8192,
            addresses: ServerAddresses {
                cluster: format!("{name}:1"),
                plain: format!("{name}:2"),
                ..ServerAddresses::default()
            },
            ..MemberView::default()
        };
        let metrics = json!({ "clients": 4, "oldest_unreplicated_ms": 68_000, "shards": [
            { "live_keys": 3, "engine": [["disk_full", 1], ["disk_free_bytes", 3_145_728], ["disk_reserve_bytes", 104_857_600]],
              "exchange": [["round_age_ms", 7_000], ["slots_in_doubt", 2], ["oldest_doubt_ms", 61_000], ["mismatches", 2]],
              "fill": [["slots_filling", 5], ["slots_salvaging", 1]], "fill_waits": [["s2", 6]],
              "collect": [["slots_waiting", 3], ["oldest_wait_ms", 62_000]] },
            { "live_keys": 4 },
        ] });
        StatusView {
            identity: Identified {
                version: "0.7".into(),
                epoch: 1,
                cluster: Some("abcd".into()),
                ..Identified::default()
            },
            incarnation: 2,
            durability: "sync".into(),
            shards: 2,
            uptime_ms: 61_000,
            replicas: 3,
            members: ["s1", "s2"].map(member).into(),
            metrics: serde_json::from_value(metrics).unwrap(),
            clock: ClockView { state: "wrong".into(), off_ms: -2_000 },
            health: HealthView { incomplete_slots: 6, ..HealthView::default() },
            collection_waits: vec![WaitView { member: "s2".into(), slots: 3 }],
            hints: vec![HintsView { member: "s2".into(), hints: 1, bytes: 4_096, oldest_age_ms: 7_250 }],
            ..StatusView::default()
        }
    }

    fn survey(first: StatusView, other: Result<StatusView, String>) -> Survey {
        let reply = |view| StatusReply { json: json!({}), view };
        let answers = first.members.iter().cloned().zip([Ok(first.clone()), other]);
        let servers = answers.map(|(member, answer)| Surveyed {
            member,
            joins: false,
            answer: answer.map(reply).map_err(|message| Error { kind: ErrorKind::Unavailable, message }),
        });
        Survey { servers: servers.collect(), record: None, first: reply(first) }
    }

    #[test]
    fn a_check_names_each_flaw_and_the_worst_grade() {
        let lost = Findings::of(&survey(view("s1", "s2"), Err("s2:1: refused".to_owned())));
        let reasons = [
            "s1: not every slot has a quorum",
            "s1: sees s2 as down",
            "s1: 6 slots are being filled",
            "s1: 2 transfers of slots have failed their audit",
            "s1: its disk is full",
            "s1: holds 4096 bytes of writes for s2",
            "s2: s2:1: refused",
        ];
        assert_eq!(
            (lost.grade(), lost.reasons().collect::<Vec<_>>()),
            (Grade::Unavailable, reasons.to_vec())
        );
        let serves = |own| StatusView { quorum: true, ..view(own, "") };
        assert_eq!(Findings::of(&survey(serves("s1"), Ok(serves("s2")))).grade(), Grade::Degraded);
    }

    #[test]
    fn warnings_name_what_holds_garbage_collection_back() {
        let with = |numbers| {
            let metrics = serde_json::from_value(json!({ "shards": [{ "collect": numbers }] })).unwrap();
            StatusView { metrics, ..view("s1", "") }
        };
        let told = |own, other| warnings(&survey(own, other), 0).first().cloned().unwrap_or_default();
        let down = || Err("s2:1: refused".to_owned());
        let waits = "s1: garbage collection of 3 slots has waited for up to 1m2s for s2, ";
        assert_eq!(told(view("s1", ""), down()), format!("{waits}which does not answer"));
        assert_eq!(told(view("s1", ""), Ok(view("s2", ""))), format!("{waits}which holds 1 writes for s2"));
        let full = StatusView { hints: Vec::new(), ..view("s2", "") };
        assert_eq!(told(view("s1", ""), Ok(full)), format!("{waits}whose disk is full"));
        assert!(told(with(json!([["leap_ms", 2_000]])), down()).ends_with("has leapt ahead by 2s"));
        let ahead = told(with(json!([["records_ahead", 7], ["ahead_ms", 61_000]])), down());
        assert!(ahead.contains("of 7 records waits for up to 1m1s, because clocks"), "{ahead}");
        assert_eq!(told(with(json!([["slots_waiting", 3], ["oldest_wait_ms", 9_000]])), down()), "");
    }

    #[test]
    fn a_page_shows_states_witnesses_and_silence() {
        let page = page("s1:1", &survey(view("s1", "s2"), Err("s2:1: refused".to_owned())));
        let cells = |line: usize| page.lines().nth(line).unwrap().split_whitespace().collect::<Vec<_>>();
        assert!(page.contains("NOT every slot has a quorum"), "{page}");
        assert_eq!(cells(4)[..6], ["s1", "live", "nobody", "nobody", "-", "s1:1"]);
        assert_eq!(cells(4)[7..], ["8192", "2", "7", "4", "1m1s", "?"]);
        let same = "\nall: dc dc1, rack rack1, weight 1, epoch 1, shards 2, durability sync, version 0.7, backlog 0\n";
        assert!(page.contains(same), "{page}");
        assert_eq!(cells(5)[..5], ["s2", "down", "nobody", "s1,s3", "4.2s"]);
        assert!(page.contains("s1: DISK FULL") && page.contains("3 MiB are free, 100 MiB must be"), "{page}");
        let compared = "s1: compared with all others within 7s, 2 slots in doubt, the oldest for 1m1s, 0 records fetched, \
                        no owner lacks a write older than 1m8s";
        assert!(page.contains(compared), "{page}");
        let damaged = "s1: INCOMPLETE, 1 slots being salvaged, 5 being filled; they wait for s2 (6)";
        assert!(page.contains(damaged), "{page}");
        assert!(page.contains("\ns1: holds 4096 bytes for s2, the oldest of 7.2s\n"), "{page}");
        let clock = "\ns1: CLOCK WRONG, 2000 ms behind those of most other servers; it leaves";
        assert!(page.contains(clock), "{page}");
        let waits = "\ns1: deletes of 3 slots wait to be collected, the oldest for 1m2s, for s2 in 3\n";
        assert!(page.contains(waits), "{page}");
        let end = "\ns2: s2:1: refused\nwarning: s1: garbage collection of 3 slots has waited for up to 1m2s for s2, \
                   which does not answer\n";
        assert!(page.ends_with(end), "{page}");
        let both = survey(view("s1", ""), Ok(view("s2", "")));
        assert!(super::page("s1:1", &both).lines().nth(5).unwrap().contains("  s1  "));
    }
}
