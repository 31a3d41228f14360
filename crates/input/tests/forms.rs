//! Any mix of the forms in docs/reference/inputs.md gives the clean result. Any input gives a result, or an error without its content.
//! `chaos/e2e/inputs` tries the formats of other tools.

#![expect(clippy::unwrap_used, reason = "a test that is wrong may panic")]

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD};
use conclave_input::encoded::{Decoder, STREAM_START_BYTES};
use conclave_input::{
    Encoding, Input, InputError, Kind, Lines, OFFER_PREFIX, Problem, shown, toml_error,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, PublicKeyData as _,
};
use std::fmt::Write as _;
use std::io::Read as _;
use std::path::Path;
use std::sync::LazyLock;

/// A chain from the leaf to the root, and the key of the leaf.
static PKI: LazyLock<(Vec<Vec<u8>>, Vec<u8>)> = LazyLock::new(|| {
    let (mut chain, mut issuer, mut last_key) = (Vec::new(), None, Vec::new());
    for name in ["root", "middle", "leaf"] {
        let (key, mut params) = (
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
            CertificateParams::default(),
        );
        params.distinguished_name.push(DnType::CommonName, name);
        if name != "leaf" {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        let certificate = match &issuer {
            Some(issuer) => params.signed_by(&key, issuer),
            None => params.self_signed(&key),
        };
        chain.insert(0, certificate.unwrap().der().to_vec());
        last_key = key.serialize_der();
        issuer = Some(Issuer::new(params, key));
    }
    (chain, last_key)
});

/// How an editor saves text.
#[derive(Clone, Debug)]
struct Saved {
    charset: &'static str,
    has_mark: bool,
    line_end: &'static str,
}

impl Saved {
    fn bytes(&self, text: &str) -> Vec<u8> {
        let mark = if self.has_mark { "\u{feff}" } else { "" };
        let text = mark.to_owned() + &text.replace('\n', self.line_end);
        match self.charset {
            "utf-16le" => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            "utf-16be" => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            _ => text.into_bytes(),
        }
    }
}

prop_compose! {
    fn saved()(
        charset in select(&["utf-8", "utf-16le", "utf-16be"][..]),
        has_mark in any::<bool>(),
        line_end in select(&["\n", "\r\n", "\r"][..]),
    ) -> Saved {
        Saved { charset, has_mark, line_end }
    }
}

/// What mail, wikis and shells do to a block.
#[derive(Clone, Debug)]
struct Pasted {
    saved: Saved,
    width: usize,
    indent: &'static str,
    line_end: &'static str,
    around: (&'static str, &'static str),
}

impl Pasted {
    fn block(&self, label: &str, der: &[u8]) -> Vec<u8> {
        let body = wrapped(&STANDARD.encode(der), self.width);
        let mut text = self.around.0.to_owned();
        for line in format!("-----BEGIN {label}-----\n{body}-----END {label}-----").lines() {
            write!(text, "{}{line}{}", self.indent, self.line_end).unwrap();
        }
        self.saved
            .bytes(&(text.trim_end().to_owned() + self.around.1))
    }
}

prop_compose! {
    fn pasted()(
        saved in saved(),
        width in prop_oneof![1..100usize, Just(10_000)],
        indent in select(&["", "    ", "\t", "> ", "\u{a0}"][..]),
        line_end in select(&["\n", "  \n", "\n\n", " ", "", "\\n"][..]),
        before in select(&["", "\n", "Grüße,\n\n", "# BACKEND CERTIFICATE\n", "key: \""][..]),
        after in select(&["", "\n", "\n-- \nSent from my phone\n", "\n# END CERTIFICATE\n", "\""][..]),
    ) -> Pasted {
        Pasted { saved, width, indent, line_end, around: (before, after) }
    }
}

fn wrapped(text: &str, width: usize) -> String {
    let lines = text.as_bytes().chunks(width);
    lines
        .flat_map(|it| [str::from_utf8(it).unwrap(), "\n"])
        .collect()
}

fn clean(label: &str, der: &[u8]) -> String {
    let body = wrapped(&STANDARD.encode(der), 64);
    format!("-----BEGIN {label}-----\n{body}-----END {label}-----\n")
}

fn encodings(bytes: &[u8]) -> Vec<String> {
    let engines = [STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD];
    let hex = [hex::encode(bytes), hex::encode_upper(bytes)];
    engines
        .iter()
        .map(|it| it.encode(bytes))
        .chain(hex)
        .collect()
}

fn input(bytes: impl AsRef<[u8]>) -> Input {
    Input::new("file", bytes.as_ref())
}

/// Reads the file in every way.
fn errors(file: &Input) -> Vec<InputError> {
    drop(file.binary());
    let encodings = [
        None,
        Some(Encoding::Raw),
        Some(Encoding::Hex),
        Some(Encoding::Base64),
    ];
    let all = [
        file.lines().err(),
        file.pin().err(),
        file.chain().err(),
        file.revocation_lists().err(),
        file.private_key().err(),
        file.public_key().err(),
        file.age_file().err(),
        file.age_identities().err(),
        file.offer(|it| it.len() == 3).err(),
    ];
    all.into_iter()
        .chain(encodings.map(|it| file.material(it).err()))
        .flatten()
        .collect()
}

proptest! {
    #[test]
    fn joined_blocks_in_any_forms_and_order_give_the_chain_and_the_key(
        forms in vec(pasted(), 4),
        order in Just(vec![0, 1, 2, 3]).prop_shuffle(),
        is_all_base64 in any::<bool>(),
    ) {
        let (chain, key) = &*PKI;
        let block = |(at, form): (usize, &Pasted)| match chain.get(at) {
            Some(der) => form.block("CERTIFICATE", der),
            None => form.block("PRIVATE KEY", key),
        };
        let bytes: Vec<_> = order.into_iter().zip(&forms).flat_map(block).collect();
        let file = if is_all_base64 { input(STANDARD.encode(bytes)) } else { input(bytes) };
        prop_assert_eq!(&file.chain().unwrap(), chain);
        prop_assert_eq!(&*file.private_key().unwrap(), key);
        prop_assert_eq!(&*file.material(None).unwrap().bytes, key);
    }

    #[test]
    fn text_and_its_lines_are_the_same_however_they_are_saved(
        lines in vec("[ -~ü—🔑]{0,20}", 1..8),
        saved in saved(),
    ) {
        let text = format!("first\n{}\nlast", lines.join("\n"));
        prop_assert_eq!(&*input(saved.bytes(&text)).text().unwrap(), &text);
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, saved.bytes(&text)).unwrap();
        let mut read = Lines::open(file.path(), Kind::TOKEN).unwrap();
        for (number, line) in (1..).zip(text.lines()) {
            prop_assert_eq!(read.read().unwrap(), Some((number, line.to_owned().into())));
        }
        prop_assert_eq!(read.read(), Ok(None));
    }

    #[test]
    fn bytes_come_back_from_any_encoding_whole_and_in_pieces(
        bytes in vec(any::<u8>(), 32..700),
        (encoding, width, piece) in (any::<Index>(), 1..100usize, 1..50usize),
        saved in saved(),
    ) {
        prop_assert_eq!(&*input(&bytes).binary(), &bytes);
        prop_assert!(Decoder::for_stream(&bytes).is_none());
        let text: String = encoding.get(&encodings(&bytes)).clone();
        let text = saved.bytes(&wrapped(&text, width));
        prop_assert_eq!(&*input(&text).binary(), &bytes);
        let mut decoder = Decoder::for_stream(&text[..text.len().min(STREAM_START_BYTES)]).unwrap();
        let pieces = text.chunks(piece).chain([&[][..]]);
        let whole: Vec<_> = pieces.flat_map(|it| decoder.decode(it).unwrap()).collect();
        prop_assert_eq!(whole, bytes);
    }

    #[test]
    fn an_offer_is_found_in_any_mail(bytes in vec(any::<u8>(), 100..200), form in pasted()) {
        let offer = format!("{OFFER_PREFIX}{}", STANDARD.encode(&bytes));
        let mut text = form.around.0.to_owned();
        for line in wrapped(&offer, form.width).lines() {
            write!(text, "{}{line}{}", form.indent, form.line_end).unwrap();
        }
        let read = |text: &str| input(form.saved.bytes(text)).offer(|it| it.len() == bytes.len());
        let mail = format!("Hello\n{text}\nRegards{}", form.around.1);
        prop_assert_eq!(&read(&mail).unwrap(), &offer);
        prop_assert_eq!(&read(&format!("{mail}\n> {offer}")).unwrap(), &offer);
        prop_assert_eq!(&read(&format!("{mail}\n> {OFFER_PREFIX}AAAA...")).unwrap(), &offer);
        let other = format!("{mail}\n{OFFER_PREFIX}{}", STANDARD.encode(vec![0; bytes.len()]));
        prop_assert_eq!(read(&other).unwrap_err().problem, Problem::Several { wanted: "one offer" });
        prop_assert!(read(&offer[..offer.len() - 4]).is_err());
    }

    #[test]
    fn a_raw_key_is_never_changed(key in vec(any::<u8>(), 32..=64)) {
        let material = input(&key).material(None).unwrap();
        prop_assert_eq!((&*material.bytes, material.looks_like), (&key, None));
    }

    /// A gap inside a signature can leave a certificate that only its verifier refuses.
    #[test]
    fn a_bundle_with_a_gap_keeps_all_blocks_or_is_refused(at in any::<Index>(), length in 1..200usize) {
        let mut bundle: String = PKI.0.iter().map(|it| clean("CERTIFICATE", it)).collect();
        let at = at.index(bundle.len());
        bundle.drain(at..bundle.len().min(at + length));
        if let Ok(all) = input(&bundle).certificates() {
            prop_assert_eq!(all.len(), PKI.0.len(), "{}", bundle);
        }
    }

    #[test]
    fn no_damage_causes_a_panic_or_shows_the_key(
        form in any::<Index>(),
        changes in vec((any::<Index>(), vec(any::<u8>(), 0..3)), 0..4),
    ) {
        let key = &PKI.1;
        let secret = URL_SAFE_NO_PAD.encode(&key[36..68]);
        let jwk = format!(r#"{{"kty":"OKP","crv":"Ed25519","d":"{secret}"}}"#);
        let forms = [clean("PRIVATE KEY", key).into(), key.clone(), jwk.into(), hex::encode(key).into()];
        let mut bytes = form.get(&forms).clone();
        for (at, new) in changes {
            let at = at.index(bytes.len());
            bytes.splice(at..=at, new);
        }
        let errors = errors(&input(&bytes));
        let said = format!("{errors:?} {:?}", errors.iter().map(ToString::to_string).collect::<Vec<_>>());
        for text in encodings(key).iter().chain([&secret]) {
            prop_assert!((8..=text.len()).all(|end| !said.contains(&text[end - 8..end])), "{}", said);
        }
    }

    #[test]
    fn any_bytes_give_a_result_or_an_error(
        start in select(vec![&b""[..], b"0\x06", b"0\x80", b"\xff\xfe", b"-----BEGIN", b"{"]),
        rest in vec(any::<u8>(), 0..80),
    ) {
        prop_assert!(!errors(&input([start, &rest].concat())).is_empty());
    }

    #[test]
    fn a_secret_in_the_place_of_a_path_or_a_setting_is_not_shown(
        secret in vec(any::<u8>(), 32..100),
        encoding in any::<Index>(),
    ) {
        let text: String = encoding.get(&encodings(&secret)).clone();
        for said in [
            shown(text.as_ref()),
            Input::read(&Path::new("/etc").join(&text), Kind::KEY).err().unwrap().to_string(),
            toml_error("a = 1", Some(4), &format!("unknown variant `{text}`, expected `a`")),
            toml_error(&format!("{text} = 1"), Some(text.len() + 3), "wrong"),
        ] {
            prop_assert!(!said.contains(&text[8..20]), "{}", said);
        }
    }
}

#[test]
fn an_ordinary_path_is_shown_but_not_a_word_that_may_be_a_pin() {
    let path = "/etc/conclave-production/certificates/node-1.example.com.pem";
    assert_eq!(shown(path.as_ref()), path);
    assert_eq!(shown("a\rb".as_ref()), "a\\rb");
    let error = Input::read("/etc/123456".as_ref(), Kind::PASSPHRASE).err();
    assert_eq!(
        error.unwrap().name,
        "/etc/[hidden] (the file for a PIN or a passphrase; its name may be a secret)"
    );
    let said = toml_error(
        "\npin_file = 123456",
        Some(12),
        "invalid type: integer `123456`, expected a path",
    );
    assert_eq!(said, "line 2, pin_file: expected a path");
}

#[test]
fn a_block_that_is_commented_out_stays_out_and_several_keys_are_refused() {
    let [first, second] = [0, 1].map(|at| clean("CERTIFICATE", &PKI.0[at]));
    for off in [
        format!("# {}\n", first.trim_end().replace('\n', "\n# ")),
        format!("; retired: {}\n", first.replace('\n', " ")),
        format!("#{first}"),
        "# Paste them from -----BEGIN CERTIFICATE----- on\n".to_owned(),
        "-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA256\n".to_owned(),
    ] {
        assert_eq!(input(off + &second).certificates().unwrap(), PKI.0[1..2]);
    }
    let mixed = [&PKI.0[2][..], first.as_bytes(), &PKI.0[1]].concat();
    assert_eq!(input(mixed).chain().unwrap(), PKI.0);
    let keys = clean("PRIVATE KEY", &PKI.1)
        + &KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
            .unwrap()
            .serialize_pem();
    let error = input(keys).material(None).err().unwrap();
    assert!(matches!(error.problem, Problem::Several { .. }), "{error}");
}

#[test]
fn an_error_names_the_line_and_what_is_there_instead() {
    let (key, certificate) = (
        clean("PRIVATE KEY", &PKI.1),
        clean("CERTIFICATE", &PKI.0[0]),
    );
    for (file, expected) in [
        (
            format!("\n\n{key}"),
            "file, line 3: expected a certificate, but found a private key",
        ),
        (
            key.replacen("-----", "—", 1),
            "the BEGIN line of this block is missing",
        ),
        (
            certificate.replace("-----", "—") + &certificate,
            "the BEGIN line of this block is missing",
        ),
        (key[..100].to_owned(), "file, line 1: this block is cut off"),
        (
            format!("{certificate}# end{certificate}"),
            "the BEGIN line of this block is missing",
        ),
        ("<html>".to_owned(), "HTML"),
    ] {
        let error = input(file).certificates().unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(input(b"a\r\nZ\xfcrich").text().unwrap_err().line, Some(2));
}

#[test]
fn a_file_without_an_end_is_refused() {
    let error = Input::read("/dev/zero".as_ref(), Kind::TOKEN)
        .err()
        .unwrap();
    assert_eq!(error.problem, Problem::TooLarge(Kind::TOKEN));
    assert!(Decoder::default().decode(&[0; 8]).is_err());
}

#[test]
fn a_file_may_be_as_large_as_its_limit() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, b"one").unwrap();
    let read = |max| Input::read(file.path(), Kind::new("a test", max));
    assert_eq!(read(3).unwrap().raw(), b"one");
    assert!(matches!(
        read(2).err().unwrap().problem,
        Problem::TooLarge(_)
    ));
}

#[test]
fn a_public_key_is_pem_or_der() {
    let der = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .unwrap()
        .subject_public_key_info();
    let pem = clean("PUBLIC KEY", &der);
    assert_eq!(input(format!("before\n{pem}")).public_key().unwrap(), der);
    assert_eq!(input(&der).public_key().unwrap(), der);
    for bad in [
        "",
        "MAAB",
        "-----BEGIN PUBLIC KEY-----\nMAAB\n",
        "-----BEGIN PUBLIC KEY-----\n?\n-----END PUBLIC KEY-----\n",
        &clean("PRIVATE KEY", &PKI.1),
    ] {
        assert!(input(bad).public_key().is_err(), "{bad}");
    }
}

/// Its points are as long as those of P-256.
#[test]
fn a_jwk_on_secp256k1_keeps_its_curve() {
    let (oid, number) = (
        [6, 5, 0x2B, 0x81, 4, 0, 0x0A],
        URL_SAFE_NO_PAD.encode([7; 32]),
    );
    let jwk = |more| {
        input(format!(
            r#"{{"kty":"EC","crv":"secp256k1","x":"{number}","y":"{number}"{more}}}"#
        ))
    };
    let public = jwk(String::new()).public_key().unwrap();
    let private = jwk(format!(r#","d":"{number}""#)).private_key().unwrap();
    for key in [&public, &*private] {
        assert!(key.windows(oid.len()).any(|it| it == oid));
    }
}

#[test]
fn lines_are_the_same_wherever_a_pipe_pauses() {
    for charset in ["utf-8", "utf-16le", "utf-16be"] {
        let saved = Saved {
            charset,
            has_mark: true,
            line_end: "\r\n",
        };
        let bytes = saved.bytes("one\ntwo\n");
        for pause in 0..bytes.len() {
            let (start, end) = bytes.split_at(pause);
            let mut lines = Lines::new(String::new(), start.chain(end), Kind::TOKEN);
            let read = std::iter::from_fn(|| lines.read().unwrap());
            let read: Vec<_> = read.map(|(_, line)| line.to_string()).collect();
            assert_eq!(read, ["one", "two"], "{charset}, {pause}");
        }
    }
}

#[test]
fn a_key_that_decrypts_to_other_bytes_than_pkcs8_is_damaged() {
    // openssl genpkey -algorithm ed25519 | openssl pkcs8 -topk8 -iter 1 -passout pass:
    let encrypted = "MIGaMFYGCSqGSIb3DQEFDTBJMCgGCSqGSIb3DQEFDDAbBAi8dqIJryDA6gIBATAMBggqhkiG9w0CCQUAMB0GCWCGSAFlAwQBKgQQ\
        5EUbLDjHEeC78OIjXF8wygRANq+hbFb/2H7e0bsgYHLL3zHaXp/KCzML090Eb7oCcyuvznZ5dWxHQGorYklJElrWRnIjMpAx7XmhnHQuMxbHRQ==";
    let mut der = STANDARD.decode(encrypted).unwrap();
    input(&der).private_key().unwrap();
    // In the IV, which is before 66 bytes with the ciphertext. This changes the tag of the key's first field.
    let at = der.len() - 66 - 14;
    der[at] ^= 1;
    for error in [
        input(&der).private_key().err(),
        input(&der).material(None).err(),
    ] {
        assert!(matches!(error.unwrap().problem, Problem::Damaged(_)));
    }
}

#[test]
fn a_source_that_fails_only_once_does_not_seem_to_have_ended() {
    struct FailsOnce(Option<std::io::Error>);
    impl std::io::Read for FailsOnce {
        fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
            self.0.take().map_or(Ok(0), Err)
        }
    }
    let source = b"start".chain(FailsOnce(Some(std::io::Error::other("reset"))));
    let mut read = Vec::new();
    let ended = conclave_input::FullReads::new(source).read_to_end(&mut read);
    assert_eq!(ended.unwrap_err().to_string(), "reset");
    assert_eq!(read, b"start");
}

#[test]
fn an_object_inside_another_is_checked_like_one_that_stands_alone() {
    let with_other_class = |at: usize| {
        let mut der = PKI.0[0].clone();
        der[at] |= 0x80;
        der
    };
    for label in ["CERTIFICATE", "TRUSTED CERTIFICATE"] {
        let read = input(clean(label, &with_other_class(0))).certificates();
        assert!(read.is_err(), "{label}");
    }
    let key = input(&PKI.0[0]).public_key().unwrap();
    let at = PKI.0[0].windows(key.len()).position(|it| it == key);
    assert!(input(with_other_class(at.unwrap())).public_key().is_err());
}

/// In quadratic time, this would not end within the time limit of a test.
#[test]
fn a_lost_block_is_found_after_a_long_line_of_false_beginnings() {
    let text = "BEGIN ".repeat(200_000) + "\n\n\n" + &clean("CERTIFICATE", &PKI.0[0])[5..];
    assert_eq!(input(text).certificates().unwrap_err().line, Some(4));
}

#[test]
fn scrypt_with_a_cost_of_zero_is_refused() {
    // PKCS#12 without a MAC. It ends with its only key, in PKCS#8.
    let pkcs12 = "MIGjAgEDMIGdBgkqhkiG9w0BBwGggY8EgYwwgYkwgYYGCSqGSIb3DQEHAaB5BHcwdTBzBgsqhkiG9w0BDAoBAqBkMGIwTgYJKoZIhvcNAQUNMEEw\
        IAYJKwYBBAHaRwQLMBMECAAAAAAAAAAAAgEAAgEBAgEBMB0GCWCGSAFlAwQBKgQQAAAAAAAAAAAAAAAAAAAAAAQQAAAAAAAAAAAAAAAAAAAAAA==";
    let pkcs12 = STANDARD.decode(pkcs12).unwrap();
    for der in [&pkcs12, &pkcs12[66..]] {
        let problem = input(der).private_key().unwrap_err().problem;
        assert!(matches!(problem, Problem::Unsupported { .. }), "{problem}");
    }
}

/// Without a limit, this would overflow the stack.
#[test]
fn ber_that_nests_without_end_is_refused() {
    for header in [[0x30, 0x80], [0x24, 0x80]] {
        let file = [vec![0x30, 0x80], header.repeat(200_000), vec![0; 400_002]].concat();
        assert!(input(file).certificates().is_err());
    }
}
