//! Tests that the manual's links, and the files and tests that it names, exist.

mod links;

use anyhow::{Result, ensure};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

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
