//! `roomcast policy check`: prints the permissions that a policy file grants to a token.

use std::fmt::Write as _;
use std::path::Path;

use clap::{ArgMatches, Command};

use super::value;
use crate::auth::jwt::{Claims, UnverifiedToken};
use crate::config::Permissions;
use roomcast_base::clock::unix_time;

const POLICY: &str = "policy";
/// The variable from which a node reads `policy-file`.
const POLICY_VARIABLE: &str = "ROOMCAST_POLICY_FILE";
const TOKEN: &str = "token";
const NAMESPACE: &str = "namespace";

/// An invalid flag of `roomcast policy check`.
#[derive(Debug, thiserror::Error)]
#[error("flag --{flag} {wrong}")]
pub struct PolicyError {
    flag: &'static str,
    wrong: String,
}

pub(super) fn command() -> Command {
    let policy = value(POLICY, "FILE", "The node's --policy-file");
    let token = value(
        TOKEN,
        "TOKEN",
        "Client token to evaluate. Its signature is not verified [default: a guest]",
    );
    let namespace = value(
        NAMESPACE,
        "NAME",
        "Show only this namespace [default: all namespaces in the file]",
    );
    let check = Command::new("check")
        .about("Print a client's permissions in each namespace and room")
        .arg(
            policy
                .env(POLICY_VARIABLE)
                .hide_env_values(true)
                .required(true),
        )
        .arg(token)
        .arg(namespace);
    Command::new("policy")
        .about("Inspect a policy file")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(check)
}

/// Runs `roomcast policy check` and returns the text to print.
///
/// # Errors
/// The policy file or the token is invalid.
pub fn policy(matches: &ArgMatches) -> Result<String, PolicyError> {
    let (_, matches) = matches.subcommand().expect("clap requires a subcommand");
    let refuse = |flag, wrong: String| PolicyError { flag, wrong };
    let text = |flag| matches.get_one::<String>(flag).map(String::as_str);
    let path = text(POLICY).unwrap_or_default();
    let permissions = Permissions::read(Path::new(path));
    let permissions = permissions.map_err(|wrong| refuse(POLICY, format!("`{path}` {wrong}")))?;
    let claims = match text(TOKEN) {
        Some(token) => {
            let token =
                UnverifiedToken::read(token).map_err(|refused| refuse(TOKEN, refused.message))?;
            Some(token.unverified_claims().clone())
        }
        None => None,
    };
    let listed: Vec<&str> = match text(NAMESPACE) {
        Some(namespace) => vec![namespace],
        None => permissions.namespaces().collect(),
    };
    let mut said = who(claims.as_ref());
    for namespace in listed {
        let grants = permissions.grants(namespace, claims.as_ref());
        let grants = grants.map_err(|too_many| refuse(TOKEN, too_many.to_string()))?;
        write!(said, "\n\n{namespace}").expect("writing to a String cannot fail");
        let Some(grants) = grants else {
            said.push_str(match permissions.lists(namespace) {
                true => "\n  connection rejected: the namespace allows no guests",
                false => "\n  connection rejected: the namespace is not in the policy file",
            });
            continue;
        };
        let lines: Vec<_> = grants.lines().collect();
        let width = lines.iter().map(|(room, _)| room.chars().count()).max();
        let width = width.unwrap_or_default();
        for (room, rights) in &lines {
            write!(said, "\n  {room:width$}  {rights}").expect("writing to a String cannot fail");
        }
        if lines.is_empty() {
            said.push_str("\n  no permissions");
        }
        let missing = claims
            .as_ref()
            .map(|claims| permissions.missing(namespace, claims));
        for claim in missing.unwrap_or_default() {
            write!(said, "\n  (the token has no claim `{claim}`)")
                .expect("writing to a String cannot fail");
        }
    }
    Ok(said)
}

/// Names the client, and notes if its token has expired.
fn who(claims: Option<&Claims>) -> String {
    let Some(claims) = claims else {
        return "a guest, without a token".to_owned();
    };
    let subject = claims
        .subject()
        .unwrap_or("unknown user: the token has no `sub` claim");
    let now_s = unix_time().as_secs();
    let ends_s = claims.all().get("exp").and_then(serde_json::Value::as_u64);
    match ends_s {
        Some(ends_s) if ends_s < now_s => {
            format!("{subject} (this token expired {} s ago)", now_s - ends_s)
        }
        _ => subject.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::auth::jwt;

    fn run(flags: &[&str]) -> Result<String, String> {
        let line = ["policy", "check"].iter().chain(flags);
        let matches = command().try_get_matches_from(line).unwrap();
        policy(&matches).map_err(|error| error.to_string())
    }

    #[test]
    fn it_prints_what_a_client_may_do_where() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let rules = r#"["/"]
"lobby" = "join publish"
"user:{sub}" = "joined"
"team:{team}" = "join"
["/".guests]
"lobby" = "join"
["/staff-*"]
"*" = "join"
"#;
        std::fs::write(file.path(), rules).unwrap();
        let path = file.path().to_str().unwrap();
        let claims = json!({ "sub": "ada", "exp": u32::MAX });
        let token = jwt::sign(claims.as_object().unwrap(), &"s".repeat(32));
        assert_eq!(
            run(&["--policy", path, "--token", &token]).unwrap(),
            "ada\n\n/\n  lobby     join publish\n  user:ada  joined\n  (the token has no claim \
             `team`)\n\n/staff-*\n  *  join"
        );
        assert_eq!(
            run(&["--policy", path, "--namespace", "/"]).unwrap(),
            "a guest, without a token\n\n/\n  lobby  join"
        );
        let staff = run(&["--policy", path, "--namespace", "/staff-1"]).unwrap();
        assert!(staff.ends_with("the namespace allows no guests"), "{staff}");
        let other = run(&["--policy", path, "--namespace", "/x"]).unwrap();
        assert!(other.ends_with("is not in the policy file"), "{other}");
        let opaque = run(&["--policy", path, "--token", "opaque"]).unwrap_err();
        assert!(
            opaque.starts_with("flag --token the token is not a JWT"),
            "{opaque}"
        );
        assert!(
            run(&["--policy", "nowhere"])
                .unwrap_err()
                .contains("cannot be read")
        );
    }
}
