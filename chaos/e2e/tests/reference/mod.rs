//! Tests that `docs/reference` agrees with the code. Its pages are made from the comments in the `.proto` files, from
//! what a cluster does when it is called, and from the errors in the code. `CONCLAVE_REWRITE_GOLDEN=1` writes them
//! anew.

mod callers;
mod descriptors;
mod links;
mod pages;
mod reasons;
mod samples;

use anyhow::{Result, ensure};
use descriptors::{Api, Message};
use pages::Pages;
use reasons::Reasons;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Fields that `docs/reference/README.md` describes for all messages.
const EVERYWHERE: [&str; 2] = ["request_id", "version"];

/// Reasons for which the general remedy of their code is enough: to correct the request, or to try again.
const GENERAL_REMEDY_DOES: [&str; 7] = [
    "BODY_TOO_LONG",
    "CONFLICT",
    "CONTENDED",
    "DEADLINE_EXCEEDED",
    "INVALID_REQUEST",
    "MALFORMED",
    "OVERLOADED",
];

const DIR: &str = "../../docs/reference";

/// Whether the page is up to date. With `CONCLAVE_REWRITE_GOLDEN=1`, it is written first.
fn is_written(name: &str, page: &str) -> Result<bool> {
    let path = Path::new(DIR).join(name);
    if std::env::var("CONCLAVE_REWRITE_GOLDEN").is_ok_and(|it| it == "1") {
        fs::write(&path, page)?;
    }
    Ok(fs::read_to_string(path).unwrap_or_default() == page)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reference_is_that_of_the_code() -> Result<()> {
    let (api, reasons) = (Api::read()?, Reasons::read()?);
    let known = callers::find_out(&api).await?;
    let pages = Pages::of(&api, &reasons, &known);
    let mut all = vec![
        ("messages.md".to_owned(), pages.messages()),
        ("reasons.md".to_owned(), reasons.page()),
    ];
    for service in &api.services {
        all.push((service.page(), pages.service(service)));
    }
    let mut old = Vec::new();
    for (name, page) in all {
        if !is_written(&name, &page)? {
            old.push(name);
        }
    }
    ensure!(
        old.is_empty(),
        "of docs/reference, {old:?} are not what the code says: look at the difference, and run with \
         CONCLAVE_REWRITE_GOLDEN=1"
    );
    Ok(())
}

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

#[test]
fn every_reason_says_what_to_do() -> Result<()> {
    let reasons = Reasons::read()?;
    let general = reasons.with_general_remedy();
    let general: Vec<&str> = general
        .into_iter()
        .filter(|it| !GENERAL_REMEDY_DOES.contains(it))
        .collect();
    ensure!(
        general.is_empty(),
        "crates/client/src/remedy.rs says nothing of its own about {general:?}"
    );
    Ok(())
}

#[test]
fn the_invariants_name_files_and_tests_that_exist() -> Result<()> {
    let (mut paths, mut words) = (String::new(), BTreeSet::new());
    let is_letter = |it: char| it.is_ascii_alphanumeric() || it == '_';
    for ending in [".rs", ".py"] {
        for file in links::files(Path::new("../.."), ending)? {
            paths += &file.to_string_lossy();
            let text = fs::read_to_string(file)?;
            words.extend(text.split(|it| !is_letter(it)).map(str::to_owned));
        }
    }
    let is_missing = |name: &&str| match name.strip_suffix(".rs") {
        Some(_) => !paths.contains(*name),
        None => name.contains('_') && name.chars().all(is_letter) && !words.contains(*name),
    };
    let text = fs::read_to_string("../../docs/internals/invariants.md")?;
    let missing: Vec<_> = text
        .split('`')
        .skip(1)
        .step_by(2)
        .filter(is_missing)
        .collect();
    ensure!(
        missing.is_empty(),
        "docs/internals/invariants.md names {missing:?}"
    );
    Ok(())
}

#[test]
fn links_lead_somewhere() -> Result<()> {
    let mut broken = Vec::new();
    let documents = links::files(Path::new("../.."), ".md")?;
    ensure!(documents.len() > 30, "there are {}", documents.len());
    for document in documents {
        broken.extend(links::broken(&document)?);
    }
    ensure!(broken.is_empty(), "{}", broken.join("\n"));
    Ok(())
}
