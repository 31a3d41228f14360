//! Real calls, `TestAccess` and the second telling of the rules give the same answers.

use crate::access::{add, reason, rounds};
use anyhow::{Result, ensure};
use conclave_checker::rules::{Question, Rules, Words, hours_from};
use conclave_client::{Client, v1};
use conclave_core::{
    Access, Call, KeyName, Pairs, Permission, PrincipalName, Rule, Target, TimeMs,
};
use conclave_harness::every_call::{call_until_settled, prepare};
use conclave_harness::{Cluster, Options, requests};
use futures::future::try_join_all;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

const PRINCIPALS: [&str; 4] = ["ann", "bob", "eve", "*"];
const KEYS: [&str; 4] = ["a/dev", "a/prod", "b/dev", "b/prod"];
/// The act of each call about one key. All other calls are in docs/reference, with the roles that they need.
const CALLS: [(&str, &str); 15] = [
    (
        "encrypt",
        "Encrypt BatchEncrypt GenerateDataKey GenerateDataKeyPair RegisterDataKey AsymmetricEncrypt",
    ),
    (
        "decrypt",
        "Decrypt BatchDecrypt BatchDecryptForeign DecryptDataKey AsymmetricDecrypt Decapsulate",
    ),
    ("sign", "Sign BatchSign"),
    ("verify", "Verify VerifyMac BatchVerify BatchVerifyMac"),
    ("mac", "GenerateMac BatchGenerateMac"),
    ("agree", "DeriveSharedSecret"),
    ("random", "GenerateRandom"),
    (
        "read",
        "GetKey GetPublicKey GetKeyHistory GetDataKey ListDataKeys GetDestructionCertificate",
    ),
    ("create", "CreateKey"),
    ("export", "ExportKey"),
    (
        "rotate",
        "RotateKey SetKeyRotation SetRewrapPolicy RequestRewrap",
    ),
    (
        "state",
        "ActivateKey ResumeKey EnableKey CancelKeyDestruction",
    ),
    ("label", "UpdateKeyLabels"),
    ("alias", "CreateAlias UpdateAlias"),
    ("destroy", "ScheduleKeyDestruction"),
];

fn pair(name: &str, value: &str) -> BTreeMap<String, String> {
    [(name.to_owned(), value.to_owned())].into()
}

fn pick<'a>(rng: &mut ChaCha8Rng, words: &[&'a str]) -> &'a str {
    words[rng.random_range(0..words.len())]
}

/// The present time, a condition that holds for hours around it, and one that does not.
fn hours() -> Result<(u64, [String; 2])> {
    let now = u64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?;
    Ok((
        now,
        [
            hours_from(now - 3_600_000, 600),
            hours_from(now - 7_200_000, 60),
        ],
    ))
}

fn draw(rng: &mut ChaCha8Rng, acts: &[&str], hours: [&str; 2]) -> Rules {
    let words = Words {
        subjects: &PRINCIPALS,
        acts,
        scopes: &["*", "*", "a", "b", "a/dev", "b/prod"],
        conditions: &[
            "context.t = 1",
            "context.t = 2",
            "label.env = dev",
            "source in 127.0.0.0/16",
            "source in 10.0.0.0/16",
            hours[0],
            hours[1],
        ],
    };
    let mut rules = Rules(
        (0..24)
            .map(|n| words.draw(rng, if n < 4 { "deny" } else { "allow" }, ""))
            .collect(),
    );
    rules
        .0
        .extend(rng.random_ratio(1, 3).then(|| "close a".to_owned()));
    rules
}

fn question<'a>(rng: &mut ChaCha8Rng, acts: &[&'a str], time_ms: u64) -> Question<'a> {
    let (principal, act, key) = (
        pick(rng, &PRINCIPALS[..3]),
        pick(rng, acts),
        pick(rng, &KEYS),
    );
    let context = pair(pick(rng, &["t", "t", "u"]), pick(rng, &["1", "2"]));
    Question {
        principal,
        act,
        key,
        labels: pair("env", &key[2..]),
        context,
        source: "127.0.0.1",
        time_ms,
    }
}

#[test]
fn both_tellings_agree_in_100_000_cases() -> Result<()> {
    let (mut rng, mut allowed) = (ChaCha8Rng::seed_from_u64(1), 0);
    let acts: Vec<_> = Permission::in_rules().map(Permission::as_str).collect();
    let words = [acts.clone(), ["user", "operator", "admin", "all"].repeat(5)].concat();
    for _ in 0..1_000 {
        let rules = draw(
            &mut rng,
            &words,
            ["hours mon-fri 08:00-18:00", "hours fri-mon 22:00-06:00"],
        );
        let access: Access = rules
            .0
            .iter()
            .map(|it| it.parse())
            .collect::<Result<_, _>>()?;
        for _ in 0..100 {
            let time = rng.random_range(1..1_000) * 3_600_000 - rng.random_range(0..2);
            let asked = question(&mut rng, &acts, time);
            let (who, key, act) = (
                PrincipalName::new(asked.principal)?,
                KeyName::new(asked.key)?,
                asked.act.parse()?,
            );
            let (context, labels) = (
                Pairs::new(asked.context.clone())?,
                Pairs::new(asked.labels.clone())?,
            );
            let call = Call {
                source: asked.source,
                time: TimeMs(time),
                context: Some(&context),
                ..Call::of(&who)
            };
            let decided = if act == Permission::Random {
                access.decide_anywhere(&call, act)
            } else {
                access.decide(&call, act, Target::key(&key, Some(&labels)))
            };
            ensure!(
                decided.is_ok() == rules.allow(&asked),
                "{asked:?}: {decided:?} by {rules:#?}"
            );
            allowed += u32::from(decided.is_ok());
        }
    }
    ensure!(
        (10_000..90_000).contains(&allowed),
        "{allowed} were allowed"
    );
    Ok(())
}

/// One change for each keyring.
async fn replace(admin: &Client, old: &Rules, new: &Rules) -> Result<()> {
    for keyring in ["*", "a", "b"] {
        let is_here = |line: &&String| {
            line.parse::<Rule>()
                .is_ok_and(|it| it.scope.keyring() == keyring)
        };
        let [add, remove] = [(new, old), (old, new)].map(|(a, b)| {
            a.0.difference(&b.0)
                .filter(is_here)
                .cloned()
                .collect::<Vec<_>>()
        });
        if add != remove {
            admin
                .change_rules(v1::ChangeRulesRequest {
                    add,
                    remove,
                    ..Default::default()
                })
                .await?;
        }
    }
    Ok(())
}

/// Whether `TestAccess` allows the act, and whether the call gets past the rules.
async fn answers(
    admin: &Client,
    client: &Client,
    asked: &Question<'_>,
    key: String,
    ciphertext: &[u8],
) -> Result<[bool; 2]> {
    let (principal, act, context) = (
        asked.principal.to_owned(),
        asked.act.to_owned(),
        asked.context.clone(),
    );
    let test = v1::TestAccessRequest {
        principal,
        act,
        key: key.clone(),
        context: context.clone(),
        ..Default::default()
    };
    let said = match asked.act {
        "encrypt" => reason(
            client
                .encrypt(v1::EncryptRequest {
                    context,
                    ..requests::encrypt(&key, b"x")
                })
                .await,
        ),
        "decrypt" => reason(
            client
                .decrypt(v1::DecryptRequest {
                    context,
                    ..requests::decrypt(ciphertext)
                })
                .await,
        ),
        "mac" => reason(
            client
                .generate_mac(v1::GenerateMacRequest {
                    key,
                    message: vec![1],
                    ..Default::default()
                })
                .await,
        ),
        "random" => reason(client.generate_random(requests::random(1)).await),
        "read" => reason(client.get_key(requests::get_key(&key)).await),
        _ => reason(client.resume_key(requests::transition(&key)).await),
    };
    ensure!(
        "done PERMISSION_DENIED CIPHERTEXT_INVALID KEY_PURPOSE KEY_STATE NAMED_BY_ALIAS"
            .split(' ')
            .any(|it| it == said),
        "{said}"
    );
    Ok([
        admin.test_access(test).await?.allowed,
        said != "PERMISSION_DENIED",
    ])
}

/// A round has 500 cases.
#[tokio::test(flavor = "multi_thread")]
async fn test_and_real_calls_agree() -> Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let (admin, mut ciphertexts) = (cluster.client("admin")?, BTreeMap::new());
    add(&admin, &["allow admin admin on a", "allow admin user on *"]).await?;
    for key in KEYS {
        admin
            .create_key(v1::CreateKeyRequest {
                labels: pair("env", &key[2..]),
                ..requests::create_key(key)
            })
            .await?;
        admin
            .create_alias(v1::CreateAliasRequest {
                alias: format!("{key}-alias"),
                key: key.to_owned(),
                ..Default::default()
            })
            .await?;
        ciphertexts.insert(
            key,
            admin
                .encrypt(v1::EncryptRequest {
                    context: pair("t", "1"),
                    ..requests::encrypt(key, b"x")
                })
                .await?
                .ciphertext,
        );
    }
    let clients = PRINCIPALS
        .into_iter()
        .zip(1..=3)
        .map(|(name, node)| Ok((name, cluster.client_from(name, node)?)));
    let clients: BTreeMap<_, _> = clients.collect::<Result<_>>()?;
    let words = [
        "encrypt", "decrypt", "mac", "random", "read", "state", "user", "operator",
    ];
    let (mut rng, mut rules, (now, hours)) =
        (ChaCha8Rng::seed_from_u64(2), Rules::default(), hours()?);
    for _ in 0..rounds(5) {
        let old = std::mem::replace(&mut rules, draw(&mut rng, &words, [&hours[0], &hours[1]]));
        replace(&admin, &old, &rules).await?;
        let cases: Vec<_> = (0..500)
            .map(|_| {
                (
                    question(&mut rng, &words[..6], now),
                    pick(&mut rng, &["", "-alias"]),
                )
            })
            .collect();
        let calls = cases.iter().map(|(it, end)| {
            answers(
                &admin,
                &clients[it.principal],
                it,
                format!("{}{end}", it.key),
                &ciphertexts[it.key],
            )
        });
        for (said, (asked, end)) in try_join_all(calls).await?.into_iter().zip(&cases) {
            ensure!(
                said == [rules.allow(asked); 2],
                "{asked:?}{end}: {said:?} by {rules:#?}"
            );
        }
    }
    cluster.finish()
}

/// The new key has no labels. The registered data key has no context, and key pairs know none.
fn lacks(call: &str, condition: &str) -> bool {
    (condition.starts_with("label") && call == "CreateKey")
        || (condition.starts_with("context")
            && [
                "DecryptDataKey",
                "AsymmetricEncrypt",
                "AsymmetricDecrypt",
                "Decapsulate",
            ]
            .contains(&call))
}

async fn create_keys(admin: &Client) -> Result<()> {
    for name in ["demo/k", "demo/old"] {
        admin
            .create_key(v1::CreateKeyRequest {
                labels: pair("env", "dev"),
                ..requests::create_key(name)
            })
            .await?;
    }
    // For a key in service, `destroy` alone is not enough.
    admin
        .deactivate_key(requests::transition("demo/old"))
        .await?;
    admin.create_key(requests::create_key("open/k")).await?;
    Ok(())
}

/// Each principal has one act under one condition, and makes every call.
#[tokio::test(flavor = "multi_thread")]
async fn every_call_needs_its_act_and_its_condition() -> Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let admin = cluster.client("admin")?;
    create_keys(&admin).await?;
    add(&admin, &["allow * encrypt on open"]).await?;
    let examples = prepare(&cluster, "demo/k")
        .await?
        .with("context", "cards")
        .with("ScheduleKeyDestructionRequest.name", "demo/old")
        .with("wrapping_key", "open/k");
    let (_, [now, earlier]) = hours()?;
    let holding = [
        "source in 127.0.0.0/8",
        &now,
        "label.env = dev",
        "context.team = cards",
    ]
    .map(|it| (it, true));
    let failing = [
        "source in 10.0.0.0/8",
        &earlier,
        "label.env = prod",
        "context.team = loans",
    ]
    .map(|it| (it, false));
    let all = conclave_examples::calls();
    for (number, (condition, holds)) in holding.into_iter().chain(failing).enumerate() {
        let examples = examples.clone().creating(&format!("demo/new-{number}"));
        let mut checks = Vec::new();
        for act in Permission::in_rules().map(Permission::as_str) {
            let line = format!("allow {act}-{number} {act} on * when {condition}");
            if line.parse::<Rule>().is_err() {
                continue;
            }
            add(&admin, &[&line]).await?;
            let channel =
                cluster.channel(&format!("{act}-{number}"), 1 + checks.len() as u64 / 7 % 3)?;
            for (needed, name) in CALLS
                .iter()
                .flat_map(|(act, names)| names.split(' ').map(move |it| (*act, it)))
            {
                let lacks = lacks(name, condition);
                let call = all
                    .iter()
                    .find(|it| it.name() == name)
                    .unwrap_or_else(|| panic!("there is no call {name}"));
                let (request, channel, line) =
                    (examples.request(call), channel.clone(), line.clone());
                checks.push(async move {
                    let said = call_until_settled(&channel, call, request)
                        .await
                        .err()
                        .map_or_default(|it| it.reason);
                    ensure!(
                        (said != "PERMISSION_DENIED") == (holds && act == needed && !lacks),
                        "{name} with `{line}`: {said}"
                    );
                    Ok(())
                });
            }
        }
        try_join_all(checks).await?;
    }
    cluster.finish()
}
