//! The `roomcast` binary: reads the command line, builds the runtime, starts what was asked for.
//! Exit codes: 0 done, 1 failed, 2 refused before anything was opened, 3 `status --check` found
//! only warnings.

use std::error::Error;
use std::io::{ErrorKind, Write};
use std::process::ExitCode;

use clap::ArgMatches;
use mimalloc::MiMalloc;
use roomcast::config::{ConfigErrors, DevConfig, ServeConfig};
use roomcast::{Server, cli, dev, operator, process};

type Failure = Box<dyn Error + Send + Sync>;

/// A node allocates for each event on several threads: this one takes a fifth less of its CPU than
/// glibc's.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Refused before anything was opened.
const REFUSED: u8 = 2;

fn main() -> ExitCode {
    let matches = cli::command().get_matches();
    let (name, matches) = matches.subcommand().expect("clap demands a command");
    let outcome = match name {
        "serve" => serve(matches),
        "dev" => develop(matches),
        "check" => check(matches),
        "policy" => cli::policy(matches).map_err(Into::into).and_then(print),
        "alerts" => print(cli::alerts()),
        "token" => cli::token(matches).map_err(Into::into).and_then(print),
        "restore" => cli::restore(matches).and_then(print),
        "recover" => cli::recover(matches).and_then(print),
        "backup" => back_up(matches),
        "status" => match status(matches) {
            Ok(exit_code) => return exit_code,
            Err(error) => Err(error),
        },
        _ => operate(name, matches),
    };
    let Err(error) = outcome else {
        return ExitCode::SUCCESS;
    };
    eprintln!("roomcast: {}", process::with_causes(error.as_ref()));
    match error.is::<ConfigErrors>() || error.is::<process::LogError>() {
        true => ExitCode::from(REFUSED),
        false => ExitCode::FAILURE,
    }
}

fn serve(matches: &ArgMatches) -> Result<(), Failure> {
    let config = ServeConfig::check(cli::sources(matches))?;
    process::start_log()?;
    process::end_with_parent()?;
    let matches = matches.clone();
    let server = Server::builder(config);
    let server = server.reload(move || ServeConfig::check(cli::sources(&matches)));
    run(server.run())
}

fn develop(matches: &ArgMatches) -> Result<(), Failure> {
    let config = DevConfig::check(cli::sources(matches))?;
    process::start_log()?;
    process::end_with_parent()?;
    // For its balancer; each node does so itself.
    let open_files_max = process::raise_open_files();
    tracing::debug!(open_files_max, "limit of open files");
    run(dev::run(config))
}

/// Runs a command that lives until it is told to end. Nothing that has not ended by then is worth
/// waiting for: what was acknowledged is on disk.
fn run<E: Into<Failure>>(command: impl Future<Output = Result<(), E>>) -> Result<(), Failure> {
    let runtime = runtime()?;
    let done = runtime.block_on(command);
    runtime.shutdown_background();
    done.map_err(Into::into)
}

fn check(matches: &ArgMatches) -> Result<(), Failure> {
    print(runtime()?.block_on(cli::check(matches))?)
}

fn status(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let output = runtime()?.block_on(operator::status(matches))?;
    print(output.text)?;
    Ok(ExitCode::from(output.exit_code))
}

fn operate(name: &str, matches: &ArgMatches) -> Result<(), Failure> {
    print(runtime()?.block_on(operator::run(name, matches))?)
}

fn back_up(matches: &ArgMatches) -> Result<(), Failure> {
    match runtime()?.block_on(operator::backup(matches))? {
        Some(said) => print(said),
        None => Ok(()),
    }
}

fn print(said: String) -> Result<(), Failure> {
    match writeln!(std::io::stdout(), "{said}") {
        // Whoever reads it has seen enough: `roomcast status | head -1`.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
        written => written?,
    }
    Ok(())
}

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
}
