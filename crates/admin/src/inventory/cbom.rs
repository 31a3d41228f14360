//! Writes a cryptography bill of materials (CycloneDX 1.6): a component for each key, and one for each algorithm.

use super::item::Item;
use crate::destination::Opened;
use crate::draft::Draft;
use crate::error::Error;
use crate::text;
use conclave_proto::inventory::Strength;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

const HEAD: &str = r#"{"bomFormat":"CycloneDX","specVersion":"1.6","version":1"#;

pub struct Cbom {
    out: BufWriter<File>,
    draft: Option<Draft>,
    path: PathBuf,
    algorithms: BTreeMap<String, Option<Strength>>,
    components: u64,
}

impl Cbom {
    /// Begins the file. `path` names it in errors.
    pub fn create(
        Opened { file, draft }: Opened,
        path: &Path,
        keyring: Option<&str>,
    ) -> Result<Self, Error> {
        let mut cbom = Self {
            out: BufWriter::new(file),
            draft,
            path: path.to_owned(),
            algorithms: BTreeMap::new(),
            components: 0,
        };
        let scope = json!({ "name": "conclave:keyring", "value": keyring.unwrap_or("*") });
        let metadata = json!({ "properties": [scope] });
        cbom.write(|out| write!(out, r#"{HEAD},"metadata":{metadata},"components":["#))?;
        Ok(cbom)
    }

    pub(super) fn add(&mut self, item: &Item) -> Result<(), Error> {
        self.algorithms
            .entry(item.algorithm.clone())
            .or_insert(item.strength);
        let is_secret = item
            .strength
            .map(|strength| ["ae", "mac"].contains(&strength.primitive));
        let material = without_nulls(json!({
            "type": is_secret.map_or("key", |is_secret| if is_secret { "secret-key" } else { "private-key" }),
            "id": item.id,
            "state": state(&item.state),
            "algorithmRef": format!("algorithm:{}", item.algorithm),
            "creationDate": item.created_at.map(|time| text::time(Some(&time))),
            "securedBy": item.protection.as_ref().map(|protection| json!({ "mechanism": protection })),
        }));
        let facts = [
            ("target", item.target.clone()),
            ("uses", item.uses.map(|uses| uses.to_string())),
            (
                "last-used-at",
                item.last_used_at.map(|time| text::time(Some(&time))),
            ),
        ];
        let callers = item
            .callers
            .iter()
            .map(|(name, uses)| ("caller", Some(format!("{name}={uses}"))));
        let properties: Vec<_> = facts
            .into_iter()
            .chain(callers)
            .filter_map(|(name, value)| {
                Some(json!({ "name": format!("conclave:{name}"), "value": value? }))
            })
            .collect();
        self.component(&json!({
            "type": "cryptographic-asset", "name": item.name, "bom-ref": format!("key:{}", self.components), "properties": properties,
            "cryptoProperties": { "assetType": "related-crypto-material", "relatedCryptoMaterialProperties": material },
        }))
    }

    /// Writes the algorithms. The file gets its name only now.
    pub(super) fn finish(mut self) -> Result<(), Error> {
        for (name, strength) in std::mem::take(&mut self.algorithms) {
            let properties = without_nulls(json!({
                "primitive": strength.map_or("unknown", |strength| strength.primitive),
                "classicalSecurityLevel": strength.map(|strength| strength.bits),
                "nistQuantumSecurityLevel": strength.map(|strength| strength.quantum_category),
            }));
            self.component(&json!({
                "type": "cryptographic-asset", "name": name, "bom-ref": format!("algorithm:{name}"),
                "cryptoProperties": { "assetType": "algorithm", "algorithmProperties": properties },
            }))?;
        }
        self.write(|out| {
            out.write_all(b"\n]}\n")?;
            out.flush()
        })?;
        self.draft.map_or(Ok(()), Draft::publish)
    }

    fn component(&mut self, component: &Value) -> Result<(), Error> {
        let separator = if self.components == 0 { "" } else { "," };
        self.components += 1;
        self.write(|out| write!(out, "{separator}\n{component}"))
    }

    fn write(
        &mut self,
        step: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>,
    ) -> Result<(), Error> {
        step(&mut self.out).map_err(Error::file("write", &self.path))
    }
}

/// Translates a state into those of NIST SP 800-57.
fn state(ours: &str) -> Option<&'static str> {
    Some(match ours {
        "PRE_ACTIVE" => "pre-activation",
        "ACTIVE" | "ENABLED" => "active",
        "SUSPENDED" | "DISABLED" => "suspended",
        "DEACTIVATED" | "DESTROY_SCHEDULED" => "deactivated",
        "COMPROMISED" => "compromised",
        _ => return None,
    })
}

fn without_nulls(object: Value) -> Map<String, Value> {
    let Value::Object(mut members) = object else {
        return Map::new();
    };
    members.retain(|_, value| !value.is_null());
    members
}
