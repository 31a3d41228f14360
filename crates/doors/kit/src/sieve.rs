//! Lets a door search data keys where they lie. A message for each would cost many times as much as the search.

use conclave_proto::v1::KeyState;

/// Sorted by name.
pub type Pairs = [(Box<str>, Box<str>)];

/// Returns whether the door needs the whole data key. It runs while the node holds its state still, so it must be quick.
pub type Sieve<'a> = dyn FnMut(&Glance<'_>) -> bool + Send + 'a;

/// Some fields of `conclave.v1.DataKey`.
pub struct Glance<'a> {
    pub id: [u8; 16],
    pub created_at_ms: u64,
    /// `None` if the data key has no life.
    pub state: Option<KeyState>,
    pub context: &'a Pairs,
    pub labels: &'a Pairs,
}
