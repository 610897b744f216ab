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

const NO_SECRET: &str =
    "it is signed with a secret (HS256), but this server has no jwt-secret-file";
const NO_ISSUER: &str = "its issuer (`iss`) is not in this server's jwt-issuers; the values must match exactly, \
     including any trailing slash";
const ROOTS: &str = "install ca-certificates, or set SSL_CERT_FILE to a file of root certificates";
const FORGED: &str = "its signature matches no key of this server";

/// Verifies clients' tokens against the configured secrets, public keys and providers.
#[derive(Debug)]
pub(crate) struct Tokens {
    secrets: Option<Watched<Keys>>,
    public: Option<Watched<Keys>>,
    providers: Vec<Arc<Provider>>,
    audience: Vec<Expected>,
    cookie: Option<TokenCookie>,
    proven: Proven,
}

/// Why a token was not accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Unverified {
    /// The token is permanently invalid, and the client is rejected.
    Refused {
        /// The machine-readable error code.
        code: &'static str,
        /// What is wrong, and how to fix it. Never quotes the token.
        message: String,
    },
    /// The token's provider is unreachable. The client should retry.
    Later,
}

impl From<Refused> for Unverified {
    fn from(Refused { code, message }: Refused) -> Self {
        Self::Refused { code, message }
    }
}

impl Tokens {
    /// Reads the key files. Blocks.
    ///
    /// # Errors
    /// If a file is invalid, or if this machine has no root certificates to reach a provider.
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

    /// Creates a verifier that uses only a file of secrets.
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

    /// Starts the tasks that reload the key files and fetch the providers' keys. A provider's
    /// tokens cannot be verified before this call.
    pub(crate) fn start(self: &Arc<Self>, tasks: &Tasks) {
        for file in [&self.secrets, &self.public].into_iter().flatten() {
            let (file, stop) = (file.clone(), tasks.token());
            tasks.spawn(async move { file.watch(stop, |_| ()).await });
        }
        for provider in &self.providers {
            tasks.spawn(Arc::clone(provider).run(tasks.token()));
        }
    }

    /// Returns the token of a connect request, if it has one.
    pub(crate) fn of_connect(
        &self,
        auth: &Value,
        handshake: &Handshake,
    ) -> Result<Option<String>, Unverified> {
        source::find(auth, handshake, self.cookie.as_ref())
    }

    /// Verifies a token's signature, times and audience. May wait for the provider's keys.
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

    /// Verifies the signature with the keys of the one source that may have signed the token. A
    /// secret never verifies a provider's token, and a provider's keys never verify another
    /// provider's token.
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

/// Opens a key file for reloading, if one is configured.
fn watch(
    key: &'static str,
    path: Option<&PathBuf>,
    read: Read,
) -> Result<Option<Watched<Keys>>, String> {
    let Some(path) = path.cloned() else {
        return Ok(None);
    };
    let paths = vec![path.clone()];
    let read =
        move || read(&path).map_err(|(wrong, right)| format!("{key} {wrong}; expected: {right}"));
    Watched::open(key, paths, read).map(Some)
}

#[cfg(test)]
mod tests;
