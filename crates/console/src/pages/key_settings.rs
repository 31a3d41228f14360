//! What an administrator chooses for a key: at its creation, and later its labels and its rotation.

use super::algorithms::name_of;
use crate::call::{Call, ask};
use crate::error::PageError;
use crate::frame::{self, link};
use crate::limits::KEY_ROWS_MAX;
use conclave_door_kit::Answer;
use conclave_proto::v1::{self, Algorithm, Key, Protection};
use maud::{Markup, html};

const PROTECTIONS: [(&str, &str); 2] = [
    ("software", "In the nodes' memory: faster"),
    ("hsm", "Only inside the HSMs"),
];

impl Call<'_> {
    pub(crate) fn new_key_page(&self) -> Result<Answer, PageError> {
        let names: Vec<_> = algorithms().map(name_of).collect();
        let main = html! {
            h1 { "Create a key. " em { "Its name begins with its keyring, whose rules say who may use it." } }
            form method="post" action="/keys/new" {
                (self.once())
                div.fields {
                    label.wide { "Name" input name="name" required placeholder="payments/cards" autocapitalize="none" spellcheck="false"; }
                    (frame::select("Algorithm", "algorithm", "", names.iter().map(|it| (it.as_str(), it.as_str()))))
                }
                div.fields { (frame::select("Where it is in clear", "protection", "", PROTECTIONS)) (days_field(None)) }
                (frame::text_area("Labels, a NAME=VALUE on each line", "labels", "", 3))
                p.actions { button { "Create the key" } a href="/keys" { "Back to the keys" } }
            }
        };
        self.page("Create a key", "/keys", &main)
    }

    pub(crate) async fn create_key(&self) -> Result<Answer, PageError> {
        let algorithm = |name: &str| {
            algorithms()
                .find(|it| name_of(*it) == name)
                .ok_or("this is no algorithm")
        };
        let protection = |name: &str| {
            Protection::from_str_name(&format!("PROTECTION_{}", name.to_uppercase()))
                .ok_or("choose hsm or software")
        };
        let request = v1::CreateKeyRequest {
            request_id: self.request_id(),
            name: self.field("name"),
            algorithm: self
                .fields
                .parse("algorithm", algorithm)?
                .unwrap_or_default()
                .into(),
            protection: self
                .fields
                .parse("protection", protection)?
                .unwrap_or_default()
                .into(),
            labels: self.fields.pairs("labels")?,
            rotation_period: self.fields.days("days")?,
            ..Default::default()
        };
        let created = ask!(self.keys.create_key(request));
        self.after_change(created, |key| link("/key", [("name", key.name.as_str())]))
            .await
    }

    /// Each form changes one thing, so that it cannot undo what somebody else has done meanwhile.
    pub(super) fn settings(&self, key: &Key) -> Markup {
        let action = link("/key", [("name", key.name.as_str())]);
        let form = |act: &str, fields: Markup| {
            html! {
                form.fields method="post" action=(action) {
                    (self.once()) (frame::hidden("key_id", &hex::encode(&key.key_id))) (frame::hidden("act", act)) (fields)
                }
            }
        };
        let days = key
            .rotation_period
            .map(|it| it.seconds.unsigned_abs().div_ceil(86_400));
        html! {
            section {
                h2 { "Labels and rotation" }
                (form("label", html! {
                    (frame::input("Label", "label", "", "team"))
                    (frame::input("Value", "value", "", "cards"))
                    button { "Set the label" }
                    @if !key.labels.is_empty() { button.quiet name="remove" value="yes" { "Remove the label" } }
                }))
                (form("schedule", html! { (days_field(days)) button { "Set the rotation" } }))
                @if key.labels.len() > KEY_ROWS_MAX { p { "For all labels: " code { "conclave key get " (key.name) } } }
            }
        }
    }

    pub(super) fn label_change(
        &self,
        name: String,
        request_id: Vec<u8>,
    ) -> Result<v1::UpdateKeyLabelsRequest, PageError> {
        let (label, mut request) = (
            self.field("label"),
            v1::UpdateKeyLabelsRequest {
                request_id,
                name,
                ..Default::default()
            },
        );
        match (label.is_empty(), self.fields.get("remove")) {
            (true, _) => {
                return Err(PageError::Input(
                    "the label has no name, so nothing was done".to_owned(),
                ));
            }
            (false, "") => _ = request.set.insert(label, self.field("value")),
            (false, _) => request.remove.push(label),
        }
        Ok(request)
    }
}

fn algorithms() -> impl Iterator<Item = Algorithm> {
    (1..).map_while(|it| Algorithm::try_from(it).ok())
}

fn days_field(days: Option<u64>) -> Markup {
    html! { label { "Rotate every so many days" input type="number" name="days" value=[days] min="1" max="3650" placeholder="only by hand"; } }
}
