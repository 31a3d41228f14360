//! Turns a request in `ProtoJSON` into its protobuf encoding. An error names the field, and never quotes a value.

use crate::buffer::Buffer;
use crate::cursor::{Cursor, Text};
use crate::schema::{Field, Kind, Schema, TIME_SECONDS};
use base64::Engine as _;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use conclave_door_kit::json::JsonError;
use prost::Message as _;
use prost::encoding::WireType;
use prost_types::{Duration, Timestamp};
use std::collections::BTreeSet;
use std::fmt::Display;
use zeroize::Zeroizing;

/// Messages inside each other. Only the groups of a batch could go on without end.
pub(crate) const DEPTH_MAX: usize = 8;
/// More than the largest batch has. It ends the work on a body of many tiny values early.
pub(crate) const VALUES_MAX: usize = 128 * 1024;
/// An unknown name is quoted only if it looks like the name of a field.
const QUOTED_NAME_BYTES_MAX: usize = 32;
/// A floating-point number has each integer below this.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

const ANY_PADDING: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
const ALPHABETS: [GeneralPurpose; 2] = [
    GeneralPurpose::new(&STANDARD, ANY_PADDING),
    GeneralPurpose::new(&URL_SAFE, ANY_PADDING),
];

#[derive(Debug, thiserror::Error)]
#[error("{}: {rule}", if path.is_empty() { "request" } else { path.trim_start_matches('.') })]
pub(crate) struct Invalid {
    /// Such as `.items[2].plaintext`.
    path: String,
    rule: String,
}

/// An empty body counts as `{}`.
pub(crate) fn from_json(
    schema: &Schema,
    message: usize,
    body: &[u8],
) -> Result<Zeroizing<Vec<u8>>, Invalid> {
    // Some editors begin a file with this mark, and RFC 8259 lets a reader ignore it.
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    if body.is_empty() {
        return Ok(Zeroizing::default());
    }
    let mut reader = Reader {
        schema,
        json: Cursor::new(body)?,
        out: Buffer::with_capacity(body.len()),
        values: 0,
    };
    reader.message(message, 1)?;
    Ok(reader.out.into_bytes())
}

struct Reader<'a> {
    schema: &'a Schema,
    json: Cursor<'a>,
    out: Buffer,
    values: usize,
}

impl<'a> Reader<'a> {
    fn message(&mut self, index: usize, depth: usize) -> Result<(), Invalid> {
        if depth > DEPTH_MAX {
            return Err(invalid(format!("nests more than {DEPTH_MAX} objects")));
        }
        self.open("{", "an object")?;
        let fields = &self.schema.messages[index].fields;
        let (mut named, mut chosen) = (Vec::new(), Vec::<&Field>::new());
        while !self.json.take("}") {
            let name = self.string("a name")?;
            let is_named = |field: &&Field| field.json_name == *name || field.name == *name;
            let field = fields.iter().find(is_named);
            let field = field.ok_or_else(|| unknown(&name, fields))?;
            let in_field = |error: Invalid| error.inside(format_args!(".{}", field.json_name));
            // A proxy could read the first value, and we the last.
            if named.contains(&field.number) {
                return Err(in_field(invalid("is given twice")));
            }
            named.push(field.number);
            if self.json.take("null") {
                continue;
            }
            if let Some(other) = chosen.iter().find(|other| other.oneof == field.oneof) {
                let rule = format!("give either this or {}", other.json_name);
                return Err(in_field(invalid(rule)));
            }
            chosen.extend(field.oneof.map(|_| field));
            self.field(field, depth).map_err(in_field)?;
        }
        Ok(())
    }

    fn field(&mut self, field: &Field, depth: usize) -> Result<(), Invalid> {
        if let Some((key, value)) = self.schema.map_of(field) {
            self.open("{", "an object")?;
            let mut keys = BTreeSet::new();
            while !self.json.take("}") {
                let entry = self.tag(field, WireType::LengthDelimited);
                self.value(key, depth)?;
                if !keys.insert(self.out.room_for(0)[entry..].to_vec()) {
                    return Err(invalid("has a name twice"));
                }
                let in_value = |error: Invalid| error.inside(".*");
                self.value(value, depth).map_err(in_value)?;
                self.out.insert_length(entry);
            }
        } else if field.is_repeated {
            self.open("[", "a list")?;
            let mut index = 0;
            while !self.json.take("]") {
                let in_item = |error: Invalid| error.inside(format_args!("[{index}]"));
                self.value(field, depth).map_err(in_item)?;
                index += 1;
            }
        } else {
            self.value(field, depth)?;
        }
        Ok(())
    }

    fn value(&mut self, field: &Field, depth: usize) -> Result<(), Invalid> {
        self.values += 1;
        if self.values > VALUES_MAX {
            return Err(invalid(format!(
                "too many items: a request has at most {VALUES_MAX} values; send fewer at a time"
            )));
        }
        let varint = match field.kind {
            Kind::Bool if self.json.take("true") => 1,
            Kind::Bool if self.json.take("false") => 0,
            Kind::Bool => return Err(must_be("true or false")),
            Kind::Int32 => self.integer(i32::MIN, i32::MAX)?,
            Kind::Int64 => self.integer(i64::MIN, i64::MAX)?,
            Kind::Uint32 => self.integer(0, u32::MAX)?,
            Kind::Uint64 => self.integer(0, u64::MAX)?,
            Kind::Enum(index) => self.enumeration(index)?,
            Kind::Fixed64 => {
                let value = self.integer(0, u64::MAX)?;
                self.tag(field, WireType::SixtyFourBit);
                self.out.put(value.to_le_bytes());
                return Ok(());
            }
            Kind::String | Kind::Bytes | Kind::Timestamp | Kind::Duration | Kind::Message(_) => {
                let start = self.tag(field, WireType::LengthDelimited);
                self.delimited(field.kind, depth)?;
                self.out.insert_length(start);
                return Ok(());
            }
        };
        self.tag(field, WireType::Varint);
        self.out.put_varint(varint);
        Ok(())
    }

    fn delimited(&mut self, kind: Kind, depth: usize) -> Result<(), Invalid> {
        if let Kind::Message(index) = kind {
            return self.message(index, depth + 1);
        }
        if kind == Kind::Bytes {
            return self.bytes();
        }
        if kind == Kind::Timestamp {
            let form = "a time by RFC 3339 with its zone, before the year 10000 in UTC, such as \"2030-01-31T12:00:00Z\"";
            let time = parse_time(&self.string(form)?).ok_or_else(|| must_be(form))?;
            self.out.put(time.encode_to_vec());
        } else if kind == Kind::Duration {
            let form = "seconds with an s, such as \"3600s\"";
            let span: Duration = self.string(form)?.parse().map_err(|_| must_be(form))?;
            self.out.put(span.encode_to_vec());
        } else {
            let text = self.string("a string")?;
            self.out.put(&*text);
        }
        Ok(())
    }

    fn bytes(&mut self) -> Result<(), Invalid> {
        let form = "a string in base64 without line breaks, such as \"aGVsbG8=\"";
        let text = self.string(form)?;
        let out = self.out.room_for(base64::decoded_len_estimate(text.len()));
        let start = out.len();
        let is_decoded = ALPHABETS.iter().any(|alphabet| {
            out.truncate(start);
            alphabet.decode_vec(&*text, out).is_ok()
        });
        is_decoded.then_some(()).ok_or_else(|| must_be(form))
    }

    /// Returns the two's complement. `ProtoJSON` allows a string, and forms such as `1e3` and `2.0`.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the ranges are checked"
    )]
    fn integer<T: Into<i128>>(&mut self, min: T, max: T) -> Result<u64, Invalid> {
        let (min, max) = (min.into(), max.into());
        let text = self.json.string().transpose()?;
        let text = text.unwrap_or_else(|| Text::Plain(self.json.number()));
        let value = text.parse::<i128>().ok().or_else(|| {
            let value: f64 = text.parse().ok()?;
            let digits = text.split(['e', 'E']).next()?;
            let has_underflowed =
                value == 0.0 && digits.contains(|digit| ('1'..='9').contains(&digit));
            (value.fract() == 0.0 && value.abs() < EXACT_MAX && !has_underflowed)
                .then_some(value as i128)
        });
        let value = value.filter(|value| (min..=max).contains(value));
        let value = value.ok_or_else(|| must_be(format!("a whole number from {min} to {max}")))?;
        Ok(value as u64)
    }

    /// A number may be one that this release does not know. The call then decides, as with gRPC.
    fn enumeration(&mut self, index: usize) -> Result<u64, Invalid> {
        let values = &self.schema.enums[index].values;
        let number = match self.json.string().transpose()? {
            Some(name) => values
                .iter()
                .find(|value| value.name == *name)
                .map(|value| i64::from(value.number).cast_unsigned()),
            None => self.integer(i32::MIN, i32::MAX).ok(),
        };
        number.ok_or_else(|| {
            let names: Vec<_> = values.iter().map(|value| &*value.name).collect();
            must_be(format!("one of {}", names.join(", ")))
        })
    }

    fn open(&mut self, bracket: &str, form: &str) -> Result<(), Invalid> {
        let is_there = self.json.take(bracket);
        is_there.then_some(()).ok_or_else(|| must_be(form))
    }

    fn string(&mut self, form: &str) -> Result<Text<'a>, Invalid> {
        Ok(self.json.string().ok_or_else(|| must_be(form))??)
    }

    /// Returns where the value will begin.
    fn tag(&mut self, field: &Field, wire: WireType) -> usize {
        self.out
            .put_varint(u64::from(field.number) << 3 | wire as u64);
        self.out.len()
    }
}

impl Invalid {
    fn inside(mut self, step: impl Display) -> Self {
        self.path = format!("{step}{}", self.path);
        self
    }
}

impl From<JsonError> for Invalid {
    fn from(error: JsonError) -> Self {
        invalid(error)
    }
}

/// prost also takes a date alone, and takes a time without a zone for UTC. Its sender probably means local time.
fn parse_time(text: &str) -> Option<Timestamp> {
    let (_, time_of_day) = text.split_once('T')?;
    let has_zone = time_of_day.contains(['Z', '+', '-']);
    let time: Timestamp = text.parse().ok()?;
    (has_zone && TIME_SECONDS.contains(&time.seconds)).then_some(time)
}

fn invalid(rule: impl Display) -> Invalid {
    Invalid {
        path: String::new(),
        rule: rule.to_string(),
    }
}

fn must_be(form: impl Display) -> Invalid {
    invalid(format_args!("must be {form}"))
}

fn unknown(name: &str, fields: &[Field]) -> Invalid {
    let is_like_a_field = name.len() <= QUOTED_NAME_BYTES_MAX
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphabetic() || byte == b'_');
    let quoted = if is_like_a_field {
        format!(" \"{name}\"")
    } else {
        String::new()
    };
    let names: Vec<_> = fields.iter().map(|field| &*field.json_name).collect();
    let known = if names.is_empty() {
        "none".to_owned()
    } else {
        names.join(", ")
    };
    invalid(format!(
        "has an unknown field{quoted}; its fields are: {known}"
    ))
}
