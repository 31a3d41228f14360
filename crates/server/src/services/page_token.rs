//! Page tokens: where the next page of a list begins. A token is opaque to callers and names its list. It is no secret
//! and gives no access, because each page checks permission itself.
//!
//! Hexadecimal: 1 (the version), the list's digest (16 bytes), the place.

use crate::error::PageTokenError;
use conclave_core::KeyName;

const VERSION: u8 = 1;
const DIGEST_BYTES: usize = 16;

/// Makes the token of a place in a list.
pub(crate) fn write(list: [u8; DIGEST_BYTES], place: &[u8]) -> String {
    hex::encode([&[VERSION], list.as_slice(), place].concat())
}

/// The place that a token names. `None` stands for the beginning of the list.
pub(crate) fn read(
    list: [u8; DIGEST_BYTES],
    token: &str,
) -> Result<Option<Vec<u8>>, PageTokenError> {
    if token.is_empty() {
        return Ok(None);
    }
    let bytes = hex::decode(token).map_err(|_| PageTokenError::Malformed)?;
    let (version, rest) = bytes.split_first().ok_or(PageTokenError::Malformed)?;
    if *version != VERSION {
        return Err(PageTokenError::Version);
    }
    let (digest, place) = rest
        .split_at_checked(DIGEST_BYTES)
        .ok_or(PageTokenError::Malformed)?;
    if digest != list {
        return Err(PageTokenError::OtherList);
    }
    Ok(Some(place.to_vec()))
}

/// The name after which a page of a list of names begins.
pub(crate) fn read_name(
    list: [u8; DIGEST_BYTES],
    token: &str,
) -> Result<Option<KeyName>, PageTokenError> {
    let Some(place) = read(list, token)? else {
        return Ok(None);
    };
    let text = std::str::from_utf8(&place).ok();
    let name = text.and_then(|text| KeyName::new(text).ok());
    name.map(Some).ok_or(PageTokenError::Malformed)
}

/// The token of a page that begins after a name; empty without a name.
pub(crate) fn of_name(list: [u8; DIGEST_BYTES], name: Option<&KeyName>) -> String {
    let token = |name: &KeyName| write(list, name.as_str().as_bytes());
    name.map_or_default(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_of_one_list() {
        let token = write([7; 16], b"a/b");
        assert_eq!(read([7; 16], &token), Ok(Some(b"a/b".to_vec())));
        assert_eq!(read([8; 16], &token), Err(PageTokenError::OtherList));
        assert_eq!(read([8; 16], ""), Ok(None));
        for bad in ["a/b", "0", "01", "01ff", "é"] {
            assert_eq!(read([7; 16], bad), Err(PageTokenError::Malformed), "{bad}");
        }
        let later = format!("02{}", &token[2..]);
        assert_eq!(read([7; 16], &later), Err(PageTokenError::Version));
    }
}
