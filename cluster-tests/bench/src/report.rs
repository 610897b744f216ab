//! Collects the results of all benchmarks, and prints them as Markdown tables or as JSON.
//!
//! The JSON is an array with one object per result, so a row occurs once per run:
//! `{"table": "…", "row": "…", "figures": {"p50 ms": 1.5}, "remarks": ["disturbed"]}`.
//! `make figures` finds its values by these names.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::{Map, Value, json};

use crate::meter::DISTURBED;
use crate::workloads::servers::OURS;

/// The table of the figures that only Roomcast has.
const ALONE: &str = "Roomcast alone";

/// All results, in the order of their measurement.
#[derive(Default)]
pub(crate) struct Report(Vec<Measurement>);

/// What one run measured for one row of a table.
struct Measurement {
    table: String,
    row: String,
    /// Servers are compared by the first figure.
    figures: Vec<(String, f64)>,
    /// Reasons to doubt the figures, errors and missed aims.
    remarks: Vec<String>,
}

impl Report {
    /// Adds the result of one run, and prints it as progress. An unknown figure is NaN, which the
    /// report omits.
    pub(crate) fn add(
        &mut self,
        table: &str,
        row: &str,
        figures: &[(&str, f64)],
        remarks: impl IntoIterator<Item: Into<String>>,
    ) {
        let known = figures.iter().filter(|(_, value)| value.is_finite());
        let result = Measurement {
            table: table.to_owned(),
            row: row.to_owned(),
            figures: Vec::from_iter(known.map(|&(name, value)| (name.to_owned(), value))),
            remarks: remarks.into_iter().map(Into::into).collect(),
        };
        eprintln!("  {result}");
        self.0.push(result);
    }

    /// Adds a single figure of a cluster with this number of nodes.
    pub(crate) fn add_figure(&mut self, name: &str, nodes: usize, value: f64) {
        let column = format!("{nodes} node(s)");
        self.add(ALONE, name, &[(&column, value)], NO_REMARKS);
    }

    /// Takes the results of an attempt whose tables are not yet `counted`. Only the last attempt
    /// gives disturbed results. Returns whether all of the attempt's tables are now counted.
    pub(crate) fn adopt(
        &mut self,
        attempt: Self,
        counted: &mut BTreeSet<String>,
        is_last: bool,
    ) -> bool {
        let tables = Vec::from_iter(attempt.0.iter().map(|result| result.table.clone()));
        for result in attempt.0 {
            let is_disturbed = result.remarks.iter().any(|remark| remark == DISTURBED);
            if (is_last || !is_disturbed) && counted.insert(result.table.clone()) {
                self.0.push(result);
            }
        }
        tables.iter().all(|table| counted.contains(table))
    }

    pub(crate) fn print_json(&self) {
        let results = self.0.iter().map(|result| {
            let figures = result.figures.iter();
            let figures = figures.map(|(name, value)| (name.clone(), json!(value)));
            json!({
                "table": result.table,
                "row": result.row,
                "figures": Map::from_iter(figures),
                "remarks": result.remarks,
            })
        });
        println!("{:#}", Value::from_iter(results));
    }

    /// Prints the median of each figure, and its range over the runs.
    pub(crate) fn print_tables(&self) {
        for table in distinct(self.0.iter().map(|result| &result.table)) {
            let results = self.0.iter().filter(|result| result.table == table);
            println!("\n{table}\n");
            print_table(&Vec::from_iter(results));
        }
    }
}

/// The last argument of [`Report::add`] for a result without remarks.
pub(crate) const NO_REMARKS: [&str; 0] = [];

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let figures = self.figures.iter();
        let figures = figures.map(|(name, value)| format!("{name} {}", shown(*value)));
        let parts = Vec::from_iter(figures.chain(self.remarks.iter().cloned()));
        write!(f, "{}, {}: {}", self.table, self.row, parts.join(", "))
    }
}

fn print_table(results: &[&Measurement]) {
    let rows = distinct(results.iter().map(|result| &result.row));
    let figures = results.iter().flat_map(|result| &result.figures);
    let columns = distinct(figures.map(|(name, _)| name));
    let runs_of = |row| Vec::from_iter(results.iter().copied().filter(|run| run.row == row));
    let compared = |runs: &[&Measurement]| median(&values(runs, columns.first()?));
    let has_peers = rows.iter().any(|row| !row.starts_with("Roomcast"));
    let reference = compared(&runs_of(OURS)).filter(|ours| has_peers && *ours != 0.0);

    let mut heads = vec![String::new()];
    heads.extend(columns.iter().map(|column| (*column).to_owned()));
    heads.extend(reference.map(|_| format!("first column, times {OURS}")));
    heads.push("remarks".to_owned());
    println!("| {} |\n|{}", heads.join(" | "), "---|".repeat(heads.len()));
    for row in rows {
        let runs = runs_of(row);
        let mut cells = vec![row.to_owned()];
        cells.extend(columns.iter().map(|column| cell(&values(&runs, column))));
        let ratio = |ours: f64| cell(compared(&runs).map(|own| own / ours).as_slice());
        cells.extend(reference.map(ratio));
        cells.push(remarks(&runs));
        println!("| {} |", cells.join(" | "));
    }
}

/// The names in the order of their first occurrence.
fn distinct<'a>(names: impl Iterator<Item = &'a String>) -> Vec<&'a str> {
    let mut seen = BTreeSet::new();
    let names = names.map(String::as_str);
    names.filter(|name| seen.insert(*name)).collect()
}

/// The values of one column, sorted.
fn values(runs: &[&Measurement], column: &str) -> Vec<f64> {
    let figures = runs.iter().flat_map(|run| &run.figures);
    let figures = figures.filter(|(name, _)| name == column);
    let mut values = Vec::from_iter(figures.map(|(_, value)| *value));
    values.sort_by(f64::total_cmp);
    values
}

fn median(sorted: &[f64]) -> Option<f64> {
    sorted.get(sorted.len() / 2).copied()
}

fn cell(sorted: &[f64]) -> String {
    let median = median(sorted).map_or("-".to_owned(), shown);
    match sorted {
        [least, .., most] => format!("{median} ({}-{})", shown(*least), shown(*most)),
        _ => median,
    }
}

/// Each remark, with the number of runs to which it applies if there are several.
fn remarks(runs: &[&Measurement]) -> String {
    let all = || runs.iter().flat_map(|run| &run.remarks);
    let counted = distinct(all()).into_iter().map(|remark| {
        let count = all().filter(|other| *other == remark).count();
        match runs.len() {
            1 => remark.to_owned(),
            runs => format!("{remark} {count}/{runs}"),
        }
    });
    Vec::from_iter(counted).join(", ")
}

/// Formats a value with at least three digits. Counts are printed unchanged.
fn shown(value: f64) -> String {
    let digits = match value {
        _ if value.fract() == 0.0 => 0,
        100.0.. => 0,
        10.0.. => 1,
        _ => 2,
    };
    format!("{value:.digits$}")
}
