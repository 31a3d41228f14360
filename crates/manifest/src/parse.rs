//! Reads the text of a manifest, and checks all that needs no cluster.

use crate::error::Problem;
use crate::limits::{FIELD_BYTES_MAX, SIMILARITY_MIN, VALUES_MAX};
use crate::manifest::{KeySettings, Lined, Manifest, Rotation, is_credential};
use conclave_core::limits::RULES_MAX;
use conclave_core::{Algorithm, KeyName, Labels, Protection, RotationPeriod, Rule};
use std::collections::BTreeMap;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

const SECTIONS: [&str; 3] = ["rules", "keys", "aliases"];
const FIELDS: [&str; 5] = [
    "algorithm",
    "protection",
    "exportable",
    "rotate_every",
    "labels",
];
const RULES_FORM: &str = r#"write rules = ["allow app user on shop"], above the first table"#;
const KEY_FORM: &str = r#"begin each key with its name in quotes, as in [keys."shop/orders"]"#;
const ALIAS_FORM: &str = r#"below [aliases], write "shop/current" = "shop/orders""#;
const LABELS_FORM: &str = r#"write labels = { team = "shop", tier = "1" }"#;
const PERIOD_FORM: &str = r#"write an hour to ten years, as in "12h" or "90d", or write "never""#;

impl Manifest {
    /// Fails with the first wrong line that it finds.
    pub fn parse(text: &str) -> Result<Self, Problem> {
        let lines = Lines::of(text);
        if let Some((at, _)) = text.match_indices([',', '[', '{']).nth(VALUES_MAX) {
            let text = format!("the file has more than {VALUES_MAX} values");
            return Err(Problem::new(lines.at(at), text, "split the file"));
        }
        let root = DeTable::parse(text).map_err(|error| {
            let line = lines.at(error.span().map_or(0, |span| span.start));
            let text = conclave_input::toml_error(text, None, error.message());
            let remedy =
                r#"write TOML, with names and texts in quotes, as in [keys."shop/orders"]"#;
            Problem::new(line, text, remedy)
        })?;
        let mut manifest = Self::default();
        for entry in lines.entries(root.get_ref()) {
            match entry.name {
                "rules" => manifest.read_rules(&entry)?,
                "keys" => {
                    for key in entry.table(KEY_FORM)? {
                        let name = key.key_name(key.name, KEY_FORM)?;
                        let settings = settings(&key, &mut manifest.warnings)?;
                        manifest.keys.insert(name, key.lined(settings));
                    }
                }
                "aliases" => {
                    for alias in entry.table(ALIAS_FORM)? {
                        let name = alias.key_name(alias.name, ALIAS_FORM)?;
                        let key = alias.key_name(alias.text(ALIAS_FORM)?, ALIAS_FORM)?;
                        manifest.aliases.insert(name, alias.lined(key));
                    }
                }
                _ => return Err(entry.unknown(&SECTIONS)),
            }
        }
        manifest.check_names()?;
        manifest.check_aliases()?;
        if manifest.keys.is_empty() && manifest.rules.is_empty() {
            let warning = "the file has no key and no rule, so nothing is compared";
            manifest.warnings.push(warning.to_owned());
        }
        Ok(manifest)
    }

    fn read_rules(&mut self, list: &Entry<'_>) -> Result<(), Problem> {
        let values = list.value.as_array();
        let values = values.ok_or_else(|| list.mistyped("a list", RULES_FORM))?;
        for value in values {
            let entry = list.item(value);
            let rule = entry.text(RULES_FORM)?.parse::<Rule>().map_err(|why| {
                let remedy =
                    "see the examples of `conclave access add --help`, and the manual (Access control)";
                entry.problem(why.to_string(), remedy)
            })?;
            if is_credential(&rule) {
                return Err(entry.problem(
                    "a file cannot have the rule of an API key, because each run would undo its revocation".to_owned(),
                    "delete the line. `conclave access credential create` makes API keys",
                ));
            }
            self.rules.entry(rule).or_insert(entry.line);
            if self.rules.len() > RULES_MAX {
                let text = format!("a cluster takes at most {RULES_MAX} rules");
                return Err(
                    entry.problem(text, "write fewer rules, such as one for a whole keyring")
                );
            }
        }
        Ok(())
    }

    fn check_names(&self) -> Result<(), Problem> {
        let mut seen = BTreeMap::new();
        for (name, line) in self.names() {
            if let Some(other) = seen.insert(name.as_str().to_ascii_lowercase(), line) {
                return Err(Problem::new(
                    line.max(other),
                    format!("line {} has the name {name} too", line.min(other)),
                    "give each key and alias its own name. Names must differ in more than capitals",
                ));
            }
        }
        Ok(())
    }

    fn check_aliases(&self) -> Result<(), Problem> {
        for (name, Lined { line, value: key }) in &self.aliases {
            if !self.keys.contains_key(key) {
                let text = format!("the alias {name} leads to {key}, but the file has no such key");
                let remedy = "correct the name, or add the key to the file";
                return Err(Problem::new(*line, text, remedy));
            }
            if name.keyring_str() != key.keyring_str() {
                let text = format!("the alias {name} is in another keyring than its key {key}");
                let remedy = "begin both names with the same keyring";
                return Err(Problem::new(*line, text, remedy));
            }
        }
        Ok(())
    }
}

fn settings(key: &Entry<'_>, warnings: &mut Vec<String>) -> Result<KeySettings, Problem> {
    let mut settings = KeySettings::default();
    for field in key.table(KEY_FORM)? {
        if field.name == "labels" && field.is_table_head {
            check_below_head(&field, warnings)?;
        }
        read_field(&field, &mut settings)?;
    }
    if !settings.algorithm.is_offered(settings.protection) {
        let text = format!("no HSM key can be {}", settings.algorithm.as_str());
        return Err(key.problem(text, "choose another algorithm, or leave out `protection`"));
    }
    if settings.exportable && settings.protection == Protection::Hsm {
        let text = "an HSM key is never exportable".to_owned();
        return Err(key.problem(text, "leave out `exportable` or `protection`"));
    }
    Ok(settings)
}

fn read_field(field: &Entry<'_>, settings: &mut KeySettings) -> Result<(), Problem> {
    match field.name {
        "algorithm" => settings.algorithm = algorithm(field)?,
        "protection" => settings.protection = protection(field)?,
        "exportable" => {
            let wrong = || field.mistyped("true or false", "write it without quotes");
            settings.exportable = field.value.as_bool().ok_or_else(wrong)?;
        }
        "rotate_every" => settings.rotation = Some(rotation(field)?),
        "labels" => settings.labels = labels(field)?,
        _ => return Err(field.unknown(&FIELDS)),
    }
    Ok(())
}

/// All lines below `[keys."shop/orders".labels]` are labels, also a setting that was meant for the key.
fn check_below_head(labels: &Entry<'_>, warnings: &mut Vec<String>) -> Result<(), Problem> {
    for label in labels.table(LABELS_FORM)? {
        let (name, line) = (label.name, label.line);
        let text = format!("`{name}` is below a table of labels, so it is a label, and no setting");
        if read_field(&label, &mut KeySettings::default()).is_ok() {
            let remedy = "move the line above the head of this table. For a label of this name, write labels = { … } on one line";
            return Err(label.problem(text, remedy));
        }
        if FIELDS.contains(&name) || SECTIONS.contains(&name) {
            warnings.push(format!("line {line}: {text}"));
        }
    }
    Ok(())
}

fn algorithm(field: &Entry<'_>) -> Result<Algorithm, Problem> {
    let remedy = "write one of the names that `conclave key create --help` lists, in quotes";
    let name = field.text(remedy)?.to_ascii_lowercase();
    Algorithm::from_name(&name).ok_or_else(|| {
        let hint = suggestion(&name, Algorithm::ALL.iter().map(|it| it.as_str()));
        field.problem(format!("there is no such algorithm{hint}"), remedy)
    })
}

fn protection(field: &Entry<'_>) -> Result<Protection, Problem> {
    let remedy = r#"write "software" or "hsm""#;
    let name = field.text(remedy)?;
    let mut all = [Protection::Software, Protection::Hsm].into_iter();
    all.find(|it| it.as_str().eq_ignore_ascii_case(name))
        .ok_or_else(|| field.problem("there is no such protection".to_owned(), remedy))
}

/// Other APIs can set periods that are no whole hours, and a dump must say them exactly.
fn rotation(field: &Entry<'_>) -> Result<Rotation, Problem> {
    let text = field.text(PERIOD_FORM)?;
    if text == "never" {
        return Ok(Rotation::Never);
    }
    let units = [("d", 86_400_000), ("h", 3_600_000), ("s", 1_000), ("ms", 1)];
    let period = units.into_iter().find_map(|(unit, unit_ms)| {
        let number: u64 = text.strip_suffix(unit)?.parse().ok()?;
        RotationPeriod::from_ms(number.checked_mul(unit_ms)?).ok()
    });
    let wrong = || field.problem("this is no rotation period".to_owned(), PERIOD_FORM);
    period.map(Rotation::Every).ok_or_else(wrong)
}

fn labels(field: &Entry<'_>) -> Result<Labels, Problem> {
    let mut pairs = BTreeMap::new();
    for label in field.table(LABELS_FORM)? {
        pairs.insert(label.name.to_owned(), label.text(LABELS_FORM)?.to_owned());
    }
    Labels::of_key(pairs).map_err(|why| field.problem(why.to_string(), "correct the labels"))
}

/// Empty if no word is similar.
fn suggestion<'a>(typed: &str, words: impl Iterator<Item = &'a str>) -> String {
    let rated = words.map(|word| (strsim::jaro(typed, word), word));
    let best = rated.max_by(|a, b| a.0.total_cmp(&b.0));
    best.filter(|(similarity, _)| *similarity > SIMILARITY_MIN)
        .map_or_default(|(_, word)| format!(": did you mean `{word}`?"))
}

struct Lines<'a> {
    text: &'a str,
    /// The place of each line feed.
    ends: Vec<usize>,
}

impl<'t> Lines<'t> {
    fn of(text: &'t str) -> Self {
        let ends = text.match_indices('\n').map(|(at, _)| at).collect();
        Self { text, ends }
    }

    fn at(&self, byte: usize) -> usize {
        self.ends.partition_point(|end| *end < byte) + 1
    }

    /// In the order of the file.
    fn entries<'a>(&'a self, table: &'a DeTable<'a>) -> Vec<Entry<'a>> {
        let mut entries = Vec::new();
        for (name, value) in table {
            entries.push(Entry {
                name: name.get_ref(),
                value: value.get_ref(),
                line: self.at(name.span().start),
                is_table_head: self
                    .text
                    .get(name.span().end..)
                    .is_some_and(|rest| rest.trim_start().starts_with(']')),
                lines: self,
            });
        }
        entries.sort_by_key(|entry| entry.line);
        entries
    }
}

/// A name and its value.
struct Entry<'a> {
    name: &'a str,
    value: &'a DeValue<'a>,
    line: usize,
    /// Whether the name stands in brackets, and not before `=`.
    is_table_head: bool,
    lines: &'a Lines<'a>,
}

impl<'a> Entry<'a> {
    fn table(&self, remedy: &'static str) -> Result<Vec<Self>, Problem> {
        let table = self.value.as_table();
        let table = table.ok_or_else(|| self.mistyped("a table", remedy))?;
        let entries = self.lines.entries(table);
        // In TOML, all lines below a table's head belong to this table.
        let is_misplaced = |it: &&Self| it.name == "rules" && it.value.is_array();
        if let Some(rules) = entries.iter().find(is_misplaced) {
            return Err(rules.problem("`rules` is inside a table".to_owned(), RULES_FORM));
        }
        Ok(entries)
    }

    fn item(&self, value: &'a Spanned<DeValue<'a>>) -> Self {
        Self {
            value: value.get_ref(),
            line: self.lines.at(value.span().start),
            ..*self
        }
    }

    fn text(&self, remedy: &'static str) -> Result<&'a str, Problem> {
        let text = self.value.as_str();
        text.ok_or_else(|| self.mistyped("a text in quotes", remedy))
    }

    fn key_name(&self, text: &str, remedy: &'static str) -> Result<KeyName, Problem> {
        KeyName::new(text).map_err(|why| self.problem(why.to_string(), remedy))
    }

    fn lined<T>(&self, value: T) -> Lined<T> {
        let line = self.line;
        Lined { line, value }
    }

    fn mistyped(&self, wanted: &str, remedy: &'static str) -> Problem {
        let found = self.value.type_str();
        let text = format!("expected {wanted}, but found a value of the type {found}");
        self.problem(text, remedy)
    }

    fn unknown(&self, fields: &[&str]) -> Problem {
        let name = if self.name.len() <= FIELD_BYTES_MAX {
            format!(" `{}`", self.name)
        } else {
            String::new()
        };
        let (all, hint) = (
            fields.join(", "),
            suggestion(self.name, fields.iter().copied()),
        );
        let text = format!("the field{name} is none of {all}{hint}");
        self.problem(text, "correct the name, or delete the line")
    }

    fn problem(&self, text: String, remedy: &'static str) -> Problem {
        Problem::new(self.line, text, remedy)
    }
}
