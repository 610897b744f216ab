//! Generates the manual's reference of commands and settings from the command line's definition.

use clap::{Arg, Command};

use crate::cli::command;
use crate::cli::settings::OFF_IN_DEVELOPMENT;
use crate::cli::text::push;
use crate::config::{FILE_KEY, KEYS, Key, Section};
use crate::testing::check_generated;

/// The rest of a page after this line is generated.
const MARKER: &str = "<!-- `make generate` writes the rest of this page from the code. -->\n";

#[test]
fn the_configuration_reference_has_every_setting() {
    let command = command();
    let mut page = String::new();
    for section in Section::ALL {
        let (heading, introduction) = describe(section);
        push(
            &mut page,
            format_args!("\n## {heading}\n\n{introduction}\n\n"),
        );
        page += match section {
            Section::Document => "| key | value | default | range | description |\n|---|",
            _ => {
                "| file key | flag and variable | default | range | commands | description |\n\
                 |---|---|"
            }
        };
        page += "---|---|---|---|\n";
        for key in KEYS.iter().filter(|key| key.section == section) {
            page += &setting_row(key, &command);
        }
    }
    check_generated("docs/reference/configuration.md", MARKER, "\0", &page);
}

#[test]
fn the_command_line_reference_has_every_command() {
    let mut command = command();
    command.build();
    // `drain` has only the options that all commands need to call a node.
    let api_rows = option_rows(command.find_subcommand("drain").unwrap());
    let mut page = String::from(
        "\n## API options\n\nThe commands that [call a node](#calling-a-node) share these options. \
         Their usage lines show them as `[API OPTIONS]`.\n",
    );
    add_table(&mut page, &api_rows);
    add_commands(&mut page, &command, &api_rows);
    check_generated("docs/reference/cli.md", MARKER, "\0", &page);
}

#[test]
fn help_text_becomes_valid_markdown() {
    assert_eq!(
        markdown("Use --path (or a_b), /chat*=5m. A * is <any> | `a * b`"),
        "Use `--path` (or `a_b`), `/chat*=5m`. A `*` is &lt;any> \\| `a * b`"
    );
}

fn describe(section: Section) -> (&'static str, &'static str) {
    match section {
        Section::Node | Section::Test => (
            "Node settings",
            "These keys go at the top of a node's file, before the first table.",
        ),
        Section::Document => (
            "Document settings",
            "These keys go at the top of the cluster's document, before the policy's tables. They \
             have no flag and no variable, and take effect through `roomcast apply`.",
        ),
        Section::Engine => (
            "Client connection settings",
            "These keys go in the table `[engine]`.",
        ),
        Section::Dev => (
            "Development cluster settings",
            "These keys go in the table `[dev]`.",
        ),
    }
}

fn setting_row(key: &Key, command: &Command) -> String {
    let readers = command.get_subcommands();
    let readers =
        readers.filter(|command| has_flag(command, FILE_KEY.flag) && has_flag(command, key.flag));
    let (flag, readers) = match key.has_flag() {
        true => (
            flag_with_value(key.flag, key.value),
            readers.map(Command::get_name).collect(),
        ),
        false => ("No flag".to_owned(), vec!["serve"]),
    };
    let (help, default) = take_note(key.help, "default");
    let development = key.is_off_in_development.then_some(OFF_IN_DEVELOPMENT);
    let literal = |text| code(text) + development.unwrap_or_default();
    let literal = key.default.as_deref().map(literal);
    let default = literal.or(default.as_deref().map(markdown));
    if key.section == Section::Document {
        return format!(
            "| `{}` | `{}` | {} | {} | {}. |\n",
            key.name(),
            key.value.replace('|', "` or `"),
            default.unwrap_or_default(),
            key.range.as_deref().unwrap_or_default(),
            markdown(&help),
        );
    }
    format!(
        "| `{}` | {}<br>`{}` | {} | {} | {} | {}. |\n",
        key.path(),
        flag,
        key.variable(),
        default.unwrap_or_default(),
        key.range.as_deref().unwrap_or_default(),
        readers.join(", "),
        markdown(&help),
    )
}

/// Adds a section for each command below `parent` that can be run.
fn add_commands(page: &mut String, parent: &Command, api_rows: &[String]) {
    for command in parent.get_subcommands() {
        if command.get_name() == "help" {
            continue;
        }
        if !command.is_subcommand_required_set() {
            add_command(page, command, api_rows);
        }
        add_commands(page, command, api_rows);
    }
}

fn add_command(page: &mut String, command: &Command, api_rows: &[String]) {
    let name = command.get_bin_name().unwrap();
    let about = markdown(&command.get_about().unwrap().to_string());
    let mut usage = command.clone().render_usage().to_string();
    let mut rows = option_rows(command);
    if api_rows.iter().all(|row| rows.contains(row)) {
        rows.retain(|row| !api_rows.contains(row));
        let options = match rows.iter().any(|row| row.starts_with("| `--")) {
            true => "[API OPTIONS] [OPTIONS]",
            false => "[API OPTIONS]",
        };
        usage = usage.replace("[OPTIONS]", options);
    }
    // A second line would only refer to the subcommands, which have their own sections.
    let usage = usage.trim_start_matches("Usage: ").lines().next().unwrap();
    push(
        page,
        format_args!("\n## {name}\n\n{about}.\n\n```text\n{usage}\n```\n"),
    );
    add_table(page, &rows);
    if has_flag(command, FILE_KEY.flag) {
        let reader = match name {
            "roomcast config check" => "serve",
            _ => command.get_name(),
        };
        push(
            page,
            format_args!(
                "\nThe command also has a flag for each [setting](configuration.md) that lists \
                 `{reader}` among its commands.\n"
            ),
        );
    }
}

fn add_table(page: &mut String, rows: &[String]) {
    if !rows.is_empty() {
        page.push_str("\n| option | default | description |\n|---|---|---|\n");
        page.push_str(&rows.concat());
    }
}

fn has_flag(command: &Command, flag: &str) -> bool {
    command.get_arguments().any(|arg| arg.get_id() == flag)
}

/// Lists a command's options, except for the settings that the configuration page describes.
fn option_rows(command: &Command) -> Vec<String> {
    let reads_settings = has_flag(command, FILE_KEY.flag);
    let is_elsewhere = |arg: &Arg| {
        let is_own = arg.get_help_heading() == Some(Section::Dev.heading());
        reads_settings && !is_own && Key::find(arg.get_id().as_str()).is_some()
    };
    let args = command.get_arguments();
    let args = args.filter(|arg| arg.get_id() != "help" && !arg.is_hide_set());
    let args = args.filter(|arg| !is_elsewhere(arg));
    args.map(option_row).collect()
}

fn option_row(arg: &Arg) -> String {
    let value = arg.get_value_names().and_then(<[_]>::first);
    let value = value.filter(|_| arg.get_action().takes_values());
    let name = match (arg.get_long(), value) {
        (Some(long), Some(value)) => flag_with_value(long, value),
        (Some(long), None) => code(&format!("--{long}")),
        (None, value) => code(value.unwrap()),
    };
    let (help, _) = take_note(&arg.get_help().unwrap().to_string(), "file");
    let (help, variable) = take_note(&help, "env");
    let (help, default) = take_note(&help, "default");
    let (help, range) = take_note(&help, "range");
    let help = range.map_or(help.clone(), |range| format!("{help}. Range: {range}"));
    let variable = variable.or(arg.get_env().map(|name| name.display().to_string()));
    let variable = variable.map(|name| format!("<br>`{name}`"));
    let literal = arg.get_default_values().first().filter(|_| value.is_some());
    let literal = literal.map(|text| code(text.to_str().unwrap()));
    // A default of one word is a value, and a longer one is a description.
    let noted = default.map(|text| match text.contains(' ') || text == "all" {
        true => markdown(&text),
        false => code(&text),
    });
    let choices = value.map(|_| arg.get_possible_values()).unwrap_or_default();
    let choices: Vec<_> = choices.iter().map(|one| code(one.get_name())).collect();
    let choices = (!choices.is_empty()).then(|| format!(": {}", choices.join(", ")));
    format!(
        "| {name}{} | {} | {}{}. |\n",
        variable.unwrap_or_default(),
        literal.or(noted).unwrap_or_default(),
        markdown(&help),
        choices.unwrap_or_default(),
    )
}

/// Removes a note such as `[default: none]` from a help text. Returns the rest, and the note.
fn take_note(help: &str, name: &str) -> (String, Option<String>) {
    let Some((before, rest)) = help.split_once(&format!(" [{name}: ")) else {
        return (help.to_owned(), None);
    };
    let (note, after) = rest.split_once(']').unwrap();
    (format!("{before}{after}"), Some(note.to_owned()))
}

/// Markdown renderers disagree about a `|` in a table's code span, so alternatives are split.
fn flag_with_value(flag: &str, value: &str) -> String {
    format!("`--{flag} {}`", value.replace('|', "` or `"))
}

fn code(text: &str) -> String {
    format!("`{text}`")
}

/// Converts help text for a table cell. Existing code spans are kept.
fn markdown(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(i, part)| match i % 2 {
        0 => part.split(' ').map(word).collect::<Vec<_>>().join(" "),
        _ => code(part),
    });
    parts.collect()
}

/// Puts a flag, a URL, a pattern or an identifier into a code span, and escapes any other word.
fn word(word: &str) -> String {
    let core = word.trim_start_matches('(');
    let core = core.trim_end_matches([')', ',', '.', ';', ':']);
    let is_code = core.starts_with("--") || core == "-" || core.contains(['*', '_', '=', '/']);
    match is_code && !core.contains('|') {
        true => word.replacen(core, &code(core), 1),
        false => word
            .replace('<', "&lt;")
            .replace('|', "\\|")
            .replace('*', "\\*"),
    }
}
