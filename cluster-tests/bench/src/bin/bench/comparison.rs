//! Comparison tables: one table per measurement, one row per server.

use std::collections::{BTreeMap, BTreeSet};

use crate::load::peers::BARE;
use crate::meter::DISTURBED;

/// The server with which the others are compared, in addition to the baseline.
pub(crate) const OURS: &str = "Roomcast x 3";

/// The name of a single node.
pub(crate) const OURS_SINGLE: &str = "Roomcast";

/// All tables, in the order of their first results.
#[derive(Default)]
pub(crate) struct Comparison(Vec<Part>);

struct Part {
    title: String,
    /// The first column is the one that is compared.
    columns: Vec<&'static str>,
    rows: Vec<Row>,
}

#[derive(Default)]
struct Row {
    server: String,
    runs: Vec<Vec<f64>>,
    /// Caveats, each with the number of runs to which it applies.
    doubts: BTreeMap<&'static str, usize>,
}

impl Comparison {
    /// Adds the results of one run, with their caveats.
    pub(crate) fn add(
        &mut self,
        title: &str,
        server: &str,
        figures: &[(&'static str, f64)],
        doubts: Vec<&'static str>,
    ) {
        let shown = figures
            .iter()
            .map(|(name, value)| format!("{name} {value:.2}"));
        let shown = shown.collect::<Vec<_>>().join(", ");
        println!("  {title}, {server}: {shown} {doubts:?}");
        self.insert(title, server, figures, doubts);
    }

    /// Adds the results of an attempt whose titles are not yet `counted`. Only the last attempt
    /// adds disturbed results. Returns whether all titles are now counted.
    pub(crate) fn adopt(
        &mut self,
        attempt: Self,
        counted: &mut BTreeSet<String>,
        is_last: bool,
    ) -> bool {
        for Part {
            title,
            columns,
            rows,
        } in &attempt.0
        {
            let usable = rows
                .iter()
                .find(|row| is_last || !row.doubts.contains_key(DISTURBED));
            if let Some(row) = usable
                && counted.insert(title.clone())
            {
                let figures = Vec::from_iter(columns.iter().copied().zip(row.runs[0].clone()));
                self.insert(
                    title,
                    &row.server,
                    &figures,
                    row.doubts.keys().copied().collect(),
                );
            }
        }
        attempt.0.iter().all(|part| counted.contains(&part.title))
    }

    fn insert(
        &mut self,
        title: &str,
        server: &str,
        figures: &[(&'static str, f64)],
        doubts: Vec<&'static str>,
    ) {
        let at = self.0.iter().position(|part| part.title == title);
        let at = at.unwrap_or_else(|| {
            self.0.push(Part {
                title: title.to_owned(),
                columns: figures.iter().map(|(name, _)| *name).collect(),
                rows: Vec::new(),
            });
            self.0.len() - 1
        });
        let rows = &mut self.0[at].rows;
        let at = rows.iter().position(|row| row.server == server);
        let at = at.unwrap_or_else(|| {
            rows.push(Row {
                server: server.to_owned(),
                ..Row::default()
            });
            rows.len() - 1
        });
        rows[at]
            .runs
            .push(figures.iter().map(|(_, value)| *value).collect());
        for doubt in doubts {
            *rows[at].doubts.entry(doubt).or_default() += 1;
        }
    }

    pub(crate) fn print(&self) {
        for part in &self.0 {
            part.print();
        }
    }
}

impl Part {
    fn print(&self) {
        let has_others = self
            .rows
            .iter()
            .any(|row| !row.server.starts_with("Roomcast"));
        let references = [(OURS, "times Roomcast x 3"), (BARE, "times bare")];
        let references = references.into_iter().filter(|_| has_others);
        let references = references
            .filter_map(|(server, name)| Some((self.row(server)?.median(0), name)))
            .collect::<Vec<_>>();
        let mut heads = vec!["server", self.columns[0]];
        heads.extend(references.iter().map(|(_, name)| *name));
        heads.extend(&self.columns[1..]);
        heads.push("in doubt");
        println!("\n{}\n\n| {} |", self.title, heads.join(" | "));
        println!("|{}", " --- |".repeat(heads.len()));
        for row in &self.rows {
            let mut cells = vec![row.server.clone(), row.cell(0)];
            cells.extend(references.iter().map(|(reference, _)| match *reference {
                0.0 => "-".to_owned(),
                reference => format!("{:.2}", row.median(0) / reference),
            }));
            cells.extend((1..self.columns.len()).map(|column| row.cell(column)));
            let runs = row.runs.len();
            let doubts = row.doubts.iter();
            let doubts = doubts.map(|(doubt, count)| format!("{doubt} {count}/{runs}"));
            cells.push(doubts.collect::<Vec<_>>().join(", "));
            println!("| {} |", cells.join(" | "));
        }
    }

    fn row(&self, server: &str) -> Option<&Row> {
        self.rows.iter().find(|row| row.server == server)
    }
}

impl Row {
    fn sorted(&self, column: usize) -> Vec<f64> {
        let mut values: Vec<f64> = self.runs.iter().map(|run| run[column]).collect();
        values.sort_by(f64::total_cmp);
        values
    }

    fn median(&self, column: usize) -> f64 {
        self.sorted(column)[self.runs.len() / 2]
    }

    fn cell(&self, column: usize) -> String {
        let (values, median) = (self.sorted(column), shown(self.median(column)));
        match &values[..] {
            [least, .., most] => format!("{median} ({}-{})", shown(*least), shown(*most)),
            _ => median,
        }
    }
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
