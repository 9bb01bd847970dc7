//! `import --verify`: names each key that differs between a Redis and the cluster, as soon as that is certain.

use super::Import;
use crate::{
    cli::transfer_flags::INCOMPLETE,
    out::{self, CommandResult},
};
use clockwise_transfer::{Cluster, follow::verify::compare, reader::await_delivery, redis::RedisSource};
use serde_json::json;
use std::process::ExitCode;

pub(super) fn run(flags: &Import, source: &RedisSource, cluster: &Cluster) -> CommandResult {
    if flags.json {
        out::raw(b"{\"different_keys\":[")?;
    }
    let (line, mut different) = (flags.transfer.show_progress(), 0_u64);
    source.warn_of_side_effects(&line.progress());
    await_delivery(cluster, &line.progress());
    let may_lack_writes = line.progress().may_lack_writes();
    line.print_warnings();
    let compared = compare(source, cluster, &line.progress(), &mut |key| {
        different += 1;
        if !flags.json {
            return line.suspend(|| out::line(format!("Different {key}")));
        }
        let mut text = Vec::from(if different == 1 { "\n" } else { ",\n" });
        key.write_json(&mut text).and_then(|()| line.suspend(|| out::raw(&text)))
    });
    let harm = source.harm().inspect(|it| line.progress().warn(it.clone()));
    let mut result = json!({ "different": different, "warnings": line.progress().warnings() });
    drop(line);
    match &compared {
        Ok(keys) => result["keys"] = (*keys).into(),
        Err(error) => result["error"] = error.message.as_str().into(),
    }
    if flags.json {
        out::line(format!("],{}", &result.to_string()[1..]))?;
    }
    match (out::counted(compared?, "key"), different) {
        _ if flags.json => {}
        (keys, 0) => out::line(format!("Compared {keys}. Both sides are equal."))?,
        (keys, _) => out::line(format!(
            "Compared {keys}. Found {}, named above.",
            out::counted(different, "difference")
        ))?,
    }
    Ok(if different == 0 && harm.is_none() && !may_lack_writes {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(INCOMPLETE)
    })
}
