//! The custodians and their administrator. They run the real procedures: they hold the ceremony, unseal every sealed node, and replace
//! each other, the root key and the KEK. Like real people, they only see what some node said a moment ago.

mod administrator;
mod board;
mod careless;
mod custodian;

use crate::world::shared::Shared;
use administrator::Administrator;
use board::Board;
use custodian::Custodian;
use futures::future::{join_all, join4};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

/// The first ones hold the ceremony. A handover can name any of them.
const NAMES: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];

pub(super) async fn run(shared: Shared, mut rng: ChaCha8Rng) {
    let board = &Board::new(&shared);
    let mut fork = || ChaCha8Rng::from_rng(&mut rng);
    let watchers = join_all(
        shared
            .machines
            .iter()
            .map(|machine| board.watch(machine.id, fork())),
    );
    let custodians =
        join_all(NAMES.map(|name| Box::pin(Custodian::new(board, name, fork()).run())));
    let administrator = Box::pin(Administrator::new(board, fork()).run());
    let founding = Box::pin(administrator::grant_roles(board, fork()));
    join4(watchers, custodians, administrator, founding).await;
}
