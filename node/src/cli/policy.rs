//! `roomcast policy check`: prints the permissions that a document's policy grants to a token, or
//! explains one action.

use std::fmt::Write as _;
use std::path::Path;

use clap::builder::{StringValueParser, TypedValueParser};
use roomcast_platform::clock::unix_time;
use roomcast_platform::files::text;
use toml::de::DeTable;

use crate::auth::jwt::{Claims, SUBJECT, UnverifiedToken};
use crate::auth::policy::{Action, EventFacts, Permissions, Rights, Room};
use crate::config::identity_claim;

const DOCUMENT: &str = "document";
const TOKEN: &str = "token";
const ACTIONS: [&str; 9] = [
    "connect",
    "join",
    "publish",
    "signal",
    "members",
    "history",
    "presence",
    "sender",
    "subscribe",
];

/// An invalid flag of `roomcast policy check`.
#[derive(Debug, thiserror::Error)]
#[error("flag --{flag} {problem}")]
pub(crate) struct PolicyError {
    flag: &'static str,
    problem: String,
}

/// Inspect the policy of a document
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Check(CheckArgs),
}

/// Print a client's permissions in each namespace and room, or explain one action
#[derive(Debug, clap::Args)]
struct CheckArgs {
    /// The document. The files that it names are not read
    #[arg(
        long,
        visible_alias = "policy",
        value_name = "FILE",
        env = "ROOMCAST_DOCUMENT",
        hide_env_values = true,
        default_value = "cluster.toml"
    )]
    document: String,
    /// Client token to evaluate. Its signature is not verified [default: a guest]
    #[arg(long, value_name = "TOKEN")]
    token: Option<String>,
    /// Claim that identifies the user [default: the document's jwt_identity_claim, or sub]
    #[arg(long, value_name = "CLAIM")]
    #[arg(value_parser = |text: &str| identity_claim(text).map_err(|(problem, _)| problem))]
    identity_claim: Option<String>,
    /// Show only this namespace [default: all namespaces in the policy]
    #[arg(long, value_name = "NAME")]
    #[arg(value_parser = StringValueParser::new().map(crate::spelling::namespace))]
    namespace: Option<String>,
    /// Say which lines allow or deny this action in --namespace, or in /
    #[arg(long, value_name = "ACTION", value_parser = ACTIONS)]
    action: Option<String>,
    /// Room of the action. `{socket}` stands for a private message
    #[arg(long, value_name = "NAME", requires = "action")]
    room: Option<String>,
    /// Name of the event to publish
    #[arg(long, value_name = "NAME", requires = "action")]
    event: Option<String>,
    /// Size of the event to publish, in bytes
    #[arg(long, value_name = "COUNT", requires = "event")]
    bytes: Option<usize>,
    /// The event to publish excludes other sockets with `except`
    #[arg(long, requires = "event")]
    except: bool,
    /// The event to publish is volatile
    #[arg(long, requires = "event")]
    volatile: bool,
}

impl CheckArgs {
    fn explain(
        &self,
        action: &str,
        permissions: &Permissions,
        claims: Option<&Claims>,
    ) -> Result<String, PolicyError> {
        let namespace = self.namespace.as_deref().unwrap_or("/");
        let explained = permissions.explain(namespace, claims, self.action(action)?);
        let explained = explained.map_err(|too_many| PolicyError {
            flag: TOKEN,
            problem: format!("is invalid: {too_many}"),
        })?;
        let verdict = if explained.is_allowed {
            "allowed"
        } else {
            "denied"
        };
        let reasons = [
            explained.reasons,
            permissions.ignored_values(namespace, claims),
        ];
        let (client, reasons) = (describe_client(claims), reasons.concat().join("\n  "));
        Ok(format!("{client}\n\n{verdict}\n  {reasons}"))
    }

    fn action(&self, name: &str) -> Result<Action<'_>, PolicyError> {
        // Every other action is the name of a right.
        let Ok(wanted) = Rights::parse(name) else {
            return Ok(match name {
                "connect" => Action::Connect,
                _ => Action::Subscribe,
            });
        };
        let room = match self.room.as_deref() {
            Some("{socket}") => Room::Private,
            Some(room) => Room::Named(room),
            None => {
                return Err(PolicyError {
                    flag: "room",
                    problem: format!("is needed for the action `{name}`"),
                });
            }
        };
        match &self.event {
            None => Ok(Action::Use(wanted, room)),
            Some(name) if wanted.may_send() => {
                let event = EventFacts {
                    name,
                    bytes: self.bytes.unwrap_or_default(),
                    excludes_others: self.except,
                    is_volatile: self.volatile || wanted == Rights::SIGNAL,
                };
                Ok(Action::Publish(room, event))
            }
            Some(_) => Err(PolicyError {
                flag: "event",
                problem: "applies only to the actions `publish` and `signal`".to_owned(),
            }),
        }
    }
}

pub(super) fn run(args: &Args) -> Result<String, PolicyError> {
    let Command::Check(args) = &args.command;
    let path = &args.document;
    let invalid = |problem| invalid_flag(DOCUMENT, format!("`{path}` {problem}"));
    let text = text::read(Path::new(path)).map_err(invalid)?;
    let permissions = Permissions::of_document(&text).and_then(Permissions::checked);
    let claim = args.identity_claim.clone();
    let claim = claim.or_else(|| identity_claim_of(&text));
    let claim = claim.as_deref().unwrap_or(SUBJECT);
    evaluate(args, &permissions.map_err(invalid)?, claim)
}

fn identity_claim_of(document: &str) -> Option<String> {
    let table = DeTable::parse(document).ok()?;
    let value = table.get_ref().get("jwt_identity_claim")?;
    value.get_ref().as_str().map(str::to_owned)
}

fn invalid_flag(flag: &'static str, problem: String) -> PolicyError {
    PolicyError { flag, problem }
}

fn evaluate(
    args: &CheckArgs,
    permissions: &Permissions,
    identity_claim: &str,
) -> Result<String, PolicyError> {
    let claims = match args.token.as_deref() {
        Some(token) => {
            let token = UnverifiedToken::read(token)
                .map_err(|error| invalid_flag(TOKEN, format!("is invalid: {}", error.message)))?;
            let token = token.identified_by(identity_claim);
            Some(token.unverified_claims().clone())
        }
        None => None,
    };
    if let Some(action) = &args.action {
        return args.explain(action, permissions, claims.as_ref());
    }
    let listed = match args.namespace.as_deref() {
        Some(namespace) => vec![namespace.to_owned()],
        None => permissions.namespaces_of(claims.as_ref()),
    };
    let mut output = describe_client(claims.as_ref());
    if listed.is_empty() {
        output.push_str("\n\nthe policy lists no namespace");
    }
    for namespace in &listed {
        let grants = permissions.grants(namespace, claims.as_ref());
        let grants =
            grants.map_err(|too_many| invalid_flag(TOKEN, format!("is invalid: {too_many}")))?;
        write!(output, "\n\n{namespace}").expect("writing to a String cannot fail");
        let Some(grants) = grants else {
            let explained = permissions.explain(namespace, claims.as_ref(), Action::Connect);
            for reason in explained.map(|it| it.reasons).unwrap_or_default() {
                output.push_str("\n  connection rejected: ");
                output.push_str(&reason);
            }
            continue;
        };
        let lines: Vec<_> = grants.lines().collect();
        let width = lines.iter().map(|(room, _)| room.chars().count()).max();
        let width = width.unwrap_or_default();
        for (room, rights) in &lines {
            write!(output, "\n  {room:width$}  {rights}").expect("writing to a String cannot fail");
        }
        if lines.is_empty() {
            output.push_str("\n  no permissions");
        }
        let missing = claims
            .as_ref()
            .map(|claims| permissions.missing(namespace, claims));
        for claim in missing.unwrap_or_default() {
            write!(output, "\n  (the token has no claim `{claim}`)")
                .expect("writing to a String cannot fail");
        }
        for note in permissions.ignored_values(namespace, claims.as_ref()) {
            write!(output, "\n  ({note})").expect("writing to a String cannot fail");
        }
    }
    Ok(output)
}

/// Names the client, and notes if its token has expired.
fn describe_client(claims: Option<&Claims>) -> String {
    let Some(claims) = claims else {
        return "a guest, without a token".to_owned();
    };
    let subject = claims
        .subject()
        .unwrap_or("unknown user: the token lacks its identity claim");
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

    use crate::auth::jwt;

    fn run(flags: &[&str]) -> Result<String, String> {
        let line = ["roomcast", "policy", "check"].iter().chain(flags);
        let matches = crate::cli::command().try_get_matches_from(line).unwrap();
        let (_, matches) = matches.subcommand().unwrap();
        super::run(&clap::FromArgMatches::from_arg_matches(matches).unwrap())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn the_command_names_the_lines_that_allow_or_deny_an_action() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let rules = r#"["/"]
durable_subscribers = { when = { role = "worker" } }
"news" = [
  "join",
  { allow = "publish", when = { role = "mod" }, events = ["note"], bytes_max = 99 },
]
"org:{role}:*" = "join"
"#;
        std::fs::write(file.path(), rules).unwrap();
        let path = file.path().to_str().unwrap();
        let publish = "publish --room news --event";
        for (role, action, verdict, reason) in [
            (
                "user",
                "join --room news",
                "allowed",
                r#"line 4 ("news") allows it"#,
            ),
            ("user", "join --room other", "denied", "no line matches"),
            (
                "user",
                "publish --room news",
                "denied",
                r#"the claim `role` must be "mod""#,
            ),
            (
                "mod",
                &format!("{publish} note"),
                "allowed",
                r#"line 5 ("news") allows it"#,
            ),
            (
                "mod",
                &format!("{publish} chat"),
                "denied",
                r#"name must be "note""#,
            ),
            (
                "mod",
                &format!("{publish} note --bytes 100"),
                "denied",
                "at most 99 bytes",
            ),
            (
                "mod",
                &format!("{publish} roomcast:x"),
                "denied",
                "reserved",
            ),
            ("mod", "subscribe", "denied", "line 2"),
            ("worker", "subscribe", "allowed", "line 2"),
            (
                "a:b",
                "join --room org:a:b:c",
                "denied",
                r#"line 7 ignores "a:b""#,
            ),
        ] {
            let claims = json!({ "sub": "ada", "exp": u32::MAX, "role": role });
            let token = jwt::sign(claims.as_object().unwrap(), &"s".repeat(32));
            let mut flags = vec!["--policy", path, "--token", &token, "--action"];
            flags.extend(action.split(' '));
            let output = run(&flags).unwrap();
            assert_eq!(output.lines().nth(2), Some(verdict), "{action}: {output}");
            assert!(output.contains(reason), "{action}: {output}");
        }
        let error = run(&["--policy", path, "--action", "join"]).unwrap_err();
        assert_eq!(error, "flag --room is needed for the action `join`");
    }

    #[test]
    fn the_command_explains_restricted_namespaces_and_volatile_events() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let rules = "['/o-{org}']\nr = { allow = 'publish', volatile = false }\n\
            ['/staff']\nconnect.when.org = 'us'";
        std::fs::write(file.path(), rules).unwrap();
        let claims = json!({ "sub": "ada", "org": ["a", "b"] });
        let token = jwt::sign(claims.as_object().unwrap(), &"s".repeat(32));
        for (more, expected) in [
            ("", "/o-a\n  r  publish\n\n/o-b\n  r  publish"),
            ("", "/staff\n  connection rejected: line 4"),
            ("--namespace o-a --action connect", "allowed\n  line 1"),
            ("--namespace o-c --action connect", "`org` must be \"c\""),
            (
                "--namespace o-a --action publish --room r --event e --volatile",
                "must not be volatile",
            ),
        ] {
            let mut flags = vec!["--policy", file.path().to_str().unwrap(), "--token", &token];
            flags.extend(more.split_whitespace());
            let output = run(&flags).unwrap();
            assert!(output.contains(expected), "{more}: {output}");
        }
    }

    #[test]
    fn the_command_reads_the_identity_claim_and_the_policy_of_a_document() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let keys = "jwt_key_file = 'nowhere'\njwt_identity_claim = 'id'\nbackends = { '/' = 'a' }";
        let claims = json!({ "sub": "ada", "id": 7 });
        let token = jwt::sign(claims.as_object().unwrap(), &"s".repeat(32));
        let flags = [
            "--document",
            file.path().to_str().unwrap(),
            "--token",
            &token,
        ];
        for (tables, expected) in [
            ("['/']\n'u:{id}' = 'join'", "7\n\n/\n  u:7  join"),
            ("", "7\n\nthe policy lists no namespace"),
        ] {
            std::fs::write(file.path(), format!("{keys}\n{tables}")).unwrap();
            assert_eq!(run(&flags).unwrap(), expected);
        }
        let by_flag = run(&[&flags[..], &["--identity-claim", "sub"]].concat());
        assert!(by_flag.unwrap().starts_with("ada\n"));
    }

    #[test]
    fn the_command_explains_a_forbidden_except() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "['/'.guests]\nr = 'publish'").unwrap();
        let mut flags = vec!["--policy", file.path().to_str().unwrap()];
        flags.extend("--action publish --room r --event e".split(' '));
        assert!(run(&flags).unwrap().ends_with("allows it"));
        flags.push("--except");
        assert!(run(&flags).unwrap().ends_with("the publisher's own socket"));
    }

    #[test]
    fn the_command_prints_the_permissions_of_a_client_for_each_room() {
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
        let staff = run(&["--policy", path, "--namespace", "staff-1"]).unwrap();
        assert!(staff.ends_with("the namespace allows no guests"), "{staff}");
        let other = run(&["--policy", path, "--namespace", "/x"]).unwrap();
        assert!(other.ends_with("is not in the policy"), "{other}");
        let opaque = run(&["--policy", path, "--token", "opaque"]).unwrap_err();
        assert!(
            opaque.starts_with("flag --token is invalid: the token is not a JWT"),
            "{opaque}"
        );
        assert!(
            run(&["--policy", "nowhere"])
                .unwrap_err()
                .contains("cannot be read")
        );
    }
}
