//! Shows what rules mean for whom.

use super::Present;
use crate::error::CliError;
use crate::session::Session;
use crate::table;
use conclave_client::{Client, v1};
use conclave_core::rules::Effect;
use conclave_core::{Access, Act, KeyName, Labels, Rule, RulesChange, Scope, Target};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// Prints the changed rules, and who gains and loses which acts.
pub(super) fn print(
    present: &Present,
    change: &RulesChange,
    session: &Session,
) -> Result<(), CliError> {
    let added: Vec<_> = change
        .add
        .difference(&present.rules)
        .map(Rule::to_string)
        .collect();
    let removed: Vec<_> = change.remove.iter().map(Rule::to_string).collect();
    let mut effects = effects(present, change);
    if present.keyring == "*" && change.rules().any(|it| it.effect == Effect::Deny) {
        effects.push(
            "a denial on * also counts against the rules of each keyring, which are not shown here"
                .to_owned(),
        );
    }
    let text = || {
        let lines = [("-", &removed), ("+", &added), (" ", &effects)];
        let lines: Vec<_> = lines
            .iter()
            .flat_map(|(mark, all)| all.iter().map(move |it| format!("{mark} {it}")))
            .collect();
        if lines.is_empty() {
            "the rules say this already".to_owned()
        } else {
            lines.join("\n")
        }
    };
    session.output.print(
        text,
        || json!({ "added": added, "removed": removed, "effects": effects }),
    )
}

/// A rule on `saas/acme` looks as if it covered `saas/acme/u1`, and does not.
pub(super) async fn warn_of_prefixes(change: &RulesChange, client: &Client, session: &Session) {
    let keys = change.add.iter().filter_map(|it| {
        if let Scope::Key(name) = &it.scope {
            Some(name)
        } else {
            None
        }
    });
    for name in keys.collect::<BTreeSet<_>>() {
        let first = async |prefix| {
            let request = v1::ListKeysRequest {
                prefix,
                page_size: 1,
                ..Default::default()
            };
            Some(client.list_keys(request).await.ok()?.keys.pop()?.name)
        };
        if let Some(below) = first(format!("{name}/")).await
            && first(name.to_string())
                .await
                .is_some_and(|it| it != name.as_str())
        {
            session.output.warning(&format!(
                "{name} is no key, and a rule on it does not cover {below} or other keys below it: name each key, or use a label"
            ));
        }
    }
}

/// A denial is never refused, but it cannot take back what a region has.
pub(super) async fn warn_of_regions(change: &RulesChange, client: &Client, session: &Session) {
    let is_denial = |it: &&Rule| {
        it.effect == Effect::Deny && it.principal.is_none() && it.acts.contains(Act::ExportKey)
    };
    let Some(scope) = change
        .add
        .iter()
        .find(is_denial)
        .map(|it| it.scope.keyring())
    else {
        return;
    };
    let all = client.get_regions(v1::GetRegionsRequest {}).await;
    for region in all.map(|it| it.regions).unwrap_or_default() {
        for keyring in region
            .keyrings
            .iter()
            .filter(|it| ["*", &it.name].contains(&scope))
        {
            session.output.warning(&format!(
                "region {1} keeps the keys that it has of keyring {0}. From level 4, a key whose export is always denied cannot be created or \
                 rotated there: to take the keys back, run `conclave region unshare {0} {1}`",
                keyring.name, region.name
            ));
        }
    }
}

pub(super) async fn who(name: String, client: &Client, session: &Session) -> Result<(), CliError> {
    let key = client
        .get_key(v1::GetKeyRequest {
            name,
            ..v1::GetKeyRequest::default()
        })
        .await?;
    let (name, labels) = (
        KeyName::new(&key.name).map_err(super::bad_rule)?,
        Labels::new(key.labels).ok(),
    );
    let access = Access::from_iter(
        Present::of(name.keyring().as_str(), client)
            .await?
            .whole()?
            .rules,
    );
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for power in access.powers(Target::key(&name, labels.as_ref())) {
        let except: Vec<_> = power.except.iter().map(ToString::to_string).collect();
        found
            .entry((power.rule.subject(), power.rule.to_string(), except))
            .or_default()
            .push(power.act.as_str());
    }
    let rows = found.iter().flat_map(|((who, rule, except), acts)| {
        let except = except
            .iter()
            .map(|it| vec![String::new(), format!("  but: {it}"), String::new()]);
        [vec![(*who).to_owned(), rule.clone(), acts.join(",")]]
            .into_iter()
            .chain(except)
    });
    let powers = found.iter().map(|((who, rule, except), acts)| json!({ "principal": who, "acts": acts, "rule": rule, "restrictions": except }));
    let text = || table::render(&["PRINCIPAL", "RULE", "ACTS"], &rows.collect::<Vec<_>>());
    session.output.print(
        text,
        || json!({ "key": key.name, "powers": powers.collect::<Vec<_>>() }),
    )
}

fn effects(present: &Present, change: &RulesChange) -> Vec<String> {
    let after = &(&present.rules - &change.remove) | &change.add;
    let [old, new] = [&present.rules, &after].map(|it| rights(it, &present.keyring));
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
                .get(&((*who).to_owned(), *act, present.keyring.clone()))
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
        && (&after ^ &present.rules)
            .iter()
            .any(|it| matches!(it.effect, Effect::Allow | Effect::Deny))
    {
        if present.keyring == "*" {
            return vec!["rules on * reach the keyrings, too: `conclave access who KEY` shows the effect on a key".to_owned()];
        }
        return vec![format!(
            "nobody gains or loses an act on {}, because other rules decide",
            present.keyring
        )];
    }
    found
        .iter()
        .map(|((who, verb, place), acts)| format!("{who} {verb} {} on {place}", acts.join(",")))
        .collect()
}

/// A principal, an act, and where and when the act is allowed.
type Right = (String, Act, String);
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
