//! A plot of several panels over the same time.

use crate::svg::{begin, line, number, put, text};
use std::ops::Range;

/// Left and right end of all panels.
const LEFT: f64 = 64.0;
const RIGHT: f64 = 820.0;
/// Height of a panel, and from one to the next.
const HEIGHT: f64 = 100.0;
const NEXT: f64 = 144.0;

/// One figure over time.
#[derive(Default)]
pub struct Panel {
    /// The figure and its unit.
    pub title: String,
    /// Seconds since the start, and the value then.
    pub points: Vec<(f64, f64)>,
    /// The same for a dashed line, which the title explains.
    pub bound: Vec<(f64, f64)>,
    /// Whether the vertical scale is logarithmic.
    pub logarithmic: bool,
}

impl Panel {
    /// One line on a linear scale.
    pub fn new(title: &str, points: impl IntoIterator<Item = (f64, f64)>) -> Panel {
        Panel { title: title.to_owned(), points: Vec::from_iter(points), ..Panel::default() }
    }
}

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

/// The plot as SVG. `events` are shaded periods, in seconds.
pub fn svg(title: &str, panels: &[Panel], events: &[(&str, Range<f64>)], end_s: f64) -> String {
    let bottom = NEXT * panels.len() as f64;
    let mut svg = begin((RIGHT + 20.0, bottom + 56.0), title);
    let x = |at_s: f64| LEFT + (RIGHT - LEFT) * at_s.min(end_s) / end_s.max(1.0);
    for (at, panel) in panels.iter().enumerate() {
        let top = NEXT * (at + 1) as f64 - HEIGHT;
        let values = panel.points.iter().chain(&panel.bound).map(|(_, value)| *value);
        let (scale, ticks) = match panel.logarithmic {
            true => Scale::logarithmic(top, values),
            false => Scale::linear(top, values.fold(1.0, f64::max)),
        };
        text(&mut svg, "title", "start", (LEFT, top - 12.0), &panel.title);
        for (name, period) in events {
            let (from, to) = (x(period.start), x(period.end));
            let outline = format!("M{from:.1} {top}H{to:.1}v{HEIGHT}H{from:.1}");
            put(&mut svg, format_args!(r#"<path class="high" d="{outline}"/>"#));
            if at == 0 {
                text(&mut svg, "tick", "middle", (from.midpoint(to), top + HEIGHT - 6.0), name);
            }
        }
        for tick in ticks {
            put(&mut svg, format_args!(r#"<path class="grid" d="M{LEFT} {:.1}H{RIGHT}"/>"#, scale.y(tick)));
            text(&mut svg, "tick", "end", (LEFT - 8.0, scale.y(tick) + 4.0), &number(tick));
        }
        for (class, points) in [("bound", &panel.bound), ("line", &panel.points)] {
            let points = points.iter().map(|&(at_s, value)| format!("{:.1},{:.1}", x(at_s), scale.y(value)));
            line(&mut svg, class, &Vec::from_iter(points).join(" "));
        }
    }
    let minutes = (end_s / 60.0) as usize;
    for minute in (0..=minutes).step_by(minutes.div_ceil(12).max(1)) {
        text(&mut svg, "tick", "middle", (x(minute as f64 * 60.0), bottom + 18.0), &minute.to_string());
    }
    text(&mut svg, "tick", "middle", (LEFT.midpoint(RIGHT), bottom + 42.0), "Minutes since the start");
    svg + "</svg>\n"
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
