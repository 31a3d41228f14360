//! What the operators and the custodians of a pair do in many tests. The first home is the site `main`, and its region the site `eu`.

use super::{KEY, home_and_region};
use crate::world::{World, eventually};
use conclave_core::{State, Table};
use conclave_proto::v1::{self as wire, PairState};
use tonic::Status;

/// Home and its standby, which serves `demo`.
pub(super) async fn paired_sites() -> (World, World) {
    let (main, eu) = home_and_region().await;
    eu.pair_with(&main).await;
    (main, eu)
}

/// Like [`paired_sites`], and the region `us` serves `demo`, too.
pub(super) async fn paired_sites_and_region() -> (World, World, World) {
    let (main, eu) = paired_sites().await;
    let us = main.neighbour(2).await;
    main.link("us", &us).await;
    main.share("demo", "us").await.unwrap();
    us.serves(KEY).await;
    (main, eu, us)
}

/// Checks that each cluster would load the state that it has in memory. The disk can be an entry behind.
pub(super) async fn check_rows(worlds: &[&World]) {
    for world in worlds {
        eventually("the rows give the same state", async || {
            let tables = Table::ALL.into_iter();
            let tables = tables.filter(|it| !Table::ON_DISK_ONLY.contains(it));
            let rows = tables.flat_map(|table| {
                let rows = world.storage.rows("state", table.name()).into_iter();
                rows.map(move |(key, value)| (table, key, value))
            });
            let loaded = State::load(rows).unwrap();
            world.with_state(|it| it.digest() == loaded.digest() && it.access() == loaded.access())
        })
        .await;
    }
}

impl World {
    pub(super) async fn pair(&self) -> wire::Pair {
        self.region_status().await.pair.unwrap_or_default()
    }

    pub(super) async fn propose_pair(&self) -> Result<wire::Pair, Status> {
        let request = wire::ProposePairRequest {
            request_id: vec![],
            web_addresses: vec![self.web()],
            other_name: "main".to_owned(),
        };
        let proposed = self.regions("admin").propose_pair(request).await;
        Ok(proposed?.into_inner())
    }

    /// Returns when both sites show what their custodians sign.
    pub(super) async fn propose_to(&self, other: &Self) {
        self.propose_pair().await.unwrap();
        for site in [other, self] {
            eventually("the site knows both parts", async || {
                !site.pair().await.decision.is_empty()
            })
            .await;
        }
    }

    pub(super) async fn pair_approval(
        &self,
        custodian: usize,
        fingerprint: &str,
    ) -> wire::ApprovePairRequest {
        let decision = self.pair().await.decision;
        wire::ApprovePairRequest {
            request_id: vec![],
            fingerprint: fingerprint.to_owned(),
            set_id: self.set_id(),
            vote: self.vote(custodian, &decision).await,
        }
    }

    pub(super) async fn approve_pair(
        &self,
        custodian: usize,
        fingerprint: &str,
    ) -> Result<wire::Pair, Status> {
        let request = self.pair_approval(custodian, fingerprint).await;
        let mut caller = self.regions(self.shares[custodian].custodian.as_str());
        Ok(caller.approve_pair(request).await?.into_inner())
    }

    /// Enough of this site's custodians approve.
    pub(super) async fn approve_site(&self, other: &Self) {
        let fingerprint = other.pair().await.fingerprint;
        for custodian in 0..2 {
            self.approve_pair(custodian, &fingerprint).await.unwrap();
        }
    }

    pub(super) async fn pair_with(&self, other: &Self) {
        self.propose_to(other).await;
        self.approve_site(other).await;
        other.approve_site(self).await;
        for site in [other, self] {
            site.reaches(PairState::Paired).await;
        }
        check_rows(&[self, other]).await;
    }

    pub(super) async fn reaches(&self, state: PairState) {
        eventually(state.as_str_name(), async || {
            self.pair().await.state() == state
        })
        .await;
    }

    pub(super) async fn switch_over(&self, site: &str) -> Result<wire::Pair, Status> {
        let request = wire::SwitchOverRequest {
            request_id: vec![],
            site: site.to_owned(),
        };
        let switched = self.regions("admin").switch_over(request).await;
        Ok(switched?.into_inner())
    }

    pub(super) async fn try_rule(&self, rule: &str) -> Result<(), Status> {
        let request = wire::ChangeRulesRequest {
            add: vec![rule.to_owned()],
            ..Default::default()
        };
        self.access("admin").change_rules(request).await.map(drop)
    }

    pub(super) async fn count_of(&self, operation: &str) -> usize {
        let operations = self.operations().await;
        operations.iter().filter(|it| *it == operation).count()
    }
}
