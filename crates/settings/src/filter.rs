//! Checks `--log-level`: a level, or levels for modules, as `tracing-subscriber` reads them.
//!
//! `tracing-subscriber` takes an unknown word for the name of a module and then hides all other logs, so a misspelt
//! level must be refused here.

use tracing_subscriber::filter::Targets;

/// The filter for `tracing-subscriber`.
pub fn parse_filter(text: &str) -> Result<String, String> {
    if text.trim().is_empty() {
        return Ok("info".to_owned());
    }
    // The program has no spans, so a part that filters by spans selects nothing.
    let parts = parts(text).into_iter().filter(|part| !part.contains('['));
    let directives: Result<Vec<String>, String> = parts.map(|part| directive(part.trim())).collect();
    let directives = directives?.join(",");
    directives.parse::<Targets>().map_err(|error| format!("`{directives}`: {error}"))?;
    Ok(if directives.is_empty() { "error".to_owned() } else { directives })
}

/// Splits at commas. Commas within brackets belong to a span filter, and do not split.
fn parts(text: &str) -> Vec<&str> {
    let mut depth = 0;
    let separates = |letter: char| {
        match letter {
            '[' | '{' => depth += 1,
            ']' | '}' => depth -= 1,
            _ => {}
        }
        letter == ',' && depth <= 0
    };
    text.split(separates).collect()
}

fn directive(part: &str) -> Result<String, String> {
    let unknown = |word: &str| {
        format!(
            "`{word}` is no level: write error, warn, info, debug, trace or off, or one of them for a module: \
             clockwise::peer=debug"
        )
    };
    if let Some((module, word)) = part.rsplit_once('=') {
        return level(word).map(|level| format!("{}={level}", module.trim())).ok_or_else(|| unknown(word));
    }
    match level(part) {
        Some(level) => Ok(level.to_owned()),
        // A module without a level: everything that it logs.
        None if part.contains("::") || part.starts_with("clockwise") => Ok(part.to_owned()),
        None => Err(unknown(part)),
    }
}

/// Reads a level. Also accepts the names that Redis, syslog and Python use.
fn level(word: &str) -> Option<&'static str> {
    Some(match word.trim().to_ascii_lowercase().as_str() {
        "off" | "none" | "nothing" | "0" => "off",
        "error" | "err" | "critical" | "crit" | "fatal" | "1" => "error",
        "warn" | "warning" | "2" => "warn",
        "info" | "information" | "notice" | "3" => "info",
        "debug" | "verbose" | "4" => "debug",
        "trace" | "5" => "trace",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::parse_filter;

    #[test]
    fn common_words_are_levels_and_others_are_refused() {
        for (said, filter) in [
            ("warning", "warn"),
            ("WARN", "warn"),
            (" err ", "error"),
            ("verbose", "debug"),
            ("", "info"),
            ("Warning, clockwise::peer=DEBUG", "warn,clockwise::peer=debug"),
            ("clockwise::peer", "clockwise::peer"),
            ("info,[request{key=\"a,b\"}]=trace", "info"),
            ("[request]=trace", "error"),
        ] {
            assert_eq!(parse_filter(said).as_deref(), Ok(filter), "{said}");
        }
        for wrong in ["loud", "info,loud", "clockwise::peer=loud", "info,"] {
            assert!(parse_filter(wrong).unwrap_err().contains("is no level"), "{wrong}");
        }
    }
}
