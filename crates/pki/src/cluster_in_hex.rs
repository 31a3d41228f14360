//! For `#[serde(with)]`: a cluster's id, as people know it.

use conclave_types::ClusterId;
use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer, Serializer};

pub(crate) fn serialize<S: Serializer>(
    cluster: &ClusterId,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_str(cluster)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<ClusterId, D::Error> {
    let bytes = hex::decode(String::deserialize(deserializer)?).unwrap_or_default();
    ClusterId::from_slice(&bytes).ok_or_else(|| D::Error::custom("not the id of a cluster"))
}
