//! The parameters of a request or of a batch item. Types are weak, as in Vault: its command line sends every value as a string.
//! Reading a parameter removes it, so the parameters that stay are those that the door has ignored.

use crate::buffer::{Buffer, room_for};
use crate::error::{DoorError, Result};
use crate::limits::{NAME_CHARS_MAX, PARAMETERS_MAX};
use base64::alphabet;
use base64::engine::general_purpose::{GeneralPurpose, PAD};
use conclave_door_kit::json::{RawJson, Text};
use conclave_proto::text::ascii;
use std::borrow::Cow;
use std::time::Duration;
use zeroize::Zeroizing;

pub(crate) type Bytes = Zeroizing<Vec<u8>>;

/// Like Go, this accepts unused bits that are not zero.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    PAD.with_decode_allow_trailing_bits(true),
);

/// Sorted by name.
#[derive(Default)]
pub(crate) struct Params<'a>(Vec<(Cow<'a, str>, RawJson<'a>)>);

impl<'a> Params<'a> {
    pub(crate) fn of_body(body: &'a [u8]) -> Result<Self> {
        Self::new(RawJson::parse(body).map_err(|_| DoorError::Json)?)
    }

    pub(crate) fn new(object: RawJson<'a>) -> Result<Self> {
        let mut params = Self::default();
        params.refill(object)?;
        Ok(params)
    }

    /// Reads another object into the same memory. Of two members with the same name, the last counts, as in Vault.
    pub(crate) fn refill(&mut self, object: RawJson<'a>) -> Result<()> {
        self.0.clear();
        if object.is_null() {
            return Ok(());
        }
        for (count, (name, value)) in object.members().ok_or(DoorError::Json)?.enumerate() {
            if count == PARAMETERS_MAX {
                let (what, max) = ("parameters", PARAMETERS_MAX);
                return Err(DoorError::TooMany { what, max });
            }
            let name = match name.scalar().ok_or(DoorError::Json)? {
                Text::InBody(name) if is_shown_whole(name) => name.into(),
                name @ (Text::InBody(_) | Text::Unescaped(_)) => {
                    ascii(&name, NAME_CHARS_MAX).into()
                }
            };
            self.insert(name, value);
        }
        Ok(())
    }

    /// Whether a parameter is given and not empty. It stays unread.
    pub(crate) fn has(&self, name: &str) -> bool {
        let value = self.peek(name);
        value.is_some_and(|it| match (it.elements(), it.members()) {
            (Some(mut elements), _) => elements.next().is_some(),
            (_, Some(mut members)) => members.next().is_some(),
            (None, None) => it.scalar().is_none_or(|text| !text.is_empty()),
        })
    }

    pub(crate) fn peek(&self, name: &str) -> Option<RawJson<'a>> {
        Some(self.0[self.index_of(name)?].1).filter(|it| !it.is_null())
    }

    pub(crate) fn take(&mut self, name: &str) -> Option<RawJson<'a>> {
        self.remove(name).filter(|it| !it.is_null())
    }

    /// `None` if the parameter is absent, `null` or empty.
    pub(crate) fn borrowed(&mut self, name: &'static str) -> Result<Option<Text<'a>>> {
        Ok(self.scalar(name)?.filter(|it| !it.is_empty()))
    }

    /// A copy of [`Self::borrowed`].
    pub(crate) fn text(&mut self, name: &'static str) -> Result<Option<Zeroizing<String>>> {
        Ok(self.borrowed(name)?.map(Into::into))
    }

    pub(crate) fn number(&mut self, name: &'static str) -> Result<Option<u32>> {
        self.borrowed(name)?.map(|it| number(name, &it)).transpose()
    }

    pub(crate) fn flag(&mut self, name: &'static str) -> Result<Option<bool>> {
        self.borrowed(name)?.map(|it| flag(name, &it)).transpose()
    }

    pub(crate) fn duration(&mut self, name: &'static str) -> Result<Option<Duration>> {
        let invalid = || DoorError::invalid(name, "give seconds, or a duration such as 36h or 30d");
        let text = self.text(name)?;
        text.map(|it| duration(&it).ok_or_else(invalid)).transpose()
    }

    /// Decodes base64 of any length. `null` is empty.
    pub(crate) fn long_bytes(&mut self, name: &'static str) -> Result<Option<Bytes>> {
        let Some(text) = self.scalar(name)? else {
            return Ok(None);
        };
        let mut bytes = room_for(text.len());
        let length = decode(name, &text, &mut Buffer::new(&mut bytes))?.len();
        bytes.truncate(length);
        Ok(Some(bytes.into()))
    }

    /// Like [`Self::bytes`], into the request's buffer.
    pub(crate) fn slice<'b>(
        &mut self,
        name: &'static str,
        max: usize,
        buffer: &mut Buffer<'b>,
    ) -> Result<Option<&'b [u8]>> {
        let text = self.scalar(name)?;
        match text.map(|it| decode(name, &it, buffer)).transpose()? {
            Some(bytes) if bytes.len() > max => Err(DoorError::TooLong { name, max }),
            bytes => Ok(bytes),
        }
    }

    /// Decodes base64 that goes to the node.
    pub(crate) fn bytes(&mut self, name: &'static str, max: usize) -> Result<Option<Bytes>> {
        let bytes = self.long_bytes(name)?;
        if bytes.as_ref().is_some_and(|it| it.len() > max) {
            return Err(DoorError::TooLong { name, max });
        }
        Ok(bytes)
    }

    /// Refuses a flag that is true.
    pub(crate) fn refuse_flag(&mut self, name: &'static str, what: &'static str) -> Result<()> {
        match self.flag(name)? {
            Some(true) => Err(DoorError::NotOffered(what)),
            Some(false) | None => Ok(()),
        }
    }

    /// Refuses a text that is not empty.
    pub(crate) fn refuse_text(&mut self, name: &'static str, what: &'static str) -> Result<()> {
        match self.text(name)? {
            Some(_) => Err(DoorError::NotOffered(what)),
            None => Ok(()),
        }
    }

    /// Takes over what an item has left unread.
    pub(crate) fn adopt(&mut self, item: &Self) {
        let room = PARAMETERS_MAX.saturating_sub(self.0.len());
        for (name, value) in item.0.iter().take(room) {
            self.insert(format!("batch_input.{name}").into(), *value);
        }
    }

    /// The names of the unread parameters that are not empty.
    pub(crate) fn ignored(&self) -> Vec<&str> {
        let names = self.0.iter().map(|(name, _)| &**name);
        names.filter(|name| self.has(name)).collect()
    }

    fn scalar(&mut self, name: &'static str) -> Result<Option<Text<'a>>> {
        let invalid = || DoorError::invalid(name, "give a string, a number or a boolean");
        let value = self.remove(name);
        value.map(|it| it.scalar().ok_or_else(invalid)).transpose()
    }

    fn insert(&mut self, name: Cow<'a, str>, value: RawJson<'a>) {
        match self.0.binary_search_by(|(known, _)| known.cmp(&name)) {
            Ok(index) => self.0[index].1 = value,
            Err(index) => self.0.insert(index, (name, value)),
        }
    }

    fn remove(&mut self, name: &str) -> Option<RawJson<'a>> {
        Some(self.0.remove(self.index_of(name)?).1)
    }

    fn index_of(&self, name: &str) -> Option<usize> {
        self.0.iter().position(|(known, _)| known == name)
    }
}

/// Whether [`ascii`] leaves a name as it is.
fn is_shown_whole(name: &str) -> bool {
    name.len() <= NAME_CHARS_MAX && name.bytes().all(|byte| byte.is_ascii_graphic())
}

fn decode<'b>(name: &'static str, text: &str, buffer: &mut Buffer<'b>) -> Result<&'b [u8]> {
    let decoded = buffer.decode(&BASE64, text);
    decoded.ok_or_else(|| DoorError::invalid(name, "illegal base64 data"))
}

pub(crate) fn number(name: &'static str, text: &str) -> Result<u32> {
    let invalid = |_| DoorError::invalid(name, "give a whole number that is not negative");
    text.parse().map_err(invalid)
}

/// The spellings of Go's `strconv.ParseBool`.
pub(crate) fn flag(name: &'static str, text: &str) -> Result<bool> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Ok(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Ok(false),
        _ => Err(DoorError::invalid(name, "give true or false")),
    }
}

/// Seconds, or numbers with units: `1h30m`, `1.5h`, `30d`.
fn duration(mut rest: &str) -> Option<Duration> {
    if let Ok(seconds) = rest.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let mut seconds = 0.0;
    while !rest.is_empty() {
        let (amount, after) = rest.split_at(rest.find(|it: char| it.is_ascii_alphabetic())?);
        rest = after.trim_start_matches(|it: char| it.is_ascii_alphabetic());
        let unit_seconds = match after.strip_suffix(rest)? {
            "ms" => 0.001,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3_600.0,
            "d" => 86_400.0,
            _ => return None,
        };
        let amount = amount.parse::<f64>().ok().filter(|it| *it >= 0.0)?;
        seconds += amount * unit_seconds;
    }
    Duration::try_from_secs_f64(seconds).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_the_forms_of_vault() {
        for (text, seconds) in [
            ("90", 90),
            ("1h30m", 5_400),
            ("1.5h", 5_400),
            ("2d", 172_800),
        ] {
            assert_eq!(duration(text), Some(Duration::from_secs(seconds)));
        }
        for text in [
            "-1",
            "-1h",
            "2h-1h",
            "h",
            "1h3",
            "1y",
            "é1h",
            &("9".repeat(400) + "h"),
        ] {
            assert_eq!(duration(text), None, "{text}");
        }
    }

    #[test]
    fn types_are_weak() {
        let body = br#"{"a":"7","b":7,"c":"True","d":0,"e":null,"f":"aG\nk\u003d","g":1}"#;
        let mut params = Params::new(RawJson::parse(body).unwrap()).unwrap();
        assert_eq!(params.number("a").unwrap(), Some(7));
        assert_eq!(params.number("b").unwrap(), Some(7));
        assert_eq!(params.flag("c").unwrap(), Some(true));
        assert_eq!(params.flag("d").unwrap(), Some(false));
        assert_eq!(params.number("e").unwrap(), None);
        assert_eq!(*params.bytes("f", 2).unwrap().unwrap(), b"hi");
        assert_eq!(params.ignored(), ["g"]);
    }
}
