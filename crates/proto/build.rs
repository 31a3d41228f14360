//! Generates the messages and services of `/proto`, and what else its descriptors say: which fields `Debug` hides and
//! `Zeroize` wipes (those with the option `debug_redact`), which requests have an id, which methods there are, what a session
//! carries, and the route of each call.

#[path = "build/routes.rs"]
mod routes;

use heck::{ToShoutySnakeCase as _, ToSnakeCase as _, ToUpperCamelCase as _};
use protox::Compiler;
use protox::prost_reflect::{
    DescriptorPool, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor, ServiceDescriptor,
};
use std::collections::BTreeSet;
use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};
use tonic_prost_build::Builder;

const FILES: [&str; 14] = [
    "conclave/v1/access.proto",
    "conclave/v1/audit.proto",
    "conclave/v1/certificate.proto",
    "conclave/v1/cloud.proto",
    "conclave/v1/cluster.proto",
    "conclave/v1/consistency.proto",
    "conclave/v1/crypto.proto",
    "conclave/v1/custody.proto",
    "conclave/v1/key.proto",
    "conclave/v1/login.proto",
    "conclave/v1/region.proto",
    "conclave/peer/v1/link.proto",
    "conclave/peer/v1/peer.proto",
    "conclave/store/v1/audit.proto",
];
const API: &str = "conclave.v1";
/// They only describe options, so no code needs their messages.
const OPTION_FILES: [&str; 2] = [
    "conclave/v1/route.proto",
    "google/protobuf/descriptor.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../../proto");
    let mut compiler = Compiler::new([&root])?;
    compiler
        .include_source_info(true)
        .include_imports(true)
        .open_files(FILES)?;
    let pool = compiler.descriptor_pool();
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(
        out.join("descriptors.bin"),
        compiler.encode_file_descriptor_set(),
    )?;
    let calls = routes::calls(&pool)?;
    fs::write(out.join("routes.rs"), routes::routed(&calls)?)?;
    let files = pool.files();
    let files =
        files.filter(|file| file.package_name() == API && !OPTION_FILES.contains(&file.name()));
    let wiping: String = files.map(|it| wipe(it.messages(), "v1")).collect();
    let lists = [
        list("for_each_request", &requests(&pool)),
        routes::by_service(&pool, &calls),
        list(
            "for_each_forwarded_call",
            &routes::forwarded(&calls).collect(),
        ),
        list(
            "for_each_client_method",
            &routes::client_methods(&calls).collect(),
        ),
        list("for_each_use", &uses(&pool)),
        list(
            "for_each_service",
            &api(&pool).map(|service| service_row(&service)).collect(),
        ),
    ];
    let methods: String = api(&pool).map(|service| unary_methods(&service)).collect();
    fs::write(out.join("methods.rs"), methods)?;
    fs::write(out.join("derived.rs"), wiping + &lists.concat())?;
    let builder = tonic_prost_build::configure()
        .bytes(".conclave.peer.v1")
        .btree_map(".");
    let mut set = compiler.file_descriptor_set();
    set.file.retain(|file| !OPTION_FILES.contains(&file.name()));
    hide(builder, &pool).compile_fds(set)?;
    println!("cargo:rerun-if-changed={}", root.display());
    Ok(())
}

fn is_secret(field: &FieldDescriptor) -> bool {
    let options = field.options();
    let mark = options.get_field_by_name("debug_redact");
    mark.is_some_and(|it| it.as_bool() == Some(true))
}

fn holds_secret(field: &FieldDescriptor) -> bool {
    let kind = field.kind();
    let inner = kind.as_message();
    // The groups of a batch are batches.
    let holds = |it: FieldDescriptor| it != *field && holds_secret(&it);
    is_secret(field) || inner.is_some_and(|it| it.fields().any(holds))
}

/// Makes `Debug` show how long a secret field is, and nothing else of it.
fn hide(mut builder: Builder, pool: &DescriptorPool) -> Builder {
    for message in pool.all_messages() {
        let path = format!(".{}", message.full_name());
        let secret: Vec<_> = message.fields().filter(is_secret).collect();
        if !secret.is_empty() {
            builder = builder
                .skip_debug([&path])
                .type_attribute(&path, "#[derive(derive_more::Debug)]");
        }
        for field in secret {
            let name = field.name();
            let (path, value) = match field.containing_oneof() {
                Some(oneof) => (format!("{path}.{}.{name}", oneof.name()), "_0"),
                None => (format!("{path}.{name}"), name),
            };
            let shown = format!("#[debug(\"[{{}} bytes]\", {value}.len())]");
            builder = builder.field_attribute(path, shown);
        }
    }
    builder
}

/// `Zeroize` for these messages and for those inside them. It leaves fields that hold no secret as they are.
fn wipe(messages: impl Iterator<Item = MessageDescriptor>, module: &str) -> String {
    let messages = messages.filter(|it| !it.is_map_entry());
    let code = messages.map(|message| {
        let name = message.name();
        let inside = format!("{module}::{}", name.to_snake_case());
        let wiped = message.fields().filter(holds_secret).map(|field| {
            let Some(oneof) = field.containing_oneof() else {
                return format!("self.r#{}.zeroize();", field.name());
            };
            let (variant, oneof) = (field.name().to_upper_camel_case(), oneof.name());
            let variant = format!("{inside}::{}::{variant}", oneof.to_upper_camel_case());
            format!("if let Some({variant}(it)) = &mut self.r#{oneof} {{ it.zeroize(); }}\n")
        });
        let wiped: String = wiped.collect();
        let body = format!("fn zeroize(&mut self) {{ {wiped} }}");
        let nested = wipe(message.child_messages(), &inside);
        format!("impl Zeroize for {module}::{name} {{ {body} }}\n{nested}")
    });
    code.collect()
}

/// A macro that calls another macro with all rows.
fn list(name: &str, rows: &BTreeSet<String>) -> String {
    let rows: String = rows.iter().map(String::as_str).collect();
    format!(
        "#[macro_export] macro_rules! {name} {{ ($with:ident) => {{ $with! {{ {rows} }} }}; }}\n"
    )
}

fn api(pool: &DescriptorPool) -> impl Iterator<Item = ServiceDescriptor> {
    pool.services()
        .filter(|service| service.package_name() == API)
}

/// `key` for `KeyService`.
fn short_name(service: &ServiceDescriptor) -> String {
    service.name().trim_end_matches("Service").to_snake_case()
}

/// The name of the function of `tonic::server::Grpc` that serves such a method.
fn kind(method: &MethodDescriptor) -> &'static str {
    match (method.is_client_streaming(), method.is_server_streaming()) {
        (false, false) => "unary",
        (false, true) => "server_streaming",
        (true, false) => "client_streaming",
        (true, true) => "streaming",
    }
}

/// `key: key_service_server::KeyService { unary get_key "GetKey"; }`
fn service_row(service: &ServiceDescriptor) -> String {
    let methods = service.methods().map(|method| {
        let name = method.name();
        format!("{} {} {name:?};", kind(&method), name.to_snake_case())
    });
    let (short, name) = (short_name(service), service.name());
    let methods: String = methods.collect();
    format!("{short}: {short}_service_server::{name} {{ {methods} }}")
}

/// A module with a constant for each method that has no stream.
fn unary_methods(service: &ServiceDescriptor) -> String {
    let unary = service.methods().filter(|method| kind(method) == "unary");
    let constants = unary.map(|method| {
        let name = method.name().to_shouty_snake_case();
        let (request, answer) = (method.input(), method.output());
        let types = format!("v1::{}, v1::{}", request.name(), answer.name());
        let path = format!("/{}/{}", service.full_name(), method.name());
        format!("pub const {name}: Method<{types}> = Method::new({path:?});\n")
    });
    let (module, constants): (_, String) = (short_name(service), constants.collect());
    format!("pub mod {module} {{ use crate::{{grpc::Method, v1}}; {constants} }}\n")
}

/// `UpdateKeyRequest: [request_id] [expected_revision];`, or `GetKeyRequest: [] [];` for a request without these fields.
fn requests(pool: &DescriptorPool) -> BTreeSet<String> {
    let mut rows = BTreeSet::new();
    for service in api(pool) {
        for call in service.methods().filter(|it| !it.is_client_streaming()) {
            let request = call.input();
            let [id, revision] = ["request_id", "expected_revision"]
                .map(|name| request.get_field_by_name(name).map_or("", |_| name));
            rows.insert(format!("{}: [{id}] [{revision}];", request.name()));
        }
    }
    rows
}

/// `sign: Sign(SignRequest) -> SignResponse;`
fn uses(pool: &DescriptorPool) -> BTreeSet<String> {
    let message = |name| pool.get_message_by_name(name).expect("sessions have it");
    let answers = message("conclave.v1.UseReply");
    let mut rows = BTreeSet::new();
    for asked in message("conclave.v1.UseRequest").fields() {
        if let Kind::Message(request) = asked.kind()
            && let Some(answer) = answers.get_field_by_name(asked.name())
            && let Kind::Message(answer) = answer.kind()
        {
            let (call, request, answer) = (asked.name(), request.name(), answer.name());
            let variant = call.to_upper_camel_case();
            rows.insert(format!("{call}: {variant}({request}) -> {answer};"));
        }
    }
    rows
}
