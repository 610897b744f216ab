//! The origins and hosts that the client port serves, which follow the document.

use super::cors::Cors;
use crate::config::{CorsOrigins, Derived, LiveDocument, Mode, ServeConfig, Sites};

/// The client port's rules for web pages. A [`Cors`] converts into rules that never change.
#[derive(Debug, Clone)]
pub struct Origins(Derived<OriginRules>);

/// The rules of one document.
#[derive(Debug)]
pub(super) struct OriginRules {
    pub(super) cors: Cors,
    /// The only origins and hosts that are served. `None` serves all.
    pub(super) sites: Option<Sites>,
}

impl Origins {
    /// Follows the document's `cors_origins`. Without a document, no origin is listed.
    pub(super) fn following(config: &ServeConfig, live: LiveDocument) -> Self {
        let (mode, bound) = (config.mode, config.bound_sites());
        Self(Derived::new(live, move |document| {
            let listed = document.and_then(|it| it.cors_origins.as_ref());
            OriginRules {
                cors: cors(mode, listed),
                sites: bound.as_ref().and_then(|sites| sites.and(listed)),
            }
        }))
    }

    pub(super) fn current(&self) -> std::sync::Arc<OriginRules> {
        self.0.get()
    }
}

impl From<Cors> for Origins {
    fn from(cors: Cors) -> Self {
        Self(Derived::new(LiveDocument::default(), move |_| {
            OriginRules {
                cors: cors.clone(),
                sites: None,
            }
        }))
    }
}

/// By default, a production node leaves CORS to the proxy in front of it.
fn cors(mode: Mode, listed: Option<&CorsOrigins>) -> Cors {
    match (listed, mode) {
        // The port has already rejected every origin that is neither loopback nor listed.
        (None | Some(CorsOrigins::Listed(_)), Mode::Development) => Cors::AnyOrigin,
        (Some(origins), _) => origins.into(),
        (None, Mode::Production) => Cors::Off,
    }
}
