//! Batches: a call for one item is a batch of one, and a batch without groups is one group.
//! A batch waits for its turn, and has a result for each item.

use super::CryptoApi;
use crate::callers::{Caller, Turn};
use crate::error::ServiceError;
use crate::limits::BATCH_ITEMS_MAX;
use crate::uses::{ONE_EACH, Results};
use conclave_proto::v1 as wire;
use tonic::Code;

/// The result of a batch of one.
pub(super) fn only<T>(results: Results<T>) -> Result<T, ServiceError> {
    results.into_iter().next().expect(ONE_EACH)
}

/// Reads the items of all groups, in order. `read` also gets the number of the item's group.
pub(super) fn read_items<'a, G, I: 'a, T>(
    groups: &'a [G],
    items: fn(&G) -> &[I],
    read: impl Fn(usize, &'a I) -> Result<T, ServiceError>,
) -> Results<T> {
    let groups = groups.iter().enumerate();
    let all = groups.flat_map(|(number, group)| items(group).iter().map(move |it| (number, it)));
    all.map(|(number, it)| read(number, it)).collect()
}

/// For a field that chooses another kind of use.
pub(super) fn in_all_or_none<T>(
    field: &'static str,
    of_groups: Vec<Option<T>>,
) -> Result<Option<Vec<T>>, ServiceError> {
    if of_groups.iter().all(Option::is_none) {
        return Ok(None);
    }
    let all: Option<_> = of_groups.into_iter().collect();
    all.map(Some)
        .ok_or_else(|| ServiceError::invalid(field, "set it in all groups, or in none"))
}

/// Answers batch calls. Each row is one, with its request, the message and module of its response, and the method that
/// works on the groups. Their secrets are wiped afterwards.
macro_rules! batch_calls {
    ($($call:ident($Request:ident) -> $Response:ident, $module:ident: $work:ident;)+) => {
        impl CryptoApi {
            $(pub(super) async fn $call(
                &self,
                caller: &Caller,
                mut asked: wire::$Request,
            ) -> Result<wire::$Response, ServiceError> {
                use wire::$module::{Result as Item, result::Result as Came};
                let mut groups = Zeroizing::new(std::mem::take(&mut asked.groups));
                asked.request_id = Vec::new();
                if groups.is_empty() {
                    groups.push(asked);
                } else if *Zeroizing::new(asked) != wire::$Request::default()
                    || groups.iter().any(|it| it.items.is_empty() || !it.groups.is_empty())
                {
                    let rule = "give each group its items, and set only `request_id` beside the groups";
                    return Err(ServiceError::invalid("groups", rule));
                }
                let items = groups.iter().map(|it| it.items.len()).sum();
                let _turn = self.begin_batch(caller, items).await?;
                let results = each(self.$work(caller, &mut groups).await?)?;
                let item = |came: Result<_, _>| Item {
                    result: Some(came.map_or_else(Came::Error, Came::Ok)),
                };
                let results = results.map(item).collect();
                Ok(wire::$Response { results })
            })+
        }
    };
}
pub(super) use batch_calls;

impl CryptoApi {
    /// Waits for the batch's turn. A node works on a limited number of items of one caller: their results take more
    /// memory than the request, and many large batches at once would hold up the uses of others.
    pub(super) async fn begin_batch(
        &self,
        caller: &Caller,
        items: usize,
    ) -> Result<Turn, ServiceError> {
        if (1..=BATCH_ITEMS_MAX).contains(&items) {
            return Ok(self.0.items.take(&caller.asker(), items).await?);
        }
        let rule = format!("1 to {BATCH_ITEMS_MAX} items a call, {items} were given");
        Err(ServiceError::invalid("items", rule))
    }
}

/// The results as a caller sees them. Fails the whole call if the node could do nothing for any item, so that the client
/// asks another node, or logs in again. If an attempt may have done something, the error says so.
pub(super) fn each<T>(
    results: Results<T>,
) -> Result<impl Iterator<Item = Result<T, wire::ItemError>>, ServiceError> {
    let is_the_calls = |it: &ServiceError| it.is_transient() || it.code() == Code::Unauthenticated;
    let mut errors = results.iter().filter_map(|it| it.as_ref().err());
    let open = |it: &&ServiceError| !it.did_nothing();
    if results
        .iter()
        .all(|it| it.as_ref().is_err_and(is_the_calls))
        && let Some(error) = errors.clone().find(open).or_else(|| errors.next())
    {
        return Err(error.clone());
    }
    Ok(results
        .into_iter()
        .map(|it| it.map_err(|error| item_error(&error))))
}

fn item_error(error: &ServiceError) -> wire::ItemError {
    wire::ItemError {
        code: error.code().into(),
        reason: error.reason().to_string(),
        message: error.to_string(),
        state: error.key_state().map_or_default(|it| it.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_for_which_a_node_can_do_nothing_fails_as_a_whole() {
        let why = || "no node leads at the moment".to_owned();
        let away = || Err::<u8, _>(ServiceError::NoQuorum { why: why() });
        let bad = || Err(ServiceError::invalid("plaintext", "too long"));
        let failed = each(vec![away(), away()]).map(Iterator::count);
        assert_eq!(failed.unwrap_err().reason(), "NO_QUORUM");
        let unknown = Err(ServiceError::Unknown { why: why() });
        let failed = each(vec![away(), unknown]).map(Iterator::count);
        assert_eq!(failed.unwrap_err().reason(), "OUTCOME_UNKNOWN");
        let ended = each(vec![Err::<u8, _>(conclave_core::Ended::Login.into())]);
        assert!(ended.is_err());
        for mixed in [vec![Ok(1), away()], vec![away(), bad()], vec![bad()]] {
            let count = mixed.len();
            assert_eq!(each(mixed).unwrap().count(), count);
        }
    }
}
