//! The program `model` checks the lease of regions in every order of a few events (docs/internals/simulation.md). It also leaves out each
//! rule of the lease in turn, and fails unless this breaks P1.

#![expect(clippy::print_stdout, reason = "a program's report")]

mod lease;

use lease::{LeaseModel, P1, Rule};
use stateright::{Checker as _, HasDiscoveries, Model as _};
use std::process::ExitCode;

fn main() -> ExitCode {
    let checker = LeaseModel { without: None }.checker().spawn_dfs().join();
    checker.assert_properties();
    println!(
        "with all rules: P1 holds in all {} states",
        checker.unique_state_count()
    );
    let mut is_good = true;
    for rule in Rule::ALL {
        let search = LeaseModel {
            without: Some(rule),
        }
        .checker();
        let checker = search
            .finish_when(HasDiscoveries::AnyOf([P1].into()))
            .spawn_bfs()
            .join();
        if let Some(path) = checker.discovery(P1) {
            println!(
                "without {rule:?}: P1 breaks after {:?}",
                path.into_actions()
            );
        } else {
            println!(
                "without {rule:?}: P1 still holds, so the rule is needless or the model is too small"
            );
            is_good = false;
        }
    }
    if is_good {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
