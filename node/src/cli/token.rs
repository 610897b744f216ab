//! `roomcast token`: signs a client token as an application's server would, for trials and tests.

use std::path::Path;
use std::time::Duration;

use roomcast_platform::clock::unix_time;
use roomcast_proto::socketio::tree::Literal;
use serde_json::{Map, Value, json};

use crate::auth::jwt;
use crate::auth::tokens::jwt_signing_secret;
use crate::config::{identity_claim, parse};

const SECRET_FILE: &str = "secret-file";
const CLAIM: &str = "claim";
const CLAIM_JSON: &str = "claim-json";
/// Claims that `--claim` cannot set, each with what to use instead.
const RESERVED_CLAIMS: [(&str, &str); 4] = [
    ("sub", "another claim; --sub sets this one"),
    ("aud", "another claim; --aud sets this one"),
    ("exp", "another claim; --ttl sets this one"),
    ("iat", "another claim; iat is set to the current time"),
];

/// An invalid flag of `roomcast token`.
#[derive(Debug, thiserror::Error)]
#[error("flag --{flag} {problem}; expected: {expected}")]
pub(crate) struct TokenError {
    flag: &'static str,
    problem: String,
    expected: String,
}

// The flag that `roomcast token` and `roomcast policy check` share.
#[derive(Debug, clap::Args)]
pub(super) struct IdentityClaim {
    /// The node's --jwt-identity-claim
    #[arg(
        id = "identity-claim",
        long = "identity-claim",
        value_name = "CLAIM",
        env = "ROOMCAST_JWT_IDENTITY_CLAIM",
        hide_env_values = true,
        default_value = jwt::SUBJECT,
        value_parser = |text: &str| identity_claim(text).map_err(|(problem, _)| problem)
    )]
    pub(super) name: String,
}

/// Sign and print a token (JWT) that a client can connect with
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The node's --jwt-secret-file. The first secret signs the token. To create the file:
    /// `openssl rand -hex 32 > jwt-secret`
    #[arg(
        id = SECRET_FILE,
        long = SECRET_FILE,
        value_name = "FILE",
        env = "ROOMCAST_JWT_SECRET_FILE",
        hide_env_values = true
    )]
    secret_file: String,
    /// User that the token identifies (the sub claim and the identity claim)
    #[arg(long, value_name = "USER")]
    sub: String,
    #[command(flatten)]
    identity_claim: IdentityClaim,
    /// Lifetime of the token
    #[arg(long, value_name = "TIME", default_value = "1h")]
    ttl: String,
    /// Audience of the token (the aud claim), to match the node's --jwt-audience
    #[arg(long, value_name = "AUDIENCE", allow_hyphen_values = true)]
    aud: Vec<String>,
    /// Additional claim. A value with a comma becomes a list: `teams=red,blue` or `teams=red,`
    #[arg(long, value_name = "NAME=TEXT", allow_hyphen_values = true)]
    claim: Vec<String>,
    /// Additional claim with a JSON value
    #[arg(id = CLAIM_JSON, long = CLAIM_JSON, value_name = "NAME=JSON", allow_hyphen_values = true)]
    claim_json: Vec<String>,
}

/// Returns the signed token.
pub(super) fn run(args: &Args) -> Result<String, TokenError> {
    let claims = claims(args, unix_time())?;
    let secret = jwt_signing_secret(Path::new(&args.secret_file));
    let secret = secret.map_err(|problem| invalid_flag(SECRET_FILE, problem))?;
    Ok(jwt::sign(&claims, &secret))
}

fn claims(args: &Args, now: Duration) -> Result<Map<String, Value>, TokenError> {
    let ttl = parse::duration(&args.ttl).filter(|ttl| !ttl.is_zero());
    let ttl = ttl.ok_or_else(|| {
        let problem = format!("`{}` is not a valid duration", args.ttl);
        invalid_flag("ttl", (problem, parse::DURATION_FORM.to_owned()))
    })?;
    if args.sub.is_empty() {
        let problem = ("is empty".to_owned(), "a user name or ID".to_owned());
        return Err(invalid_flag("sub", problem));
    }
    let mut claims = Map::new();
    claims.insert("sub".to_owned(), args.sub.clone().into());
    claims.insert(args.identity_claim.name.clone(), args.sub.clone().into());
    claims.insert("iat".to_owned(), now.as_secs().into());
    claims.insert("exp".to_owned(), (now + ttl).as_secs().into());
    match args.aud.as_slice() {
        [] => {}
        [one] => drop(claims.insert("aud".to_owned(), json!(one))),
        several => drop(claims.insert("aud".to_owned(), json!(several))),
    }
    for (flag, form, pairs) in [
        (CLAIM, "NAME=TEXT", &args.claim),
        (CLAIM_JSON, "NAME=JSON", &args.claim_json),
    ] {
        for pair in pairs {
            let problem = |what: &str| (format!("`{pair}` {what}"), form.to_owned());
            let half = || invalid_flag(flag, problem("is not a name and a value"));
            let (name, value) = pair.split_once('=').ok_or_else(half)?;
            let own = RESERVED_CLAIMS.iter().find(|(own, _)| *own == name);
            if let Some((_, expected)) = own {
                let (problem, _) = problem("sets a reserved claim");
                return Err(invalid_flag(flag, (problem, (*expected).to_owned())));
            }
            let value = match flag {
                CLAIM => text_or_list(value),
                _ => serde_json::from_str(value)
                    .map(|Literal(value)| value)
                    .map_err(|_| invalid_flag(flag, problem("is not valid JSON")))?,
            };
            claims.insert(name.to_owned(), value);
        }
    }
    Ok(claims)
}

fn text_or_list(value: &str) -> Value {
    if !value.contains(',') {
        return value.into();
    }
    let items = value.split(',').map(str::trim);
    items.filter(|item| !item.is_empty()).collect()
}

fn invalid_flag(flag: &'static str, (problem, expected): (String, String)) -> TokenError {
    TokenError {
        flag,
        problem,
        expected,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::jwt::{Keys, SignatureCheck, UnverifiedToken};

    fn run(flags: &[&str]) -> Result<String, String> {
        let line = ["roomcast", "token"].iter().chain(flags);
        let matches = crate::cli::command().try_get_matches_from(line).unwrap();
        let (_, matches) = matches.subcommand().unwrap();
        super::run(&clap::FromArgMatches::from_arg_matches(matches).unwrap())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_token_has_the_requested_claims_and_is_signed_with_the_first_secret() {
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
            "--identity-claim=uid",
            "--aud",
            "rooms",
            "--claim",
            "teams=red,blue",
            "--claim=plan=free",
            "--claim=tags=one,",
            "--claim-json",
            r#"data={"name":"Ada"}"#,
            r#"--claim-json=odd={"$serde_json::private::RawValue":"[1]"}"#,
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
            "data": { "name": "Ada" }, "uid": "u42",
            "odd": { "$serde_json::private::RawValue": "[1]" },
        });
        assert_eq!(Value::Object(claims), expected);
    }

    #[test]
    fn the_error_for_an_invalid_flag_states_the_expected_value() {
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
                "sets a reserved claim; expected: another claim; --ttl sets this one",
            ),
        ] {
            let refused = run(&[&flags[..], &[more]].concat()).unwrap_err();
            assert!(refused.contains(words), "{refused}");
        }
    }
}
