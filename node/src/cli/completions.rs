//! `roomcast completions`: prints a completion script for a shell.

use clap::Arg;
use clap_complete::{Shell, generate};

/// Print the completion script for a shell
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Shell to print the script for
    shell: Supported,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Supported {
    Bash,
    Zsh,
    Fish,
}

pub(super) fn run(args: &Args) -> String {
    let shell = match args.shell {
        Supported::Bash => Shell::Bash,
        Supported::Zsh => Shell::Zsh,
        Supported::Fish => Shell::Fish,
    };
    let mut command = without_colons(super::command());
    let mut script = Vec::new();
    generate(shell, &mut command, "roomcast", &mut script);
    String::from_utf8_lossy(&script).trim_end().to_owned()
}

fn without_colons(command: clap::Command) -> clap::Command {
    command
        .mut_args(without_colon)
        .mut_subcommands(without_colons)
}

/// The generator does not escape value names. Zsh would run the `PORT` of `HOST:PORT` as a command.
fn without_colon(arg: Arg) -> Arg {
    let names = arg.get_value_names().unwrap_or_default();
    match names.iter().any(|name| name.contains(':')) {
        true => arg.value_name("ADDRESS"),
        false => arg,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_script_names_commands_and_flags() {
        for shell in [Supported::Bash, Supported::Zsh, Supported::Fish] {
            let script = run(&Args { shell });
            for word in ["transfer-leader", "initial-cluster", "client-token-file"] {
                assert!(script.contains(word), "{word} for {shell:?}");
            }
        }
    }

    #[test]
    fn no_value_name_splits_an_argument_specification_of_zsh() {
        let script = run(&Args {
            shell: Supported::Zsh,
        });
        assert!(script.contains("]:ADDRESS:"));
        assert!(!script.contains("]:HOST:PORT") && !script.contains("]:IP:PORT"));
    }
}
