//! Locate: reads the request, and brings the objects to a [`Search`].

use super::Fields;
use super::attributes::digest;
use crate::attribute::{Attributes, covers};
use crate::call::{Call, ask};
use crate::failure::{Reason, Result};
use crate::label;
use crate::limits::{
    BATCH_SECONDS_MAX, DIGESTS_MAX, LOCATED_MAX, PAGE_BYTES, PAGE_SIZE, VALUE_ITEMS_MAX,
};
use crate::object::Object;
use crate::search::{Match, Search};
use crate::spec::{GroupMember, Tag};
use crate::ttlv::{Item, Kind};
use conclave_proto::v1::{DataKeyIntent, ListDataKeysRequest};

/// The bit of `Storage Status Mask` for objects that are neither archived nor destroyed.
const ONLINE: i64 = 1;

fn check_fields(payload: Item<'_>) -> Result<()> {
    let fields = [
        Tag::MaximumItems,
        Tag::OffsetItems,
        Tag::StorageStatusMask,
        Tag::ObjectGroupMember,
        Tag::Attribute,
        Tag::Attributes,
        Tag::TemplateAttribute,
    ];
    if payload
        .children()
        .any(|it| !fields.iter().any(|tag| it.is(*tag)))
    {
        let why = "Locate takes attributes, Maximum Items, Offset Items, Storage Status Mask and Object Group Member, and no other field";
        return Err(Reason::FeatureNotSupported.because(why));
    }
    Ok(())
}

fn too_many(what: &str) -> crate::failure::Failure {
    Reason::Limit.because(format!("{what}: add attributes to narrow the search"))
}

impl Call<'_> {
    pub(super) async fn locate(&self, payload: Item<'_>) -> Fields {
        check_fields(payload)?;
        let (offset, count) = (
            payload.count_of(Tag::OffsetItems)?,
            payload.count_of(Tag::MaximumItems)?,
        );
        let (digests, wanted) = Attributes::of(payload)?
            .0
            .into_iter()
            .partition(|it| it.is(Tag::Digest));
        let (digests, mut wanted) = (Attributes(digests), Attributes(wanted));
        let wants_fresh = payload.choice_of(Tag::ObjectGroupMember)? == Some(GroupMember::Fresh);
        wanted
            .0
            .extend(wants_fresh.then(|| Tag::Fresh.number(true).into()));
        if wanted.0.iter().chain(&digests.0).any(|it| {
            it.value.item().kind() == Kind::Structure && it.value.item().bytes().is_empty()
        }) {
            return Err(Reason::InvalidField
                .because("an empty structure would match any object: give its fields"));
        }
        if wanted
            .0
            .iter()
            .map(|it| it.value.item().size())
            .sum::<usize>()
            > VALUE_ITEMS_MAX
        {
            let why =
                format!("the attributes of Locate have at most {VALUE_ITEMS_MAX} fields together");
            return Err(Reason::Limit.because(why));
        }
        self.wrapping_key().await?;
        let needed = count.filter(|_| digests.0.is_empty());
        let needed = needed.map_or(usize::MAX, |count| {
            count.saturating_add(offset.unwrap_or(0))
        });
        // A group hands out its objects in the order in which they came.
        let mut search = Search::new(&wanted, wants_fresh, needed);
        self.find_candidates(&wanted, &mut search).await?;
        let (mut matches, mut found) = (search.matches, search.finish());
        if payload
            .get(Tag::StorageStatusMask)
            .is_some_and(|it| it.number() & ONLINE == 0)
        {
            (matches, found) = (0, Vec::new());
        }
        if !digests.0.is_empty() {
            found = self.with_digest(found, &digests).await?;
            matches = found.len();
        }
        let tells = offset.or(count).is_some() && self.version.has(Tag::LocatedItems as u32);
        let total = tells.then(|| Tag::LocatedItems.count(matches));
        let ids = found
            .iter()
            .skip(offset.unwrap_or(0))
            .take(count.unwrap_or(usize::MAX));
        Ok(total
            .into_iter()
            .chain(ids.map(|(_, id)| Tag::UniqueIdentifier.text(id)))
            .collect())
    }

    async fn find_candidates(&self, wanted: &Attributes, search: &mut Search<'_>) -> Result<()> {
        let few = if let Some(id) = wanted.get(Tag::UniqueIdentifier) {
            self.find(id.text()).await?
        } else if let Some(name) = wanted.names().next() {
            let data_key = self.labelled(format!("{}{name}", label::NAME)).await?;
            match (data_key, self.visible_key(name).await?) {
                (Some(one), Some(other)) => {
                    let why = format!(
                        "both {} and {} have this Name: rename the first",
                        one.id, other.id
                    );
                    return Err(Reason::General.because(why));
                }
                (one, other) => one.or(other),
            }
        } else {
            return self.search(search).await;
        };
        search.examine(few.into_iter());
        Ok(())
    }

    /// Looks at all objects of the caller, page after page.
    async fn search(&self, search: &mut Search<'_>) -> Result<()> {
        let end = self.node.now().saturating_add(BATCH_SECONDS_MAX);
        let (mut data_keys, mut keys) = (Some(String::new()), Some(String::new()));
        let next = |token: String| Some(token).filter(|it| !it.is_empty());
        let mut memory = vec![self.node.hold(PAGE_BYTES)?];
        loop {
            if let Some(page_token) = data_keys {
                let request = self.caller.request(ListDataKeysRequest {
                    key: self.wrapping_key.clone(),
                    page_size: PAGE_SIZE,
                    page_token,
                    ..Default::default()
                });
                let mut sifting = search.sifting();
                let page = self
                    .node
                    .sift_data_keys(request, &mut |it| search.sift(&mut sifting, it))
                    .await?;
                let objects = page.data_keys.into_iter().filter_map(Object::of_data_key);
                self.node.compute(|| search.examine(objects)).await?;
                data_keys = next(page.next_page_token);
            } else if let Some(page_token) = keys {
                let page = ask!(self.keys.list_keys(ListKeysRequest {
                    prefix: self.folder.clone(),
                    page_size: PAGE_SIZE,
                    page_token
                }))?;
                let objects = page
                    .keys
                    .into_iter()
                    .filter_map(|it| Object::of_key(it, &self.folder));
                self.node.compute(|| search.examine(objects)).await?;
                keys = next(page.next_page_token);
            } else {
                return Ok(());
            }
            memory.push(self.node.hold(std::mem::take(&mut search.new_bytes))?);
            if search.kept() > LOCATED_MAX {
                return Err(too_many(&format!("more than {LOCATED_MAX} objects match")));
            }
            if self.node.now() > end {
                return Err(Reason::Limit.because(format!(
                    "the search has run for more than {BATCH_SECONDS_MAX} s: locate the object by its Name"
                )));
            }
        }
    }

    async fn with_digest(
        &self,
        candidates: Vec<Match>,
        digests: &Attributes,
    ) -> Result<Vec<Match>> {
        if candidates.len() > DIGESTS_MAX {
            return Err(too_many(&format!(
                "Conclave compares the Digest of at most {DIGESTS_MAX} objects"
            )));
        }
        let mut found = Vec::new();
        for (created_at, id) in candidates {
            let Some(object) = self.find(&id).await?.filter(Object::has_digest) else {
                continue;
            };
            let material = self.open(&object, DataKeyIntent::Unspecified).await?;
            let (digest, mut wanted) = (digest(&object, &material, self.version), digests.0.iter());
            if wanted.all(|it| covers(digest.item(), it.value.item())) {
                found.push((created_at, id));
            }
        }
        Ok(found)
    }
}
