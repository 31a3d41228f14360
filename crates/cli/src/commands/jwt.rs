//! `conclave sign --jwt`.

use crate::destination::Destination;
use crate::error::CliError;
use crate::session::Session;
use crate::show;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_client::v1;
use conclave_input::{Input, Kind};
use conclave_proto::jose;
use serde_json::json;
use std::path::Path;

/// `request` has no input yet. The claims are signed as they are written.
pub(super) async fn sign(
    mut request: v1::SignRequest,
    claims: &Path,
    out: Option<&Path>,
    session: &Session,
) -> Result<(), CliError> {
    let usage = |problem, remedy| CliError::Usage { problem, remedy };
    let claims = Input::read_or_stdin(claims, Kind::CLAIMS)?.text()?;
    // The parser's own text could quote a claim.
    let members = serde_json::from_str::<serde_json::Map<String, serde_json::Value>>(&claims)
        .map_err(|it| {
            usage(
                format!("the claims are not one JSON object (line {})", it.line()),
                r#"give an object such as {"sub": "ann", "exp": 1900000000}"#,
            )
        })?;
    if let Some(name) = ["exp", "nbf", "iat"]
        .into_iter()
        .find(|it| members.get(*it).is_some_and(|it| !it.is_number()))
    {
        return Err(usage(
            format!("the claim {name} is not a number"),
            "give the seconds since 1970, as `date +%s` prints them",
        ));
    }
    let (client, file) = (
        session.client()?,
        out.map(|it| Destination::open(Some(it), false))
            .transpose()?,
    );
    let asked = v1::GetPublicKeyRequest {
        name: request.key.clone(),
        version: request.version,
        ..Default::default()
    };
    let public = client.get_public_key(asked).await?;
    let fits = |(_, scheme): &(_, _)| {
        [v1::SignatureScheme::Unspecified, *scheme].contains(&request.scheme())
    };
    let (alg, scheme) = jose::algs(public.algorithm()).find(fits).ok_or_else(|| {
        usage(
            format!(
                "a key of {} cannot sign a token in this way",
                show::algorithm(public.algorithm)
            ),
            "name a key for signing, and give --scheme only for RSA",
        )
    })?;
    let kid = jose::kid(&public.jwk);
    let header = json!({ "alg": alg, "kid": kid, "typ": "JWT" }).to_string();
    let signed = [&header, claims.trim()]
        .map(|it| URL_SAFE_NO_PAD.encode(it))
        .join(".");
    // A rotation, or an alias that moves, must not come between the `kid` and the signature.
    (request.key, request.version, request.scheme) = (public.name, public.version, scheme.into());
    request.input = Some(v1::sign_request::Input::Message(signed.clone().into()));
    let made = client.sign(request).await?;
    let token = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(&made.signature));
    let mut answer = json!({ "alg": alg, "kid": kid, "key": made.key, "version": made.version });
    if let Some(file) = file {
        file.put(token.as_bytes()).await?;
        return session.output.print(
            || format!("wrote a token by version {} of {}", made.version, made.key),
            || answer,
        );
    }
    answer["token"] = token.as_str().into();
    session.output.print(|| token, || answer)
}
