//! The command line of `clockwise`: one module for each subcommand.
//!
//! Answers go to standard output, everything else to standard error. Exit codes: 0 done, 1 failed, 2 wrong usage, 4 the
//! key has no value. `check`, `import`, `status --check`, `verify`, `wait` and `start --supervised` have exit codes of their own.

mod autoscale;
mod backup;
mod backups;
mod changes;
mod check;
mod cluster;
mod collections;
mod completions;
mod config;
mod explain;
mod export;
mod force_complete;
mod import;
mod init;
mod keys;
mod kv;
mod man_pages;
mod meet;
mod namespace;
mod progress_line;
mod redis_login;
mod rejoin;
mod rejoin_if_empty;
mod restore;
mod secret;
mod start;
mod status;
mod status_links;
mod supervised;
mod transfer_flags;
mod usage;
mod user;
mod verify;
mod wait;

use crate::{dev, kubernetes, out};
use clap::{Arg, CommandFactory, FromArgMatches, Parser, Subcommand};
use clockwise::system::{arenas, signals, stderr};
use std::process::ExitCode;

/// A leaderless, replicated key-value store that speaks Redis
#[derive(Parser)]
#[command(
    name = "clockwise",
    version,
    after_help = "To try it: `clockwise dev` starts three servers on this machine; then `redis-cli -p 6001`."
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run one server
    Start(Box<start::Start>),
    /// Create a cluster from running, empty servers
    Init(init::Init),
    /// Run a whole cluster on this machine, each server a process of its own
    Dev(dev::Dev),
    /// Pass a request for servers on to `dev`
    #[command(hide = true)]
    DevProvider(dev::DevProvider),
    /// Change the StatefulSet of this pod, for automatic scaling and the Helm chart
    #[command(hide = true)]
    Kubernetes(kubernetes::Kubernetes),
    /// Add, remove and replace servers, and change weights, while the cluster serves
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Show and change settings of the whole cluster while it runs
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Show, explain and pause how the cluster grows and shrinks by itself
    #[command(subcommand)]
    Autoscale(autoscale::AutoscaleCommand),
    /// Add, remove and show the users of the cluster, and change their passwords
    #[command(subcommand)]
    User(user::UserCommand),
    /// Add, list, change and remove namespaces: one Redis for each application
    #[command(subcommand)]
    Namespace(namespace::NamespaceAction),
    /// Show servers, layout and numbers of a cluster
    Status(status::Status),
    /// Wait until the cluster is healthy, or a server is ready or safe to stop
    Wait(wait::Wait),
    /// Read the values of a key, with their context
    Get(kv::Get),
    /// Write a value
    #[command(visible_alias = "set")]
    Put(kv::Put),
    /// Delete a key
    Del(kv::Del),
    /// Show where a key lives, and who holds which version of it
    Explain(explain::Explain),
    /// Show the hottest keys, the largest keys, or keys with siblings
    Keys(keys::Keys),
    /// Compare the stored values of all owners, while the cluster serves
    Verify(verify::Verify),
    /// Accept damaged data as it is, when no other server has a copy to repair it from
    ForceComplete(force_complete::ForceComplete),
    /// Prepare a new data folder for a member that has lost its disk
    Rejoin(rejoin::Rejoin),
    /// Tell the servers of a cluster where the others are, after all have moved
    Meet(meet::Meet),
    /// Make a cluster secret or a backup key
    #[command(subcommand)]
    Secret(secret::SecretCommand),
    /// Add, read and remove feeds of the changes to keys
    #[command(subcommand)]
    Changes(changes::ChangesAction),
    /// Back up a cluster to a folder or to S3
    Backup(Box<backup::Backup>),
    /// List, verify and prune backups
    #[command(subcommand)]
    Backups(backups::BackupsCommand),
    /// Restore a backup into a running cluster, or copies into new data folders
    Restore(Box<restore::Restore>),
    /// Write the keys of a cluster as JSON lines, or into a Redis
    Export(Box<export::Export>),
    /// Write keys from JSON lines, a CSV or RDB file, or a running Redis into a cluster
    Import(Box<import::Import>),
    /// Check a backup, or the data folder of a stopped server, for damage
    Check(check::Check),
    /// Print the script with which a shell completes commands and flags
    Completions(completions::Completions),
    /// Write the man pages into a folder
    #[command(hide = true)]
    ManPages(man_pages::ManPages),
}

/// Runs the subcommand that the command line names.
pub fn run() -> ExitCode {
    let code = run_command(parse().command).unwrap_or_else(|error| {
        out::complain(&error.to_string());
        ExitCode::FAILURE
    });
    stderr::flush();
    code
}

fn run_command(command: Command) -> out::CommandResult {
    let heaps = match command {
        Command::Start(_) => arenas::limit(false)?,
        Command::Backup(_) | Command::Restore(_) => arenas::limit(true)?,
        _ => None,
    };
    signals::end_process_1_on_stop()?;
    let moves_keys = matches!(
        command,
        Command::Backup(_)
            | Command::Backups(_)
            | Command::Restore(_)
            | Command::Export(_)
            | Command::Import(_)
    );
    let _cache = moves_keys.then(clockwise::ThreadCache::start);
    match command {
        Command::Start(start) => start.run(heaps),
        Command::Init(init) => init.run(),
        Command::Dev(dev) => dev.run(),
        Command::DevProvider(provider) => provider.run(),
        Command::Kubernetes(kubernetes) => kubernetes.run(),
        Command::Cluster(cluster) => cluster.run(),
        Command::Config(config) => config.run(),
        Command::Autoscale(autoscale) => autoscale.run(),
        Command::User(user) => user.run(),
        Command::Namespace(namespace) => namespace.run(),
        Command::Status(status) => status.run(),
        Command::Wait(wait) => wait.run(),
        Command::Get(get) => get.run(),
        Command::Put(put) => put.run(),
        Command::Del(del) => del.run(),
        Command::Explain(explain) => explain.run(),
        Command::Keys(keys) => keys.run(),
        Command::Verify(verify) => verify.run(),
        Command::ForceComplete(force) => force.run(),
        Command::Rejoin(rejoin) => rejoin.run(),
        Command::Meet(meet) => meet.run(),
        Command::Secret(secret) => secret.run(),
        Command::Changes(changes) => changes.run(),
        Command::Backup(backup) => backup.run(),
        Command::Backups(backups) => backups.run(),
        Command::Restore(restore) => restore.run(),
        Command::Export(export) => export.run(),
        Command::Import(import) => import.run(),
        Command::Check(check) => Ok(check.run()),
        Command::Completions(completions) => completions.run(Cli::command()),
        Command::ManPages(pages) => pages.run(Cli::command()),
    }
}

/// Reads the command line and the environment.
fn parse() -> Cli {
    // Kubernetes puts the addresses of all services into the environment. For a service called `clockwise` it sets
    // `CLOCKWISE_PORT=tcp://10.0.0.11:7001`, which is not a setting.
    let of_a_service = |arg: &Arg| {
        let name = arg.get_env().and_then(|name| name.to_str()).filter(|name| name.ends_with("_PORT"));
        name.and_then(|name| std::env::var(name).ok()).is_some_and(|value| value.contains("://"))
    };
    let without = |arg: Arg| if of_a_service(&arg) { arg.env(None) } else { arg };
    let command = || Cli::command().mut_subcommands(|sub| sub.mut_args(without));
    let matches = command().try_get_matches().or_else(|error| match error.kind() {
        clap::error::ErrorKind::ArgumentConflict => backups::without_variables(command()).try_get_matches(),
        _ => Err(error),
    });
    matches.and_then(|matches| Cli::from_arg_matches(&matches)).unwrap_or_else(|error| {
        let words: Vec<String> =
            std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
        let error = usage::explained(error, &words);
        if error.use_stderr() && supervised::is_asked_for(&words) {
            let _nobody_reads = error.print();
            std::process::exit(supervised::NEEDS_OPERATOR.into());
        }
        error.exit()
    })
}

#[cfg(test)]
mod tests {
    use super::Cli;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }
}
