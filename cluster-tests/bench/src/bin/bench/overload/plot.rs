//! Draws useful throughput against offered load, with one panel for each workload.

use super::report::Curve;
use super::{FACTORS, ROLES};

const COLUMNS: usize = 3;
const PANEL_WIDTH: usize = 290;
const PANEL_HEIGHT: usize = 220;
const LEGEND_HEIGHT: usize = 30;

pub(super) fn svg(curves: &[Curve]) -> String {
    let panels: Vec<_> = curves.chunk_by(|a, b| a.workload == b.workload).collect();
    let width = PANEL_WIDTH * panels.len().clamp(1, COLUMNS);
    let height = LEGEND_HEIGHT + PANEL_HEIGHT * panels.len().div_ceil(COLUMNS);
    let mut svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' \
         font-family='sans-serif' font-size='12'>\n\
         <title>Useful throughput against offered load</title>\n\
         <rect width='{width}' height='{height}' fill='white'/>\n"
    );
    for (x, role) in [20.0, 150.0].into_iter().zip(ROLES) {
        svg += &line(role, &[(x, 16.0), (x + 28.0, 16.0)]);
        svg += &text((x + 36.0, 20.0), "start", &format!("at a {role}"));
    }
    for (number, curves) in panels.into_iter().enumerate() {
        let x = PANEL_WIDTH * (number % COLUMNS);
        let y = LEGEND_HEIGHT + PANEL_HEIGHT * (number / COLUMNS);
        svg += &format!(
            "<g transform='translate({x} {y})'>\n{}</g>\n",
            panel(curves)
        );
    }
    svg + "</svg>\n"
}

fn panel(curves: &[Curve]) -> String {
    let peak = curves.iter().map(Curve::peak).fold(4.0, f64::max);
    // Four grid lines at round numbers cover the peak.
    let unit = 10_f64.powf((peak / 4.0).log10().floor());
    let grid = (peak / 4.0 / unit).ceil() * unit;
    let x = |factor: f64| 50.0 + 22.0 * factor;
    let y = |useful: f64| 175.0 - 35.0 * useful / grid;
    let title = format!("{}: useful requests/s", curves[0].workload);
    let mut svg = text((x(5.0), 22.0), "middle", &title.replace('_', " "));
    svg += &text((x(5.0), 207.0), "middle", "offered load / capacity");
    for useful in (0..=4).map(|number| grid * f64::from(number)) {
        svg += &format!(
            "<path d='M{} {}H{}' stroke='#ddd'/>\n",
            x(0.0),
            y(useful),
            x(10.0)
        );
        svg += &text((x(0.0) - 8.0, y(useful) + 4.0), "end", &useful.to_string());
    }
    for factor in FACTORS {
        svg += &text((x(factor.into()), 192.0), "middle", &factor.to_string());
    }
    for curve in curves {
        let loads = curve.steps.iter().map(|step| &step.load);
        let points = loads.map(|load| (x(load.offered / curve.capacity), y(load.useful)));
        let points: Vec<_> = [(x(0.0), y(0.0))].into_iter().chain(points).collect();
        svg += &line(&curve.role, &points);
    }
    svg
}

fn line(role: &str, points: &[(f64, f64)]) -> String {
    let (colour, dashes) = match role == ROLES[0] {
        true => ("#0072b2", "none"),
        false => ("#d55e00", "5 3"),
    };
    let (mut path, mut dots) = (String::new(), String::new());
    for (x, y) in points {
        path += &format!("{x:.1},{y:.1} ");
        dots += &format!("<circle cx='{x:.1}' cy='{y:.1}' r='3' fill='{colour}'/>\n");
    }
    format!(
        "<polyline points='{path}' fill='none' stroke='{colour}' stroke-width='2' \
         stroke-dasharray='{dashes}'/>\n{dots}"
    )
}

fn text((x, y): (f64, f64), anchor: &str, text: &str) -> String {
    format!("<text x='{x}' y='{y}' text-anchor='{anchor}'>{text}</text>\n")
}
