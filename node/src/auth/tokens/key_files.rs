//! Reads `jwt-secret-file` and `jwt-key-file`.

use std::path::Path;

use roomcast_platform::files::text;

use crate::auth::jwt::{Keys, secret_lines};

const SECRET_FORM: &str = "a file with one secret of at least 32 bytes per line; to create one: \
    openssl rand -hex 32 > FILE";
const KEY_FORM: &str = "a file with public keys, as PEM (BEGIN PUBLIC KEY) or JWKS";

/// Why a file is invalid: the problem, and the expected contents.
type Invalid = (String, String);

/// The secrets of `jwt-secret-file`. A running node accepts a file with only comments, so that
/// commenting out the last secret withdraws it.
pub(crate) fn jwt_secrets(path: &Path) -> Result<Keys, Invalid> {
    keys(path, SECRET_FORM, Keys::secrets)
}

/// The first secret of `jwt-secret-file`, which signs new tokens.
pub(crate) fn jwt_signing_secret(path: &Path) -> Result<String, Invalid> {
    let secret = text::read(path).and_then(|text| match secret_lines(&text)?.first() {
        Some(first) => Ok((*first).to_owned()),
        None => Err("has only comments; a secret cannot begin with #".to_owned()),
    });
    secret.map_err(|problem| invalid_file(path, problem, SECRET_FORM))
}

/// The keys of `jwt-key-file`. A running node accepts a file that withdraws its last key.
pub(crate) fn jwt_public_keys(path: &Path) -> Result<Keys, Invalid> {
    keys(path, KEY_FORM, Keys::public_or_withdrawn)
}

/// Validates `jwt-key-file` at startup, when it must have a key.
pub(crate) fn check_key_file(path: &Path) -> Result<(), Invalid> {
    keys(path, KEY_FORM, Keys::public).map(drop)
}

fn keys(path: &Path, form: &str, read: fn(&str) -> Result<Keys, String>) -> Result<Keys, Invalid> {
    let keys = text::read(path).and_then(|text| read(&text));
    keys.map_err(|problem| invalid_file(path, problem, form))
}

fn invalid_file(path: &Path, problem: String, form: &str) -> Invalid {
    let path = path.display();
    (
        format!("`{path}` {problem}"),
        form.replace("FILE", &path.to_string()),
    )
}
