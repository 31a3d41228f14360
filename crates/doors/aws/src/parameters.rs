//! Reads the parameters of a request, and checks their types and limits. An error names the parameter, and never its value.

use crate::error::DoorError;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_door_kit::json::Json;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use prost_types::Timestamp;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::{Duration, UNIX_EPOCH};
use zeroize::Zeroizing;

/// One member of a request, or one item of a list. It may be absent; `null` counts as absent.
#[derive(Clone, Copy)]
pub(crate) struct Parameter<'a> {
    name: &'static str,
    value: Option<&'a Json>,
}

impl<'a> Parameter<'a> {
    pub(crate) fn new(name: &'static str, value: Option<&'a Json>) -> Self {
        let value = value.filter(|it| !matches!(it, Json::Null));
        Self { name, value }
    }

    /// For optional parameters: `parameter.given().map(read).transpose()`.
    pub(crate) fn given(self) -> Option<Self> {
        self.value.map(|_| self)
    }

    pub(crate) fn member(self, name: &'static str) -> Self {
        let members = self.members().ok();
        Self::new(name, members.and_then(|it| it.get(name)))
    }

    /// Refuses an object with other members: a parameter that we do not know could change the meaning of the request.
    pub(crate) fn expect_only(self, known: &[&str]) -> Result<(), DoorError> {
        let mut members = self.members()?.iter();
        match members
            .find(|(name, it)| !matches!(it, Json::Null) && !known.contains(&name.as_str()))
        {
            Some((name, _)) => Err(DoorError::UnknownParameter(name.as_str().into())),
            None => Ok(()),
        }
    }

    /// Whether the parameter asks for nothing: it is absent, false, or an empty list.
    pub(crate) fn is_off(self) -> bool {
        matches!(self.value, None | Some(Json::Bool(false)))
            || matches!(self.value, Some(Json::List(items)) if items.is_empty())
    }

    pub(crate) fn text(self, chars: RangeInclusive<usize>) -> Result<&'a str, DoorError> {
        let text = self.any_text()?;
        self.check_length(text.chars().count(), chars, "characters")?;
        Ok(text)
    }

    pub(crate) fn blob(
        self,
        bytes: RangeInclusive<usize>,
    ) -> Result<Zeroizing<Vec<u8>>, DoorError> {
        let mut blob = Zeroizing::new(Vec::new());
        let decoded = STANDARD.decode_vec(self.any_text()?, &mut blob);
        decoded.map_err(|_| self.wrong_type("base64"))?;
        self.check_length(blob.len(), bytes, "bytes")?;
        Ok(blob)
    }

    pub(crate) fn number(self, range: RangeInclusive<u32>) -> Result<u32, DoorError> {
        let Json::Integer(number) = self.required()? else {
            return Err(self.wrong_type("a whole number"));
        };
        let number = u32::try_from(*number).ok().filter(|it| range.contains(it));
        number.ok_or(DoorError::Range {
            name: self.name,
            min: *range.start(),
            max: *range.end(),
        })
    }

    pub(crate) fn number_or(
        self,
        default: u32,
        range: RangeInclusive<u32>,
    ) -> Result<u32, DoorError> {
        self.given().map_or(Ok(default), |it| it.number(range))
    }

    /// Seconds since 1970.
    pub(crate) fn time(self) -> Result<Timestamp, DoorError> {
        let since = match self.required()? {
            Json::Integer(seconds) => u64::try_from(*seconds).ok().map(Duration::from_secs),
            Json::Fraction(seconds) => Duration::try_from_secs_f64(*seconds).ok(),
            Json::Null | Json::Bool(_) | Json::Text(_) | Json::List(_) | Json::Object(_) => None,
        };
        let time = since.and_then(|it| UNIX_EPOCH.checked_add(it));
        time.map(Timestamp::from)
            .ok_or_else(|| self.wrong_type("a time, in seconds since 1970"))
    }

    /// Finds the row of a table that the parameter names.
    pub(crate) fn row<T: Copy>(
        self,
        rows: &[(&'static str, T)],
    ) -> Result<(&'static str, T), DoorError> {
        let text = self.any_text()?;
        let row = rows.iter().find(|(name, _)| *name == text);
        row.copied().ok_or_else(|| DoorError::Choice {
            name: self.name,
            allowed: rows.iter().map(|(name, _)| *name).collect(),
        })
    }

    pub(crate) fn choice(self, names: &[&'static str]) -> Result<&'static str, DoorError> {
        let rows: Vec<_> = names.iter().map(|name| (*name, ())).collect();
        Ok(self.row(&rows)?.0)
    }

    /// The first name is the default.
    pub(crate) fn choice_or_first(self, names: &[&'static str]) -> Result<&'static str, DoorError> {
        self.given().map_or(Ok(names[0]), |it| it.choice(names))
    }

    pub(crate) fn items(self) -> Result<Vec<Self>, DoorError> {
        let Json::List(items) = self.required()? else {
            return Err(self.wrong_type("a list"));
        };
        Ok(items
            .iter()
            .map(|it| Self::new(self.name, Some(it)))
            .collect())
    }

    /// An encryption context. It is empty if the parameter is absent.
    pub(crate) fn context(self) -> Result<BTreeMap<String, String>, DoorError> {
        if self.value.is_none() {
            return Ok(BTreeMap::new());
        }
        let pairs = self.members()?.iter().map(|(name, value)| {
            let Json::Text(text) = value else {
                return Err(self.wrong_type("an object of texts"));
            };
            Ok(escape_pair(name, text))
        });
        pairs.collect()
    }

    fn required(self) -> Result<&'a Json, DoorError> {
        self.value.ok_or(DoorError::Missing(self.name))
    }

    fn any_text(self) -> Result<&'a str, DoorError> {
        let Json::Text(text) = self.required()? else {
            return Err(self.wrong_type("a text"));
        };
        Ok(text)
    }

    fn members(self) -> Result<&'a BTreeMap<String, Json>, DoorError> {
        let Json::Object(members) = self.required()? else {
            return Err(self.wrong_type("an object"));
        };
        Ok(members)
    }

    fn check_length(
        self,
        length: usize,
        range: RangeInclusive<usize>,
        unit: &'static str,
    ) -> Result<(), DoorError> {
        if range.contains(&length) {
            return Ok(());
        }
        let (min, max) = range.into_inner();
        Err(DoorError::Length {
            name: self.name,
            min,
            max,
            unit,
        })
    }

    fn wrong_type(self, expected: &'static str) -> DoorError {
        DoorError::WrongType {
            name: self.name,
            expected,
        }
    }
}

/// AWS allows any text in a context, but the audit log takes no control characters. Two different pairs never get the same result.
/// Ciphertexts are bound to the result, so it can never change.
fn escape_pair(name: &str, value: &str) -> (String, String) {
    const ESCAPED: &str = "conclave:percent-encoded:";
    if !name.is_empty()
        && !name.starts_with(ESCAPED)
        && !name.chars().chain(value.chars()).any(char::is_control)
    {
        return (name.to_owned(), value.to_owned());
    }
    (format!("{ESCAPED}{}", escape(name)), escape(value))
}

/// Percent-encodes control characters, and `%`.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if character.is_control() || character == '%' {
            escaped.extend(utf8_percent_encode(
                &character.to_string(),
                NON_ALPHANUMERIC,
            ));
        } else {
            escaped.push(character);
        }
    }
    escaped
}
