//! Webhook settings: the namespaces that applications serve over HTTP, and the signing secrets.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use http::Uri;
use roomcast_platform::files::credential_lines;
use roomcast_platform::https::{is_http, redacted};
use roomcast_proto::engineio::base64;
use roomcast_types::namespace_pattern::NamespacePattern;

use super::error::Invalid;
use super::keys::WebhooksSection;
use super::pairs;

/// The prefix of a secret ("Standard Webhooks", signature scheme).
const SECRET_PREFIX: &str = "whsec_";
/// The allowed length of a decoded secret, in bytes.
const SECRET_BYTES: std::ops::RangeInclusive<usize> = 24..=64;
/// The maximum number of secrets: the current one, and others during a rotation.
const SECRETS_MAX: usize = 4;
const FORM: &str = "NAMESPACE=URL pairs separated by commas, for example \
     /orders=https://app.example/hooks,/shop-*=http://10.0.0.7/hooks";
pub(super) const SECRET_FORM: &str = "whsec_ and the base64 of 24 to 64 random bytes on each line; \
    to create a secret: echo whsec_$(openssl rand -base64 32)";

/// One webhook endpoint.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Webhook {
    /// The namespaces that the endpoint serves.
    pub(crate) namespaces: NamespacePattern,
    /// The endpoint's `http` or `https` URL.
    pub(crate) url: Uri,
}

/// Hides the credentials in the URL.
impl fmt::Debug for Webhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Webhook")
            .field("namespaces", &self.namespaces)
            .field("url", &redacted(&self.url))
            .finish()
    }
}

/// A signing key. Its `Debug` output hides the value.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct WebhookSecret(pub(crate) Bytes);

impl fmt::Debug for WebhookSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WebhookSecret")
    }
}

impl WebhooksSection {
    /// How long one attempt may take. It leaves time for a second one before the deadline.
    pub(crate) fn timeout(&self) -> Duration {
        self.deadline / 2
    }
}

/// Returns the webhooks in matching order: exact names first, then patterns from longest to
/// shortest.
pub(super) fn hooks(text: &str) -> Result<Vec<Webhook>, Invalid> {
    let mut hooks: Vec<Webhook> = Vec::new();
    for (namespaces, url) in pairs::split(text, "a URL", FORM)? {
        let hook = hook(namespaces, url).map_err(|problem| (problem, FORM.to_owned()))?;
        if hooks
            .iter()
            .any(|known| known.namespaces == hook.namespaces)
        {
            let problem = format!("lists {} twice", hook.namespaces.as_str());
            return Err((problem, FORM.to_owned()));
        }
        hooks.push(hook);
    }
    hooks.sort_by_key(|hook| hook.namespaces.closeness());
    hooks.reverse();
    Ok(hooks)
}

fn hook(namespaces: &str, url: &str) -> Result<Webhook, String> {
    let namespaces = NamespacePattern::parse(namespaces)
        .map_err(|problem| format!("has `{namespaces}`, which {problem}"))?;
    let problem = || format!("has `{url}`, which is not an HTTP or HTTPS URL");
    let url = url.parse().ok().filter(is_http).ok_or_else(problem)?;
    Ok(Webhook { namespaces, url })
}

/// Parses a file of secrets.
pub(super) fn secrets(text: &str) -> Result<Vec<WebhookSecret>, String> {
    // An invalid line is not printed, because it may be a real secret in the wrong format.
    let read = |(line, number)| {
        secret(line).ok_or_else(|| format!("has an invalid secret in line {number}"))
    };
    let secrets = credential_lines(text)?.into_iter().map(read);
    let secrets = secrets.collect::<Result<Vec<_>, _>>()?;
    match secrets.len() {
        0 => Err("is empty".to_owned()),
        count if count > SECRETS_MAX => Err(format!("has more than {SECRETS_MAX} secrets")),
        _ => Ok(secrets),
    }
}

fn secret(line: &str) -> Option<WebhookSecret> {
    let bytes = base64::decode(line.strip_prefix(SECRET_PREFIX)?.as_bytes()).ok()?;
    SECRET_BYTES
        .contains(&bytes.len())
        .then_some(WebhookSecret(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_win_over_patterns_and_longer_patterns_over_shorter_ones() {
        let tried = hooks("/*=http://a,/shop-*=https://b/x,/shop-1=http://c:8080/").unwrap();
        let served = |name: &str| {
            let found = tried
                .iter()
                .find(|hook| hook.namespaces.fit(name).is_some());
            found.unwrap().url.to_string()
        };
        assert_eq!(served("/shop-1"), "http://c:8080/");
        assert_eq!(served("/shop-2"), "https://b/x");
        assert_eq!(served("/"), "http://a/");
    }

    #[test]
    fn an_invalid_webhook_is_rejected_with_the_reason() {
        for (text, problem) in [
            ("/orders", "has `/orders` without a URL"),
            (
                "orders=http://a",
                "has `orders`, which does not start with a slash",
            ),
            (
                "/a=ftp://a",
                "has `ftp://a`, which is not an HTTP or HTTPS URL",
            ),
            (
                "/a=/hooks",
                "has `/hooks`, which is not an HTTP or HTTPS URL",
            ),
            ("/a=http://a,/a=http://b", "lists /a twice"),
        ] {
            assert_eq!(
                hooks(text).unwrap_err(),
                (problem.to_owned(), FORM.to_owned())
            );
        }
    }

    #[test]
    fn secrets_are_read_in_one_form_and_never_shown() {
        let good = format!("whsec_{}", base64::encode(&[7; 32]));
        assert_eq!(secret(&good), Some(WebhookSecret(Bytes::from(vec![7; 32]))));
        for bad in ["", "whsec_", "whsec_AAAA", &good[6..], &good[..20]] {
            assert_eq!(secret(bad), None, "{bad}");
        }
        assert_eq!(format!("{:?}", secret(&good).unwrap()), "WebhookSecret");
    }
}
