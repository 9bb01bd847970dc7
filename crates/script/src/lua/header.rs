//! The first line of a script for Redis 7: `#!lua flags=no-writes`.

/// The flags that a script declares.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Header {
    writes: bool,
}

/// Flags that make no difference here.
const OTHER_FLAGS: [&[u8]; 4] = [b"allow-oom", b"allow-stale", b"no-cluster", b"allow-cross-slot-keys"];

impl Header {
    /// Splits a script into its header, if it has one, and the rest of the source. The rest begins with the first
    /// line's newline, so that lines keep their numbers.
    pub(crate) fn take(text: &[u8]) -> Result<(Option<Header>, &[u8]), String> {
        let Some(rest) = text.strip_prefix(b"#!") else { return Ok((None, text)) };
        let end = rest.iter().position(|byte| *byte == b'\n').ok_or("ERR Invalid script shebang")?;
        let (line, body) = rest.split_at(end);
        let mut words = line.split(|byte| *byte == b' ').filter(|word| !word.is_empty());
        let refuse = |what: &str, word: &[u8]| Err(format!("ERR {what}: {}", shown(word)));
        match words.next() {
            Some(b"lua") => {}
            engine => return refuse("Unexpected engine in script shebang", engine.unwrap_or_default()),
        }
        let mut header = Header { writes: true };
        for word in words {
            let Some(flags) = word.strip_prefix(b"flags=") else {
                return refuse("Unknown lua shebang option", word);
            };
            for flag in flags.split(|byte| *byte == b',') {
                match flag {
                    b"no-writes" => header.writes = false,
                    b"" => {}
                    flag if OTHER_FLAGS.contains(&flag) => {}
                    flag => return refuse("Unexpected flag in script shebang", flag),
                }
            }
        }
        Ok((Some(header), body))
    }

    /// Whether a script is read-only, given its header and whether the command is `EVAL_RO` or `EVALSHA_RO`.
    pub(crate) fn reads_only(header: Option<Header>, command_reads_only: bool) -> Result<bool, String> {
        match header {
            Some(Header { writes: true }) if command_reads_only => {
                Err("ERR Can not execute a script with write flag using *_ro command.".to_owned())
            }
            Some(Header { writes }) => Ok(!writes),
            None => Ok(command_reads_only),
        }
    }
}

fn shown(word: &[u8]) -> String {
    String::from_utf8_lossy(word).chars().take(100).collect()
}
