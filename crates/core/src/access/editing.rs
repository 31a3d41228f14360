//! Turns an edited list of a keyring's rules into one change, and says who gains and loses by it. For the command line and the console.

use super::{Access, RulesChange};
use crate::rules::{Effect, Permission, Rule, Scope, Target};
use std::collections::{BTreeMap, BTreeSet};

impl RulesChange {
    /// The change after which `keyring` has the rules in `text`, one a line. `present` also has the rules from above. Fails with the
    /// number of a wrong line, and why it is wrong.
    pub fn of_text(keyring: &str, present: &BTreeSet<Rule>, text: &str) -> Result<Self, String> {
        let lines = (1..).zip(text.lines().map(str::trim));
        let mut wanted = BTreeSet::new();
        for (number, line) in lines.filter(|(_, it)| !it.is_empty() && !it.starts_with('#')) {
            let rule: Rule = line
                .parse()
                .map_err(|why| format!("line {number}: {why}"))?;
            // `conclave access list` prints the rules from above, too.
            if rule.scope.keyring() != keyring && !present.contains(&rule) {
                return Err(format!(
                    "line {number}: the rule is on {}, and you edit the rules on {keyring}",
                    rule.scope
                ));
            }
            wanted.insert(rule);
        }
        let gone = present.difference(&wanted);
        Ok(Self {
            add: wanted.difference(present).cloned().collect(),
            remove: gone
                .filter(|it| it.scope.keyring() == keyring)
                .cloned()
                .collect(),
            ..Self::default()
        })
    }

    /// The text that a person edits. The rules from above are comments.
    pub fn draft(keyring: &str, present: &BTreeSet<Rule>) -> String {
        let mut rules = Vec::from_iter(present);
        rules.sort_by_key(|it| it.place());
        let line = |it: &&Rule| {
            let mark = if it.scope.keyring() == keyring {
                ""
            } else {
                "# from above: "
            };
            format!("{mark}{it}\n")
        };
        rules.iter().map(line).collect()
    }

    /// Who gains and loses which acts on `keyring`, a sentence each.
    pub fn effects(&self, keyring: &str, present: &BTreeSet<Rule>) -> Vec<String> {
        let mut effects = differences(keyring, present, self);
        if keyring == "*" && self.rules().any(|it| it.effect == Effect::Deny) {
            let text = "a denial on * also counts against the rules of each keyring, which are not shown here";
            effects.push(text.to_owned());
        }
        effects
    }
}

fn differences(edited: &str, before: &BTreeSet<Rule>, change: &RulesChange) -> Vec<String> {
    let after: BTreeSet<_> = before
        .difference(&change.remove)
        .chain(&change.add)
        .cloned()
        .collect();
    let [old, new] = [before, &after].map(|it| rights(it, edited));
    let mut found = BTreeMap::<_, Vec<_>>::new();
    let mut note = |(who, act, place): &Right, verb, more: String| {
        found
            .entry((who.clone(), verb, format!("{place}{more}")))
            .or_default()
            .push(act.as_str());
    };
    let has_all = |rights: &Rights, (who, act, _): &Right| {
        [who.as_str(), "*"].iter().any(|who| {
            rights
                .get(&((*who).to_owned(), *act, edited.to_owned()))
                .is_some_and(BTreeSet::is_empty)
        })
    };
    for right in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
        match (old.get(right), new.get(right)) {
            (Some(_), None) if !has_all(&new, right) => note(right, "loses", String::new()),
            (None, Some(_)) if !has_all(&old, right) => note(right, "gains", String::new()),
            (Some(old), Some(new)) => {
                new.difference(old)
                    .for_each(|it| note(right, "loses", format!(", where `{it}` matches")));
                old.difference(new)
                    .for_each(|it| note(right, "gains", format!(", where `{it}` matched")));
            }
            _ => {}
        }
    }
    if found.is_empty()
        && (&after ^ before)
            .iter()
            .any(|it| matches!(it.effect, Effect::Allow | Effect::Deny))
    {
        if edited == "*" {
            return vec!["rules on * reach the keyrings, too: `conclave access who KEY` shows the effect on a key".to_owned()];
        }
        return vec![format!(
            "nobody gains or loses an act on {}, because other rules decide",
            edited
        )];
    }
    found
        .iter()
        .map(|((who, verb, place), acts)| format!("{who} {verb} {} on {place}", acts.join(",")))
        .collect()
}

/// A principal, an act, and where and when the act is allowed.
type Right = (String, Permission, String);
/// With the denials that match some of its calls.
type Rights = BTreeMap<Right, BTreeSet<String>>;

fn rights(rules: &BTreeSet<Rule>, keyring: &str) -> Rights {
    let access: Access = rules.iter().cloned().collect();
    let powers = access.powers(Target::keyring(keyring)).into_iter();
    powers
        .map(|it| {
            let place = if let Scope::Key(key) = &it.rule.scope {
                key.as_str()
            } else {
                keyring
            };
            let denials = it
                .except
                .iter()
                .filter(|it| it.effect == Effect::Deny)
                .map(ToString::to_string);
            (
                (
                    it.rule.subject().to_owned(),
                    it.act,
                    format!("{place}{}", it.rule.conditions()),
                ),
                denials.collect(),
            )
        })
        .collect()
}
