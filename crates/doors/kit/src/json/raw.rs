//! JSON values as slices of the request's body. `serde_json` checks the syntax, but does not decode: it would copy a string with an
//! escape into a buffer that nobody wipes, and its errors repeat values.

use super::JsonError;
use memchr::{memchr, memchr2};
use serde::de::IgnoredAny;
use std::iter;
use std::ops::Deref;
use zeroize::Zeroizing;

/// The text of one well-formed value. There is no `Debug`, because it can be a plaintext.
#[derive(Clone, Copy)]
pub struct RawJson<'a>(pub(super) &'a str);

/// A text that stays in the body, unless it has escapes.
pub enum Text<'a> {
    InBody(&'a str),
    Unescaped(Zeroizing<String>),
}

impl Deref for Text<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            Self::InBody(text) => text,
            Self::Unescaped(text) => text,
        }
    }
}

impl From<Text<'_>> for Zeroizing<String> {
    fn from(text: Text<'_>) -> Self {
        match text {
            Text::InBody(text) => Self::new(text.to_owned()),
            Text::Unescaped(text) => text,
        }
    }
}

impl<'a> RawJson<'a> {
    /// An empty body counts as `null`.
    pub fn parse(body: &'a [u8]) -> Result<Self, JsonError> {
        let text = str::from_utf8(body).map_err(|_| JsonError::Text)?;
        if text.trim_ascii().is_empty() {
            return Ok(Self("null"));
        }
        // This does not recurse, so any depth is safe.
        serde_json::from_str::<IgnoredAny>(text).map_err(|error| JsonError::Syntax {
            line: error.line(),
            column: error.column(),
        })?;
        Ok(Self(text.trim_ascii()))
    }

    pub fn is_null(self) -> bool {
        self.0 == "null"
    }

    /// `None` if this is not an array.
    pub fn elements(self) -> Option<impl Iterator<Item = Self>> {
        self.0.strip_prefix('[').map(children)
    }

    /// Names and values. `None` if this is not an object.
    pub fn members(self) -> Option<impl Iterator<Item = (Self, Self)>> {
        let mut children = children(self.0.strip_prefix('{')?);
        Some(iter::from_fn(move || children.next().zip(children.next())))
    }

    /// A string without its escapes, or a number or a boolean as it is written. `null` is empty. `None` for arrays and objects.
    pub fn scalar(self) -> Option<Text<'a>> {
        match self.0.as_bytes().first()? {
            b'[' | b'{' => None,
            b'n' => Some(Text::InBody("")),
            b'"' => {
                let inner = self.0.strip_prefix('"')?.strip_suffix('"')?;
                match memchr(b'\\', inner.as_bytes()) {
                    None => Some(Text::InBody(inner)),
                    Some(_) => unescape(inner).map(Text::Unescaped),
                }
            }
            _ => Some(Text::InBody(self.0)),
        }
    }

    /// A copy of [`Self::scalar`].
    pub fn text(self) -> Option<Zeroizing<String>> {
        self.scalar().map(Into::into)
    }
}

/// `rest` begins after the opening bracket.
fn children(mut rest: &str) -> impl Iterator<Item = RawJson<'_>> {
    iter::from_fn(move || {
        let (child, after) = rest.split_at(child_bytes(rest)?);
        rest = after.get(1..)?;
        let child = child.trim_ascii();
        (!child.is_empty()).then_some(RawJson(child))
    })
}

/// Finds the separator or the closing bracket after the first name or value.
fn child_bytes(text: &str) -> Option<usize> {
    let (bytes, mut index, mut depth) = (text.as_bytes(), 0, 0_usize);
    loop {
        match bytes.get(index)? {
            b'"' => index = closing_quote(bytes, index + 1)?,
            b',' | b':' | b']' | b'}' if depth == 0 => return Some(index),
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        index += 1;
    }
}

/// Most of a body is base64 in strings, which this skips many bytes at a time.
fn closing_quote(bytes: &[u8], mut index: usize) -> Option<usize> {
    loop {
        index += memchr2(b'"', b'\\', bytes.get(index..)?)?;
        if bytes[index] == b'"' {
            return Some(index);
        }
        index += 2;
    }
}

fn unescape(mut rest: &str) -> Option<Zeroizing<String>> {
    // The text never outgrows this, so it leaves no copy behind.
    let mut text = Zeroizing::new(String::with_capacity(rest.len()));
    while let Some((plain, escaped)) = rest.split_once('\\') {
        text.push_str(plain);
        let (letter, after) = escaped.split_at_checked(1)?;
        rest = after;
        text.push(match letter {
            "b" => '\u{8}',
            "f" => '\u{c}',
            "n" => '\n',
            "r" => '\r',
            "t" => '\t',
            "u" => code_point(&mut rest)?,
            _ => letter.chars().next()?,
        });
    }
    text.push_str(rest);
    Some(text)
}

/// Reads what follows `\u`: one UTF-16 unit, or a surrogate pair (RFC 8259, section 7).
fn code_point(rest: &mut &str) -> Option<char> {
    let first = utf16_unit(rest)?;
    if let Some(alone) = char::from_u32(first.into()) {
        return Some(alone);
    }
    *rest = rest.strip_prefix("\\u")?;
    char::decode_utf16([first, utf16_unit(rest)?]).next()?.ok()
}

fn utf16_unit(rest: &mut &str) -> Option<u16> {
    let (digits, after) = rest.split_at_checked(4)?;
    *rest = after;
    u16::from_str_radix(digits, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(json: &str) -> Option<String> {
        let text = RawJson::parse(json.as_bytes()).unwrap().text()?;
        Some(text.as_str().to_owned())
    }

    #[test]
    fn strings_mean_what_they_mean_to_serde() {
        for json in [
            r#""""#,
            r#""a\/b\u003d""#,
            r#""\\\"\b\f\n\r\t\\""#,
            r#""é\u00e9\ud83d\ude00""#,
            r#""\ud83d""#,
            r#""\ude00\ud83d""#,
        ] {
            assert_eq!(text(json), serde_json::from_str(json).ok(), "{json}");
        }
    }

    #[test]
    fn separators_in_strings_and_in_children_do_not_split() {
        let body = br#" { "a,\"" : [1, {"b": "]}\\"}] , "c":{ }, "d" : -1e9 } "#;
        let members = RawJson::parse(body).unwrap().members().unwrap();
        let members: Vec<_> = members.map(|(name, value)| (name.0, value.0)).collect();
        let array = r#"[1, {"b": "]}\\"}]"#;
        let expected = [(r#""a,\"""#, array), (r#""c""#, "{ }"), (r#""d""#, "-1e9")];
        assert_eq!(members, expected);
        assert_eq!(RawJson(array).elements().unwrap().count(), 2);
        assert_eq!(RawJson("[ ]").elements().unwrap().count(), 0);
    }
}
