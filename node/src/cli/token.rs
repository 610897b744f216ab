//! `roomcast token`: signs a client token as an application's server would, for trials and tests.

use std::path::Path;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::{Map, Value, json};

use super::value;
use crate::auth::jwt;
use crate::config::{jwt_signing_secret, parse};
use roomcast_base::clock::unix_time;

const SECRET_FILE: &str = "secret-file";
/// The variable from which a node reads `jwt-secret-file`.
const SECRET_VARIABLE: &str = "ROOMCAST_JWT_SECRET_FILE";
const CLAIM: &str = "claim";
const CLAIM_JSON: &str = "claim-json";
/// Claims that `--claim` cannot set, each with what to use instead.
const OWN: [(&str, &str); 4] = [
    ("sub", "--sub instead"),
    ("aud", "--aud instead"),
    ("exp", "--ttl instead"),
    ("iat", "no iat claim; it is set to the current time"),
];

/// An invalid flag of `roomcast token`.
#[derive(Debug, thiserror::Error)]
#[error("flag --{flag} {wrong}; expected: {right}")]
pub struct TokenError {
    flag: &'static str,
    wrong: String,
    right: String,
}

pub(super) fn command() -> Command {
    let file = value(
        SECRET_FILE,
        "FILE",
        "The node's --jwt-secret-file. The first secret signs the token. To create the file: \
         openssl rand -hex 32 > jwt-secret",
    );
    let sub = value(
        "sub",
        "USER",
        "User that the token identifies (the sub claim)",
    );
    let ttl = value("ttl", "TIME", "Lifetime of the token").default_value("1h");
    let claim = value(
        CLAIM,
        "NAME=TEXT",
        "Additional claim. A value with a comma becomes a list: teams=red,blue or teams=red,",
    );
    let json = value(
        CLAIM_JSON,
        "NAME=JSON",
        "Additional claim with a JSON value",
    );
    Command::new("token")
        .about("Sign and print a token (JWT) that a client can connect with")
        .arg(
            file.env(SECRET_VARIABLE)
                .hide_env_values(true)
                .required(true),
        )
        .arg(sub.required(true))
        .arg(ttl)
        .arg(several(value(
            "aud",
            "AUDIENCE",
            "Audience of the token (the aud claim), to match the node's --jwt-audience",
        )))
        .arg(several(claim))
        .arg(several(json))
}

fn several(flag: Arg) -> Arg {
    flag.action(ArgAction::Append).allow_hyphen_values(true)
}

/// Runs `roomcast token` and returns the signed token.
///
/// # Errors
/// A flag or the secret file is invalid.
pub fn token(matches: &ArgMatches) -> Result<String, TokenError> {
    let claims = claims(matches, unix_time())?;
    let path = text(matches, SECRET_FILE);
    let secret = jwt_signing_secret(Path::new(path));
    let secret = secret.map_err(|wrong| refuse(SECRET_FILE, wrong))?;
    Ok(jwt::sign(&claims, &secret))
}

fn claims(matches: &ArgMatches, now: Duration) -> Result<Map<String, Value>, TokenError> {
    let ttl = text(matches, "ttl");
    let ttl = parse::duration(ttl).filter(|ttl| !ttl.is_zero());
    let ttl = ttl.ok_or_else(|| {
        let wrong = format!("`{}` is not a valid duration", text(matches, "ttl"));
        refuse("ttl", (wrong, parse::DURATION_FORM.to_owned()))
    })?;
    if text(matches, "sub").is_empty() {
        let wrong = ("is empty".to_owned(), "a user name or ID".to_owned());
        return Err(refuse("sub", wrong));
    }
    let mut claims = Map::new();
    claims.insert("sub".to_owned(), text(matches, "sub").into());
    claims.insert("iat".to_owned(), now.as_secs().into());
    claims.insert("exp".to_owned(), (now + ttl).as_secs().into());
    match &*texts(matches, "aud").collect::<Vec<_>>() {
        [] => {}
        [one] => drop(claims.insert("aud".to_owned(), json!(one))),
        several => drop(claims.insert("aud".to_owned(), json!(several))),
    }
    for (flag, form) in [(CLAIM, "NAME=TEXT"), (CLAIM_JSON, "NAME=JSON")] {
        for pair in texts(matches, flag) {
            let wrong = |what: &str| (format!("`{pair}` {what}"), form.to_owned());
            let half = || refuse(flag, wrong("is not a name and a value"));
            let (name, value) = pair.split_once('=').ok_or_else(half)?;
            let own = OWN.iter().find(|(own, _)| *own == name);
            if let Some((_, right)) = own {
                let (wrong, _) = wrong("sets a reserved claim");
                return Err(refuse(flag, (wrong, (*right).to_owned())));
            }
            let value = match flag {
                CLAIM => listed(value),
                _ => serde_json::from_str(value)
                    .map_err(|_| refuse(flag, wrong("is not valid JSON")))?,
            };
            claims.insert(name.to_owned(), value);
        }
    }
    Ok(claims)
}

fn listed(value: &str) -> Value {
    if !value.contains(',') {
        return value.into();
    }
    let items = value.split(',').map(str::trim);
    items.filter(|item| !item.is_empty()).collect()
}

fn texts<'a>(matches: &'a ArgMatches, flag: &str) -> impl Iterator<Item = &'a str> {
    let all = matches.get_many::<String>(flag).into_iter().flatten();
    all.map(String::as_str)
}

fn text<'a>(matches: &'a ArgMatches, flag: &str) -> &'a str {
    let value = matches.get_one::<String>(flag);
    value.expect("the flag is required or has a default")
}

fn refuse(flag: &'static str, (wrong, right): (String, String)) -> TokenError {
    TokenError { flag, wrong, right }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::jwt::{Keys, SignatureCheck, UnverifiedToken};

    fn run(flags: &[&str]) -> Result<String, String> {
        let line = ["token"].iter().chain(flags);
        let matches = command().try_get_matches_from(line).unwrap();
        token(&matches).map_err(|error| error.to_string())
    }

    #[test]
    fn a_token_says_what_was_asked_for_and_the_first_line_signs() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (first, second) = ("1".repeat(64), "2".repeat(64));
        std::fs::write(file.path(), format!("{first}\n{second}\n")).unwrap();
        let path = file.path().to_str().unwrap();
        let text = run(&[
            "--secret-file",
            path,
            "--sub",
            "u42",
            "--ttl=2h",
            "--aud",
            "rooms",
            "--claim",
            "teams=red,blue",
            "--claim=plan=free",
            "--claim=tags=one,",
            "--claim-json",
            r#"data={"name":"Ada"}"#,
        ])
        .unwrap();
        let proof = UnverifiedToken::read(&text)
            .unwrap()
            .verify_signature(&Keys::secrets(&first).unwrap());
        let SignatureCheck::Valid(verified) = proof else {
            panic!("the first line has signed: {proof:?}");
        };
        assert_eq!(verified.expires_s, verified.issued_s.unwrap() + 7200);
        let mut claims = verified.claims.all().clone();
        claims.retain(|name, _| name != "exp" && name != "iat");
        let expected = json!({
            "sub": "u42", "aud": "rooms", "teams": ["red", "blue"], "plan": "free", "tags": ["one"],
            "data": { "name": "Ada" },
        });
        assert_eq!(Value::Object(claims), expected);
    }

    #[test]
    fn a_wrong_flag_says_what_would_be_right() {
        let flags = ["--secret-file", "nowhere", "--sub", "u42"];
        let refused = run(&flags).unwrap_err();
        assert!(
            refused.starts_with("flag --secret-file `nowhere` cannot be read"),
            "{refused}"
        );
        assert!(
            refused.contains("openssl rand -hex 32 > nowhere"),
            "{refused}"
        );
        for (more, words) in [
            ("--ttl=soon", "--ttl `soon` is not a valid duration"),
            (
                "--claim=red",
                "--claim `red` is not a name and a value; expected: NAME=TEXT",
            ),
            ("--claim-json=a=b", "--claim-json `a=b` is not valid JSON"),
            (
                "--claim=exp=1",
                "sets a reserved claim; expected: --ttl instead",
            ),
        ] {
            let refused = run(&[&flags[..], &[more]].concat()).unwrap_err();
            assert!(refused.contains(words), "{refused}");
        }
    }
}
