//! `restore --from`: writes a backup into a running cluster.

use super::{
    flags::{ChoiceFlags, LocationFlags},
    pages,
};
use crate::{
    cli::transfer_flags::{INCOMPLETE, TransferFlags, exit_code},
    flags::ServerFlags,
    out::{self, CommandResult},
};
use clap::Args;
use clockwise_admin::amounts::size;
use clockwise_transfer::backup::{
    self, Differences, LastBefore, RestoreMode, RestoreOptions, Restored, Summary,
};
use serde_json::json;
use std::ffi::OsString;

/// The flags of `restore` that go with `--from`.
#[derive(Args)]
pub struct RestoreFrom {
    /// Restore into the running cluster of --server, from this folder or from s3://BUCKET/PREFIX
    #[arg(long, value_name = "LOCATION")]
    from: Option<String>,
    #[command(flatten)]
    choice: ChoiceFlags,
    /// Only keys that match this pattern, such as 'cart:*'
    #[arg(long = "match", value_name = "PATTERN")]
    pattern: Option<OsString>,
    /// Only this namespace [default: the sharded keyspace and all namespaces]
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    /// Restore that namespace under this name
    #[arg(long = "into", value_name = "NAME", requires = "namespace")]
    new_name: Option<String>,
    /// Also into a cluster that has keys. Those of the backup replace keys of the same name, and the others stay
    #[arg(long)]
    merge: bool,
    /// With --merge: also delete the keys that the backup lacks, as far as --match and --namespace select them
    #[arg(long, requires = "merge")]
    delete_extra: bool,
    /// Check the backup, show what would change, and write nothing
    #[arg(long)]
    dry_run: bool,
    /// Write only keys that do not exist, as after an accidental flush. The others keep their values, also while clients write
    #[arg(long, conflicts_with = "merge")]
    only_missing: bool,
    /// Set that namespace back to the backup in one step, which deletes its other keys. Its URL, users and limits stay
    #[arg(long, requires = "namespace", conflicts_with_all = ["merge", "only_missing", "pattern"])]
    replace: bool,
    /// Go on although keys are evicted to make room, also newer ones
    #[arg(long)]
    allow_eviction: bool,
    /// Also restore the users, with their passwords, and the settings of the cluster
    #[arg(long)]
    with_users: bool,
    #[command(flatten)]
    location: LocationFlags,
    #[command(flatten)]
    transfer: TransferFlags,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: ServerFlags,
}

impl RestoreFrom {
    /// The ids of the flags that `restore COPY` refuses.
    pub const FLAGS: [&str; 17] = [
        "from",
        "at",
        "id",
        "cluster",
        "pattern",
        "namespace",
        "new_name",
        "merge",
        "delete_extra",
        "dry_run",
        "only_missing",
        "replace",
        "allow_eviction",
        "with_users",
        "key_file",
        "pace",
        "json",
    ];

    /// Checks the backup, and writes it.
    pub fn run(self) -> CommandResult {
        let location = self.location.open(self.from.as_deref().unwrap_or_default())?;
        let cluster = self.transfer.cluster(&self.server)?;
        let line = self.transfer.show_progress();
        let options = RestoreOptions {
            choice: self.choice.choice(),
            delete_extra: self.delete_extra,
            dry_run: self.dry_run,
            pattern: self.pattern.map(|pattern| pattern.into_encoded_bytes().into()),
            namespace: self.namespace,
            new_name: self.new_name,
            mode: match () {
                () if self.replace => RestoreMode::Replace,
                () if self.merge => RestoreMode::Merge,
                () if self.only_missing => RestoreMode::OnlyMissing,
                () => RestoreMode::Fill,
            },
            allow_eviction: self.allow_eviction,
            with_users: self.with_users,
            pace: self.transfer.pace(),
            progress: line.progress(),
        };
        let restored = backup::restore(&location, &cluster, &options, |chosen, others| {
            line.suspend(|| announce(chosen, others, options.dry_run))
        })?;
        drop(line);
        let Restored { summary, written, namespaces, users, settings, .. } = &restored;
        let code = if restored.has_evicted && !options.allow_eviction
            || options.mode == RestoreMode::Fill && written.kept > 0
            || summary.may_lack_writes()
            || restored.unfit > 0
        {
            INCOMPLETE.into()
        } else {
            exit_code(written, options.allow_eviction)
        };
        if self.json {
            let json = json!({
                "backup": pages::summary_json(summary),
                "keys": written.keys,
                "bytes": written.bytes,
                "expired": written.expired,
                "trimmed": written.trimmed,
                "damaged": written.damaged,
                "evicted": restored.has_evicted,
                "kept": written.kept,
                "overwritten": overwritten(&restored, &options),
                "differences": restored.differences,
                "dry_run": options.dry_run,
                "last_before": restored.last_before,
                "warnings": options.progress.warnings(),
                "namespaces": namespaces,
                "users": users,
                "settings": settings,
            });
            return out::done(format!("{json:#}")).map(|_| code);
        }
        out::done(if options.dry_run { dry_run_page(&restored, &options) } else { page(&restored, &options) })
            .map(|_| code)
    }
}

fn overwritten(restored: &Restored, options: &RestoreOptions) -> Option<u64> {
    if options.mode == RestoreMode::OnlyMissing {
        Some(0)
    } else {
        restored.differences.as_ref().map(|it| it.changed.0)
    }
}

fn dry_run_page(restored: &Restored, options: &RestoreOptions) -> String {
    let Differences { missing, changed, extra } = restored.differences.clone().unwrap_or_default();
    let deletes = options.delete_extra || options.mode == RestoreMode::Replace;
    let kinds = [
        ("create", missing, "that only the backup has"),
        (
            if options.mode == RestoreMode::OnlyMissing { "keep" } else { "overwrite" },
            changed,
            "with other values",
        ),
        (if deletes { "delete" } else { "keep" }, extra, "that the backup lacks"),
    ];
    let lines = kinds.map(|(verb, (count, first), what)| {
        let more = if count > first.len() as u64 { "\n    …" } else { "" };
        let names = String::from_iter(first.iter().map(|name| format!("\n    {name}")));
        format!("\n  {verb} {} {what}{names}{more}", out::counted(count, "key"))
    });
    format!("Nothing was written. A restore of {} would{}", pages::title(&restored.summary), lines.concat())
}

fn page(restored: &Restored, options: &RestoreOptions) -> String {
    let Restored { summary, written, namespaces, users, settings, .. } = restored;
    let mut text =
        format!("Restored {} keys ({}) from backup {}", written.keys, size(written.bytes), summary.id);
    if summary.may_lack_writes() {
        text += ", which may lack writes";
    }
    if restored.has_evicted {
        text += "; keys were evicted meanwhile";
    }
    if written.may_hide_writes {
        text += "; writes of clients may be hidden: see the warning";
    }
    if written.expired > 0 {
        text += &format!("; {} had expired", written.expired);
    }
    if written.trimmed > 0 {
        text += &format!("; {} lost siblings", written.trimmed);
    }
    if written.damaged > 0 {
        text += &format!("; left out {}", out::counted(written.damaged, "damaged stream"));
    }
    if options.mode == RestoreMode::OnlyMissing {
        text += &format!("; kept {} that existed", out::counted(written.kept, "key"));
    } else if written.kept > 0 {
        text += &format!(
            "; left out {} that clients had written meanwhile, which --merge overwrites",
            out::counted(written.kept, "key")
        );
    }
    if options.mode == RestoreMode::Merge {
        let keys = overwritten(restored, options)
            .map_or("an unknown number of keys".to_owned(), |it| out::counted(it, "key"));
        text += &format!("; overwrote {keys} that had other values");
    }
    if let Some(differences) = restored.differences.as_ref().filter(|_| options.delete_extra) {
        text += &format!("; deleted {} that the backup lacks", out::counted(differences.extra.0, "key"));
    }
    if options.mode == RestoreMode::Replace {
        text += &format!("; they have replaced all keys of namespace {}", namespaces.join(", "));
    } else if !namespaces.is_empty() {
        let users = if options.with_users { "" } else { ", without their users" };
        text += &format!("; namespaces{users}: {}", namespaces.join(", "));
    }
    if options.with_users {
        text += &format!("; {users} users and {settings} settings");
    }
    if !namespaces.is_empty() && !options.with_users && options.mode != RestoreMode::Replace {
        text += "\nFor a new namespace, `clockwise namespace set NAME --new-password` makes a login";
    }
    if restored.left_out != (0, 0) {
        let (users, settings) = restored.left_out;
        let (users, settings) =
            (out::counted(users as u64, "user"), out::counted(settings as u64, "setting"));
        text += &format!("\nThe backup also has {users} and {settings}, which --with-users restores");
    }
    text
}

/// Names the backup before anything is written, because a run that is killed prints no error.
fn announce(summary: &Summary, last_before: &[LastBefore], is_dry_run: bool) {
    let (Summary { id, keys, .. }, title) = (summary, pages::title(summary));
    if !is_dry_run {
        out::complain(&format!(
            "restoring {title}, with {keys} keys. After an interruption, repeat with --id {id}"
        ));
    }
    pages::warnings(summary).for_each(|warning| out::complain(&warning));
    for LastBefore { loss, id, keys } in last_before {
        out::complain(&match *id == summary.id {
            true => format!("this is the last backup before {loss}"),
            false => format!(
                "the last backup before {loss} has {keys} keys. To get them back, restore with --only-missing --id {id}"
            ),
        });
    }
}
