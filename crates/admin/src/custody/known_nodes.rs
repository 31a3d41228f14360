//! The file in which a custodian pins the keys of the nodes that they know (docs/adr/0067). Only [`super::sender`] decides by it.

use super::share::SharePaths;
use crate::context::Context;
use crate::error::Error;
use crate::fleet::Node;
use crate::{files, text};
use conclave_crypto::ShareFile;
use conclave_input::{Input, Kind};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const HEAD: &str = "\
# Your share goes only to these nodes. Each line has an id, the SHA-256 of the node's public key, a name, and an address.
# Delete a line to forget a node. Keep the file with your share: without the file, nothing is pinned.
";

/// The SHA-256 of a `SubjectPublicKeyInfo`.
pub(super) type NodeKey = [u8; 32];

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Pin {
    pub(super) key: NodeKey,
    /// Only for the reader of the file.
    pub(super) name: String,
    /// Where the custodian has met the node.
    pub(super) address: String,
    /// What the custodian has written after the address. Empty, or begins with a space.
    note: String,
}

pub(super) struct KnownNodes {
    pub(super) path: PathBuf,
    /// By the id of the node. `None` without a file: then nothing is enforced.
    pub(super) pins: Option<BTreeMap<u64, Pin>>,
}

impl KnownNodes {
    /// Reads the file beside the share, or else that of the profile. A new file belongs beside the share.
    pub(super) fn of(context: Context<'_>, share: &ShareFile, path: &Path) -> Result<Self, Error> {
        let in_profile = SharePaths::of_profile(context).map(|own| own.share);
        let candidates = [Some(path), in_profile.as_deref()].into_iter().flatten();
        let name = file_name(share);
        for path in candidates.map(|share| share.with_file_name(&name)) {
            if let Some(pins) = read(&path)? {
                let pins = Some(pins);
                return Ok(Self { path, pins });
            }
        }
        // Nothing lies beside a pipe.
        let is_pipe = path.metadata().is_ok_and(|metadata| !metadata.is_file());
        let beside = in_profile.as_deref().filter(|_| is_pipe).unwrap_or(path);
        Ok(Self {
            path: beside.with_file_name(name),
            pins: None,
        })
    }

    /// Returns the path of the file, if there is one.
    pub(super) fn file(&self) -> Option<PathBuf> {
        self.pins.as_ref().map(|_| self.path.clone())
    }

    pub(super) fn key_of(&self, id: u64) -> Option<NodeKey> {
        Some(self.pins.as_ref()?.get(&id)?.key)
    }

    /// Returns the pinned address, if the node has another one now.
    pub(super) fn moved_from(&self, node: &Node) -> Option<&str> {
        let pinned = self.pins.as_ref()?.get(&node.id)?.address.as_str();
        (pinned != one_word(&node.address)).then_some(pinned)
    }

    /// Pins the key, in place of an earlier key of this node.
    pub(super) fn pin(&mut self, node: &Node, key: NodeKey) {
        let pin = Pin {
            key,
            // Otherwise the name could pass for an address, or for a note.
            name: text::one_line(&node.name).replace([':', '#'], "_"),
            address: one_word(&node.address),
            note: String::new(),
        };
        self.pins.get_or_insert_default().insert(node.id, pin);
    }

    pub(super) fn save(&self) -> Result<(), Error> {
        let line = |(id, pin): (&u64, &Pin)| {
            format!(
                "{id} {} {} {}{}\n",
                hex::encode(pin.key),
                pin.name,
                pin.address,
                pin.note
            )
        };
        let lines: Vec<_> = self.pins.iter().flatten().map(line).collect();
        files::replace(&self.path, (HEAD.to_owned() + &lines.concat()).as_bytes())
    }
}

fn one_word(address: &str) -> String {
    text::one_line(address).replace(|letter: char| letter.is_whitespace() || letter == '#', "")
}

/// Names the file. The name is the same for all shares of one custodian in one cluster, so that the pins outlive a rekey.
fn file_name(share: &ShareFile) -> String {
    let cluster = hex::encode(&share.cluster.as_bytes()[..4]);
    let custodian = share.custodian.as_str().replace('/', "-");
    format!("known-nodes-{custodian}-{cluster}.txt")
}

/// Reads the pins. `None` only if there is no such file: a damaged file must not switch the pins off.
fn read(path: &Path) -> Result<Option<BTreeMap<u64, Pin>>, Error> {
    let text = match Input::read(path, Kind::SETTINGS) {
        Err(error) if error.is_not_found() && !path.is_symlink() => return Ok(None),
        Ok(input) if input.raw().is_empty() => return Ok(Some(BTreeMap::new())),
        input => input.and_then(|input| input.text()),
    };
    let pins = parse(&text.map_err(Error::input("IO_FAILED"))?);
    pins.map(Some).map_err(|line| Error::Settings {
        problem: format!(
            "{}: line {line} lacks the id of a node, 64 hex digits or an address, or repeats an id",
            path.display()
        ),
        remedy: "correct the line, or delete it: `conclave custody unseal` then asks about that node",
    })
}

/// Fails with the number of a wrong line. The address is the first word with a colon, and all after it is a note.
fn parse(text: &str) -> Result<BTreeMap<u64, Pin>, usize> {
    let entry = |line: &str| {
        let (line, comment) = line.split_at(line.find('#').unwrap_or(line.len()));
        let mut words = line.split_whitespace();
        let id = words.next()?.parse().ok()?;
        let key = hex::decode(words.next()?).ok()?.try_into().ok()?;
        let words: Vec<_> = words.collect();
        let (name, rest) = words.split_at(words.iter().position(|word| word.contains(':'))?);
        let note = rest[1..]
            .iter()
            .chain([&comment])
            .filter(|word| !word.is_empty());
        let pin = Pin {
            key,
            name: name.join(" "),
            address: rest[0].to_owned(),
            note: note.flat_map(|word| [" ", *word]).collect(),
        };
        Some((id, pin))
    };
    let mut pins = BTreeMap::new();
    for (line, number) in text.lines().map(str::trim).zip(1_usize..) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (id, pin) = entry(line).ok_or(number)?;
        if pins.insert(id, pin).is_some() {
            return Err(number);
        }
    }
    Ok(pins)
}

/// Returns the fingerprint that [`conclave_pki::fingerprint`] gives for the key itself.
pub(super) fn shown(key: &NodeKey) -> String {
    conclave_pki::fingerprint_of_digest(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_node_cannot_add_a_pin() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("pins");
        assert_eq!(read(&path).unwrap(), None);
        let mut known = KnownNodes { path, pins: None };
        let member = conclave_client::v1::Member {
            node_id: 1,
            joined: true,
            voter: true,
            name: format!("kms1\n2 {}", "ab".repeat(32)),
            api_address: format!("kms1:1\n3 {}", "ab".repeat(32)),
            ..Default::default()
        };
        known.pin(&crate::fleet::running(&[member])[0], [1; 32]);
        known.save().unwrap();
        let pins = read(&known.path).unwrap().unwrap();
        assert_eq!((pins.len(), pins[&1].key), (1, [1; 32]));
    }

    #[test]
    fn a_note_is_no_address_and_stays() {
        let dir = tempfile::tempdir().unwrap();
        let line = format!("1 {} kms1 kms1:7400", "ab".repeat(32));
        for note in ["# checked by phone", "#at 10:30", "checked at 10:30"] {
            let (path, text) = (dir.path().join("pins"), format!("{line} {note}\n"));
            let pins = parse(&text).unwrap();
            assert_eq!(pins[&1].address, "kms1:7400");
            let known = KnownNodes {
                path,
                pins: Some(pins),
            };
            known.save().unwrap();
            assert!(
                std::fs::read_to_string(&known.path)
                    .unwrap()
                    .ends_with(&text)
            );
        }
        assert_eq!(parse(&line.replace("kms1:7400", "# at 10:30")), Err(1));
    }

    #[test]
    fn a_damaged_file_is_refused() {
        let line = format!("1 {} kms1 kms1:7400\n", "ab".repeat(32));
        assert_eq!(parse(&format!("# head\n\n{line}")).unwrap().len(), 1);
        assert_eq!(parse(&line.repeat(2)), Err(2));
        assert_eq!(parse(&line[..40]), Err(1));
        assert_eq!(parse(&line[..72]), Err(1));
        assert_eq!(parse(&line[2..]), Err(1));
    }
}
