//! The section "Map" of a folder's README has one row for each entry of the folder.

use std::collections::BTreeSet;

use super::{expect_none, root, walk};

const MAPPED: [&str; 2] = [".ci", "cluster-tests"];

/// The files and folders in `folder`. A folder's name ends with a slash.
fn entries(folder: &str) -> BTreeSet<String> {
    let folder = root().join(folder);
    let mut paths = Vec::new();
    walk(&folder, &mut paths);
    // A folder that has only installed or built files can remain after a move.
    let files = paths.iter().filter(|path| path.is_file());
    let names = files.map(|file| {
        let path = file.strip_prefix(&folder).unwrap().to_str().unwrap();
        path.split_inclusive('/').next().unwrap().to_owned()
    });
    names
        .filter(|name| name != "README.md" && !name.starts_with('.'))
        .collect()
}

/// The names in the first column of the map.
fn rows(folder: &str) -> BTreeSet<String> {
    let page = std::fs::read_to_string(root().join(folder).join("README.md")).unwrap();
    let section = page.lines().skip_while(|line| *line != "## Map").skip(1);
    let section = section.take_while(|line| !line.starts_with("## "));
    let names = section.filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    names.map(str::to_owned).collect()
}

#[test]
fn each_map_lists_exactly_the_entries_of_its_folder() {
    let mut complaints = Vec::new();
    for folder in MAPPED {
        let (entries, rows) = (entries(folder), rows(folder));
        for entry in entries.difference(&rows) {
            complaints.push(format!("{folder}/README.md: add `{entry}` to the map"));
        }
        for row in rows.difference(&entries) {
            complaints.push(format!("{folder}/README.md: `{row}` does not exist"));
        }
    }
    expect_none(&complaints);
}
