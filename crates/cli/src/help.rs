//! The main help, with the commands grouped by who uses them.

use crate::limits::HELP_WIDTH;
use clap::Command;

const GROUPS: [(&str, &str); 6] = [
    ("For everybody", "status enrol renew login console"),
    (
        "For those who use keys",
        "encrypt decrypt datakey reencrypt sign verify mac asymmetric-decrypt decapsulate agree random",
    ),
    (
        "For administrators of keys",
        "key alias access apply dump proposal approve import-job migrate inventory cloud",
    ),
    (
        "For custodians and operators",
        "custody cluster authority backup notices region debug",
    ),
    ("For auditors", "audit evidence"),
    ("For your shell", "completions manual"),
];
const INDENT: usize = 22;

/// Only for parsing: completions and manual pages need the plain list.
pub(crate) fn grouped(command: Command) -> Command {
    let entry = |name: &str| {
        let about = command.find_subcommand(name).and_then(Command::get_about);
        format!(
            "  {name:width$}{}\n",
            wrapped(&about.map_or_default(ToString::to_string)),
            width = INDENT - 2
        )
    };
    let groups = GROUPS.map(|(title, names)| {
        format!(
            " {title}\n{}",
            names.split(' ').map(entry).collect::<String>()
        )
    });
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\nCommands:\n{}\n{{all-args}}{{after-help}}",
        groups.join("\n")
    );
    let hidden = command.mut_subcommands(|it| it.hide(true));
    hidden
        .override_usage("conclave [OPTIONS] <COMMAND>")
        .help_template(template)
}

fn wrapped(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines
            .last_mut()
            .filter(|it| INDENT + it.len() + word.len() < HELP_WIDTH)
        {
            Some(line) => line.extend([" ", word]),
            None => lines.push(word.to_owned()),
        }
    }
    lines.join(&format!("\n{:INDENT$}", ""))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::line::Cli;
    use clap::CommandFactory as _;

    #[test]
    fn each_command_is_in_one_group() {
        let mut listed: Vec<_> = GROUPS
            .iter()
            .flat_map(|(_, names)| names.split(' '))
            .collect();
        let command = Cli::command();
        let mut all: Vec<_> = command.get_subcommands().map(Command::get_name).collect();
        listed.sort_unstable();
        all.sort_unstable();
        assert_eq!(listed, all);
    }
}
