//! Only apply and the snapshot readers know the feature levels that are only replayed.

use super::{Source, expect_none, has_word, sources};

const STATE: &str = "node/state/src/";

/// The parts of the state's crate that serve a group, which is never at an old level.
const SERVING: [&str; 3] = ["group/queries/", "group/thin/", "group/replay.rs"];

/// The names through which apply and the snapshot readers ask for an old level.
const OLD_NAMES: [&str; 3] = ["OldRule", "old_rules", "has_level"];

fn may_know_old_levels(source: &Source) -> bool {
    let path = source.path.strip_prefix(STATE);
    path.is_some_and(|path| !SERVING.iter().any(|part| path.starts_with(part)))
}

/// Whether a line compares a feature level with a number other than 0, which stands for none.
fn compares_level_with_number(line: &str) -> bool {
    let words = Vec::from_iter(line.split_whitespace());
    let is_level = |word: &str| word.contains("feature_level") || word.contains("FEATURE_LEVEL");
    let is_number = |word: &str| word.starts_with(|it| ('1'..='9').contains(&it));
    words.windows(3).any(|it| {
        ["<", "<=", "==", "!=", ">=", ">"].contains(&it[1])
            && (is_level(it[0]) && is_number(it[2]) || is_number(it[0]) && is_level(it[2]))
    })
}

#[test]
fn only_apply_and_the_snapshot_readers_name_an_old_rule_or_level() {
    assert!(compares_level_with_number("if state.feature_level() < 9 {"));
    let sources = sources().into_iter();
    let shipped = sources.filter(|it| it.path.starts_with("node/") && !it.is_test());
    let mut complaints = Vec::new();
    for source in shipped.filter(|it| !may_know_old_levels(it)) {
        for (number, line) in source.shipped() {
            let has_name = OLD_NAMES.iter().any(|name| has_word(line, name));
            if has_name || compares_level_with_number(line) {
                let path = &source.path;
                complaints.push(format!("{path}:{number}: an old level is never served"));
            }
        }
    }
    expect_none(&complaints);
}

#[test]
fn the_body_of_an_old_rule_is_in_a_module_of_old_rules() {
    let mut complaints = Vec::new();
    for source in sources().iter().filter(|it| it.path.starts_with(STATE)) {
        let lines = source
            .shipped()
            .filter(|_| !source.path.contains("old_rules"));
        for (number, _) in lines.filter(|(_, line)| line.contains("fn old_")) {
            let path = &source.path;
            complaints.push(format!(
                "{path}:{number}: move this function to `old_rules`"
            ));
        }
    }
    expect_none(&complaints);
}
