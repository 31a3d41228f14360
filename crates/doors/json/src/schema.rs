//! The unary calls of `conclave.v1`, with their messages and comments, as tables that a request can look up quickly.

use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    FileDescriptorSet, MessageOptions,
};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

const PACKAGE: &str = "conclave.v1";
pub(crate) const PATH_PREFIX: &str = "/conclave.v1.";
/// The years 1 to 9999. Readers of `ProtoJSON` refuse any other time.
pub(crate) const TIME_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
// The numbers of fields in google/protobuf/descriptor.proto. They form the paths of comments.
const FILE_MESSAGES: i32 = 4;
const FILE_ENUMS: i32 = 5;
const FILE_SERVICES: i32 = 6;
const MESSAGE_MESSAGES: i32 = 3;
const MESSAGE_ENUMS: i32 = 4;
/// The fields of a message, the values of an enum, or the calls of a service.
const MEMBERS: i32 = 2;

pub(crate) static SCHEMA: LazyLock<Schema> =
    LazyLock::new(|| Schema::of(conclave_proto::DESCRIPTORS));

#[derive(Default)]
pub(crate) struct Schema {
    /// The comment of each service, by its name.
    pub(crate) services: BTreeMap<String, String>,
    /// By their paths.
    pub(crate) calls: BTreeMap<String, Call>,
    pub(crate) messages: Vec<Message>,
    /// The messages from this index on are in no answer.
    pub(crate) first_only_in_requests: usize,
    pub(crate) enums: Vec<Enum>,
}

pub(crate) struct Call {
    pub(crate) service: String,
    pub(crate) name: String,
    pub(crate) comment: String,
    pub(crate) request: usize,
    pub(crate) answer: usize,
}

#[derive(Default)]
pub(crate) struct Message {
    /// With its package, and with the messages around it.
    pub(crate) name: String,
    pub(crate) comment: String,
    pub(crate) fields: Vec<Field>,
    pub(crate) is_map_entry: bool,
}

pub(crate) struct Field {
    pub(crate) number: u32,
    pub(crate) name: String,
    pub(crate) json_name: String,
    pub(crate) comment: String,
    pub(crate) kind: Kind,
    pub(crate) is_repeated: bool,
    pub(crate) oneof: Option<i32>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Bool,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Fixed64,
    String,
    Bytes,
    Timestamp,
    Duration,
    Enum(usize),
    Message(usize),
}

pub(crate) struct Enum {
    pub(crate) name: String,
    pub(crate) comment: String,
    pub(crate) values: Vec<EnumValue>,
}

pub(crate) struct EnumValue {
    pub(crate) number: i32,
    pub(crate) name: String,
    pub(crate) comment: String,
}

impl Schema {
    /// Panics if a call has a field of a type that [`Kind`] lacks.
    pub(crate) fn of(descriptors: &[u8]) -> Self {
        let set = FileDescriptorSet::decode(descriptors).expect("the build has made them");
        let (mut reader, mut calls) = (Reader::default(), Vec::new());
        for file in &set.file {
            let top = Source {
                file,
                path: Vec::new(),
            };
            let package = format!(".{}", file.package());
            let messages = (FILE_MESSAGES, &*file.message_type);
            reader.declare(&package, &top, messages, (FILE_ENUMS, &file.enum_type));
            let services = file.service.iter().filter(|_| file.package() == PACKAGE);
            for (service, source) in top.each(FILE_SERVICES, services) {
                let name = service.name();
                let services = &mut reader.schema.services;
                services.insert(name.to_owned(), source.comment());
                let methods = source.each(MEMBERS, &service.method);
                let unary = methods
                    .filter(|(call, _)| !call.client_streaming() && !call.server_streaming());
                calls.extend(unary.map(|(call, source)| (name, call, source.comment())));
            }
        }
        for (_, call, _) in &calls {
            reader.message(call.output_type());
        }
        reader.schema.first_only_in_requests = reader.schema.messages.len();
        for (service, method, comment) in calls {
            let call = Call {
                service: service.to_owned(),
                name: method.name().to_owned(),
                comment,
                request: reader.message(method.input_type()),
                answer: reader.message(method.output_type()),
            };
            let path = format!("{PATH_PREFIX}{service}/{}", call.name);
            reader.schema.calls.insert(path, call);
        }
        reader.schema
    }

    /// The key and the value, if the field is a map.
    pub(crate) fn map_of(&self, field: &Field) -> Option<(&Field, &Field)> {
        let Kind::Message(index) = field.kind else {
            return None;
        };
        let entry = &self.messages[index];
        entry
            .is_map_entry
            .then(|| (&entry.fields[0], &entry.fields[1]))
    }
}

/// Where a definition stands.
#[derive(Clone)]
struct Source<'a> {
    file: &'a FileDescriptorProto,
    path: Vec<i32>,
}

impl<'a> Source<'a> {
    /// Each definition in the list with this number, and its source.
    fn each<T>(
        &self,
        list: i32,
        definitions: impl IntoIterator<Item = T>,
    ) -> impl Iterator<Item = (T, Source<'a>)> {
        definitions.into_iter().zip((0..).map(move |index| Self {
            file: self.file,
            path: [&self.path[..], &[list, index]].concat(),
        }))
    }

    fn comment(&self) -> String {
        let mut locations = self
            .file
            .source_code_info
            .iter()
            .flat_map(|info| &info.location);
        let found = locations.find(|location| location.path == self.path);
        let comments = found.map(|found| [found.leading_comments(), found.trailing_comments()]);
        let lines = comments.into_iter().flatten().flat_map(str::lines);
        lines.map(str::trim).collect::<Vec<_>>().join("\n")
    }
}

/// Adds to a schema only the types that its calls reach.
#[derive(Default)]
struct Reader<'a> {
    schema: Schema,
    messages: BTreeMap<String, (&'a DescriptorProto, Source<'a>)>,
    enums: BTreeMap<String, (&'a EnumDescriptorProto, Source<'a>)>,
    /// For the types that the schema has already.
    indexes: BTreeMap<String, usize>,
}

impl<'a> Reader<'a> {
    fn declare(
        &mut self,
        scope: &str,
        outer: &Source<'a>,
        messages: (i32, &'a [DescriptorProto]),
        enums: (i32, &'a [EnumDescriptorProto]),
    ) {
        for (declared, source) in outer.each(enums.0, enums.1) {
            let name = format!("{scope}.{}", declared.name());
            self.enums.insert(name, (declared, source));
        }
        for (declared, source) in outer.each(messages.0, messages.1) {
            let name = format!("{scope}.{}", declared.name());
            let nested = (MESSAGE_MESSAGES, &*declared.nested_type);
            self.declare(&name, &source, nested, (MESSAGE_ENUMS, &declared.enum_type));
            self.messages.insert(name, (declared, source));
        }
    }

    /// `name` begins with a dot.
    fn message(&mut self, name: &str) -> usize {
        if let Some(index) = self.indexes.get(name) {
            return *index;
        }
        assert!(
            name.starts_with(".conclave."),
            "{name} has no JSON form yet"
        );
        // A message can contain itself, so it gets its index before its fields.
        let index = self.schema.messages.len();
        self.indexes.insert(name.to_owned(), index);
        self.schema.messages.push(Message::default());
        let (declared, source) = self.messages[name].clone();
        let fields = source.each(MEMBERS, &declared.field);
        let fields = fields.map(|(field, source)| self.field(field, &source));
        self.schema.messages[index] = Message {
            name: name[1..].to_owned(),
            comment: source.comment(),
            fields: fields.collect(),
            is_map_entry: declared.options.iter().any(MessageOptions::map_entry),
        };
        index
    }

    fn field(&mut self, field: &FieldDescriptorProto, source: &Source<'_>) -> Field {
        let kind = match (field.r#type(), field.type_name()) {
            (Type::Bool, _) => Kind::Bool,
            (Type::Int32, _) => Kind::Int32,
            (Type::Int64, _) => Kind::Int64,
            (Type::Uint32, _) => Kind::Uint32,
            (Type::Uint64, _) => Kind::Uint64,
            (Type::Fixed64, _) => Kind::Fixed64,
            (Type::String, _) => Kind::String,
            (Type::Bytes, _) => Kind::Bytes,
            (Type::Message, ".google.protobuf.Timestamp") => Kind::Timestamp,
            (Type::Message, ".google.protobuf.Duration") => Kind::Duration,
            (Type::Message, name) => Kind::Message(self.message(name)),
            (Type::Enum, name) => Kind::Enum(self.enumeration(name)),
            (other, _) => panic!("{}: {other:?} has no JSON form yet", field.name()),
        };
        Field {
            number: field.number().unsigned_abs(),
            name: field.name().to_owned(),
            json_name: field.json_name().to_owned(),
            comment: source.comment(),
            kind,
            is_repeated: field.label() == Label::Repeated,
            oneof: field.oneof_index.filter(|_| !field.proto3_optional()),
        }
    }

    fn enumeration(&mut self, name: &str) -> usize {
        *self.indexes.entry(name.to_owned()).or_insert_with(|| {
            let (declared, source) = &self.enums[name];
            let values = source.each(MEMBERS, &declared.value);
            let values = values.map(|(value, source)| EnumValue {
                number: value.number(),
                name: value.name().to_owned(),
                comment: source.comment(),
            });
            self.schema.enums.push(Enum {
                name: name[1..].to_owned(),
                comment: source.comment(),
                values: values.collect(),
            });
            self.schema.enums.len() - 1
        })
    }
}
