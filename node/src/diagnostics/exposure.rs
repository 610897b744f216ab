//! Logs who can access each port under a document.

use std::net::SocketAddr;

use crate::config::{ApiOpen, ApiTokens, CorsOrigins, Document, Mode, ServeConfig};

/// A port and a description of who can access it.
#[derive(Debug, PartialEq, Eq)]
struct PortAccess {
    port: &'static str,
    address: SocketAddr,
    tls: &'static str,
    open_to: String,
}

/// Logs the summary.
pub(crate) fn log(config: &ServeConfig, document: &Document) {
    for access in ports(config, document) {
        let PortAccess {
            port,
            address,
            tls,
            open_to,
        } = access;
        tracing::info!(port, %address, tls, open_to, "port access");
    }
}

fn ports(config: &ServeConfig, document: &Document) -> [PortAccess; 3] {
    let tls = |is_there| if is_there { "yes" } else { "no" };
    let nodes = match config.tls.secret {
        Some(_) => "nodes with the cluster secret",
        None => "no other node, because no secret is set",
    };
    [
        PortAccess {
            port: "client",
            address: config.listen.client,
            tls: tls(config.tls.has_client_tls()),
            open_to: clients(config, document),
        },
        PortAccess {
            port: "API",
            address: config.listen.api,
            tls: tls(config.tls.has_api_tls()),
            open_to: api_callers(config, document),
        },
        PortAccess {
            port: "peer",
            address: config.listen.peer,
            tls: "yes",
            open_to: nodes.to_owned(),
        },
    ]
}

fn clients(config: &ServeConfig, document: &Document) -> String {
    let mut parts = Vec::new();
    if config.mode == Mode::Development {
        parts.push("any client, with all permissions in every namespace (development)".to_owned());
    }
    if document.jwt.is_given() && config.mode == Mode::Production {
        parts.push("tokens are checked".to_owned());
    }
    let permissions = &document.policy;
    let takes = |guests: bool| {
        let namespaces = permissions.namespaces();
        namespaces.filter(move |name| permissions.takes_guests(name) == guests)
    };
    list(
        &mut parts,
        "clients with a token, subject to the policy",
        takes(false),
    );
    list(
        &mut parts,
        "clients with a token and guests, subject to the policy",
        takes(true),
    );
    let hooks = document.webhooks.iter();
    let hooks = hooks.map(|hook| hook.namespaces.as_str());
    list(&mut parts, "clients that a webhook admits", hooks);
    let owned = document.backends.iter().map(|(it, _)| it.as_str());
    list(&mut parts, "clients that a backend admits", owned);
    if config.mode == Mode::Production {
        parts.push("in all other namespaces: clients that this application admits".to_owned());
    }
    parts.push(
        match (&document.cors_origins, config.mode) {
            (Some(CorsOrigins::Any), _) => "pages of any origin",
            (None, Mode::Development) => "pages on loopback",
            (Some(CorsOrigins::Off), _) | (None, Mode::Production) => "no CORS headers",
            (Some(CorsOrigins::Listed(_)), _) => "pages of the origins in cors_origins",
        }
        .to_owned(),
    );
    parts.join("; ")
}

/// Describes who can access `namespaces`, unless there are none.
fn list<'a>(parts: &mut Vec<String>, who: &str, namespaces: impl Iterator<Item = &'a str>) {
    let names: Vec<&str> = namespaces.collect();
    if !names.is_empty() {
        parts.push(format!("in {}: {who}", names.join(" ")));
    }
}

fn api_callers(config: &ServeConfig, document: &Document) -> String {
    match (&document.api_tokens, config.mode) {
        (Some(tokens), _) => with_tokens(tokens, config.api.open),
        (None, Mode::Development) => "any program, for all requests".to_owned(),
        (None, Mode::Production) => {
            "without api_token_file: no application requests; status and commands on loopback"
                .to_owned()
        }
    }
}

fn with_tokens(tokens: &ApiTokens, open: ApiOpen) -> String {
    let (scoped, plain) = tokens.counts();
    let open = [(open.metrics, "metrics"), (open.openapi, "openapi")];
    let open: Vec<&str> = open
        .into_iter()
        .filter(|(is, _)| *is)
        .map(|(_, what)| what)
        .collect();
    let rest = match open.is_empty() {
        true => "nothing".to_owned(),
        false => open.join(", "),
    };
    format!(
        "tokens: {plain} with all scopes, {scoped} with limited scopes; without a token: {rest}"
    )
}

#[cfg(test)]
mod tests;
