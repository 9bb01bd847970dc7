//! The header `Accept`: which of two media types a client wants. Wildcards choose neither.

use axum::http::{HeaderMap, header};

/// Whether the client names `other` with a higher weight than `default`. A type that is not named has the weight 0, which
/// means "not acceptable".
pub(super) fn prefers(headers: &HeaderMap, other: &str, default: &str) -> bool {
    weight(headers, other) > weight(headers, default)
}

fn weight(headers: &HeaderMap, name: &str) -> f32 {
    let lines = headers.get_all(header::ACCEPT).iter().filter_map(|line| line.to_str().ok());
    let weights = lines.flat_map(|line| line.split(',')).filter_map(|range| {
        let mut parts = range.split(';').map(str::trim);
        parts.next().filter(|kind| kind.eq_ignore_ascii_case(name))?;
        let given = parts.find_map(|part| part.strip_prefix(['q', 'Q'])?.strip_prefix('=')?.parse().ok());
        Some(given.filter(|weight| (0.0..=1.0).contains(weight)).unwrap_or(1.0))
    });
    weights.fold(0.0, f32::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_higher_weight_wins_and_zero_never() {
        for (accept, other) in [
            ("", false),
            ("*/*", false),
            ("a/other", true),
            ("text/html, A/Other;version=4;q=0.5, */*", true),
            ("a/other;q=0, */*", false),
            ("a/other ; Q=0.000", false),
            ("a/other, a/usual", false),
            ("a/other;q=0.5, a/usual;q=0.8", false),
            ("a/other, a/usual;q=0.8", true),
            ("a/usual;q=0, a/other;q=0.1", true),
            ("a/other;q=NaN", true),
        ] {
            let headers = HeaderMap::from_iter([(header::ACCEPT, accept.parse().unwrap())]);
            assert_eq!(prefers(&headers, "a/other", "a/usual"), other, "{accept}");
        }
    }
}
