//! Levels as text: `quorum`, `one`, `all`, `local_quorum`, `each_quorum` or a number, optionally followed by `:strict`
//! or `:sloppy`.

use clockwise_core::{
    limits::REPLICAS,
    request::{Level, Need},
};

/// Reads a level. It is sloppy unless `:strict` follows.
pub fn parse_level(text: &str) -> Result<Level, String> {
    let lower = text.trim().to_ascii_lowercase();
    let (need, manner) = lower.split_once([':', ' ']).unwrap_or((&lower, "sloppy"));
    let strict = match manner {
        "strict" => true,
        "sloppy" => false,
        _ => return Err(wrong(text)),
    };
    let need = match need {
        "one" => Need::One,
        "quorum" | "majority" => Need::Quorum,
        "all" => Need::All,
        "local_quorum" => Need::LocalQuorum,
        "each_quorum" => Need::EachQuorum,
        number => match number.parse::<u8>() {
            Ok(count) if (1..=REPLICAS).contains(&usize::from(count)) => Need::Count(count),
            _ => return Err(wrong(text)),
        },
    };
    Ok(Level { need, strict })
}

fn wrong(text: &str) -> String {
    format!(
        "`{text}` is not a level: write one, quorum, all, local_quorum, each_quorum or a number from 1 to {REPLICAS}, and :strict behind it if only owners may count"
    )
}
