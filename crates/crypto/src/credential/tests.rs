use super::*;

fn secret(fill: u8) -> ServiceSecret {
    ServiceSecret::from_fn(|out| out.fill(fill))
}

fn key(fill: u8) -> ServiceKey {
    ServiceKey::whole(&secret(fill))
}

fn app() -> PrincipalName {
    PrincipalName::new("pay.api").unwrap()
}

fn credential() -> (CredentialId, Zeroizing<String>) {
    let name = Secret::from_fn(|out| out.fill(9));
    key(7).credential((&app(), "pay"), &name).unwrap()
}

/// Clients keep credentials, so this may never change. Made with Python's `cryptography`.
#[test]
fn golden_credential_and_authority() {
    let (id, text) = credential();
    assert_eq!(id.to_string(), "06232b08dabb5a4fdb466598179349c8");
    assert_eq!(
        *text,
        "cvc1.09090909090909090909090909090909.7868880fba2e8cfa178a6856a42708558ae5a35e9a29a8baed83a08d17d45bc3.pay.api"
    );
    let authority = hex::encode(login_authority(&secret(7)).public_key().raw());
    assert_eq!(
        authority,
        "8bbc0c755a8f30c39998101f68a8e10d5166b81761a3e006c44b6efaeceea7b5"
    );
}

/// The signature was made with Python's `hmac`.
#[test]
fn only_the_secret_of_this_access_key_signs() {
    let (id, text) = credential();
    let (access_key, _) = access_keys(&text).unwrap();
    assert_eq!(access_key, "cvc1.09090909090909090909090909090909.pay.api");
    assert_eq!(credential_id(&access_key), Some(id));
    let signature = "97d29d7cc227b8790c0bba8af34e89c0ef6ea28b8ec093b813a261dd029961c6";
    let signature = hex::decode(signature).unwrap();
    let messages = ["20270115", "request"].map(str::to_owned);
    let keys = BTreeMap::from([7, 8].map(|it| (it, key(it))));
    let verify = |cluster, access_key: &str, messages: &[String], claimed: &[u8]| {
        let proved = keys[&cluster].verify_signature(access_key, ("AWS4", messages), claimed);
        proved.map(|(_, id)| id)
    };
    assert_eq!(verify(7, &access_key, &messages, &signature), Some(id));
    assert_eq!(verify(8, &access_key, &messages, &signature), None);
    let admin = access_key.replace("pay.api", "admin");
    assert_eq!(verify(7, &admin, &messages, &signature), None);
    assert_eq!(verify(7, &access_key, &messages[..1], &signature), None);
    assert_eq!(verify(7, &access_key, &[], &signature), None);
    assert_eq!(verify(7, &access_key, &messages, &signature[..31]), None);
}

/// The short access key was made with Python's `base64`.
#[test]
fn a_short_access_key_names_the_same_credential() {
    let (id, text) = credential();
    let ((short, secret), long) = (
        short_access_keys(&text).unwrap(),
        access_keys(&text).unwrap(),
    );
    assert_eq!(
        (short.as_str(), &secret),
        ("BEEQSCIJBEEQSCIJBEEQSCIJBE", &long.1)
    );
    let holder = |it| PrincipalName::new("pay.api").ok().filter(|_| it == id);
    assert_eq!(long_access_key(&short, holder), Some(long.0));
    for other in [
        "AEEQSCIJBEEQSCIJBEEQSCIJBE",
        "BEEQSCIJBEEQSCIJBEEQSCIJBF",
        "BEEQSCIJ",
        "",
    ] {
        assert_eq!(long_access_key(other, holder), None);
    }
}

#[test]
fn no_other_text_and_no_other_cluster_verifies() {
    let (id, text) = credential();
    let (fresh, knowing) = (key(7), key(7));
    for _ in 0..2 {
        assert_eq!(knowing.verify(&text).map(|(_, it)| it), Some(id));
    }
    assert!(key(8).verify(&text).is_none());
    for (place, key) in (0..text.len()).flat_map(|it| [(it, &fresh), (it, &knowing)]) {
        assert!(key.verify(&text[..place]).is_none());
        let other = if &text[place..=place] == "0" {
            "1"
        } else {
            "0"
        };
        let changed = [&text[..place], other, &text[place + 1..]].concat();
        assert!(key.verify(&changed).is_none(), "{place}");
    }
    assert!(fresh.proved.read().unwrap().is_empty());
}

#[test]
fn few_secrets_are_kept() {
    let (key, principal) = (key(7), PrincipalName::new("pay.api").unwrap());
    for number in 0..PROVED_CREDENTIALS_MAX + 9 {
        let name = Secret::from_slice(&(number as u128).to_be_bytes()).unwrap();
        let (_, text) = key.credential((&principal, "pay"), &name).unwrap();
        assert!(key.verify(&text).is_some());
    }
    assert_eq!(key.proved.read().unwrap().len(), PROVED_CREDENTIALS_MAX);
}

fn drawn(key: &ServiceKey, keyring: &str) -> Zeroizing<String> {
    let (principal, random) = (app(), Secret::from_fn(|out| out.fill(9)));
    key.credential((&principal, keyring), &random).unwrap().1
}

/// Made with Python's `hmac`.
#[test]
fn golden_credential_of_a_keyring() {
    assert_eq!(
        *drawn(&ServiceKey::by_keyring(&secret(7)), "pay"),
        "cvc1.456d61aca60909090909090909090909.739c88e066288bbece5a046c242f0bebd14fa275509ffb9b511f43e1fedc3850.pay.api"
    );
}

#[test]
fn a_region_verifies_its_keyrings_and_computes_nothing_else_that_home_accepts() {
    let home = ServiceKey::by_keyring(&secret(7));
    let region = ServiceKey::from_parts(&home.parts(["pay", "mail"].into_iter())).unwrap();
    let computed = |text: &str| {
        let (name, ..) = parse(text).unwrap();
        region.credential_named(&app(), &name).map(|(_, it)| it)
    };
    for (keyring, verifies, computes) in [
        ("pay", true, true),
        ("*", true, false),
        ("hr", false, false),
    ] {
        let text = drawn(&home, keyring);
        assert!(home.verify(&text).is_some() && key(7).verify(&text).is_none());
        assert_eq!(region.verify(&text).is_some(), verifies, "{keyring}");
        assert_eq!(computed(&text), computes.then_some(text), "{keyring}");
    }

    let everywhere = drawn(&home, "*");
    let (_, secret) = access_keys(&everywhere).unwrap();
    let [without_first, without_second] =
        [&secret[..32], &secret[32..]].map(|half| everywhere.replace(half, &"0".repeat(32)));
    assert!(home.verify(&without_first).is_none());
    assert!(region.verify(&without_second).is_none());
    let renamed = everywhere.replace("pay.api", "admin");
    assert!(region.verify(&renamed).is_none());
}

#[test]
fn a_whole_key_is_one_part() {
    let parts = key(7).parts(["pay"].into_iter());
    let region = ServiceKey::from_parts(&parts).unwrap();
    assert!(region.verify(&credential().1).is_some());
    assert!(ServiceKey::from_parts(&[]).is_none());
}
