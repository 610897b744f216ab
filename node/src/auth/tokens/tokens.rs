//! All who can verify tokens: secrets, public keys, providers.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::Value;

use super::fetch::Client;
use super::proven::{Digest, Proven};
use super::provider::Provider;
use super::source;
use crate::auth::jwt::{Expected, Keys, Proof, Refused, Unproven, Verified};
use crate::config::{JwtConfig, TokenCookie, jwt_public_keys, jwt_secrets};
use roomcast_base::clock::unix_time;
use roomcast_base::files::Watched;
use roomcast_base::metrics;
use roomcast_base::shutdown::Tasks;
use roomcast_engine::Handshake;

const NO_SECRET: &str = "it is signed with a secret (HS256), and this server has none: \
    jwt-secret-file";
const NO_ISSUER: &str = "its issuer (`iss`) is none of this server's: jwt-issuers has them \
    exactly, with or without the last slash";
const ROOTS: &str = "install ca-certificates, or name them in SSL_CERT_FILE";
const FORGED: &str = "no key of this server has signed it";

/// Checks the tokens that clients bring.
#[derive(Debug)]
pub(crate) struct Tokens {
    secrets: Option<Watched<Keys>>,
    public: Option<Watched<Keys>>,
    providers: Vec<Arc<Provider>>,
    audience: Vec<Expected>,
    cookie: Option<TokenCookie>,
    proven: Proven,
}

/// Why a token counts for nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Unverified {
    /// It is wrong, and stays so: its client is refused.
    Refused {
        /// For programs.
        code: &'static str,
        /// For people: what is wrong, and what to do. No part of the token is in it.
        message: String,
    },
    /// Nobody can tell for now, because its provider is away: its client should come again.
    Later,
}

impl From<Refused> for Unverified {
    fn from(Refused { code, message }: Refused) -> Self {
        Self::Refused { code, message }
    }
}

impl Tokens {
    /// Reads the files. Blocks.
    ///
    /// # Errors
    /// What is wrong with a file, or that this machine has no root certificates to reach a
    /// provider.
    pub(crate) fn open(config: &JwtConfig) -> Result<Arc<Self>, String> {
        let providers = match config.issuers.is_empty() {
            true => Vec::new(),
            false => {
                let client = Client::new(&config.issuers);
                let client =
                    Arc::new(client.map_err(|error| format!("jwt-issuers: {error}; {ROOTS}"))?);
                let provider = |issuer: &String| Provider::new(issuer, Arc::clone(&client));
                config.issuers.iter().map(provider).collect()
            }
        };
        Ok(Arc::new(Self {
            secrets: watch("jwt-secret-file", config.secret_file.as_ref(), jwt_secrets)?,
            public: watch("jwt-key-file", config.key_file.as_ref(), jwt_public_keys)?,
            providers,
            audience: config.audience.clone(),
            cookie: config.cookie.clone(),
            proven: Proven::default(),
        }))
    }

    /// Those that are signed with the secrets of a file.
    #[cfg(test)]
    pub(crate) fn of_secrets(path: &Path) -> Result<Arc<Self>, String> {
        Self::open(&JwtConfig {
            issuers: Vec::new(),
            audience: Vec::new(),
            secret_file: Some(path.to_owned()),
            key_file: None,
            cookie: None,
            recheck: None,
        })
    }

    /// Looks after files and providers until told to stop. Before, no provider's token is verified.
    pub(crate) fn start(self: &Arc<Self>, tasks: &Tasks) {
        for file in [&self.secrets, &self.public].into_iter().flatten() {
            let (file, stop) = (file.clone(), tasks.token());
            tasks.spawn(async move { file.watch(stop, |_| ()).await });
        }
        for provider in &self.providers {
            tasks.spawn(Arc::clone(provider).run(tasks.token()));
        }
    }

    /// The token of a connect, if it brings one.
    pub(crate) fn of_connect(
        &self,
        auth: &Value,
        handshake: &Handshake,
    ) -> Result<Option<String>, Unverified> {
        source::find(auth, handshake, self.cookie.as_ref())
    }

    /// What a token says, if it is genuine and meant for this server. May wait for its provider.
    pub(crate) async fn check(&self, token: &str) -> Result<Arc<Verified>, Unverified> {
        let checked = self.check_at(token, unix_time().as_secs()).await;
        let outcome = match &checked {
            Ok(_) => "verified",
            Err(Unverified::Refused { code, .. }) => *code,
            Err(Unverified::Later) => "later",
        };
        metrics::token_checks(outcome).increment(1);
        checked
    }

    pub(super) async fn check_at(
        &self,
        text: &str,
        now_s: u64,
    ) -> Result<Arc<Verified>, Unverified> {
        let digest = Digest::of(text);
        if let Some(verified) = self.proven.get(&digest) {
            verified.check(now_s)?;
            return Ok(verified);
        }
        let token = Unproven::read(text)?;
        token.check(&self.audience, now_s)?;
        let (verified, keys) = self.prove(&token).await?;
        let ahead_s = verified.issued_s.unwrap_or_default().saturating_sub(now_s);
        if ahead_s > 0 {
            metrics::token_skew().record(ahead_s as f64);
        }
        let verified = Arc::new(verified);
        let proven = (Arc::clone(&verified), Arc::downgrade(&keys));
        self.proven.insert(digest, text.len(), proven, now_s);
        Ok(verified)
    }

    /// Asks whoever may have signed it, and nobody else: a secret proves nothing of a provider's
    /// token, and one provider nothing of another's.
    async fn prove(&self, token: &Unproven<'_>) -> Result<(Verified, Arc<Keys>), Unverified> {
        let file = if token.is_by_secret() {
            let secrets = self.secrets.as_ref();
            secrets.ok_or_else(|| Refused::invalid(NO_SECRET))?
        } else {
            let its = |provider: &&Arc<Provider>| Some(provider.issuer()) == token.issuer();
            if let Some(provider) = self.providers.iter().find(its) {
                return provider.prove(token).await;
            }
            let public = self.public.as_ref();
            public.ok_or_else(|| Refused::invalid(NO_ISSUER))?
        };
        let keys = file.get();
        match token.prove(&keys) {
            Proof::Genuine(verified) => Ok((verified, keys)),
            Proof::Forged | Proof::UnknownKey => Err(Refused::invalid(FORGED).into()),
        }
    }
}

type Read = fn(&Path) -> Result<Keys, (String, String)>;

/// The keys of a file, when there is one.
fn watch(
    key: &'static str,
    path: Option<&PathBuf>,
    read: Read,
) -> Result<Option<Watched<Keys>>, String> {
    let Some(path) = path.cloned() else {
        return Ok(None);
    };
    let paths = vec![path.clone()];
    let read = move || {
        read(&path).map_err(|(wrong, right)| format!("{key} {wrong}; right would be: {right}"))
    };
    Watched::open(key, paths, read).map(Some)
}

#[cfg(test)]
mod tests;
