//! Line charts in SVG.

const WIDTH: f64 = 640.0;
const HEIGHT: f64 = 360.0;
/// The plot's edges.
const LEFT: f64 = 72.0;
const RIGHT: f64 = WIDTH - 32.0;
const TOP: f64 = 64.0;
const BOTTOM: f64 = HEIGHT - 52.0;
/// Colors that stay distinct with color blindness.
const COLORS: [&str; 3] = ["#0072b2", "#d55e00", "#009e73"];

#[derive(Clone, Copy)]
pub(crate) enum Scale {
    /// From zero.
    Linear,
    Logarithmic,
}

pub(crate) struct Chart {
    pub(crate) title: String,
    pub(crate) x_label: &'static str,
    pub(crate) y_label: &'static str,
    /// The scale of both axes.
    pub(crate) scale: Scale,
    /// Each line's name and points.
    pub(crate) lines: Vec<(&'static str, Vec<(f64, f64)>)>,
}

struct Axis {
    scale: Scale,
    /// At least two, ascending. The first and the last are the ends.
    ticks: Vec<f64>,
}

impl Axis {
    fn new(scale: Scale, values: impl Iterator<Item = f64>) -> Self {
        let (low, high) = values.fold((f64::MAX, 0.01_f64), |(low, high), value| (low.min(value), high.max(value)));
        let round = |steps: &'static [f64]| (-3..10).flat_map(move |e| steps.iter().map(move |m| m * 10_f64.powi(e)));
        let ticks = match scale {
            Scale::Linear => {
                let step = round(&[1.0, 2.0, 5.0]).find(|step| step * 8.0 >= high).unwrap_or(high);
                (0..=(high / step).ceil() as u32).map(|i| f64::from(i) * step).collect()
            }
            Scale::Logarithmic => {
                let all: Vec<f64> = round(if high / low > 100.0 { &[1.0, 3.0] } else { &[1.0, 2.0, 5.0] }).collect();
                let first = all.iter().rposition(|tick| *tick <= low.min(high)).unwrap_or(0).min(all.len() - 2);
                let last = all.iter().position(|tick| *tick >= high).unwrap_or(all.len() - 1);
                all[first..=last.max(first + 1)].to_vec()
            }
        };
        Axis { scale, ticks }
    }

    /// Returns the coordinate of a value, where the axis runs from `start` to `end`.
    fn place(&self, value: f64, start: f64, end: f64) -> f64 {
        let (low, high) = (self.ticks[0], self.ticks[self.ticks.len() - 1]);
        let share = match self.scale {
            Scale::Linear => value / high,
            Scale::Logarithmic => (value / low).ln() / (high / low).ln(),
        };
        start + share * (end - start)
    }
}

fn text(x: f64, y: f64, attributes: &str, content: &str) -> String {
    format!(r#"<text x="{x:.1}" y="{y:.1}" {attributes}>{content}</text>"#)
}

fn tick_label(tick: f64) -> String {
    if tick >= 10_000.0 { format!("{}k", (tick / 1000.0).round()) } else { ((tick * 1e3).round() / 1e3).to_string() }
}

impl Chart {
    pub(crate) fn svg(&self) -> String {
        let drawable = |(x, y): &&(f64, f64)| matches!(self.scale, Scale::Linear) || (*x > 0.0 && *y > 0.0);
        let points = || self.lines.iter().flat_map(|(_, points)| points).filter(drawable);
        let x_axis = Axis::new(self.scale, points().map(|point| point.0));
        let y_axis = Axis::new(self.scale, points().map(|point| point.1));
        let (x_of, y_of) = (|x| x_axis.place(x, LEFT, RIGHT), |y| y_axis.place(y, BOTTOM, TOP));
        let middle = r#"text-anchor="middle""#;
        let size = format!(r#"width="{WIDTH}" height="{HEIGHT}""#);
        let upright = format!(r#"{middle} transform="translate(20 {}) rotate(-90)""#, (TOP + BOTTOM) / 2.0);
        let mut svg = vec![
            format!(r#"<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="12">"#),
            format!(r#"<rect {size} fill="white"/>"#),
            text(LEFT, 24.0, r#"font-size="15" font-weight="bold""#, &self.title),
            text((LEFT + RIGHT) / 2.0, HEIGHT - 12.0, middle, self.x_label),
            text(0.0, 0.0, &upright, self.y_label),
        ];
        for &tick in &x_axis.ticks {
            svg.push(format!(r##"<path d="M{:.1} {TOP}V{BOTTOM}" stroke="#ddd"/>"##, x_of(tick)));
            svg.push(text(x_of(tick), BOTTOM + 18.0, middle, &tick_label(tick)));
        }
        for &tick in &y_axis.ticks {
            svg.push(format!(r##"<path d="M{LEFT} {:.1}H{RIGHT}" stroke="#ddd"/>"##, y_of(tick)));
            svg.push(text(LEFT - 8.0, y_of(tick) + 4.0, r#"text-anchor="end""#, &tick_label(tick)));
        }
        for (i, ((name, points), color)) in self.lines.iter().zip(COLORS.iter().cycle()).enumerate() {
            let points: Vec<_> = points.iter().filter(drawable).map(|&(x, y)| (x_of(x), y_of(y))).collect();
            let path: Vec<_> = points.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).collect();
            let (stroke, legend) = (format!(r#"stroke="{color}" stroke-width="2""#), LEFT + 150.0 * i as f64);
            svg.push(format!(r#"<polyline points="{}" fill="none" {stroke}/>"#, path.join(" ")));
            if points.len() < 20 {
                let dot = |(x, y): &(f64, f64)| format!(r#"<circle cx="{x:.1}" cy="{y:.1}" r="3.5" fill="{color}"/>"#);
                svg.extend(points.iter().map(dot));
            }
            svg.push(format!(r#"<path d="M{legend} 44h20" {stroke}/>"#));
            svg.push(text(legend + 26.0, 48.0, "", name));
        }
        svg.join("\n") + "\n</svg>\n"
    }
}
