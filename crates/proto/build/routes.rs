//! Reads the option `route` of each call (`route.proto`), and writes the tables of the server and of the client from it.

use crate::{api, kind, short_name};
use heck::{ToShoutySnakeCase as _, ToSnakeCase as _, ToUpperCamelCase as _};
use protox::prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor, Value};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The client has all calls in one type. So it has other names for those whose own name says too little there.
const CLIENT_NAMES: [(&str, &str); 8] = [
    ("AuditService.List", "list_audit"),
    ("AuditService.Root", "audit_root"),
    ("ClusterService.Status", "cluster_status"),
    ("CustodyService.Cancel", "cancel_unseal"),
    ("CustodyService.Confirm", "custody_confirm"),
    ("CustodyService.Init", "custody_init"),
    ("CustodyService.Join", "custody_join"),
    ("CustodyService.Status", "custody_status"),
];
/// What the client's documentation says beyond a call's comment.
const CLIENT_NOTES: [(&str, &str); 7] = [
    ("AccessService.Grant", "See [`Self::change_rules`]."),
    ("AccessService.ListGrants", "See [`Self::list_rules`]."),
    ("AccessService.Revoke", "See [`Self::change_rules`]."),
    ("AuditService.ProveRecords", "See [`crate::proof`]."),
    (
        "ClusterService.Status",
        "Choose the node with [`Self::node`].",
    ),
    (
        "KeyService.GetDestructionCertificate",
        "See [`crate::proof`].",
    ),
    ("KeyService.RewrapDataKeys", "See [`Self::request_rewrap`]."),
];
/// The client makes these calls in its own way: uses travel on sessions, and a login comes before other calls.
const NOT_PLAIN_IN_CLIENT: [&str; 2] = ["CryptoService", "LoginService"];

/// A call of the API, with its route.
pub(crate) struct Call {
    method: MethodDescriptor,
    route: DynamicMessage,
}

/// Returns all calls of the API. Fails if a call has no route.
pub(crate) fn calls(pool: &DescriptorPool) -> Result<Vec<Call>, String> {
    let option = pool.get_extension_by_name("conclave.v1.route");
    let option = option.expect("route.proto defines it");
    let read = |method: MethodDescriptor| {
        let route = method.options().get_extension(&option).into_owned();
        let route = route.as_message().cloned();
        let Some(route) = route.filter(|route| route.has_field_by_name("kind")) else {
            return Err(format!(
                "{} has no route: add `option (route) = {{kind: …}};`, as conclave/v1/route.proto explains",
                method.full_name()
            ));
        };
        Ok(Call { method, route })
    };
    let methods = api(pool).flat_map(|service| service.methods().collect::<Vec<_>>());
    methods.map(read).collect()
}

/// Implements `Routed` for each request. Fails if two calls share a request, and not their route.
pub(crate) fn routed(calls: &[Call]) -> Result<String, String> {
    let mut routes = BTreeMap::new();
    for call in calls {
        let (request, route) = (call.method.input().name().to_owned(), call.expression());
        if *routes.entry(request.clone()).or_insert(route.clone()) != route {
            return Err(format!("all calls that take a {request} need one route"));
        }
    }
    let mut code = String::new();
    for (request, route) in routes {
        let function = format!("fn route(&self) -> Route<'_> {{ {route} }}");
        _ = writeln!(code, "impl Routed for v1::{request} {{ {function} }}");
    }
    Ok(code)
}

/// The macro `for_each_call!(SERVICE, m, …)`, which calls `m! { [MODULE::TRAIT …] [ROWS] [FORWARDED ROWS] }` with a service's calls that have no
/// stream. A row is `get_key(GetKeyRequest) -> Key;`.
pub(crate) fn by_service(pool: &DescriptorPool, calls: &[Call]) -> String {
    let mut arms = String::new();
    for service in api(pool) {
        let rows = |is_forwarded: bool| -> String {
            let own = unary(calls).filter(|call| *call.method.parent_service() == service);
            own.filter(|call| call.flag("forwarded") == is_forwarded)
                .map(|call| call.method.name().to_snake_case() + &call.signature() + ";")
                .collect()
        };
        let (short, here, forwarded) = (short_name(&service), rows(false), rows(true));
        let head = format!("{short}_service_server::{}", service.name());
        let body = format!("$with! {{ [{head} $($more)*] [{here}] [{forwarded}] }}");
        _ = writeln!(arms, "({short}, $with:ident $($more:tt)*) => {{ {body} }};");
    }
    format!("#[macro_export] macro_rules! for_each_call {{ {arms} }}\n")
}

/// `key: key_service_server::KeyService::create_key;` for each call that a region may pass on.
pub(crate) fn forwarded(calls: &[Call]) -> impl Iterator<Item = String> {
    let is_forwarded = |call: &&Call| call.flag("forwarded") || call.text("forwarded_if").is_some();
    calls.iter().filter(is_forwarded).map(|call| {
        let (service, name) = (call.method.parent_service(), call.method.name());
        let (short, service) = (short_name(service), service.name());
        let name = name.to_snake_case();
        format!("{short}: {short}_service_server::{service}::{name};")
    })
}

/// `#[doc = "…"] create_key = key::CREATE_KEY(CreateKeyRequest) -> Key, patient;` for each plain method of the client.
pub(crate) fn client_methods(calls: &[Call]) -> impl Iterator<Item = String> {
    let is_plain =
        |call: &&Call| !NOT_PLAIN_IN_CLIENT.contains(&call.method.parent_service().name());
    unary(calls).filter(is_plain).map(|call| {
        let (service, own_name) = (call.method.parent_service(), call.method.name());
        let full_name = format!("{}.{own_name}", service.name());
        let find = |table: &[(&str, &str)]| {
            let row = table.iter().find(|(name, _)| *name == full_name);
            row.map(|(_, value)| (*value).to_owned())
        };
        let name = find(&CLIENT_NAMES).unwrap_or_else(|| own_name.to_snake_case());
        let note = find(&CLIENT_NOTES).map(|note| format!(" {note}"));
        let doc = call.comment() + &note.unwrap_or_default();
        let constant = own_name.to_shouty_snake_case();
        let (service, signature) = (short_name(service), call.signature());
        let patient = call.flag("generates_key").then_some(", patient");
        let patient = patient.unwrap_or_default();
        format!("#[doc = {doc:?}] {name} = {service}::{constant}{signature}{patient};")
    })
}

fn unary(calls: &[Call]) -> impl Iterator<Item = &Call> {
    calls.iter().filter(|call| kind(&call.method) == "unary")
}

impl Call {
    fn field(&self, name: &str) -> Value {
        let value = self.route.get_field_by_name(name);
        value.expect("route.proto defines it").into_owned()
    }

    fn flag(&self, name: &str) -> bool {
        self.field(name).as_bool() == Some(true)
    }

    fn text(&self, name: &str) -> Option<String> {
        let text = self.field(name).as_str().map(str::to_owned);
        text.filter(|text| !text.is_empty())
    }

    /// `(GetKeyRequest) -> Key`
    fn signature(&self) -> String {
        let (request, answer) = (self.method.input(), self.method.output());
        format!("({}) -> {}", request.name(), answer.name())
    }

    fn comment(&self) -> String {
        let file = self.method.parent_file();
        let sources = file.file_descriptor_proto().source_code_info.iter();
        let mut locations = sources.flat_map(|source| &source.location);
        let found = locations.find(|location| location.path == self.method.path());
        found.map_or_else(String::new, |found| found.leading_comments().to_owned())
    }

    /// The `Route` of the request `self`, as Rust. So the compiler checks the names and the types of the fields.
    fn expression(&self) -> String {
        let pool = self.method.parent_pool();
        let kinds = pool.get_enum_by_name("conclave.v1.Route.Kind");
        let kind = kinds.zip(self.field("kind").as_enum_number());
        let kind = kind.and_then(|(kinds, number)| kinds.get_value(number));
        let kind = kind.expect("route.proto defines it");
        let (kind, about) = (kind.name().to_upper_camel_case(), self.about());
        let is_forwarded = match self.text("forwarded_if") {
            Some(field) => format!("self.{field}"),
            None => self.flag("forwarded").to_string(),
        };
        format!("Route {{ kind: Kind::{kind}, about: {about}, is_forwarded: {is_forwarded} }}")
    }

    fn about(&self) -> String {
        for name in ["key", "keyring", "data_key", "rules_on"] {
            let (Some(path), variant) = (self.text(name), name.to_upper_camel_case()) else {
                continue;
            };
            return match path.split_once('.') {
                None if path == "*" => format!("About::{variant}(\"*\")"),
                None => format!("About::{variant}(&self.{path})"),
                Some((outer, field)) => format!(
                    "self.{outer}.as_ref().map_or(About::Nothing, |inner| About::{variant}(&inner.{field}))"
                ),
            };
        }
        let fields = self.field("rules");
        let fields = fields.as_list().into_iter().flatten();
        let fields = fields.filter_map(Value::as_str).rev();
        fields.fold("About::Nothing".to_owned(), |otherwise, field| {
            format!("self.{field}.first().map_or({otherwise}, |rule| About::Rule(rule))")
        })
    }
}
