//! Shows what rules mean for whom.

use super::Present;
use crate::error::CliError;
use crate::manifest::Calls;
use crate::session::Session;
use crate::table;
use conclave_client::{Client, v1};
use conclave_core::rules::Effect;
use conclave_core::{Access, KeyName, Labels, Permission, Rule, RulesChange, Scope, Target};
use conclave_manifest::prefix_warning;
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
    let effects = change.effects(&present.keyring, &present.rules);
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

pub(super) async fn warn_of_prefixes(change: &RulesChange, client: &Client, session: &Session) {
    let keys = change.add.iter().filter_map(|it| {
        if let Scope::Key(name) = &it.scope {
            Some(name)
        } else {
            None
        }
    });
    for name in keys.collect::<BTreeSet<_>>() {
        if let Some(warning) = prefix_warning(&Calls(client), name).await {
            session.output.warning(&warning);
        }
    }
}

/// A denial is never refused, but it cannot take back what a region has.
pub(crate) async fn warn_of_regions(change: &RulesChange, client: &Client, session: &Session) {
    let is_denial = |it: &&Rule| {
        it.effect == Effect::Deny
            && it.principal.is_none()
            && it.acts.contains(Permission::ExportKey)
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
    for region in all.map_or_default(|it| it.regions) {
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
