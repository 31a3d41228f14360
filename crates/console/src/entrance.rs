//! The pages for people who have not signed in: they add a passkey, and sign in with it.

use crate::call::Fields;
use crate::door::Challenge;
use crate::door::Door;
use crate::door::SignIn;
use crate::error::PageError;
use crate::{frame, reply};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_door_kit::{Answer, Visit};
use http::StatusCode;
use maud::{Markup, html};
use tonic::Code;

impl Door {
    /// Stands in for any page. After the sign-in, the browser goes to `next`. If this is empty, the script fills it in.
    pub(crate) fn sign_in_page(&self, next: &str, error: Option<&PageError>) -> Answer {
        let main = html! {
            h1 { "Sign in. " em { "Your passkey says who you are." } }
            (self.sign_in_form(next, error))
            p { "No passkey yet? " a href="/enrol" { "Add one" } "." }
        };
        reply::html(
            StatusCode::UNAUTHORIZED,
            frame::document("Sign in", "", "", &main),
        )
    }

    pub(crate) fn challenge(&self) -> Result<Answer, PageError> {
        let Challenge { time_ms, bytes } = self.entrance.challenge()?;
        Ok(reply::text(format!("{time_ms} {}", STANDARD.encode(bytes))))
    }

    pub(crate) async fn sign_in(
        &self,
        visit: &Visit,
        fields: &Fields,
    ) -> Result<Answer, PageError> {
        let asked = SignIn {
            principal: String::from_utf8_lossy(&fields.bytes("principal")?).into_owned(),
            passkey_id: fields.bytes("id")?,
            challenge_ms: fields.parse("challenge", str::parse)?.unwrap_or(0),
            signature: fields.signature()?,
        };
        match self.entrance.sign_in(visit, asked).await {
            Ok(session) => Ok(reply::with_cookie(
                reply::see_other(fields.get("next")),
                &session,
            )),
            Err(status) if status.code() == Code::Unauthenticated => {
                Ok(self.sign_in_page(fields.get("next"), Some(&status.into())))
            }
            Err(status) => Err(status.into()),
        }
    }

    /// A code can also fail after its check, if another request has used it meanwhile.
    pub(crate) async fn enrol(&self, visit: &Visit, fields: &Fields) -> Result<Answer, PageError> {
        match self.use_code(visit, fields).await {
            Err(PageError::Refused(status)) if status.code() == Code::Unauthenticated => {
                Ok(code_page(StatusCode::UNAUTHORIZED, Some(&status.into())))
            }
            answer => answer,
        }
    }

    /// First checks the code alone, so that a typing error leaves no useless passkey on the device.
    async fn use_code(&self, visit: &Visit, fields: &Fields) -> Result<Answer, PageError> {
        let code = fields.get("code");
        let principal = self.entrance.check_code(visit, code).await?;
        let main = if fields.get("step") == "passkey" {
            self.entrance
                .add_passkey(visit, code, fields.bytes("id")?, fields.bytes("key")?)
                .await?;
            html! { h1 { "Your passkey is added. " em { "Now sign in with it." } } (self.sign_in_form("/", None)) }
        } else {
            html! {
                h1 { "The code is right. " em { "Make a passkey for " (principal) "." } }
                form method="post" action="/enrol" data-passkey="make" data-domain=(self.site.domain) data-principal=(principal) {
                    input type="hidden" name="code" value=(code);
                    input type="hidden" name="step" value="passkey";
                    (passkey_button("Make a passkey", None))
                }
                p { "If this device has a passkey for " (principal) " already, the new one replaces it there." }
            }
        };
        Ok(reply::html(
            StatusCode::OK,
            frame::document("Add a passkey", "", "", &main),
        ))
    }

    fn sign_in_form(&self, next: &str, error: Option<&PageError>) -> Markup {
        html! {
            form method="post" action="/session" data-passkey="enter" data-domain=(self.site.domain) {
                input type="hidden" name="next" value=(next);
                (passkey_button("Sign in with a passkey", error))
            }
        }
    }
}

pub(crate) fn code_page(status: StatusCode, error: Option<&PageError>) -> Answer {
    let main = html! {
        h1 { "Add a passkey. " em { "Your certificate vouches for it." } }
        p { "Run this command on the machine that has your certificate. It prints a code that works once." }
        (frame::command("conclave console enrol"))
        form.fields method="post" action="/enrol" {
            label.wide { "The code" input name="code" required autocomplete="off" autocapitalize="none" spellcheck="false"; }
            button { "Check the code" }
        }
        @if let Some(error) = error { p.problem role="alert" { (error.sentence()) } }
    };
    reply::html(status, frame::document("Add a passkey", "", "", &main))
}

/// The script writes its own errors into the alert.
pub(crate) fn passkey_button(text: &str, error: Option<&PageError>) -> Markup {
    html! {
        button { (text) }
        p.problem role="alert" { @if let Some(error) = error { (error.sentence()) } }
        noscript { p { "Passkeys need JavaScript. All other pages work without it." } }
    }
}
