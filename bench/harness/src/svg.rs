//! The elements of plots, which follow the light or dark mode of their reader.

use std::fmt::Write;

/// Colours for both modes. The background is part of the picture, so that it can be read on any page.
const STYLE: &str = "\
text{font:13px system-ui,-apple-system,'Segoe UI',Helvetica,Arial,sans-serif;fill:#1f2328}\
.title{font-weight:600}.tick{font-size:12px;fill:#59636e}.page{fill:#fff}\
.grid{stroke:#d1d9e0;stroke-width:1}.high{fill:#0969da;fill-opacity:.09}\
.line{fill:none;stroke:#0969da;stroke-width:2;stroke-linejoin:round}\
.bound{fill:none;stroke:#bc4c00;stroke-width:1.5;stroke-dasharray:5 4}\
@media(prefers-color-scheme:dark){text{fill:#f0f6fc}.tick{fill:#9198a1}.page{fill:#0d1117}\
.grid{stroke:#3d444d}.high{fill:#4493f8;fill-opacity:.16}.line{stroke:#4493f8}.bound{stroke:#f0883e}}";

/// The start of a picture, with its style and background.
pub fn begin((width, height): (f64, f64), title: &str) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" role=\"img\">\n\
         <title>{title}</title>\n\
         <style>{STYLE}</style>\n<rect class=\"page\" width=\"{width}\" height=\"{height}\" rx=\"8\"/>\n"
    )
}

/// Adds a line through the points.
pub fn line(svg: &mut String, class: &str, points: &str) {
    put(svg, format_args!("<polyline class=\"{class}\" points=\"{points}\"/>"));
}

/// Adds a text.
pub fn text(svg: &mut String, class: &str, anchor: &str, (x, y): (f64, f64), text: &str) {
    put(
        svg,
        format_args!(
            "<text class=\"{class}\" x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{text}</text>"
        ),
    );
}

/// Adds any element.
pub fn put(svg: &mut String, element: std::fmt::Arguments<'_>) {
    writeln!(svg, "{element}").expect("a string takes all text");
}

/// With a comma before each three digits.
pub fn number(value: f64) -> String {
    if value < 1_000.0 {
        return value.to_string();
    }
    format!("{},{:03}", (value / 1_000.0) as u64, value as u64 % 1_000)
}
