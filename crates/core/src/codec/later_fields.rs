//! Declares the fields that a stored struct has gained at several levels as one flat struct.

/// The stored form of one group of fields, with all groups after it.
pub(crate) trait Group<Flat> {
    fn of(flat: &Flat) -> Self;
    fn move_into(self, flat: &mut Flat);
}

impl<Flat> Group<Flat> for () {
    fn of(_: &Flat) {}
    fn move_into(self, _: &mut Flat) {}
}

/// Declares a struct for [`super::Later`], which has the fields of all groups side by side.
///
/// Each group is stored as a struct of that name, which ends with a `Later` of the next group. So a released group never changes,
/// and the fields of the open level are a new group at the end. The last group may have a `cfg`.
macro_rules! later_fields {
    ($(#[$doc:meta])* pub struct $name:ident { $($group:ident $fields:tt)+ #[cfg($cfg:meta)] $($last:tt)+ }) => {
        #[cfg($cfg)]
        later_fields! { $(#[$doc])* pub struct $name { $($group $fields)+ $($last)+ } }
        #[cfg(not($cfg))]
        later_fields! { $(#[$doc])* pub struct $name { $($group $fields)+ } }
    };
    ($(#[$doc:meta])* pub struct $name:ident { $($group:ident { $($(#[$meta:meta])* $field:ident: $type:ty,)+ })+ }) => {
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct $name {
            $($($(#[$meta])* pub $field: $type,)+)+
        }

        // A group may have the name of the flat struct, so the groups have a scope of their own.
        const _: () = {
            type Flat = $name;
            const _: () = {
                use $crate::codec::Group;
                type Stored = later_fields!(@nest $($group)+);

                $(
                    #[derive(Default, PartialEq, serde::Serialize, serde::Deserialize)]
                    #[serde(bound = "Next: Default + PartialEq + serde::Serialize + serde::de::DeserializeOwned")]
                    struct $group<Next> {
                        $($field: $type,)+
                        later: $crate::codec::Later<Next>,
                    }

                    impl<Next: Group<Flat>> Group<Flat> for $group<Next> {
                        fn of(flat: &Flat) -> Self {
                            let later = $crate::codec::Later(Next::of(flat));
                            Self { $($field: Clone::clone(&flat.$field),)+ later }
                        }

                        fn move_into(self, flat: &mut Flat) {
                            $(flat.$field = self.$field;)+
                            self.later.0.move_into(flat);
                        }
                    }
                )+

                impl serde::Serialize for Flat {
                    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                        serde::Serialize::serialize(&Stored::of(self), serializer)
                    }
                }

                impl<'de> serde::Deserialize<'de> for Flat {
                    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                        let mut flat = Self::default();
                        <Stored as serde::Deserialize>::deserialize(deserializer)?.move_into(&mut flat);
                        Ok(flat)
                    }
                }
            };
        };
    };
    (@nest) => { () };
    (@nest $group:ident $($rest:ident)*) => { $group<later_fields!(@nest $($rest)*)> };
}

pub(crate) use later_fields;
