//! Lets the items of a batch share their commits (docs/adr/0097). An item that only uses an object begins as soon as the item before it has
//! asked the node for its use. So an item that the door refuses still stops all later ones. Changes wait for their item's turn.
//! The items that begin without a pause form a group, whose records go to the log together.

use crate::call::{Call, Memory};
use crate::failure::Result;
use crate::limits::{GROUP_ITEMS_MAX, ITEMS_AHEAD_MAX};
use crate::spec::Operation;
use crate::ttlv::{Item, Ttlv};
use conclave_door_kit::attempt::Attempt;
use conclave_door_kit::group::Group;
use futures::channel::oneshot;
use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use futures::{FutureExt as _, StreamExt as _};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::Poll;

/// The items that have begun, in order. Dropping this abandons them.
#[derive(Default)]
pub(crate) struct Ahead<'a> {
    running: FuturesOrdered<BoxFuture<'a, Result<Vec<Ttlv>>>>,
    begun: VecDeque<Begun>,
    /// The group that the next item joins, and the number of its items.
    group: Option<(Group, usize)>,
}

struct Begun {
    attempt: Attempt,
    /// Dropping this gives the item its turn.
    turn: Option<oneshot::Sender<()>>,
    _place: Memory,
}

impl<'a> Ahead<'a> {
    /// The result of the next item. `None` if that item has not begun, and must run alone.
    ///
    /// `may_begin` gets a distance from the next item, and returns the item there if it may run ahead.
    pub(crate) async fn next(
        &mut self,
        call: &Call<'a>,
        may_begin: impl Fn(usize) -> Option<(Operation, Item<'a>)>,
    ) -> Option<Result<Vec<Ttlv>>> {
        poll_fn(|task| {
            loop {
                if let Some(first) = self.begun.front_mut() {
                    first.turn = None;
                }
                if let Poll::Ready(Some(result)) = self.running.poll_next_unpin(task) {
                    self.begun.pop_front();
                    return Poll::Ready(Some(result));
                }
                if self.begin_another(call, &may_begin).is_none() {
                    self.group = None;
                    return if self.begun.is_empty() {
                        Poll::Ready(None)
                    } else {
                        Poll::Pending
                    };
                }
            }
        })
        .await
    }

    fn begin_another(
        &mut self,
        call: &Call<'a>,
        may_begin: impl Fn(usize) -> Option<(Operation, Item<'a>)>,
    ) -> Option<()> {
        self.group.take_if(|(_, items)| *items == GROUP_ITEMS_MAX);
        let has_called = |last: &Begun| last.attempt.has_called();
        let has_room =
            self.group.is_some() || self.begun.len() + GROUP_ITEMS_MAX <= ITEMS_AHEAD_MAX;
        if !has_room || !self.begun.back().is_none_or(has_called) {
            return None;
        }
        let (operation, payload) = may_begin(self.begun.len())?;
        let place = call.node.place_ahead(call.keyring())?;
        // Get Attributes runs ahead only of its like.
        let has_caught_up = operation == Operation::GetAttributes && !self.begun.is_empty();
        let (attempt, (turn, awaited)) = (Attempt::with_free_reads(), oneshot::channel());
        self.begun.push_back(Begun {
            attempt: attempt.clone(),
            turn: Some(turn),
            _place: place,
        });
        let (group, items) = self.group.get_or_insert_default();
        *items += 1;
        let mut caller = call.caller.clone();
        caller.attach(group.member());
        let call = call.clone();
        let work = async move {
            let mut call = Call {
                caller: &caller,
                turn: Some(awaited.shared()),
                has_caught_up,
                ..call
            };
            call.run(attempt, operation, payload).await
        };
        self.running.push_back(work.boxed());
        Some(())
    }
}
