//! At home: makes the reply to a region's request. The node then wraps the secrets in it for the region.

use super::Regions;
use super::feed::Page;
use super::lease::Grant;
use super::link::{Link, Share};
use super::messages::{Position, Reply, Request, Update};
use crate::access::{Access, Logins};
use crate::ids::{ClusterId, Revision};
use crate::keys::Keys;
use crate::limits::REPLY_BYTES;
use crate::names::KeyringName;
use crate::rules::{EVERY, Identity, Rule};

impl Regions {
    /// Whether the region lacks something.
    pub fn has_news(&self, link: &Link, request: &Request) -> bool {
        let is_behind = |(keyring, share): (&KeyringName, &Share)| {
            let whole = position_of(request, keyring, share).map(|it| it.whole);
            whole.unwrap_or_default() < self.changed(keyring, share)
        };
        request.listed != link.listed || open(link).any(is_behind)
    }

    /// Call this only on a state that has the request's entry.
    pub(crate) fn reply(
        &self,
        (cluster, access, logins, keys): (ClusterId, &Access, &Logins, &Keys),
        link: &Link,
        request: &Request,
    ) -> Reply {
        let grant = |(keyring, share): (&KeyringName, &Share)| {
            let (length_ms, changed) = (share.leases.length_ms(), self.changed(keyring, share));
            (keyring.clone(), (share.id, Grant { length_ms, changed }))
        };
        let mut reply = Reply {
            grants: open(link).map(grant).collect(),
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
                keyrings: open(link)
                    .map(|(it, share)| (it.clone(), share.id))
                    .collect(),
                quota_percent: link.quota_percent,
            });
        }
        let accepted =
            |(keyring, share)| Some((keyring, share, position_of(request, keyring, share)?));
        let mut accepted: Vec<_> = open(link).filter_map(accepted).collect();
        let above = access.changed(EVERY).max(logins.refreshed());
        if !accepted.is_empty() && request.above != above {
            let rules = access.rules_on(EVERY).map(|it| with_audience(it, cluster));
            reply.rules.push((None, rules.collect()));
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
            let Some(feed) = feed.filter(|_| crate::codec::encoded_bytes(&reply) < REPLY_BYTES)
            else {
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
        reply
    }
}

fn open(link: &Link) -> impl Iterator<Item = (&KeyringName, &Share)> {
    link.shares.iter().filter(|(_, share)| share.is_open())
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

/// Without an audience, an issuer's tokens are for the cluster that has the rule.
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
