//! Reads well-formed JSON from left to right. Unlike `serde_json`, it copies no string into memory that nobody wipes.

use conclave_door_kit::json::{JsonError, RawJson};
use std::ops::Deref;
use zeroize::Zeroizing;

/// The text that is left. There is no `Debug`, because it can have a plaintext.
pub(crate) struct Cursor<'a>(&'a str);

/// A string without its escapes.
pub(crate) enum Text<'a> {
    Plain(&'a str),
    Unescaped(Zeroizing<String>),
}

impl<'a> Cursor<'a> {
    /// Checks the syntax of the whole body, so that the other methods need not.
    pub(crate) fn new(body: &'a [u8]) -> Result<Self, JsonError> {
        RawJson::parse(body)?;
        str::from_utf8(body).map(Self).map_err(|_| JsonError::Text)
    }

    /// Goes past `token` if it comes next. Commas and colons count as white space.
    pub(crate) fn take(&mut self, token: &str) -> bool {
        self.0 = self.0.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        let rest = self.0.strip_prefix(token);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    /// `None` if no string comes next. The error is for half of a surrogate pair.
    pub(crate) fn string(&mut self) -> Option<Result<Text<'a>, JsonError>> {
        self.take("");
        let inside = self.0.strip_prefix('"')?;
        let is_end = |at: &usize| {
            let before = &inside[..*at];
            (before.len() - before.trim_end_matches('\\').len()) % 2 == 0
        };
        let end = inside.match_indices('"').map(|(at, _)| at).find(is_end)?;
        let (plain, (quoted, rest)) = (&inside[..end], self.0.split_at(end + 2));
        self.0 = rest;
        if !plain.contains('\\') {
            return Some(Ok(Text::Plain(plain)));
        }
        let text = RawJson::parse(quoted.as_bytes()).map(RawJson::text);
        Some(text.and_then(|text| text.map(Text::Unescaped).ok_or(JsonError::Text)))
    }

    /// Empty if no number comes next.
    pub(crate) fn number(&mut self) -> &'a str {
        self.take("");
        let is_past = |byte| !matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E');
        let end = self.0.bytes().position(is_past).unwrap_or(self.0.len());
        let (number, rest) = self.0.split_at(end);
        self.0 = rest;
        number
    }
}

impl Deref for Text<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            Self::Plain(text) => text,
            Self::Unescaped(text) => text,
        }
    }
}
