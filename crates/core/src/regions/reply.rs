//! At home: makes the reply to a region's request. The node then wraps the secrets in it for the region.

use super::Regions;
use super::feed::Page;
use super::lease::Grant;
use super::link::{Link, Share};
use super::messages::{Moved, OtherSite, Position, Reply, Request, Update};
use crate::access::{Access, Logins};
use crate::codec;
use crate::ids::{ClusterId, Revision};
use crate::keys::Keys;
use crate::level::{Feature, Level};
use crate::limits::REPLY_BYTES;
use crate::names::KeyringName;
use crate::rules::{EVERY, Identity, Rule};
use std::collections::BTreeSet;
use std::iter::once;

impl Regions {
    /// Whether the region lacks something.
    pub fn has_news(&self, link: &Link, request: &Request) -> bool {
        let is_behind = |(keyring, share): (&KeyringName, &Share)| {
            let whole = position_of(request, keyring, share).map(|it| it.whole);
            whole.unwrap_or_default() < self.changed(keyring, share)
        };
        request.listed != link.listed || link.open_shares().any(is_behind)
    }

    /// Whether a region lacks the addresses of the standby. A switchover waits for this.
    pub fn has_pair_news(&self, link: &Link, request: &Request) -> bool {
        let is_paired = self.standby().is_some() && !self.is_standby(link);
        is_paired && !link.later.knows_standby && request.later.other == [0; 16]
    }

    /// What a region must commit first, if its copy has the revisions of an earlier home.
    pub fn moved(&self, home: ClusterId, request: &Request) -> Option<Moved> {
        let (_, link) = self.served(request.link).ok()?;
        let inherited = link.shares.iter().filter(|(_, it)| it.since() < it.id);
        let shares = || inherited.map(|(name, it)| (name.clone(), it.id)).collect();
        (request.later.epoch != link.later.epoch).then(|| Moved {
            home,
            epoch: link.later.epoch,
            shares: link.later.was_whole.then(shares),
        })
    }

    /// Changes whenever a region needs the keys of credentials from another cluster, or more of them. Zero if this cluster knows no other.
    pub fn origin_of_keys(&self, cluster: Option<ClusterId>, link: &Link) -> [u8; 16] {
        let Some(home) = &self.home else {
            return [0; 16];
        };
        let keys = home.credential_keys.as_ref();
        let first = keys.and_then(|it| it.current.first());
        let inherited = first.or(home.service_key.as_ref());
        codec::digest(&(cluster, inherited, self.is_standby(link)))
    }

    pub(super) fn digest_of_other(&self, link: &Link) -> [u8; 16] {
        let other = self.other_site(link);
        other.map_or_default(|it| codec::digest(&it))
    }

    fn other_site(&self, link: &Link) -> Option<OtherSite> {
        let home = self.home.as_ref()?;
        let web = self.standby().map(|_| home.web.clone());
        (home.cluster != link.offer.region).then(|| OtherSite {
            cluster: home.cluster,
            web: web.unwrap_or_default(),
            trust: home.trust().clone(),
        })
    }

    fn earlier_homes(&self, link: &Link, level: Level) -> Option<Update> {
        let mut all = self.home.as_ref()?.merging().earlier_homes.clone();
        all.retain(|keyring, _| link.shares.get(keyring).is_some_and(Share::is_open));
        (level.has(Feature::Merges) && !all.is_empty()).then_some(Update::EarlierHomes(all))
    }

    /// The rules on `*`. Without an audience, an issuer's tokens are for the cluster that has the rule, or for either site of its pair.
    fn rules_above(
        &self,
        access: &Access,
        cluster: ClusterId,
        request: &Request,
    ) -> BTreeSet<Rule> {
        let rules = access.rules_on(EVERY);
        if request.later.pair.is_some() {
            return rules.cloned().collect();
        }
        let other = self.home.as_ref().filter(|it| it.later.shares_rules);
        let clusters = || once(cluster).chain(other.map(|it| it.cluster));
        rules
            .flat_map(|rule| clusters().map(move |it| with_audience(rule, it)))
            .collect()
    }

    /// What a region of the fourth level lacks of the pair. It comes last, because a standby needs the rules first.
    fn pair_updates(&self, link: &Link, request: &Request) -> impl Iterator<Item = Update> {
        let is_known = request.later.other == self.digest_of_other(link);
        let other = (!is_known).then(|| Update::OtherSite(self.other_site(link).map(Box::new)));
        let id = self.standby().filter(|(_, it)| it.id == link.id);
        let id = id.map(|(partner, _)| partner.id);
        let paired = id.filter(|_| id != request.later.pair.map(|(id, _)| id));
        other.into_iter().chain(paired.map(Update::Paired))
    }

    /// Call this only on a state that has the request's entry.
    pub(crate) fn reply(
        &self,
        (cluster, access, logins, keys): (ClusterId, &Access, &Logins, &Keys),
        (link, level): (&Link, Level),
        request: &Request,
    ) -> Reply {
        let grant = |(keyring, share): (&KeyringName, &Share)| {
            let (length_ms, changed) = (share.leases.length_ms(), self.changed(keyring, share));
            (keyring.clone(), (share.id, Grant { length_ms, changed }))
        };
        let is_ours = |(keyring, _): &(&KeyringName, &Share)| {
            (self.fence.as_ref()).is_none_or(|it| !it.keyrings.contains_key(*keyring))
        };
        let mut reply = Reply {
            grants: link.open_shares().filter(is_ours).map(grant).collect(),
            has_news: self.has_news(link, request),
            ..Reply::default()
        };
        if !request.wants_changes {
            return reply;
        }
        if request.listed != link.listed {
            // The region accepts a keyring before it gets anything of it.
            reply.updates.push(Update::Shares {
                revision: link.listed,
                keyrings: link
                    .open_shares()
                    .map(|(it, share)| (it.clone(), share.id))
                    .collect(),
                quota_percent: link.quota_percent,
            });
            reply.updates.extend(self.earlier_homes(link, level));
        }
        let accepted =
            |(keyring, share)| Some((keyring, share, position_of(request, keyring, share)?));
        let mut accepted: Vec<_> = link.open_shares().filter_map(accepted).collect();
        let above = access.changed(EVERY).max(logins.refreshed());
        if (!accepted.is_empty() || self.is_standby(link)) && request.above != above {
            let rules = self.rules_above(access, cluster, request);
            reply.rules.push((None, rules));
            reply.key_sets = logins.key_sets_of(access);
            reply.updates.push(Update::Above {
                revision: above,
                unbound: link.unbound,
            });
        }
        // The first copy of a large keyring must not hold up the revocations in the others.
        accepted.sort_by_key(|(.., position)| position.whole == Revision(0));
        for (keyring, share, position) in accepted {
            let changed = self.changed(keyring, share);
            let feed = self.feeds.get(keyring).filter(|_| position.whole < changed);
            let Some(feed) = feed.filter(|_| codec::encoded_bytes(&reply) < REPLY_BYTES) else {
                continue;
            };
            let rules = access.changed(keyring.as_str());
            if position.rules != rules {
                let all = access.rules_on(keyring.as_str()).cloned().collect();
                reply.rules.push((Some(keyring.clone()), all));
            }
            let mut page = Page::after(position.cursor.clone(), keys);
            let is_last = page.fill(keyring, share.id, feed);
            let position = Position {
                share: share.id,
                rules,
                cursor: page.cursor,
                whole: if is_last { changed } else { position.whole },
            };
            reply.updates.extend(page.updates);
            reply
                .updates
                .push(Update::Position(keyring.clone(), position));
        }
        if level.has(Feature::Pairs) {
            reply.updates.extend(self.pair_updates(link, request));
        }
        reply
    }
}

fn position_of<'a>(
    request: &'a Request,
    keyring: &KeyringName,
    share: &Share,
) -> Option<&'a Position> {
    request
        .keyrings
        .get(keyring)
        .filter(|it| it.share == share.id)
}

fn with_audience(rule: &Rule, cluster: ClusterId) -> Rule {
    let Some(Identity::Issuer {
        url,
        audience: None,
    }) = rule.identity()
    else {
        return rule.clone();
    };
    let (url, audience) = (url.clone(), Some(cluster.to_string()));
    Rule::of_identity(None, Identity::Issuer { url, audience })
}
