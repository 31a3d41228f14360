//! What must hold in the world, one property a file. [`watch`] looks into the nodes after every step, and calls most of these checks.
//! The runner calls the others.

pub(crate) mod commits_are_on_a_quorum;
pub(crate) mod destroyed_is_erased;
pub(crate) mod disks_are_alike;
pub(crate) mod endings_wait_for_their_period;
pub(crate) mod keyring_lists_are_complete;
pub(crate) mod keys_survive_handovers;
pub(crate) mod leader_ids_are_used_once;
pub(crate) mod leaders_are_complete;
pub(crate) mod lives_begin_durable;
pub(crate) mod loans_come_to_an_end;
pub(crate) mod logs_match;
pub(crate) mod majorities_serve;
pub(crate) mod members_change_safely;
pub(crate) mod needed_shares_are_kept;
pub(crate) mod node_ids_are_kept;
pub(crate) mod nodes_go_on;
#[cfg(feature = "next-level")]
pub(crate) mod old_nodes_can_read;
pub(crate) mod peers_speak_for_themselves;
pub(crate) mod regions;
pub(crate) mod repository;
pub(crate) mod restores_keep_what_ended;
pub(crate) mod restores_keep_what_opened;
pub(crate) mod rewraps_come_to_an_end;
pub(crate) mod rollbacks_are_real;
pub(crate) mod secrets_stay_inside;
pub(crate) mod states_are_equal;
pub(crate) mod states_load_as_saved;
pub(crate) mod the_cluster_converges;
pub(crate) mod the_cluster_heals;
pub(crate) mod the_level_rises;
pub(crate) mod tiles_are_durable;
pub(crate) mod time_is_of_most_clocks;
pub(crate) mod traces_follow_the_specs;
pub(crate) mod votes_are_on_a_quorum;
pub(crate) mod watch;

use conclave_checker::invariants::Violation;

pub(crate) fn broken(invariant: &'static str, promise: &'static str, detail: String) -> Violation {
    Violation {
        invariant,
        promise,
        detail,
    }
}
