//! Signs client tokens, with the key and for the audience that the cluster's document names.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use roomcast_platform::files::text;
use roomcast_platform::tls::private_key;
use serde_json::{Map, Value};
use toml::Table;

use super::init::{DOCUMENT_FILE, PRIVATE_KEY_FILE};
use crate::auth::jwt;
use crate::auth::tokens::jwt_signing_secret;
use crate::config::{audience, parse};

/// A problem, and the expected value.
type Invalid = (String, String);

const KEY_FORM: &str = "a P-256 private key in PKCS #8 form, as `roomcast init` writes it";

/// A key that signs client tokens.
pub(super) enum TokenSigner {
    Hs256(String),
    Es256(Box<EcdsaKeyPair>),
}

impl TokenSigner {
    /// Uses the first secret of a file.
    pub(super) fn secret(path: &Path) -> Result<Self, Invalid> {
        jwt_signing_secret(path).map(Self::Hs256)
    }

    pub(super) fn private_key(path: &Path) -> Result<Self, Invalid> {
        let key = private_key(path).and_then(|key| {
            let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
            EcdsaKeyPair::from_pkcs8(algorithm, key.secret_der(), &SystemRandom::new())
                .map_err(|_| "has a key of another type or form".to_owned())
        });
        let invalid = |problem| (format!("`{}` {problem}", path.display()), KEY_FORM.into());
        key.map(|key| Self::Es256(Box::new(key))).map_err(invalid)
    }

    pub(super) fn sign(&self, claims: Map<String, Value>) -> String {
        let key = match self {
            Self::Hs256(secret) => return jwt::sign(&claims, secret),
            Self::Es256(key) => key,
        };
        let header = BASE64_URL_SAFE_NO_PAD.encode(r#"{"typ":"JWT","alg":"ES256"}"#);
        let payload = BASE64_URL_SAFE_NO_PAD.encode(Value::Object(claims).to_string());
        let message = format!("{header}.{payload}");
        let signature = key.sign(&SystemRandom::new(), message.as_bytes());
        let signature = signature.expect("the system has random numbers");
        format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
    }
}

/// What a document says about client tokens. Unlike `apply`, this needs none of its other files.
#[derive(Debug, Default)]
pub(super) struct TokenRules {
    folder: PathBuf,
    table: Table,
}

impl TokenRules {
    /// Reads `given`, or else the document beside the configuration file or in the working
    /// directory. The rules are empty if there is none.
    pub(super) fn find(given: Option<&Path>, config: Option<&Path>) -> Result<Self, String> {
        let folder = |file: &Path| file.parent().unwrap_or(Path::new("")).to_owned();
        let beside = config.map(|config| folder(config).join(DOCUMENT_FILE));
        let mut usual = beside.into_iter().chain([DOCUMENT_FILE.into()]);
        let given = given.map(Path::to_owned);
        let Some(path) = given.or_else(|| usual.find(|path| path.exists())) else {
            return Ok(Self::default());
        };
        let invalid = |problem: &str| format!("the document `{}` {problem}", path.display());
        let text = text::read(&path).map_err(|problem| invalid(&problem))?;
        let table = toml::from_str(&text)
            .map_err(|_| invalid("is not valid TOML; `roomcast apply --check` names the line"))?;
        let folder = folder(&path);
        Ok(Self { folder, table })
    }

    /// The private key that belongs to `jwt_key_file`, or else the secret of `jwt_secret_file`.
    pub(super) fn signer(&self) -> Result<Option<TokenSigner>, String> {
        let path = |key| Some(self.folder.join(self.text(key)?));
        // On Kubernetes, the folder of the public key becomes a Secret.
        let places = path("jwt_key_file").into_iter().flat_map(|public| {
            let beside = public.with_extension("key");
            let beside = (beside != public).then_some(beside);
            [beside, Some(self.folder.join(PRIVATE_KEY_FILE))]
        });
        let private = places.flatten().find(|path| path.exists());
        let private = private.map(|path| TokenSigner::private_key(&path));
        let signer = match (private, path("jwt_secret_file")) {
            (Some(Ok(signer)), _) => Some(Ok(signer)),
            (_, Some(path)) => Some(TokenSigner::secret(&path)),
            (unusable, None) => unusable,
        };
        let describe = |(wrong, right)| format!("the signing key {wrong}; expected: {right}");
        signer.transpose().map_err(describe)
    }

    /// The claims that the document requires of a user's token, except the times.
    pub(super) fn claims(&self, user: &str) -> Map<String, Value> {
        let accepted = self.text("jwt_audience").map(audience);
        let first = accepted.into_iter().flatten().flatten().next();
        let audience = first.map(|expected| (expected.claim, expected.value.into()));
        let identity = [Some(jwt::SUBJECT), self.text("jwt_identity_claim")].into_iter();
        let identity = identity.flatten().map(|it| (it.to_owned(), user.into()));
        identity.chain(audience).collect()
    }

    /// Shortens a lifetime to the longest that the document accepts.
    pub(super) fn lifetime(&self, wanted: Duration) -> Duration {
        let longest = self.text("jwt_lifetime_max").and_then(parse::duration);
        longest.map_or(wanted, |longest| longest.min(wanted))
    }

    /// Whether the policy has a table with exactly this name.
    pub(super) fn lists(&self, namespace: &str) -> bool {
        self.table.contains_key(namespace)
    }

    /// A key's text, or the first text of its list.
    fn text(&self, key: &str) -> Option<&str> {
        let value = self.table.get(key)?;
        value.get(0).unwrap_or(value).as_str()
    }
}
