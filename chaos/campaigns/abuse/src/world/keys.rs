//! The good client's key, and the keys of the tenant who attacks.

use anyhow::Result;
use conclave_client::v1;
use conclave_harness::{Cluster, PRIMES_DEADLINE, requests};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;

pub(crate) const GOOD_KEY: &str = "demo/besieged";
/// An RSA-4096 key.
pub(crate) const SOFTWARE_KEY: &str = "eve/software";
/// An RSA-4096 key in the HSM.
pub(crate) const HSM_KEY: &str = "eve/hsm";
/// A key with [`DATA_KEYS`] registered data keys.
pub(crate) const DATA_KEY: &str = "eve/data";
/// With the largest labels, this many data keys make a page of 4 MiB.
pub(crate) const DATA_KEYS: u32 = 512;

/// Creates the tenant's keys.
pub(super) async fn prepare(cluster: &Cluster) -> Result<()> {
    let tenant = cluster.client("eve")?;
    for (name, protection) in [
        (SOFTWARE_KEY, v1::Protection::Software),
        (HSM_KEY, v1::Protection::Hsm),
    ] {
        let key = requests::create_key_as(name, v1::Algorithm::Rsa4096, protection);
        tenant
            .with_deadline(PRIMES_DEADLINE)
            .create_key(key)
            .await?;
    }
    tenant.create_key(requests::create_key(DATA_KEY)).await?;
    let registered = stream::iter(0..DATA_KEYS).map(|number| {
        let request = v1::GenerateDataKeyRequest {
            register: true,
            labels: pairs(number.into()),
            ..requests::data_key(DATA_KEY)
        };
        let tenant = &tenant;
        async move { tenant.generate_data_key(request).await.map(drop) }
    });
    registered.buffer_unordered(64).try_collect::<()>().await?;
    Ok(())
}

/// A context or labels of 7.9 KB, which is nearly the limit.
pub(crate) fn pairs(number: u64) -> BTreeMap<String, String> {
    let value = format!("{number:0254}");
    (0..31)
        .map(|name| (format!("{name:02}"), value.clone()))
        .collect()
}
