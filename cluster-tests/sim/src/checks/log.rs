//! Checks the conclusions that nodes write to their logs against what really happened.

use crate::world::fail;
use crate::world::process::{self, Process};

pub(crate) fn check(process: &Process, line: &str) {
    let name = &process.name;
    crate::document::check_no_secret(name, line.as_bytes());
    let is_damaged = process.disk.as_ref().is_some_and(|it| it.was_damaged.get());
    let has_cause = is_damaged || process.had_disk_error.get();
    if !has_cause && (line.contains("log is damaged") || line.contains("snapshot is damaged")) {
        fail(
            "no false alarm",
            format!("the disk of {name} is intact, but it logs: {line}"),
        );
    }
    let is_current = process.disk.as_ref().is_some_and(|disk| {
        // A leader sends an entry before its own sync ends, so its peers can have a membership that
        // a crash took from it. A sole voter cannot tell that from an old copy.
        let lost_membership = disk.has_crashed.get() && line.contains("a later membership");
        let lost_end = is_damaged && line.contains("entries may be missing");
        !disk.was_put_back.get() && !lost_membership && !lost_end
    });
    let doubts = [
        "disk is out of date",
        "directory is a copy",
        "acknowledged entries may be missing",
    ];
    if is_current && doubts.iter().any(|doubt| line.contains(doubt)) {
        fail(
            "no false alarm",
            format!("the disk of {name} is current, but it logs: {line}"),
        );
    }
    if line.contains("the nodes' states differ") {
        fail("equal replicas", format!("{name} logs: {line}"));
    }
    if line.contains("raising the feature level") {
        let cell = |of: &Process| of.disk.as_ref().map(|disk| disk.is_in_new_cell.get());
        let is_older = |other: &Process| {
            let is_member = other.disk.as_ref().is_some_and(|it| !it.is_leaving.get());
            is_member && cell(other) == cell(process) && other.feature_level < process.feature_level
        };
        if let Some(older) = process::all().iter().find(|other| is_older(other)) {
            fail(
                "rolling update",
                format!(
                    "{name} raises the feature level above that of {}",
                    older.name
                ),
            );
        }
    }
}
