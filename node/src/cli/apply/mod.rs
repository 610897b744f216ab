//! `roomcast apply`: changes the cluster's document.
//!
//! - `watch`: keeps doing that, and reports the result to a readiness probe.

mod watch;

use std::io::{self, IsTerminal, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use roomcast_platform::printable;
use roomcast_platform::tls::SECRET_FORM;
use tokio::time::{Instant, sleep};

use super::retry::duration;
use super::settings::{self, SettingFlags};
use super::{Failure, block_on, print};
use crate::config::{Bundle, ConfigError, ConfigErrors, Document, Mode, OperatorSettings};
use crate::document::{DocumentError, InEffect, Operator, Preview};

/// The exit code when a lowered limit waits for its confirmation.
const EXIT_PENDING: u8 = 3;
/// A cluster that is being created is available after about this long. A longer wait is explained.
const SILENT_FOR: Duration = Duration::from_secs(4);
/// The wait before a failed preview or commit is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(300);

const HELP: &str = "The command takes the seeds, the secret and the mode from the node.toml beside \
    FILE, unless --config or ROOMCAST_ variables give them. It exits with 0 when the document is \
    in effect on every node, with 2 if it is invalid, with 3 if a lowered limit waits for \
    `roomcast config confirm`, and otherwise with 1.";

/// Change the cluster's document: its policy, keys, API tokens, origins, backends and retention
#[derive(Debug, clap::Args)]
#[command(args = settings::flags(&["seeds", "initial-cluster", "mode"]), after_help = HELP)]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct Args {
    /// The document
    #[arg(value_name = "FILE", default_value = "cluster.toml")]
    file: PathBuf,
    #[command(flatten)]
    settings: SettingFlags,
    /// Create the cluster if all its first members have empty disks
    #[arg(id = "creates", long = "create")]
    creates: bool,
    /// Like --create, but only if the watcher starts before this time, such as 2027-01-31T00:00:00Z
    #[arg(
        long,
        value_name = "TIME",
        requires = "watch",
        conflicts_with = "creates"
    )]
    create_until: Option<humantime::Timestamp>,
    /// Only validate the document and its files, without a cluster
    #[arg(long, conflicts_with_all = ["creates", "dry_run", "watch"])]
    check: bool,
    /// Only print what would change, and who would lose what
    #[arg(long, conflicts_with_all = ["creates", "watch"])]
    dry_run: bool,
    /// Do not ask before sessions, streams or readers lose something
    #[arg(long)]
    yes: bool,
    /// Put lowered limits into effect at once, which can evict events permanently
    #[arg(long)]
    confirm: bool,
    /// How long to wait for a cluster with a majority
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = duration)]
    timeout: Duration,
    /// Keep running, and apply again whenever the document or one of its files changes
    #[arg(long)]
    watch: bool,
    /// Respond to HTTP requests here, with 200 while the document is in effect and otherwise 503
    #[arg(long, value_name = "IP:PORT", requires = "watch")]
    ready_addr: Option<SocketAddr>,
}

pub(super) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let node = OperatorSettings::with_flags(args.settings.given(), args.file.parent())?;
    if args.watch {
        return watch::run(args, &node);
    }
    let bundle = Bundle::read(&args.file, node.mode)?;
    Document::check(&bundle)?;
    if args.check {
        print("the document is valid")?;
        return Ok(ExitCode::SUCCESS);
    }
    block_on(async {
        match apply(args, &operator(&node)?, &bundle).await {
            Err(error) if matches!(error.downcast_ref(), Some(DocumentError::Invalid(_))) => {
                eprintln!("roomcast: {}", printable::lines(&error.to_string()));
                Ok(ExitCode::from(super::EXIT_INVALID))
            }
            outcome => outcome,
        }
    })
}

fn operator(node: &OperatorSettings) -> Result<Operator, ConfigErrors> {
    let missing = |key: &str, right: &str| ConfigError {
        key: key.to_owned(),
        origin: None,
        wrong: "is missing".to_owned(),
        right: format!("a node.toml beside the document, --config, or {right}"),
    };
    let no_seeds = (node.seeds.is_empty()).then(|| missing("seeds", "--seeds HOST:PORT,…"));
    let no_secret = (node.secret.is_none()).then(|| missing("secret", SECRET_FORM));
    let errors = Vec::from_iter(no_seeds.into_iter().chain(no_secret));
    match errors.is_empty() {
        true => Ok(Operator::new(node.seeds.clone(), node.secret.as_ref())),
        false => Err(ConfigErrors(errors)),
    }
}

async fn apply(args: &Args, operator: &Operator, bundle: &Bundle) -> Result<ExitCode, Failure> {
    // A preview has a conflict only while the node loads another document.
    let compare = async || match operator.preview(bundle).await {
        Err(error @ DocumentError::Conflict(_)) => {
            Err(DocumentError::Unavailable(error.to_string()))
        }
        preview => preview,
    };
    loop {
        let deadline = Instant::now() + args.timeout;
        await_cluster(args, operator, deadline).await?;
        let preview = match retry(deadline, &compare).await {
            Err(DocumentError::Unavailable(reason)) => {
                return Err(format!("nothing was changed: {reason}").into());
            }
            preview => preview?,
        };
        print(&describe(&preview, args.confirm))?;
        if args.dry_run {
            return Ok(ExitCode::SUCCESS);
        }
        if !preview.losses.is_empty() && !args.yes && !ask("Apply?")? {
            return Err("nothing was changed; --yes accepts these losses".into());
        }
        let question = "Lower these limits now? Evicted events cannot be restored.";
        let confirms = args.confirm || (!preview.pending.is_empty() && !args.yes && ask(question)?);
        let commit = async || operator.commit(bundle, preview.version, confirms).await;
        match retry(Instant::now() + args.timeout, commit).await {
            Ok(applied) => return report(&applied),
            // A single development node has applied the empty document at the same time.
            Err(DocumentError::Conflict(_))
                if !preview.has_document && bundle.mode() == Mode::Development => {}
            // A single node or a watcher has applied the same document at the same time.
            Err(DocumentError::Conflict(_))
                if (retry(deadline, &compare).await).is_ok_and(|now| now.is_unchanged) => {}
            Err(DocumentError::Unavailable(reason)) => {
                let advice = "the outcome is unknown; repeat the command, which is safe";
                return Err(format!("{advice}: {reason}").into());
            }
            Err(error) => return Err(error.into()),
        }
    }
}

async fn await_cluster(args: &Args, operator: &Operator, deadline: Instant) -> Result<(), Failure> {
    let (began, mut shown) = (Instant::now(), String::new());
    let waits = |error: &DocumentError| {
        if began.elapsed() > SILENT_FOR && shown != error.to_string() {
            shown = error.to_string();
            eprintln!("waiting: {}", printable::lines(&shown));
        }
    };
    let found = operator.await_cluster(args.creates, deadline, waits).await;
    let advice = match args.creates {
        true => "a new cluster needs all its first members, with one secret",
        false => "a cluster needs a majority of its members, and a new one needs --create",
    };
    Ok(found.map_err(|error| format!("nothing was changed: {error}\n{advice}"))?)
}

/// Repeats a request while the cluster is unavailable. A repeated commit changes nothing more.
async fn retry<T>(
    deadline: Instant,
    request: impl AsyncFn() -> Result<T, DocumentError>,
) -> Result<T, DocumentError> {
    loop {
        match request().await {
            Err(DocumentError::Unavailable(_)) if Instant::now() < deadline => {}
            outcome => return outcome,
        }
        sleep(RETRY_PAUSE).await;
    }
}

fn describe(preview: &Preview, confirms: bool) -> String {
    let (version, is_lowered) = (preview.version, confirms && !preview.pending.is_empty());
    let mut text = match preview.is_unchanged && !is_lowered {
        true => format!("version {version} is unchanged"),
        false => format!("version {version} -> {}", version + 1),
    };
    let mut lines = [&preview.changes[..], &preview.losses].concat();
    let when = if confirms {
        ""
    } else {
        ", after a confirmation"
    };
    let limits = preview.pending.iter();
    lines.extend(limits.map(|it| format!("{}: {} -> {}{when}", it.key, it.value, it.wanted)));
    if !preview.pending.is_empty() {
        let count = preview.evicted;
        lines.push(format!(
            "events that these limits evict permanently: {count}"
        ));
    }
    for line in lines {
        text.push_str(&format!("\n  {}", printable::line(&line)));
    }
    text
}

/// Without a terminal, the answer is no.
fn ask(question: &str) -> io::Result<bool> {
    let mut answer = String::new();
    if io::stdin().is_terminal() {
        write!(io::stderr(), "{question} [y/N] ")?;
        io::stdin().read_line(&mut answer)?;
    }
    Ok(["y", "yes"].contains(&answer.trim().to_lowercase().as_str()))
}

fn report(applied: &InEffect) -> Result<ExitCode, Failure> {
    let count = |count: usize, noun: &str| match count {
        1 => format!("1 {noun}"),
        _ => format!("{count} {noun}s"),
    };
    let mut nodes = count(applied.members, "member");
    if applied.gateways > 0 {
        nodes.push_str(&format!(" and {}", count(applied.gateways, "gateway")));
    }
    print(&format!(
        "version {} is in effect on {nodes}",
        applied.version
    ))?;
    for limit in &applied.pending {
        let (key, value) = (&limit.key, &limit.value);
        print(&format!(
            "{key} stays {value} until `roomcast config confirm`"
        ))?;
    }
    Ok(ExitCode::from(match applied.pending.is_empty() {
        true => 0,
        false => EXIT_PENDING,
    }))
}
