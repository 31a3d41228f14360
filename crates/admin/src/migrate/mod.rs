//! Decrypts a list of data keys at AWS KMS, and encrypts them under a key of the cluster.

mod aws;
mod list;

pub use aws::Variables;

use crate::context::Context;
use crate::error::Error;
use crate::limits::{MIGRATIONS_AT_ONCE, MIGRATIONS_PER_NOTE};
use aws::AwsKms;
use conclave_client::{Client, v1};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use list::{Item, NewList, OldList};
use serde::Serialize;
use std::path::PathBuf;

pub struct Options {
    /// The new key.
    pub key: String,
    pub input: PathBuf,
    /// The new list. If it exists, the migration continues it.
    pub out: PathBuf,
    /// The key at AWS that all ciphertexts must belong to.
    pub from: Option<String>,
}

#[derive(Serialize)]
pub struct Migrated {
    pub data_keys: u64,
    pub from_this_run: u64,
}

/// Moves each data key that the new list lacks.
pub async fn run(
    options: Options,
    variables: Variables,
    context: Context<'_>,
) -> Result<Migrated, Error> {
    let (client, dialog) = (context.client()?, context.dialog);
    let mut old = OldList::open(&options.input)?;
    let aws = AwsKms::new(options.from, variables).await?;
    let mut new = NewList::resume(&options.out, &options.key, &mut old)?;
    let (all, earlier) = (old.count(), new.count());
    let mut moved = stream::iter(old.items())
        .map(async |item| migrate(item?, &aws, &client, &options.key).await)
        .buffered(MIGRATIONS_AT_ONCE);
    let writing = async {
        while let Some((item, ciphertext)) = moved.try_next().await? {
            new.push(&item, &ciphertext)?;
            if new.count().is_multiple_of(MIGRATIONS_PER_NOTE) {
                dialog.note(&format!("{} of {all}", new.count()));
            }
        }
        Ok(())
    };
    let written: Result<(), Error> = writing.await;
    let (done, out) = (new.count(), options.out.display());
    if written.is_err() && done > 0 {
        let note = format!(
            "{out} has {done} of {all} data keys. To continue, run the same command again."
        );
        dialog.note(&note);
    }
    written.and(new.sync())?;
    if done != all {
        return Err(Error::Usage {
            problem: format!(
                "{} has changed while the command ran",
                options.input.display()
            ),
            remedy: "run the command again when the list is complete",
        });
    }
    Ok(Migrated {
        data_keys: done,
        from_this_run: done - earlier,
    })
}

async fn migrate(
    item: Item,
    aws: &AwsKms,
    client: &Client,
    key: &str,
) -> Result<(Item, Vec<u8>), Error> {
    let moving = async {
        let plaintext = aws.decrypt(&item.ciphertext, &item.context).await?;
        let request = v1::EncryptRequest {
            key: key.to_owned(),
            plaintext: plaintext.to_vec(),
            context: item.context.clone(),
            ..v1::EncryptRequest::default()
        };
        Ok(client.encrypt(request).await?.ciphertext)
    };
    match moving.await {
        Ok(ciphertext) => Ok((item, ciphertext)),
        Err(error) => Err(Error::Line {
            number: item.number,
            source: Box::new(error),
        }),
    }
}
