//! The plot: three panels over the same time, as an SVG that follows the light or dark mode of its reader.

use crate::{TIMES, timeline::Timeline};
use harness::svg::{begin, line, number, put, text};

/// Width and height of the picture.
const SIZE: (f64, f64) = (840.0, 584.0);
/// Left and right end of all panels.
const LEFT: f64 = 64.0;
const RIGHT: f64 = 820.0;
/// Height of a panel, and from one to the next.
const HEIGHT: f64 = 128.0;
const NEXT: f64 = 176.0;
/// Upper end of the first panel.
const TOP: f64 = 48.0;

/// The vertical scale of a panel.
struct Scale {
    /// Upper end of the panel.
    top: f64,
    low: f64,
    high: f64,
    logarithmic: bool,
}

impl Scale {
    fn y(&self, value: f64) -> f64 {
        let place = |value: f64| if self.logarithmic { value.log10() } else { value };
        let part = (place(value.max(self.low)) - place(self.low)) / (place(self.high) - place(self.low));
        self.top + HEIGHT * (1.0 - part)
    }

    /// From 0 to the highest value, in few round steps.
    fn linear(top: f64, most: f64) -> (Scale, Vec<f64>) {
        let rough = (most / 4.0).max(1.0);
        let unit = 10f64.powf(rough.log10().floor());
        let step = [1.0, 2.0, 5.0, 10.0].into_iter().map(|times| times * unit).find(|step| *step >= rough);
        let step = step.unwrap_or(unit);
        let steps = (most / step).ceil().max(1.0);
        let ticks = (0..=steps as u32).map(|tick| f64::from(tick) * step).collect();
        (Scale { top, low: 0.0, high: steps * step, logarithmic: false }, ticks)
    }

    /// Whole powers of ten around all values.
    fn logarithmic(top: f64, values: impl Iterator<Item = f64> + Clone) -> (Scale, Vec<f64>) {
        let positive = values.filter(|value| *value > 0.0);
        let low = positive.clone().fold(f64::INFINITY, f64::min).min(1e6).log10().floor() as i32;
        let high = (positive.fold(0.0, f64::max).max(1e-6).log10().ceil() as i32).max(low + 1);
        let ticks = (low..=high).map(|power| 10f64.powi(power)).collect();
        (Scale { top, low: 10f64.powi(low), high: 10f64.powi(high), logarithmic: true }, ticks)
    }
}

/// The plot of a whole run.
pub fn svg(timeline: &Timeline) -> String {
    let mut svg = begin(
        SIZE,
        "Requests a second, servers and p99 latency of a cluster that grows and shrinks with its load",
    );
    let x = |at_s: f64| LEFT + (RIGHT - LEFT) * at_s / timeline.end_s.max(1.0);
    let (rises_s, falls_s) = timeline.high_s;
    let target = f64::from(timeline.target);
    let capacity: Vec<(f64, f64)> =
        timeline.servers.iter().map(|(at_s, servers)| (*at_s, *servers as f64 * target)).collect();
    let servers: Vec<(f64, f64)> =
        timeline.servers.iter().map(|(at_s, servers)| (*at_s, *servers as f64)).collect();
    let highest = |steps: &[(f64, f64)]| steps.iter().map(|(_, value)| *value).fold(1.0, f64::max);
    let rates = timeline.points.iter().map(|point| point.rate);
    let latencies = timeline.points.iter().map(|point| point.p99_ms);
    let panels = [
        ("Requests a second", Scale::linear(TOP, rates.clone().fold(highest(&capacity), f64::max))),
        ("Servers", Scale::linear(TOP + NEXT, highest(&servers))),
        (
            "p99 latency in milliseconds (logarithmic)",
            Scale::logarithmic(TOP + 2.0 * NEXT, latencies.clone()),
        ),
    ];
    for (title, (scale, ticks)) in &panels {
        panel(&mut svg, title, scale, ticks, (x(rises_s), x(falls_s)));
        minutes(&mut svg, scale.top + HEIGHT, timeline.end_s, &x);
    }
    let [(_, (rate, _)), (_, (count, _)), (_, (latency, _))] = &panels;
    let times: Vec<f64> = timeline.points.iter().map(|point| x(point.at_s)).collect();
    let curve = |values: &mut dyn Iterator<Item = f64>, scale: &Scale| {
        let points = times.iter().zip(values).map(|(x, value)| format!("{x:.1},{:.1}", scale.y(value)));
        points.collect::<Vec<_>>().join(" ")
    };
    let steps = |steps: &[(f64, f64)], scale: &Scale| {
        let ends = steps.iter().skip(1).map(|(at_s, _)| *at_s).chain([timeline.end_s]);
        let points = steps.iter().zip(ends).map(|((from_s, value), to_s)| {
            let y = scale.y(*value);
            format!("{:.1},{y:.1} {:.1},{y:.1}", x(*from_s), x(to_s.min(timeline.end_s)))
        });
        points.collect::<Vec<_>>().join(" ")
    };
    line(&mut svg, "bound", &steps(&capacity, rate));
    line(&mut svg, "line", &curve(&mut rates.clone(), rate));
    line(&mut svg, "line", &steps(&servers, count));
    line(&mut svg, "line", &curve(&mut latencies.clone(), latency));
    legend(&mut svg);
    text(&mut svg, "tick", "middle", ((LEFT + RIGHT) / 2.0, SIZE.1 - 14.0), "Minutes since the start");
    let high = format!("{TIMES} times the load");
    text(&mut svg, "tick", "middle", (x((rises_s + falls_s) / 2.0), TOP + NEXT + HEIGHT - 8.0), &high);
    svg.push_str("</svg>\n");
    svg
}

/// The grid of a panel, its title, and the time of the high load.
fn panel(svg: &mut String, title: &str, scale: &Scale, ticks: &[f64], (from, to): (f64, f64)) {
    let (top, width) = (scale.top, to - from);
    put(
        svg,
        format_args!(
            "<rect class=\"high\" x=\"{from:.1}\" y=\"{top}\" width=\"{width:.1}\" height=\"{HEIGHT}\"/>"
        ),
    );
    text(svg, "title", "start", (LEFT, top - 14.0), title);
    for tick in ticks {
        let y = scale.y(*tick);
        put(svg, format_args!("<path class=\"grid\" d=\"M{LEFT} {y:.1}H{RIGHT}\"/>"));
        text(svg, "tick", "end", (LEFT - 8.0, y + 4.0), &number(*tick));
    }
}

/// A mark for each minute below a panel, with its number below the last one.
fn minutes(svg: &mut String, bottom: f64, end_s: f64, x: &dyn Fn(f64) -> f64) {
    for minute in 0..=(end_s / 60.0) as u32 {
        let at = x(f64::from(minute) * 60.0);
        put(svg, format_args!("<path class=\"grid\" d=\"M{at:.1} {bottom}v4\"/>"));
        if bottom > TOP + 2.0 * NEXT {
            text(svg, "tick", "middle", (at, bottom + 18.0), &minute.to_string());
        }
    }
}

/// What the two lines of the first panel are.
fn legend(svg: &mut String) {
    let y = TOP - 18.0;
    for (class, from, what) in
        [("line", 420.0, "sent by clients"), ("bound", 560.0, "what the servers are meant to take")]
    {
        put(svg, format_args!("<path class=\"{class}\" d=\"M{from} {y}h24\"/>"));
        text(svg, "tick", "start", (from + 30.0, y + 4.0), what);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scales_hold_all_values_with_round_ticks() {
        let (scale, ticks) = Scale::linear(0.0, 2_400.0);
        assert_eq!(ticks, [0.0, 1_000.0, 2_000.0, 3_000.0]);
        assert_eq!((scale.y(0.0), scale.y(3_000.0)), (HEIGHT, 0.0));
        assert_eq!(Scale::linear(0.0, 6.0).1, [0.0, 2.0, 4.0, 6.0]);
        let (scale, ticks) = Scale::logarithmic(0.0, [0.0, 2.0, 60.0].into_iter());
        assert_eq!(ticks, [1.0, 10.0, 100.0]);
        assert_eq!((scale.y(0.5), scale.y(10.0)), (HEIGHT, HEIGHT / 2.0));
        assert_eq!(number(12_050.0), "12,050");
    }
}
