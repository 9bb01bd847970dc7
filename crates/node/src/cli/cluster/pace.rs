//! `cluster pause`, `resume` and `pace`: how fast every server copies data for changes.

use super::{Failed, Told};
use crate::cli::out;
use clockwise::settings::ByteSize;
use clockwise_admin::{amounts::size, client::ClientError, view::ChangeView};
use serde_json::{Value, json};

/// The wanted speed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Pace {
    /// Bytes a second for each server; 0 pauses, `None` is no limit.
    To(Option<u64>),
    /// What it was before the pause.
    Resume,
}

/// Reads `20MiB` or `none`.
pub(super) fn parse(text: &str) -> Result<Pace, String> {
    if text.trim().eq_ignore_ascii_case("none") {
        return Ok(Pace::To(None));
    }
    let bytes: ByteSize = text.parse().map_err(|why| format!("{why}, or none"))?;
    Ok(Pace::To(Some(bytes.0 as u64)))
}

/// Tells all members. Those that do not answer are named: they keep the limit that they had.
pub(super) fn set(pace: &Pace, told: &Told) -> Result<(), Failed> {
    let mut members = told.server.members()?;
    members.look();
    let answers = members.each(|client| {
        let wanted = match pace {
            Pace::To(wanted) => *wanted,
            Pace::Resume => client.json::<ChangeView>(&[b"CW.CHANGE", b"STATUS"])?.pace_after_pause,
        };
        let text = wanted.map_or("NONE".to_owned(), |bytes| bytes.to_string());
        client.call(&[b"CW.CHANGE", b"PACE", text.as_bytes()])?;
        Ok::<_, ClientError>(wanted)
    });
    let failed = answers.iter().filter_map(|(member, answer)| Some((member, answer.as_ref().err()?)));
    let failed: Vec<String> = failed.map(|(member, why)| format!("{member}: {why}")).collect();
    let Some(slowest) = answers.values().flatten().copied().min_by_key(|pace| pace.unwrap_or(u64::MAX))
    else {
        return Err(format!("no member answers: {}", failed.join("; ")).into());
    };
    let servers = answers.len() - failed.len();
    let errors: Value = failed.iter().map(String::as_str).collect();
    told.say(json!({ "pace": slowest, "servers": servers, "errors": errors }), || match slowest {
        Some(0) => format!("{servers} servers copy nothing until `clockwise cluster resume`"),
        Some(bytes) => format!("{servers} servers copy at most {} a second each", size(bytes)),
        None => format!("{servers} servers copy without a limit"),
    })?;
    failed.iter().for_each(|why| out::complain(&format!("not told: {why}")));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Pace, parse};

    #[test]
    fn a_pace_is_a_size_or_none() {
        assert_eq!(parse("20MiB"), Ok(Pace::To(Some(20 << 20))));
        assert_eq!(parse("0"), Ok(Pace::To(Some(0))));
        assert_eq!(parse("None"), Ok(Pace::To(None)));
        assert!(parse("fast").unwrap_err().contains("64MiB"));
    }
}
