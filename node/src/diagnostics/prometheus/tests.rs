//! Tests that the alert rules refer to existing metrics and pages.

mod generated_pages;

use roomcast_platform::metrics::Kind;

use super::*;
use crate::testing::root;

#[test]
fn rules_refer_only_to_existing_metrics_and_labels() {
    for rule in RULES {
        let find = |name: &str| METRICS.iter().find(|metric| metric.name == name);
        let metric = find(rule.metric).unwrap_or_else(|| panic!("{}", rule.metric));
        let is_counter = matches!(rule.condition, Condition::Increased(_));
        assert_eq!(metric.kind == Kind::Counter, is_counter, "{}", rule.name);
        if let Condition::FractionAbove(_, of) | Condition::FractionAtMost(_, of) = rule.condition {
            assert!(find(of).is_some(), "{of}");
        }
        let mut labels: Vec<&str> = rule.label.iter().map(|(name, _)| *name).collect();
        let parts = rule.what.split('{').skip(1);
        labels.extend(parts.filter_map(|part| part.split('}').next()));
        for label in labels {
            assert!(metric.labels.contains(&label), "{}: {label}", rule.name);
        }
        let holds_for_low_values = matches!(
            rule.condition,
            Condition::Unset | Condition::FractionAtMost(..)
        );
        assert!(rule.scope != RuleScope::EveryNode || holds_for_low_values);
        let page = rule.see.split('#').next().unwrap();
        assert!(root().join("docs").join(page).exists(), "{page}");
    }
}
