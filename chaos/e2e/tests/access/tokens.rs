//! Bad tokens get no certificate.

use crate::access::add;
use crate::access::logins::{DEADLINE, ISSUER, World, with};
use anyhow::{Result, ensure};
use conclave_checker::issuer;
use conclave_checker::issuer::{Signer, encode};
use conclave_client::Client;
use conclave_env::Clock as _;
use conclave_env::os::OsClock;
use conclave_harness::{NODES, channel, requests};
use ring::hmac;
use serde_json::{Value, json};

/// Each token, and words of its refusal.
#[expect(clippy::too_many_lines, reason = "one row for each token")]
fn bad_tokens(good: &Value) -> Vec<(String, &'static str)> {
    let (key, thief, now) = (
        Signer::of("k1"),
        Signer::of("thief"),
        OsClock.now().0 / 1_000,
    );
    let (header, text, audience) = (key.header(), good.to_string(), &good["aud"]);
    let claims = |changes| key.token(&with(good, changes));
    let in_header = |changes| key.sign(&with(&header, changes), &text);
    let body = |alg| {
        format!(
            "{}.{}",
            encode(with(&header, json!({ "alg": alg })).to_string()),
            encode(&text)
        )
    };
    let public = hmac::Key::new(hmac::HMAC_SHA256, key.jwk()["x"].to_string().as_bytes());
    let (token, other) = (key.token(good), claims(json!({ "sub": "admin" })));
    let cut = |token: &str| token.rfind('.').unwrap_or(0);
    vec![
        ("hello".to_owned(), "malformed"),
        (format!("{}.", body("none")), "malformed"),
        (
            format!(
                "{}.{}",
                body("HS256"),
                encode(hmac::sign(&public, body("HS256").as_bytes()))
            ),
            "not the algorithm",
        ),
        (in_header(json!({ "alg": "RS256" })), "not the algorithm"),
        (format!("{}.", body("EdDSA")), "signature is wrong"),
        (
            format!("{}{}", &other[..cut(&other)], &token[cut(&token)..]),
            "signature is wrong",
        ),
        (thief.sign(&header, &text), "signature is wrong"),
        (thief.token(good), "`kid`"),
        (in_header(json!({ "kid": null })), "`kid`"),
        (in_header(json!({ "kid": "../../dev/null" })), "`kid`"),
        (
            thief.sign(&with(&header, json!({ "jwk": thief.jwk() })), &text),
            "own keys",
        ),
        (
            in_header(json!({ "jku": "https://evil.example" })),
            "own keys",
        ),
        (
            in_header(json!({ "x5u": "https://evil.example" })),
            "own keys",
        ),
        (
            in_header(json!({ "crit": ["b64"], "b64": true })),
            "own keys",
        ),
        (in_header(json!({ "typ": "logout+jwt" })), "not for logins"),
        (claims(json!({ "aud": null })), "`aud` is missing"),
        (
            claims(json!({ "aud": "sts.amazonaws.com" })),
            "another audience",
        ),
        (
            claims(json!({ "aud": [audience, "evil"] })),
            "exactly one audience",
        ),
        (claims(json!({ "aud": [] })), "`aud` is missing"),
        (claims(json!({ "iss": null })), "`iss` is missing"),
        (
            claims(json!({ "iss": ["https://evil.example", ISSUER] })),
            "`iss` is missing",
        ),
        (
            claims(json!({ "iss": format!("{ISSUER}/") })),
            "no rule names the issuer",
        ),
        (claims(json!({ "sub": null })), "`sub` is missing"),
        (claims(json!({ "sub": "Pod" })), "no `bind` rule"),
        (
            claims(json!({ "sub": "spiffe://example.org/pod" })),
            "no rule names the issuer",
        ),
        (
            key.sign(&header, &text.replacen('{', r#"{"sub":"admin","#, 1)),
            "only once",
        ),
        (claims(json!({ "exp": null })), "`exp` is missing"),
        (claims(json!({ "exp": "9999999999" })), "not a whole number"),
        (claims(json!({ "exp": now - 1 })), "has expired"),
        (claims(json!({ "nbf": now + 3_600 })), "not valid yet"),
        (claims(json!({ "iat": now + 3_600 })), "not valid yet"),
        (claims(json!({ "iat": null })), "`iat` is missing"),
        (
            claims(json!({ "iat": now - 2_600_000, "exp": now + 315_360_000 })),
            "older than 24 hours",
        ),
        (
            claims(json!({ "filler": "x".repeat(13_000) })),
            "more than 16 KiB",
        ),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn each_bad_token_is_refused_with_its_reason_and_no_token_is_kept() -> Result<()> {
    let world = World::start().await?;
    let before = world.cluster.catches_up(1).await?.audit_size;
    for (number, (token, words)) in (0..).zip(bad_tokens(&world.claims("pod"))) {
        let refused = world.once(world.login(token, 1 + number % 3)).await.err();
        let said = refused.map_or_default(|it| it.to_string());
        ensure!(
            said.contains(words),
            "token {number} must be refused with {words:?}: {said}"
        );
    }
    ensure!(
        world.cluster.catches_up(1).await?.audit_size == before,
        "strangers write into the audit log"
    );

    let token = world.token("pod");
    let done = world.once(world.login(token.clone(), 1)).await?;
    for node in NODES {
        Client::connect(world.config(&done, node)?)?
            .encrypt(requests::encrypt("demo/k", b"x"))
            .await?;
    }
    let drawn = world
        .admin
        .draw_credential(issuer::draw("app", "demo", OsClock.now().0 + 600_000))
        .await?;
    add(&world.admin, &[&drawn.rule]).await?;
    let web = channel(world.stranger.clone(), world.cluster.layout().web(2))?;
    issuer::encrypt_with(&drawn.credential, web, "demo/k", DEADLINE).await?;

    let secrets = token
        .rsplit('.')
        .take(1)
        .chain(drawn.credential.split('.').skip(1).take(2));
    let mut grep = std::process::Command::new("grep");
    grep.arg("-rlF")
        .args(secrets.flat_map(|it| ["-e", it]))
        .arg(world.cluster.layout().dir());
    let found = grep.output()?.stdout;
    ensure!(
        found.is_empty(),
        "a secret is in {}",
        String::from_utf8_lossy(&found)
    );
    world.cluster.finish()
}
