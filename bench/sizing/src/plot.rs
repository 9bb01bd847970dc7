//! The plot: a panel for each kind of request, with two logarithmic axes.

use crate::curve::{Curve, MEASURED};
use harness::svg::{begin, line, number, put, text};

const SIZE: (f64, f64) = (840.0, 660.0);
/// Width and height of a panel.
const WIDTH: f64 = 340.0;
const HEIGHT: f64 = 210.0;
const SERVERS: [u32; 7] = [3, 6, 12, 24, 100, 250, 1_000];
/// The ends of the vertical axis.
const LOWEST: f64 = 0.7;
const HIGHEST: f64 = 400.0;
const TITLE: &str = "Throughput where CPU is the limit, as a multiple of that of three servers";
const STYLE: &str = "\
.routed{color:#2f81f7}.plain{color:#db6d28}.linear{color:#8c959f}circle{fill:currentColor}\
polyline{fill:none;stroke:currentColor;stroke-width:2}.linear{stroke-width:1}.simulated{stroke-dasharray:5 4}";

/// Two curves in a row share a panel.
pub fn svg(curves: &[Curve]) -> String {
    let mut svg = begin(SIZE, TITLE);
    put(&mut svg, format_args!("<style>{STYLE}</style>"));
    text(&mut svg, "title", "start", (56.0, 28.0), TITLE);
    for (class, x, label) in [
        ("routed", 56.0, "cluster clients"),
        ("plain", 210.0, "plain port"),
        ("linear", 340.0, "linear scaling"),
    ] {
        line(&mut svg, class, &format!("{x},50 {},50", x + 24.0));
        text(&mut svg, "tick", "start", (x + 30.0, 54.0), label);
    }
    for (at, curves) in (0..).zip(curves.chunks(2)) {
        panel(&mut svg, (56.0 + 410.0 * f64::from(at % 2), 105.0 + 290.0 * f64::from(at / 2)), curves);
    }
    svg + "</svg>\n"
}

fn panel(svg: &mut String, (left, top): (f64, f64), curves: &[Curve]) {
    let x = |servers: u32| left + WIDTH * (f64::from(servers) / 3.0).log(1_000.0 / 3.0);
    let y = |times: f64| top + HEIGHT * (1.0 - (times / LOWEST).max(1.0).log(HIGHEST / LOWEST));
    let place = |&(servers, efficiency): &(u32, f64)| (x(servers), y(efficiency * f64::from(servers) / 3.0));
    let path = |points: &[_]| {
        Vec::from_iter(points.iter().map(place).map(|(x, y)| format!("{x:.1},{y:.1}"))).join(" ")
    };
    let (requests, last) = (curves[0].requests, MEASURED.len() - 1);
    let pipelines =
        if requests.depth > 1 { format!(" in pipelines of {}", requests.depth) } else { String::new() };
    text(svg, "title", "start", (left, top - 10.0), &format!("{}{pipelines}", requests.command()));
    let (border, right) = (x(MEASURED[last]), left + WIDTH);
    put(svg, format_args!(r#"<path class="high" d="M{border:.1} {top}H{right}v{HEIGHT}H{border:.1}"/>"#));
    for times in [1.0, 3.0, 10.0, 30.0, 100.0, 300.0] {
        put(svg, format_args!(r#"<path class="grid" d="M{left} {:.1}H{right}"/>"#, y(times)));
        text(svg, "tick", "end", (left - 8.0, y(times) + 4.0), &format!("{times} ×"));
    }
    for servers in SERVERS {
        text(svg, "tick", "middle", (x(servers), top + HEIGHT + 16.0), &number(servers.into()));
    }
    text(svg, "tick", "middle", (left + WIDTH / 2.0, top + HEIGHT + 34.0), "servers");
    text(svg, "tick", "end", (border - 8.0, top + 30.0), "measured");
    text(svg, "tick", "start", (border + 8.0, top + 30.0), "simulated");
    line(svg, "linear", &path(&[(3, 1.0), (1_000, 1.0)]));
    for curve in curves {
        let class = if curve.requests.is_routed { "routed" } else { "plain" };
        line(svg, class, &path(&curve.points[..=last]));
        line(svg, &format!("{class} simulated"), &path(&curve.points[last..]));
        for (x, y) in curve.points[..=last].iter().map(place) {
            put(svg, format_args!(r#"<circle class="{class}" cx="{x:.1}" cy="{y:.1}" r="3.5"/>"#));
        }
    }
}
