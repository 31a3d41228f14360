//! The program `reference` writes the pages of `docs/reference` that describe the gRPC API. They are made from the comments in the
//! `.proto` files, from what a cluster does when it is called, and from the errors in the code.

#![expect(clippy::print_stdout, reason = "a program that reports")]

mod callers;
mod descriptors;
mod pages;
mod reasons;
mod samples;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use descriptors::Api;
use pages::Pages;
use reasons::Reasons;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{env, fs};

const DIR: &str = "docs/reference";

/// Writes the pages of docs/reference that describe the gRPC API. Starts three nodes to learn who may make each call.
///
/// Run it inside the checkout. `make reference` first builds this program and the nodes.
#[derive(Parser)]
#[command(name = "reference", version)]
struct Arguments {
    /// Write nothing. Name the stale pages, and end with 1 if there are any.
    #[arg(long)]
    check: bool,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("reference: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Result<()> {
    let dir = find_dir()?;
    let pages = tokio::runtime::Runtime::new()?.block_on(Box::pin(make_pages()))?;
    if arguments.check {
        check(&dir, &pages)?;
    } else {
        write(&dir, &pages)?;
    }
    println!("{} pages of {DIR} agree with the code", pages.len());
    Ok(())
}

fn find_dir() -> Result<PathBuf> {
    let here = env::current_dir()?;
    let mut dirs = here.ancestors().map(|dir| dir.join(DIR));
    dirs.find(|dir| dir.is_dir())
        .with_context(|| format!("there is no {DIR}: run this program inside the checkout"))
}

/// The text of each page, by the name of its file.
type Texts = BTreeMap<String, String>;

async fn make_pages() -> Result<Texts> {
    let (api, reasons) = (Api::read()?, Reasons::read()?);
    let known = callers::find_out(&api).await?;
    let pages = Pages::of(&api, &reasons, &known);
    let mut texts = Texts::from([
        ("messages.md".to_owned(), pages.messages()),
        ("reasons.md".to_owned(), reasons.page()),
        (
            "openapi.json".to_owned(),
            conclave_door_json::openapi().to_owned(),
        ),
    ]);
    for service in &api.services {
        texts.insert(service.page(), pages.service(service));
    }
    Ok(texts)
}

/// The names of the pages whose file is missing, or has another text.
fn stale<'a>(dir: &Path, pages: &'a Texts) -> Vec<&'a str> {
    let differs =
        |name: &&String| !fs::read_to_string(dir.join(name)).is_ok_and(|text| text == pages[*name]);
    pages.keys().filter(differs).map(String::as_str).collect()
}

fn check(dir: &Path, pages: &Texts) -> Result<()> {
    let stale = stale(dir, pages);
    ensure!(
        stale.is_empty(),
        "these pages of {DIR} are stale: {}. Run `make reference`, and look at the difference",
        stale.join(", ")
    );
    Ok(())
}

fn write(dir: &Path, pages: &Texts) -> Result<()> {
    for name in stale(dir, pages) {
        fs::write(dir.join(name), &pages[name])
            .with_context(|| format!("cannot write {DIR}/{name}"))?;
        println!("wrote {DIR}/{name}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_check_names_stale_pages_until_they_are_written() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let dir = dir.path();
        let pages = ["changed.md", "missing.md", "same.md"];
        let pages = Texts::from(pages.map(|name| (name.to_owned(), "new".to_owned())));
        fs::write(dir.join("changed.md"), "old")?;
        fs::write(dir.join("same.md"), "new")?;
        let said = check(dir, &pages).expect_err("two are stale").to_string();
        assert!(said.contains("stale: changed.md, missing.md. Run `make reference`"));
        assert_eq!(fs::read_to_string(dir.join("changed.md"))?, "old");
        write(dir, &pages)?;
        check(dir, &pages)
    }
}
