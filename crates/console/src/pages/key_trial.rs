//! Tries a key with a short text, and shows its public key. A trial is a use like any other: the rules decide, and the log records it.

use super::algorithms::algorithm_of;
use crate::call::{Call, LOCAL, ask};
use crate::error::PageError;
use crate::frame::{self, link};
use crate::reply;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_door_kit::Answer;
use conclave_door_kit::attempt::{self, Use};
use conclave_proto::AuditOperation;
use conclave_proto::v1::{self, Key, KeyState, sign_request, verify_request};
use maud::{Markup, html};
use zeroize::Zeroizing;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Cipher,
    Mac,
    Signature,
}

/// The fields of the form.
#[derive(Default)]
struct Trial {
    text: Zeroizing<String>,
    /// A ciphertext, a code or a signature, in base64.
    result: String,
    version: u32,
}

/// `None` for the keys whose other half is with the caller.
fn kind_of(key: &Key) -> Option<Kind> {
    let name = algorithm_of(key);
    let begins = |starts: &[&str]| starts.iter().any(|it| name.starts_with(it));
    let kinds = [
        (begins(&["aes", "chacha", "xchacha"]), Kind::Cipher),
        (begins(&["hmac"]), Kind::Mac),
        (
            begins(&["ed", "ecdsa", "ml-dsa", "rsa"]) && !begins(&["rsa-oaep"]),
            Kind::Signature,
        ),
    ];
    kinds
        .into_iter()
        .find_map(|(is_so, kind)| is_so.then_some(kind))
}

pub(super) fn can_try(key: &Key) -> bool {
    kind_of(key).is_some() && [KeyState::Active, KeyState::Suspended].contains(&key.state())
}

impl Call<'_> {
    /// Empty for a key without one.
    pub(super) async fn public_key(&self, key: &Key) -> Markup {
        if matches!(kind_of(key), Some(Kind::Cipher | Kind::Mac))
            || key.state() == KeyState::Destroyed
        {
            return html! {};
        }
        let shown = match self.public_key_of(&key.name).await {
            Ok(it) => html! {
                (frame::command(&it.pem))
                p { "Of version " (it.version) ". " a href=(link("/key/public", [("name", key.name.as_str())])) download="public.pem" { "Download it" } }
            },
            Err(error) => html! { p { (error.sentence()) } },
        };
        html! { section { h2 { "Public key" } (shown) } }
    }

    pub(crate) async fn public_key_file(&self) -> Result<Answer, PageError> {
        Ok(reply::text(
            self.public_key_of(self.fields.get("name")).await?.pem,
        ))
    }

    pub(crate) async fn trial_page(&self) -> Result<Answer, PageError> {
        self.trial_form(
            &self.key_named(self.fields.get("name")).await?,
            &Trial::default(),
            &html! {},
        )
    }

    pub(crate) async fn try_key(&self) -> Result<Answer, PageError> {
        // Without the key, only the form tells what the person wants.
        let makes = self.fields.get("act") == "make";
        let (operation, contexts) = match (self.fields.get("kind"), makes) {
            ("mac", true) => (AuditOperation::GenerateMac, None),
            ("mac", false) => (AuditOperation::VerifyMac, None),
            ("signature", true) => (AuditOperation::Sign, None),
            ("signature", false) => (AuditOperation::Verify, None),
            (_, true) => (AuditOperation::Encrypt, self.fields.pairs("context").ok()),
            (_, false) => (AuditOperation::Decrypt, self.fields.pairs("context").ok()),
        };
        let (name, contexts) = (self.fields.get("name"), Vec::from_iter(contexts));
        attempt::announce(
            &self.visit.caller,
            Use {
                contexts,
                ..Use::new(operation, name)
            },
        );
        let key = self.key_named(name).await?;
        let mut trial = Trial {
            // Browsers send each line end as two characters.
            text: Zeroizing::new(self.fields.raw("text").replace("\r\n", "\n")),
            result: self.fields.get("result").split_whitespace().collect(),
            version: self
                .fields
                .parse("version", |it| it.parse().map_err(|_| "write a number"))?
                .unwrap_or(0),
        };
        let done = match self.fields.get("act") {
            "make" => self.make(&key, &mut trial).await,
            _ => self.open(&key, &mut trial).await,
        };
        let said = match done {
            Ok(what) => {
                html! { p.lead role="status" { (what) " with version " (trial.version) "." } }
            }
            Err(error) => html! { p.problem role="alert" { (error.sentence()) } },
        };
        self.trial_form(&key, &trial, &said)
    }

    async fn public_key_of(&self, name: &str) -> Result<v1::PublicKey, PageError> {
        let request = v1::GetPublicKeyRequest {
            name: name.to_owned(),
            consistency: LOCAL,
            ..Default::default()
        };
        Ok(ask!(self.keys.get_public_key(request))?)
    }

    /// Returns what was done.
    async fn make(&self, of: &Key, trial: &mut Trial) -> Result<&'static str, PageError> {
        let (key, message) = (of.name.clone(), trial.text.as_bytes().to_vec());
        trial.result.clear();
        let (done, bytes, version) = match kind_of(of).ok_or(UNTRIED)? {
            Kind::Cipher => {
                let mut request = v1::EncryptRequest::default();
                (request.key, request.plaintext, request.context) =
                    (key, message, self.fields.pairs("context")?);
                let made = ask!(self.crypto.encrypt(request))?;
                ("Encrypted", STANDARD.encode(&made.ciphertext), made.version)
            }
            Kind::Mac => {
                let mut request = v1::GenerateMacRequest::default();
                (request.key, request.message) = (key, message);
                let made = ask!(self.crypto.generate_mac(request))?;
                ("The code is made", STANDARD.encode(&made.mac), made.version)
            }
            Kind::Signature => {
                let mut request = v1::SignRequest::default();
                (request.key, request.input) = (key, Some(sign_request::Input::Message(message)));
                let made = ask!(self.crypto.sign(request))?;
                ("Signed", STANDARD.encode(&made.signature), made.version)
            }
        };
        (trial.result, trial.version) = (bytes, version);
        Ok(done)
    }

    async fn open(&self, of: &Key, trial: &mut Trial) -> Result<&'static str, PageError> {
        let kind = kind_of(of).ok_or(UNTRIED)?;
        // After a failure, the earlier text must not look like the result.
        let message = if kind == Kind::Cipher {
            std::mem::take(&mut trial.text)
        } else {
            trial.text.clone()
        };
        let given = STANDARD
            .decode(&trial.result)
            .map_err(|_| PageError::Input("the second field must be base64".to_owned()))?;
        let (key, message, version) = (of.name.clone(), message.as_bytes(), trial.version);
        match kind {
            Kind::Cipher => {
                let mut request = v1::DecryptRequest::default();
                (request.key, request.ciphertext, request.context) =
                    (key, given, self.fields.pairs("context")?);
                let opened = Zeroizing::new(ask!(self.crypto.decrypt(request))?);
                let text = str::from_utf8(&opened.plaintext).map_err(|_| {
                    PageError::Input("the plaintext is no text: use `conclave decrypt`".to_owned())
                })?;
                (trial.text, trial.version) = (Zeroizing::new(text.to_owned()), opened.version);
                return Ok("Decrypted");
            }
            Kind::Mac => {
                let mut request = v1::VerifyMacRequest::default();
                (request.key, request.version, request.message, request.mac) =
                    (key, version, message.to_vec(), given);
                trial.version = ask!(self.crypto.verify_mac(request))?.version;
            }
            Kind::Signature => {
                let mut request = v1::VerifyRequest::default();
                let input = Some(verify_request::Input::Message(message.to_vec()));
                (
                    request.key,
                    request.version,
                    request.input,
                    request.signature,
                ) = (key, version, input, given);
                trial.version = ask!(self.crypto.verify(request))?.version;
            }
        }
        Ok("It is right,")
    }

    fn trial_form(&self, key: &Key, trial: &Trial, said: &Markup) -> Result<Answer, PageError> {
        let (kind, name) = (kind_of(key).ok_or(UNTRIED)?, key.name.as_str());
        let (word, make, result, open) = match kind {
            Kind::Cipher => ("cipher", "Encrypt", "Ciphertext, in base64", "Decrypt"),
            Kind::Mac => ("mac", "Make the code", "Code, in base64", "Verify"),
            Kind::Signature => ("signature", "Sign", "Signature, in base64", "Verify"),
        };
        let version = (trial.version > 0).then(|| trial.version.to_string());
        let main = html! {
            h1 { "Try " (frame::key_link(name)) ". " em { "This is a real use, and the audit log records it." } }
            (said)
            form method="post" action=(link("/key/try", [("name", name)])) {
                input type="hidden" name="kind" value=(word);
                (frame::text_area("Text", "text", &trial.text, 4))
                @if kind == Kind::Cipher { (frame::text_area("Context, a NAME=VALUE on each line", "context", self.fields.get("context"), 1)) }
                p.actions { button name="act" value="make" { (make) } }
                (frame::text_area(result, "result", &trial.result, 4))
                @if kind != Kind::Cipher { div.fields { (frame::input("Version", "version", &version.unwrap_or_default(), "the primary one")) } }
                p.actions { button name="act" value="open" { (open) } }
            }
        };
        self.page(&format!("Try {name}"), "/keys", &main)
    }
}

const UNTRIED: PageError = PageError::Missing(
    "a key of this algorithm needs the other side's key or ciphertext: try it on the command line",
);
