//! Files of environment variables, such as `node.env`, in the part of systemd's format that a shell reads in the same way.

use crate::files::{self, VARIABLES};
use anyhow::{Result, bail};

const QUOTES: [char; 2] = ['"', '\''];

/// The value can be secret.
#[derive(Clone)]
pub(crate) struct Variable {
    pub(crate) name: String,
    pub(crate) value: String,
}

impl Variable {
    pub(crate) fn new(name: &str, value: &str) -> Self {
        Self {
            name: name.to_owned(),
            value: value.to_owned(),
        }
    }

    /// Parses `NAME=value`, `NAME="value"` or `NAME='value'`.
    pub(crate) fn parse(line: &str) -> Option<Self> {
        let (name, value) = line.trim_end().split_once('=')?;
        let unquote = |quote| {
            let inner = value.strip_prefix(quote)?.strip_suffix(quote)?;
            (!inner.contains(quote)).then_some(inner)
        };
        let bare = (!value.contains(QUOTES)).then_some(value);
        let value = bare.or_else(|| QUOTES.into_iter().find_map(unquote))?;
        Self::is_name(name).then(|| Self::new(name, value))
    }

    pub(crate) fn is_name(name: &str) -> bool {
        name.starts_with(|first: char| !first.is_ascii_digit())
            && name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    }

    /// The line for a file. The value must pass [`can_be_quoted`].
    pub(crate) fn line(&self) -> String {
        format!("{}='{}'\n", self.name, self.value)
    }

    pub(crate) fn looks_secret(&self) -> bool {
        let name = self.name.to_ascii_uppercase();
        name.contains("SECRET")
            || name.contains("PASS")
            || name.ends_with("TOKEN")
            || name.ends_with("PIN")
    }
}

pub(crate) fn can_be_quoted(value: &str) -> bool {
    !value.contains('\'') && !value.contains(char::is_control)
}

/// Reads the variables of the service. Fails if systemd might read a line in another way.
pub(crate) fn of_node() -> Result<Vec<Variable>> {
    let mut variables = Vec::new();
    for (number, line) in (1..).zip(files::read(VARIABLES)?.lines()) {
        match Variable::parse(line) {
            Some(variable) => variables.push(variable),
            None if line.trim().is_empty() || line.trim().starts_with(['#', ';']) => {}
            None => bail!("write line {number} of {VARIABLES} as NAME=value or NAME=\"value\"."),
        }
    }
    Ok(variables)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_bare_or_in_one_pair_of_quotes() {
        let value = |line| Variable::parse(line).map(|variable| variable.value);
        for (line, expected) in [
            ("A=", ""),
            ("_a1=b=c d \r", "b=c d"),
            ("A=\"it's\" ", "it's"),
            ("A='\"'", "\""),
        ] {
            assert_eq!(value(line).as_deref(), Some(expected), "{line}");
        }
        for line in [
            "A",
            "=b",
            "1A=b",
            " A=b",
            "export A=b",
            "#A=b",
            "A=\"b",
            "A='b'c'",
            "A=b\"c\"",
            "A='",
        ] {
            assert_eq!(value(line), None, "{line}");
        }
    }
}
