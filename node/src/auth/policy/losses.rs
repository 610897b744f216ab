//! Names the rights that one client would lose through another policy.
//!
//! The sentences name lines, and never a claim's value. Their number therefore does not grow with
//! the number of clients.

use std::collections::BTreeMap;

use super::{Grants, Permissions, Rights};
use crate::auth::jwt::Claims;

impl Permissions {
    /// Returns the header of the section that applies to a namespace.
    pub(crate) fn title(&self, namespace: &str) -> Option<String> {
        Some(self.rules(namespace)?.title(false))
    }

    /// Returns one sentence for each line of this policy that gives a client more than the grants
    /// `new` do.
    pub(crate) fn lost_rights(
        &self,
        namespace: &str,
        claims: Option<&Claims>,
        new: &Grants,
    ) -> Vec<String> {
        let Some(section) = self.rules(namespace) else {
            return Vec::new();
        };
        let rules = match claims {
            Some(_) => &section.authenticated,
            None => section.guests.as_deref().unwrap_or_default(),
        };
        let (title, none, all) = (
            section.title(claims.is_none()),
            Claims::default(),
            section.all(),
        );
        let claims = claims.unwrap_or(&none);
        let mut lost = BTreeMap::<&str, (Rights, bool)>::new();
        for rule in rules.iter().filter(|it| it.when.unmet(claims).is_none()) {
            let mut own = Grants::default();
            if own.add(rule, &all, claims).is_ok() {
                let (lacking, is_narrower) = new.shortfall(&own, rule);
                let of_key = lost.entry(&rule.key).or_default();
                *of_key = (of_key.0.and(lacking), of_key.1 || is_narrower);
            }
        }
        let mut sentences = Vec::new();
        for (key, (lacking, is_narrower)) in lost {
            if lacking != Rights::default() {
                sentences.push(format!("{title} {key:?} loses {lacking}"));
            }
            if is_narrower {
                sentences.push(format!("{title} {key:?} allows fewer events"));
            }
        }
        sentences
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_right_that_no_other_line_gives_is_lost() {
        let claims = json!({ "sub": "ada", "role": "user" });
        let claims = Claims::new(claims.as_object().unwrap().clone());
        let sized = |bytes| format!("a = {{ allow = 'publish', bytes_max = {bytes} }}");
        let admins = "a = { allow = 'join', when.role = 'admin' }";
        for (old, new, expected) in [
            (
                "'c:*' = 'join publish'",
                "'c:*' = 'join'",
                r#""c:*" loses publish"#,
            ),
            ("'c:*' = 'join'", "'c:1' = 'join'", r#""c:*" loses join"#),
            ("'c:*' = 'join signal'", "'*' = 'join publish'", ""),
            (
                "'u:{sub}*' = 'join history'",
                "",
                r#""u:{sub}*" loses join history"#,
            ),
            ("'u:{sub}' = 'join'", "'u:ada' = 'joined'", ""),
            ("a = 'joined'", "a = 'join'", r#""a" loses joined"#),
            (
                "'{socket}' = 'publish'",
                "'*' = 'publish'",
                r#""{socket}" loses publish"#,
            ),
            ("a = 'join'", admins, r#""a" loses join"#),
            (admins, "", ""),
            (&sized(9), &sized(8), r#""a" allows fewer events"#),
            (&sized(9), &sized(10), ""),
        ] {
            let [old, new] = [old, new].map(|it| Permissions::parse(&format!("['/']\n{it}")));
            let new = new.unwrap().grants("/", Some(&claims)).unwrap().unwrap();
            let lost = old
                .unwrap()
                .lost_rights("/", Some(&claims), &new)
                .join("\n");
            assert_eq!(lost.trim_start_matches(r#"["/"] "#), expected);
        }
    }
}
