//! What a next version of the program could add: one change, and one field of keys. With the feature `next-level`, the simulator
//! proves that nodes of both versions work together (docs/simulation.md). No other program uses this feature.

#[cfg(not(feature = "next-level"))]
pub type KeyFields = ();

#[cfg(feature = "next-level")]
pub use with_feature::{KeyFields, SetNote};

#[cfg(feature = "next-level")]
mod with_feature {
    use crate::access::Act;
    use crate::change::{About, Descriptor};
    use crate::codec::Later;
    use crate::ids::Revision;
    use crate::key::Key;
    use crate::level::Level;
    use crate::names::KeyName;
    use serde::{Deserialize, Serialize};

    #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    pub struct KeyFields {
        pub note: String,
        pub later: Later<()>,
    }

    /// Writes a note on a key.
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub struct SetNote {
        pub name: KeyName,
        pub note: String,
    }

    impl SetNote {
        pub(crate) fn describe(&self) -> Descriptor<'_> {
            let about = About::Key(&self.name, None);
            let it = Descriptor::new("SetKeyNote", Act::LabelKey, about);
            Descriptor {
                since: Level::FIRST.next(),
                ..it
            }
        }

        pub(crate) fn carry_out(&self, key: &mut Key, revision: Revision) {
            key.info.later.0.later.0.note.clone_from(&self.note);
            key.info.revision = revision;
        }
    }
}
