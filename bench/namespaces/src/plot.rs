//! The plot of a soak: panels over the same time.

use harness::svg::{begin, line, number, put, text};
use std::ops::Range;

const LEFT: f64 = 64.0;
const RIGHT: f64 = 820.0;
/// Height of a panel, and from one to the next.
const HEIGHT: f64 = 80.0;
const NEXT: f64 = 120.0;

/// Each panel has a title and a value for each period. `events` are shaded periods.
pub fn svg(panels: &[(String, Vec<f64>)], events: &[(&str, Range<usize>)], duration_s: u64) -> String {
    let (end, periods) = (NEXT * panels.len() as f64, panels[0].1.len());
    let mut svg = begin(
        (RIGHT + 20.0, end + 56.0),
        "Memory, disk space and p99 latency of four namespaces under a constant load",
    );
    let x = |period: usize| LEFT + (RIGHT - LEFT) * period as f64 / periods as f64;
    for (at, (title, values)) in panels.iter().enumerate() {
        let (top, half) = (NEXT * (at + 1) as f64 - HEIGHT, values.iter().copied().fold(2.0, f64::max) / 2.0);
        let unit = 10f64.powf(half.log10().floor());
        let step = (half / unit).ceil() * unit;
        let y = |value: f64| top + HEIGHT * (1.0 - value / step / 2.0);
        text(&mut svg, "title", "start", (LEFT, top - 10.0), title);
        for (name, periods) in events {
            let (from, width) = (x(periods.start), x(periods.end) - x(periods.start));
            put(
                &mut svg,
                format_args!(
                    "<rect class=\"high\" x=\"{from:.1}\" y=\"{top}\" width=\"{width:.1}\" height=\"{HEIGHT}\"/>"
                ),
            );
            if at == 0 {
                text(&mut svg, "tick", "middle", (from + width / 2.0, top + HEIGHT - 6.0), name);
            }
        }
        for tick in [0.0, step, 2.0 * step] {
            put(&mut svg, format_args!("<path class=\"grid\" d=\"M{LEFT} {:.1}H{RIGHT}\"/>", y(tick)));
            text(&mut svg, "tick", "end", (LEFT - 8.0, y(tick) + 4.0), &number(tick));
        }
        let points =
            values.iter().enumerate().map(|(period, value)| format!("{:.1},{:.1}", x(period + 1), y(*value)));
        line(&mut svg, "line", &Vec::from_iter(points).join(" "));
    }
    for quarter in 0..=4 {
        let minutes = (quarter as f64 * duration_s as f64 / 2.4).round() / 100.0;
        text(&mut svg, "tick", "middle", (x(quarter * periods / 4), end + 18.0), &number(minutes));
    }
    text(&mut svg, "tick", "middle", ((LEFT + RIGHT) / 2.0, end + 42.0), "Minutes since the start");
    svg + "</svg>\n"
}
