//! The table of results for Roomcast alone, with columns for one node and for three.

use std::collections::BTreeMap;

/// Values of all runs, by row and column.
#[derive(Default)]
pub(crate) struct Table {
    rows: Vec<String>,
    values: BTreeMap<(String, usize), Vec<f64>>,
}

impl Table {
    pub(crate) fn add(&mut self, row: &str, nodes: usize, value: f64) {
        if !self.rows.iter().any(|known| known == row) {
            self.rows.push(row.to_owned());
        }
        println!("  {nodes} node(s): {row}: {value:.2}");
        self.values
            .entry((row.to_owned(), nodes))
            .or_default()
            .push(value);
    }

    fn cell(&self, row: &str, nodes: usize) -> String {
        let Some(values) = self.values.get(&(row.to_owned(), nodes)) else {
            return "-".to_owned();
        };
        let mut values = values.clone();
        values.sort_by(f64::total_cmp);
        let (median, least, most) = (
            values[values.len() / 2],
            values[0],
            values[values.len() - 1],
        );
        format!("{median:.2} ({least:.2}-{most:.2})")
    }

    pub(crate) fn print(&self) {
        if self.rows.is_empty() {
            return;
        }
        println!("\n| measurement, median (range) | 1 node | 3 nodes |\n| --- | --- | --- |");
        for row in &self.rows {
            println!("| {row} | {} | {} |", self.cell(row, 1), self.cell(row, 3));
        }
    }
}
