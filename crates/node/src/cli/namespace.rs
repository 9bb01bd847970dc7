//! `namespace`: adds, lists, changes and removes namespaces, with `CW.NAMESPACE`.

use super::user::secret::{NewPassword, PasswordSource};
use crate::{
    flags::{ReportFlags, parse_namespace},
    out::{self, CommandResult},
};
use clap::{ArgGroup, Args, Subcommand};
use clockwise::{
    settings::{ByteSize, Eviction},
    system::stderr,
};
use clockwise_admin::{
    amounts::size,
    client::Client,
    owners::NamespaceHealth,
    survey::{Survey, ask_first},
    view::{NamespaceUsage, NamespaceView, SentinelView},
};
use clockwise_wire::namespace::ReadMode;
use serde_json::json;
use std::{
    io::{self, IsTerminal},
    process::ExitCode,
    thread::sleep,
    time::{Duration, Instant},
};

/// An edit of the policy takes up to 15 s.
const EDIT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long an edit is repeated after `TRYAGAIN`, which a new cluster answers for a few seconds.
const RETRY_FOR: Duration = Duration::from_secs(10);

/// The subcommands of `namespace`.
#[derive(Subcommand)]
#[command(
    after_help = "Example:\n\n  clockwise namespace add jobs\n  clockwise namespace add cache --max-size 1GiB --eviction all"
)]
pub enum NamespaceAction {
    /// Create a namespace with a user of the same name, and print its URL
    Add(NamespaceFlags),
    /// Show all namespaces with their keys, size, load, errors and servers
    List(ReportFlags),
    /// Change the limit, the mode of reads or the password of a namespace
    #[command(group(ArgGroup::new("change").required(true).multiple(true).args(["max_size", "eviction", "reads", "new_password", "new_password_file"])))]
    Set {
        /// Replace the passwords of the namespace's own user, and print the new URL
        #[arg(long)]
        new_password: bool,
        #[command(flatten)]
        flags: NamespaceFlags,
    },
    /// Take a namespace to other servers while it serves
    Move(super::cluster::NamespaceMoveFlags),
    /// Delete a namespace with all its keys and users
    Remove {
        /// The namespace
        #[arg(value_parser = parse_namespace)]
        name: String,
        /// Do not ask
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        report: ReportFlags,
    },
}

#[derive(Args)]
pub struct NamespaceFlags {
    /// The namespace
    #[arg(value_parser = parse_namespace)]
    name: String,
    /// Most bytes of its keys, such as 1GiB, or `none`. A new namespace has no limit
    #[arg(long, value_name = "SIZE", value_parser = parse_limit)]
    max_size: Option<usize>,
    /// Which keys are deleted at that size: none, which refuses writes; allkeys-lru, allkeys-lfu, volatile-lru or
    /// volatile-lfu, the least used; volatile, those that expire first; or all, those
    /// that were written first
    #[arg(long, value_name = "POLICY", value_parser = Eviction::parse)]
    eviction: Option<Eviction>,
    /// Who answers reads: quorum, two owners together; or local, one owner alone, which assumes that clocks run. A new
    /// namespace has quorum
    #[arg(long, value_name = "MODE", value_parser = ReadMode::parse)]
    reads: Option<ReadMode>,
    /// The host in the printed URL, such as that of a load balancer [default: that of --server]
    #[arg(long, value_name = "HOST", env = "CLOCKWISE_URL_HOST")]
    url_host: Option<String>,
    #[command(flatten)]
    source: PasswordSource,
    #[command(flatten)]
    report: ReportFlags,
}

/// 0 is no limit.
fn parse_limit(text: &str) -> Result<usize, String> {
    if text.eq_ignore_ascii_case("none") { Ok(0) } else { text.parse().map(|ByteSize(bytes)| bytes) }
}

impl NamespaceAction {
    /// Runs the command.
    pub fn run(self) -> CommandResult {
        match self {
            NamespaceAction::Add(flags) => warn_of_default(&mut flags.apply(("ADD", "added"), true)?),
            NamespaceAction::Set { new_password, flags } => {
                _ = flags.apply(("SET", "changed"), new_password || flags.source.is_given())?
            }
            NamespaceAction::List(report) => list(&report)?,
            NamespaceAction::Move(flags) => flags.run()?,
            NamespaceAction::Remove { name, yes, report } => remove(&name, yes, &report)?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl NamespaceFlags {
    /// Sends the subcommand, and prints what is `done`.
    fn apply(&self, (subcommand, done): (&str, &str), sets_password: bool) -> CommandResult<Client> {
        let NamespaceFlags { name, max_size, eviction, reads, url_host, source, report } = self;
        let password = sets_password.then(|| source.read_for(Some(name))).transpose()?;
        let max_bytes = max_size.map(|bytes| bytes.to_string());
        let mut words = vec!["CW.NAMESPACE", subcommand, name];
        words.extend(password.iter().flat_map(|password| ["PASSWORD", &password.text]));
        words.extend(max_bytes.iter().flat_map(|bytes| ["MAXBYTES", bytes]));
        words.extend(eviction.iter().flat_map(|eviction| ["EVICTION", eviction.text()]));
        words.extend(reads.iter().flat_map(|reads| ["READS", reads.text()]));
        let scheme = if report.server.connector()?.is_some() { "rediss" } else { "redis" };
        let mut client = edit(report, &words)?;
        let text = format!("the namespace {name} is {done}");
        let Some(NewPassword { text: password, is_generated }) = &password else {
            return report.print(json!({ "name": name }), || text).map(|()| client);
        };
        let generated = is_generated.then_some(password.as_str());
        let address = match (url_host, client.address().rsplit_once(':')) {
            (Some(host), Some((_, port))) => format!("{host}:{port}"),
            _ => client.address().to_owned(),
        };
        let url = format!("{scheme}://{name}:{}@{address}", generated.unwrap_or("PASSWORD"));
        let note = if *is_generated { ", with a password that is shown only this once" } else { "" };
        let mut answer = json!({ "name": name, "user": name, "password": generated, "url": url });
        // An error must not keep the password from being shown.
        let Some(sentinel) = client.status().ok().and_then(|status| status.sentinel) else {
            return report.print(answer, || format!("{text}. Its URL{note}:\n{url}")).map(|()| client);
        };
        answer["sentinel"] = json!(sentinel);
        answer["sentinel"]["master_name"] = json!(name);
        let recipe = sentinel_recipe(name, &sentinel, scheme == "rediss");
        // Scripts take the URL from the last line.
        report.print(answer, || format!("{text}. {recipe}\nIts URL{note}:\n{url}")).map(|()| client)
    }
}

fn sentinel_recipe(name: &str, sentinel: &SentinelView, has_tls: bool) -> String {
    format!(
        "For failover, give a Sentinel client:\
         \n  Sentinels:   {} ({}{})\
         \n  master name: {name}\
         \n  user:        {name}, with the password of the URL",
        sentinel.addresses.join(","),
        if has_tls { "TLS, " } else { "" },
        if sentinel.needs_login { "with the same login" } else { "no login" },
    )
}

fn edit(report: &ReportFlags, words: &[&str]) -> CommandResult<Client> {
    let (mut client, began) = (report.server.connect()?.wait_up_to(EDIT_TIMEOUT)?, Instant::now());
    while let Err(error) = client.call_words(words) {
        match error.reply().unwrap_or_default() {
            reply if reply.starts_with("TRYAGAIN") && began.elapsed() < RETRY_FOR => {
                sleep(Duration::from_millis(200))
            }
            reply if reply.starts_with("UNKNOWN") => {
                return Err(format!(
                    "{reply}. `clockwise namespace list` shows whether the change was made, and `clockwise namespace set NAME \
                     --new-password` prints a new URL"
                )
                .into());
            }
            // That reply quotes the password.
            reply if reply.starts_with("ERR unknown command") => {
                return Err(format!("{} is no server of Clockwise", client.address()).into());
            }
            _ => return Err(error.into()),
        }
    }
    Ok(client)
}

/// A password protects nothing while `default` can enter and remove every namespace.
fn warn_of_default(client: &mut Client) {
    if client.status().is_ok_and(|status| status.default_user.is_admin) {
        out::complain(
            "warning: the user default administers this cluster, so whoever can connect as default can read and remove \
             this namespace. `clockwise user secure` ends that",
        );
    }
}

/// A namespace with its use. `None`: no owner has answered.
type SurveyedNamespace = (NamespaceView, Option<NamespaceUsage>, NamespaceHealth);

fn survey(report: &ReportFlags) -> CommandResult<Vec<SurveyedNamespace>> {
    let listed = report.server.connect()?.json::<Vec<NamespaceView>>(&[b"CW.NAMESPACE", b"LIST"]);
    let credentials = report.server.credentials()?;
    let survey = Survey::around(ask_first(&report.server.server, &credentials)?.1, &credentials);
    // The role `monitor` gets the list from the status, without the users.
    let all = listed
        .or_else(|error| error.reply().map(|_| survey.first.view.namespace_list.clone()).ok_or(error))?;
    for server in survey.servers.iter().filter(|server| server.answer.is_err()) {
        out::complain(&format!("warning: {} does not answer, so its load is missing", server.member.member));
    }
    let mut usages = NamespaceUsage::of_cluster(survey.views().map(|(_, view)| view));
    let with_usage = |view: NamespaceView| {
        let health = NamespaceHealth::of(&view, &survey);
        let usage = health.is_measured.then(|| usages.remove(&view.name).unwrap_or_default());
        (view, usage, health)
    };
    Ok(all.into_iter().map(with_usage).collect())
}

fn list(report: &ReportFlags) -> CommandResult<()> {
    let heads = [
        "namespace",
        "keys",
        "size",
        "limit",
        "eviction",
        "commands/s",
        "cpu",
        "errors/s",
        "proposer",
        "owners",
    ];
    let (mut rows, mut objects, mut notes) = (Vec::new(), Vec::new(), String::new());
    for (view, usage, health) in survey(report)? {
        let (mut object, figures) = (json!(view), json!(usage));
        for field in
            ["keys", "bytes", "commands_per_s", "cpu_cores", "errors", "errors_per_s", "full", "not_local"]
        {
            object[field] = figures[field].clone();
        }
        (object["grade"], object["problem"]) = (json!(health.grade.name()), json!(health.problem));
        objects.push(object);
        if let Some(problem) = health.problem {
            notes += &format!("\n{}: {}, {problem}", view.name, health.grade.name().to_uppercase());
        }
        match usage.as_ref().and_then(|it| it.not_local.as_ref()) {
            Some(why) => notes += &format!("\n{}: reads are not local at present, because {why}", view.name),
            None if view.reads == ReadMode::Local.text() => {
                notes += &format!("\n{}: reads are local", view.name)
            }
            None => {}
        }
        let cell = |show: fn(&NamespaceUsage) -> String| usage.as_ref().map_or("?".to_owned(), show);
        rows.push(vec![
            view.name,
            cell(|it| it.keys.to_string()),
            cell(|it| size(it.bytes) + if it.full { " FULL" } else { "" }),
            view.max_bytes.map_or("none".to_owned(), size),
            view.eviction,
            cell(|it| it.commands_per_s.to_string()),
            cell(|it| format!("{:.1} %", it.cpu_cores * 100.0)),
            cell(|it| format!("{:.1}", it.errors_per_s)),
            view.proposer.unwrap_or_else(|| "?".to_owned()),
            view.owners.join(" "),
        ]);
    }
    report.print(objects.into(), || match rows.len() {
        0 => "there is no namespace: `clockwise namespace add NAME` makes one".to_owned(),
        _ => out::table(&heads, rows).trim_end().to_owned() + &notes,
    })
}

fn remove(name: &str, is_confirmed: bool, report: &ReportFlags) -> CommandResult<()> {
    if !is_confirmed {
        let found = survey(report)?.into_iter().find(|(view, ..)| view.name == name);
        let (view, usage, _) =
            found.ok_or_else(|| format!("there is no namespace {name}: see `clockwise namespace list`"))?;
        let keys = usage.map_or("all keys".to_owned(), |usage| out::counted(usage.keys, "key"));
        let loss = format!(
            "removing {name} deletes {keys} and {} for good",
            out::counted(view.users.len() as u64, "user")
        );
        if !io::stdin().is_terminal() {
            return Err(format!("{loss}: confirm with --yes").into());
        }
        out::complain(&format!("{loss}. Type the name to go on:"));
        stderr::flush();
        if io::stdin().lines().next().transpose()?.is_none_or(|typed| typed.trim() != name) {
            return Err("nothing is removed".into());
        }
    }
    edit(report, &["CW.NAMESPACE", "REMOVE", name])?;
    report.print(json!({ "name": name }), || {
        format!("the namespace {name} is removed; the servers delete its keys")
    })
}
