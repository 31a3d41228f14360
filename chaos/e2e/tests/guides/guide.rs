//! Reads the guides and the tutorials: the commands that they show, and what these print.

use anyhow::{Context as _, Result};
use std::fs;
use std::iter::Peekable;

const DOCS: &str = "../../docs";
/// Begins each line of a block of code.
const INDENT: &str = "    ";
/// Begins each command. Blocks without a command are not run.
const PROMPT: &str = "$ ";
/// Ends a command whose input follows it, up to the line `EOF`.
const HERE_DOCUMENT: &str = "<<'EOF'";

/// A command, and its output according to the guide.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// The line number in the guide, from 1.
    pub(crate) line: usize,
    pub(crate) command: String,
    pub(crate) expected: Vec<String>,
}

impl Step {
    /// Whether the command must fail. The expected output says so.
    pub(crate) fn is_refused(&self) -> bool {
        self.expected.iter().any(|line| line.starts_with("error: "))
    }
}

/// A page of `docs/guides` or `docs/tutorials`.
pub(crate) struct Guide {
    /// The folder in `docs`.
    pub(crate) folder: &'static str,
    /// The file name in that folder.
    pub(crate) file: String,
    pub(crate) text: String,
    pub(crate) steps: Vec<Step>,
}

impl Guide {
    pub(crate) fn all() -> Result<Vec<Self>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(format!("{DOCS}/guides")).context("docs/guides")? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if name.strip_suffix(".md").is_some() {
                files.push(name);
            }
        }
        files.sort();
        let read = |file: &String| Self::read("guides", file);
        files.iter().map(read).collect()
    }

    pub(crate) fn read(folder: &'static str, file: &str) -> Result<Self> {
        let path = format!("{DOCS}/{folder}/{file}");
        let text = fs::read_to_string(&path).context(path)?;
        Ok(Self {
            folder,
            file: file.to_owned(),
            steps: steps(&text),
            text,
        })
    }

    /// The same page with other text in its commands and their output.
    pub(crate) fn replace(self, from: &str, to: &str) -> Self {
        let text = self.text.replace(from, to);
        Self {
            steps: steps(&text),
            text,
            ..self
        }
    }
}

/// The commands of a page. The output of a command ends with the block, or at the next command.
fn steps(text: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let mut lines = text.lines().enumerate().peekable();
    let mut in_block = false;
    while let Some((number, line)) = lines.next() {
        match line.strip_prefix(INDENT) {
            Some(code) => match code.strip_prefix(PROMPT) {
                Some(command) => {
                    in_block = true;
                    steps.push(Step {
                        line: number + 1,
                        command: whole(command, &mut lines),
                        expected: Vec::new(),
                    });
                }
                None if in_block => printed(&mut steps, code),
                None => {}
            },
            // An empty line does not end a block.
            None if line.trim().is_empty() && in_block => printed(&mut steps, ""),
            None => in_block = false,
        }
    }
    for step in &mut steps {
        while step.expected.last().is_some_and(String::is_empty) {
            step.expected.pop();
        }
    }
    steps
}

fn printed(steps: &mut [Step], line: &str) {
    if let Some(step) = steps.last_mut() {
        step.expected.push(line.to_owned());
    }
}

/// Joins a command with the lines that continue it.
fn whole<'a>(first: &str, lines: &mut Peekable<impl Iterator<Item = (usize, &'a str)>>) -> String {
    let mut command = first.to_owned();
    let has_input = first.ends_with(HERE_DOCUMENT);
    while (command.ends_with('\\') || has_input && !command.ends_with("\nEOF"))
        && let Some((_, more)) = lines.next()
    {
        command.push('\n');
        command.push_str(more.strip_prefix(INDENT).unwrap_or(more));
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_and_what_they_print() {
        let text = "\
Say

    $ echo a \\
        b
    a b

    c

    $ false

then

    not run
    $ true
    error: no
end
";
        let step = |line, command: &str, expected: &[&str]| Step {
            line,
            command: command.to_owned(),
            expected: expected.iter().map(|&it| it.to_owned()).collect(),
        };
        let expected = [
            step(3, "echo a \\\n    b", &["a b", "", "c"]),
            step(9, "false", &[]),
            step(14, "true", &["error: no"]),
        ];
        assert_eq!(steps(text), expected);
        assert!(expected[2].is_refused() && !expected[1].is_refused());
    }

    #[test]
    fn a_here_document_belongs_to_its_command() {
        let found = steps("    $ cat <<'EOF'\n    a\n\n        $ b\n    EOF\n    a\n");
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].command, "cat <<'EOF'\na\n\n    $ b\nEOF");
        assert_eq!(found[0].expected, ["a"]);
    }
}
