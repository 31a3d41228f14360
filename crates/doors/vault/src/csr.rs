//! The operation `keys/NAME/csr`: a certificate signing request (RFC 2986) for a version of a key.

use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::key_view;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_door_kit::Answer;
use conclave_proto::v1::sign_request::Input;
use conclave_proto::{csr, v1};
use serde_json::json;

impl Exchange<'_> {
    pub(crate) async fn csr(&mut self, name: &str) -> Result<Answer> {
        let invalid = || DoorError::invalid("csr", "give a certificate request in PEM");
        let template = self
            .params
            .text("csr")?
            .map(|it| from_pem(&it).ok_or_else(invalid))
            .transpose()?;
        let key = self.key(name).await?;
        let algorithm = key.algorithm();
        let signer =
            csr::Signer::of(algorithm).ok_or_else(|| key_view::lacks(algorithm, "signing"))?;
        let version = self.params.number("version")?.unwrap_or(0);
        let public = self.public_key(&key, version).await?;
        let info = csr::info(template.as_deref(), &public.der).ok_or_else(invalid)?;
        let request = v1::SignRequest {
            request_id: self.next_request_id(),
            key: key.name,
            version: public.version,
            input: Some(Input::Message(info.clone())),
            scheme: signer.scheme().into(),
        };
        let made = self.crypto.sign(self.request(request)).await?.into_inner();
        let csr = signer
            .finish(&info, &made.signature)
            .ok_or(DoorError::NoResult)?;
        Ok(self.answer(&json!({ "name": self.name_in_path, "type": key_view::type_name(algorithm), "csr": csr })))
    }
}

fn from_pem(text: &str) -> Option<Vec<u8>> {
    let lines = text
        .lines()
        .map(str::trim)
        .filter(|it| !it.starts_with("-----"));
    STANDARD.decode(lines.collect::<String>()).ok()
}
