//! Reads the public API from the compiled `.proto` files, comments included.

use anyhow::Result;
use conclave_proto::DESCRIPTORS;
use prost::Message as _;
use prost_types::field_descriptor_proto::Label;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    FileDescriptorSet, MessageOptions, ServiceDescriptorProto,
};
use std::collections::BTreeMap;

/// Packages whose messages callers see.
const PACKAGES: [&str; 2] = ["conclave.v1", "conclave.store.v1"];
/// No call has its messages.
const OPTIONS_FILE: &str = "conclave/v1/route.proto";
// Field numbers that lead to the things in a file (google/protobuf/descriptor.proto).
const MESSAGES: i32 = 4;
const ENUMS: i32 = 5;
const SERVICES: i32 = 6;
/// The fields of a message, the calls of a service, or the values of an enum.
const MEMBERS: i32 = 2;
const NESTED: i32 = 3;

pub(crate) struct Service {
    pub(crate) name: String,
    /// The `.proto` file that describes the service.
    pub(crate) file: String,
    pub(crate) comment: String,
    pub(crate) calls: Vec<Call>,
}

impl Service {
    /// The file name of the service's page.
    pub(crate) fn page(&self) -> String {
        let name = self.name.strip_suffix("Service").unwrap_or(&self.name);
        format!("{}.md", name.to_lowercase())
    }
}

pub(crate) struct Call {
    pub(crate) name: String,
    pub(crate) comment: String,
    /// Full names of messages.
    pub(crate) request: String,
    pub(crate) response: String,
    pub(crate) client_streaming: bool,
    pub(crate) server_streaming: bool,
}

#[derive(Clone)]
pub(crate) struct Message {
    /// With its package: `conclave.v1.Key`.
    pub(crate) full: String,
    pub(crate) name: String,
    pub(crate) comment: String,
    pub(crate) fields: Vec<Field>,
    /// Messages that are defined inside this one.
    pub(crate) nested: Vec<Message>,
}

#[derive(Clone)]
pub(crate) struct Field {
    pub(crate) name: String,
    /// The type as it is written, with `{}` for its name: `repeated {}`.
    pub(crate) shape: String,
    /// A scalar's name, or the full name of a message or an enum.
    pub(crate) of: String,
    /// The `oneof` that the field belongs to.
    pub(crate) oneof: Option<String>,
    pub(crate) comment: String,
}

pub(crate) struct Enum {
    pub(crate) full: String,
    pub(crate) name: String,
    pub(crate) comment: String,
    /// Names and comments.
    pub(crate) values: Vec<(String, String)>,
}

pub(crate) struct Api {
    pub(crate) services: Vec<Service>,
    pub(crate) messages: Vec<Message>,
    pub(crate) enums: Vec<Enum>,
}

impl Api {
    pub(crate) fn read() -> Result<Self> {
        let set = FileDescriptorSet::decode(DESCRIPTORS)?;
        let mut api = Self {
            services: Vec::new(),
            messages: Vec::new(),
            enums: Vec::new(),
        };
        for file in set
            .file
            .iter()
            .filter(|file| PACKAGES.contains(&file.package()) && file.name() != OPTIONS_FILE)
        {
            let comments = Comments::of(file);
            for (place, it) in (0..).zip(&file.service) {
                api.services.push(service(file, it, place, &comments));
            }
            for (place, it) in (0..).zip(&file.message_type) {
                let path = [MESSAGES, place];
                api.messages
                    .push(message(it, file.package(), &path, &comments));
            }
            for (place, it) in (0..).zip(&file.enum_type) {
                api.enums
                    .push(enumeration(it, file.package(), place, &comments));
            }
        }
        api.services.sort_by(|a, b| a.name.cmp(&b.name));
        api.messages.sort_by(|a, b| a.name.cmp(&b.name));
        api.enums.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(api)
    }

    /// Also finds nested messages.
    pub(crate) fn message(&self, full: &str) -> Option<&Message> {
        fn find<'a>(all: &'a [Message], full: &str) -> Option<&'a Message> {
            let here = all.iter().find(|it| it.full == full);
            here.or_else(|| all.iter().find_map(|it| find(&it.nested, full)))
        }
        find(&self.messages, full)
    }
}

/// The comment on each thing in a file, by the path that leads to the thing.
struct Comments(BTreeMap<Vec<i32>, String>);

impl Comments {
    fn of(file: &FileDescriptorProto) -> Self {
        let places = file.source_code_info.iter().flat_map(|it| &it.location);
        let said = places.map(|it| {
            let lines = [it.leading_comments(), it.trailing_comments()];
            let lines = lines.iter().flat_map(|it| it.lines().map(str::trim));
            (it.path.clone(), paragraphs(lines))
        });
        Self(said.filter(|(_, text)| !text.is_empty()).collect())
    }

    fn at(&self, path: &[i32]) -> String {
        self.0.get(path).cloned().unwrap_or_default()
    }

    fn below(&self, path: &[i32], kind: i32, place: i32) -> String {
        self.at(&[path, &[kind, place]].concat())
    }
}

/// Joins lines to paragraphs, with an empty line between them.
fn paragraphs<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    let mut text = String::new();
    for line in lines {
        if line.is_empty() {
            text.push_str("\n\n");
        } else {
            if !text.is_empty() && !text.ends_with('\n') {
                text.push(' ');
            }
            text.push_str(line);
        }
    }
    text.trim().to_owned()
}

fn bare(type_name: &str) -> String {
    type_name.trim_start_matches('.').to_owned()
}

fn service(
    file: &FileDescriptorProto,
    it: &ServiceDescriptorProto,
    place: i32,
    comments: &Comments,
) -> Service {
    let path = [SERVICES, place];
    let calls = (0..).zip(&it.method).map(|(place, method)| Call {
        name: method.name().to_owned(),
        comment: comments.below(&path, MEMBERS, place),
        request: bare(method.input_type()),
        response: bare(method.output_type()),
        client_streaming: method.client_streaming(),
        server_streaming: method.server_streaming(),
    });
    Service {
        name: it.name().to_owned(),
        file: file.name().to_owned(),
        comment: comments.at(&path),
        calls: calls.collect(),
    }
}

fn message(it: &DescriptorProto, within: &str, path: &[i32], comments: &Comments) -> Message {
    let full = format!("{within}.{}", it.name());
    let fields = (0..).zip(&it.field).map(|(place, of)| Field {
        comment: comments.below(path, MEMBERS, place),
        ..field(it, of)
    });
    let nested = (0..).zip(&it.nested_type);
    let nested = nested.filter(|(_, inner)| !is_map_entry(inner));
    let nested = nested.map(|(place, inner)| {
        let path = [path, &[NESTED, place]].concat();
        message(inner, &full, &path, comments)
    });
    Message {
        name: it.name().to_owned(),
        comment: comments.at(path),
        fields: fields.collect(),
        nested: nested.collect(),
        full: full.clone(),
    }
}

fn is_map_entry(it: &DescriptorProto) -> bool {
    it.options.as_ref().is_some_and(MessageOptions::map_entry)
}

fn field(message: &DescriptorProto, it: &FieldDescriptorProto) -> Field {
    let entry = message.nested_type.iter().find(|inner| {
        is_map_entry(inner) && it.type_name().ends_with(&format!(".{}", inner.name()))
    });
    let oneof = it.oneof_index.filter(|_| !it.proto3_optional());
    let oneof = oneof.and_then(|place| message.oneof_decl.get(usize::try_from(place).ok()?));
    let shape = if let Some(entry) = entry {
        format!("map<{}, {{}}>", type_of(&entry.field[0]))
    } else if it.label() == Label::Repeated {
        "repeated {}".to_owned()
    } else if it.proto3_optional() {
        "optional {}".to_owned()
    } else {
        "{}".to_owned()
    };
    Field {
        name: it.name().to_owned(),
        shape,
        of: entry.map_or_else(|| type_of(it), |entry| type_of(&entry.field[1])),
        oneof: oneof.map(|it| it.name().to_owned()),
        comment: String::new(),
    }
}

/// The name of a scalar type, or the full name of a message or an enum.
fn type_of(it: &FieldDescriptorProto) -> String {
    match it.type_name() {
        "" => {
            let name = it.r#type().as_str_name();
            name.trim_start_matches("TYPE_").to_lowercase()
        }
        name => bare(name),
    }
}

fn enumeration(it: &EnumDescriptorProto, within: &str, place: i32, comments: &Comments) -> Enum {
    let path = [ENUMS, place];
    let values = (0..).zip(&it.value).map(|(place, value)| {
        let comment = comments.below(&path, MEMBERS, place);
        (value.name().to_owned(), comment)
    });
    Enum {
        full: format!("{within}.{}", it.name()),
        name: it.name().to_owned(),
        comment: comments.at(&path),
        values: values.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::ensure;

    /// Fields that `docs/reference/README.md` describes for all messages.
    const EVERYWHERE: [&str; 2] = ["request_id", "version"];

    #[test]
    fn every_call_and_message_says_what_it_is() -> Result<()> {
        fn messages<'a>(all: &'a [Message], found: &mut Vec<&'a Message>) {
            for it in all {
                found.push(it);
                messages(&it.nested, found);
            }
        }
        let api = Api::read()?;
        let mut silent = Vec::new();
        for service in &api.services {
            if service.comment.is_empty() {
                silent.push(service.name.clone());
            }
            let calls = service.calls.iter().filter(|it| it.comment.is_empty());
            silent.extend(calls.map(|it| format!("{}.{}", service.name, it.name)));
        }
        let mut all = Vec::new();
        messages(&api.messages, &mut all);
        // Bytes and numbers need a comment, because they have lengths, units or special values. Fields that mean the same
        // everywhere do not.
        for message in all {
            let silent_fields = message.fields.iter().filter(|it| {
                let telling = matches!(it.of.as_str(), "bytes" | "uint32" | "uint64" | "int32");
                telling && it.comment.is_empty() && !EVERYWHERE.contains(&it.name.as_str())
            });
            silent.extend(silent_fields.map(|it| format!("{}.{}", message.full, it.name)));
        }
        ensure!(
            silent.is_empty(),
            "the .proto files do not say what these are:\n{}",
            silent.join("\n")
        );
        Ok(())
    }
}
