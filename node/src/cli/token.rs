//! `roomcast token`: signs a client token as an application's server would, for trials and tests.

use std::path::PathBuf;
use std::time::Duration;

use roomcast_platform::clock::unix_time;
use roomcast_proto::socketio::tree::Literal;
use serde_json::{Map, Value, json};

use super::Failure;
use super::signer::{TokenRules, TokenSigner};
use crate::config::{identity_claim, parse};

const SECRET_FILE: &str = "secret-file";
const KEY_FILE: &str = "key-file";
/// The lifetime without `--ttl`, as its help says.
const LIFETIME: Duration = Duration::from_secs(3600);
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

/// Sign and print a token (JWT) that a client can connect with
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The cluster's document, which names the key, the audience and the identity claim [default:
    /// ./cluster.toml]
    #[arg(long, value_name = "FILE")]
    document: Option<PathBuf>,
    /// P-256 private key that signs the token with ES256 [default: the document's jwt_key_file
    /// with the extension .key, or jwt.key beside the document]
    #[arg(id = KEY_FILE, long = KEY_FILE, value_name = "FILE", conflicts_with = SECRET_FILE)]
    key_file: Option<PathBuf>,
    /// File whose first secret signs the token with HS256 [default: the document's
    /// jwt_secret_file]
    #[arg(id = SECRET_FILE, long = SECRET_FILE, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// User that the token identifies (the sub claim and the identity claim)
    #[arg(long, value_name = "USER")]
    sub: String,
    /// Claim that identifies the user, besides sub [default: the document's jwt_identity_claim]
    #[arg(
        long,
        value_name = "CLAIM",
        value_parser = |text: &str| identity_claim(text).map_err(|(problem, _)| problem)
    )]
    identity_claim: Option<String>,
    /// Lifetime of the token [default: 1h, or the document's jwt_lifetime_max if that is shorter]
    #[arg(long, value_name = "TIME")]
    ttl: Option<String>,
    /// Audience of the token (the aud claim) [default: the document's first jwt_audience]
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
pub(super) fn run(args: &Args) -> Result<String, Failure> {
    let rules = TokenRules::find(args.document.as_deref(), None)?;
    let claims = claims(args, &rules, unix_time())?;
    let signer = match (&args.key_file, &args.secret_file) {
        (Some(path), _) => {
            TokenSigner::private_key(path).map_err(|it| invalid_flag(KEY_FILE, it))?
        }
        (_, Some(path)) => TokenSigner::secret(path).map_err(|it| invalid_flag(SECRET_FILE, it))?,
        (None, None) => rules.signer()?.ok_or(
            "no signing key was found; run this command in the folder that `roomcast init` wrote, \
             or pass --document, --key-file or --secret-file",
        )?,
    };
    Ok(signer.sign(claims))
}

fn claims(
    args: &Args,
    rules: &TokenRules,
    now: Duration,
) -> Result<Map<String, Value>, TokenError> {
    let given = args.ttl.as_deref().map(|text| {
        let ttl = parse::duration(text).filter(|ttl| !ttl.is_zero());
        let problem = format!("`{text}` is not a valid duration");
        ttl.ok_or_else(|| invalid_flag("ttl", (problem, parse::DURATION_FORM.to_owned())))
    });
    let ttl = given.unwrap_or_else(|| Ok(rules.lifetime(LIFETIME)))?;
    if args.sub.is_empty() {
        let problem = ("is empty".to_owned(), "a user name or ID".to_owned());
        return Err(invalid_flag("sub", problem));
    }
    let mut claims = rules.claims(&args.sub);
    if let Some(name) = &args.identity_claim {
        claims.insert(name.clone(), args.sub.clone().into());
    }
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
    fn the_document_gives_the_secret_the_audience_the_identity_claim_and_the_longest_lifetime() {
        let folder = tempfile::tempdir().unwrap();
        let (document, secret) = (folder.path().join("cluster.toml"), "1".repeat(64));
        let text = "jwt_secret_file = 'secret'\njwt_audience = ['azp=app', 'rooms']\n\
            jwt_identity_claim = 'uid'\njwt_lifetime_max = '10m'";
        std::fs::write(&document, text).unwrap();
        std::fs::write(folder.path().join("secret"), &secret).unwrap();
        let text = run(&["--sub=u42", "--document", document.to_str().unwrap()]).unwrap();
        let token = UnverifiedToken::read(&text).unwrap();
        let proof = token.verify_signature(&Keys::secrets(&secret).unwrap());
        let SignatureCheck::Valid(verified) = proof else {
            panic!("the document's secret has signed: {proof:?}");
        };
        assert_eq!(verified.expires_s, verified.issued_s.unwrap() + 600);
        let claims = verified.claims.all();
        assert_eq!([&claims["azp"], &claims["uid"]], ["app", "u42"]);
        let error = run(&["--sub=u42"]).unwrap_err();
        assert!(error.starts_with("no signing key was found"), "{error}");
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
