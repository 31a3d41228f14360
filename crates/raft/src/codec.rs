//! Encodes this crate's values for the disk: one byte for the format, then postcard.

use serde::{Serialize, de::DeserializeOwned};
use std::convert::Infallible;
use thiserror::Error;

/// The format of everything that is written to the disk or sent to other nodes.
pub(crate) const FORMAT: u8 = 1;

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum DecodeError {
    #[error("no bytes at all")]
    Empty,
    #[error("format {0} is not known to this version: upgrade the node")]
    Format(u32),
    #[error("damaged: {0}")]
    Damaged(#[from] postcard::DeserializerError<postcard::UnexpectedEnd, Infallible>),
    #[error("{0} bytes too many")]
    Trailing(usize),
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    encode_payload(&(FORMAT, value))
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let (format, rest) = bytes.split_first().ok_or(DecodeError::Empty)?;
    decode_payload(u32::from(*format), rest)
}

/// Encodes a value without the format's byte, for frames that have a separate field for the format.
pub(crate) fn encode_payload<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_vec(value).expect("our types have no shape postcard cannot write")
}

pub(crate) fn decode_payload<T: DeserializeOwned>(
    format: u32,
    payload: &[u8],
) -> Result<T, DecodeError> {
    if format != u32::from(FORMAT) {
        return Err(DecodeError::Format(format));
    }
    let (value, trailing) = postcard::take_from_bytes(payload)?;
    if trailing.is_empty() {
        Ok(value)
    } else {
        Err(DecodeError::Trailing(trailing.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Entry, LogId, Opaque, Payload, Proposal, Vote};
    use conclave_core::members::Member;
    use hex::encode as hex;
    use openraft::vote::RaftLeaderId;
    use std::collections::{BTreeMap, BTreeSet};

    type Leader = openraft::type_config::alias::LeaderIdOf<crate::types::Types>;

    fn log_id(term: u64, node: u64, index: u64) -> LogId {
        LogId::new(Leader::new(term, node).to_committed(), index)
    }

    /// Nodes must be able to read what older nodes stored. If these bytes change, that is a new format.
    #[test]
    fn golden_bytes_of_what_is_stored() {
        let normal = Entry {
            log_id: log_id(3, 2, 300),
            payload: Payload::Normal(Proposal(Opaque::from(vec![1, 2, 3]))),
        };
        assert_eq!(hex(encode(&normal)), "010302ac020103010203");
        let blank = Entry {
            log_id: log_id(1, 1, 1),
            payload: Payload::Blank,
        };
        assert_eq!(hex(encode(&blank)), "0101010100");
        let node = Member {
            name: "n1".into(),
            api: "a:1".into(),
            peer: "p:1".into(),
            ..Member::default()
        };
        let membership =
            openraft::Membership::new(vec![BTreeSet::from([1])], BTreeMap::from([(1, node)]))
                .unwrap();
        let member = Entry {
            log_id: log_id(0, 0, 0),
            payload: Payload::Membership(membership),
        };
        assert_eq!(
            hex(encode(&member)),
            "01000000020101010101026e3103613a3103703a310000"
        );
        assert_eq!(hex(encode(&Vote::new_committed(3, 2))), "01030201");
        for bytes in [encode(&normal), encode(&blank), encode(&member)] {
            assert_eq!(hex(encode(&decode::<Entry>(&bytes).unwrap())), hex(&bytes));
        }
    }

    #[test]
    fn damaged_bytes_are_errors() {
        let bytes = encode(&Vote::new(3, 2));
        assert_eq!(decode::<Vote>(&[]), Err(DecodeError::Empty));
        assert_eq!(decode::<Vote>(&[9, 0]), Err(DecodeError::Format(9)));
        assert!(matches!(
            decode::<Vote>(&bytes[..2]),
            Err(DecodeError::Damaged(_))
        ));
        let longer = [bytes.as_slice(), &[0, 0]].concat();
        assert_eq!(decode::<Vote>(&longer), Err(DecodeError::Trailing(2)));
    }
}
