//! One administrator, or one node, ends all that they can. In a protected cluster, nothing is lost before the period is over (P11).

mod custodians;
mod endings;
mod histories;
mod recoveries;
mod snapshots;

use crate::incidents::cluster::{CUSTODIANS, Cluster, DAY, create, custody, key, who};
use crate::incidents::data_key_lives::{is_recorded, registration};
use crate::incidents::restore::DATA_KEY;
use crate::incidents::rules::add;
use crate::incidents::succession::unconfirmed;
use conclave_core::custody::{CustodianSignature, custodian_statement};
use conclave_core::protection::{Decision, ProtectionStep, Selection};
use conclave_core::regions::Proof;
use conclave_core::{Change, ClusterId, KeyringName, Pairs, Refusal, Revision, TimeMs};

const WEEK: u64 = 7 * DAY;

fn ask(decision: Decision) -> Change {
    Change::Protection(Box::new(ProtectionStep::Ask(decision)))
}

fn period(keyring: Option<&str>, period_ms: Option<u64>) -> Decision {
    let keyring = keyring.map(|name| KeyringName::new(name).expect("a good name"));
    Decision::SetPeriod { keyring, period_ms }
}

fn all_by(name: &str) -> Decision {
    Decision::Recover(Selection {
        by: Some(who(name)),
        ..Selection::default()
    })
}

/// A vote on the request `id`, with the key of `signer` under `line`.
fn vote(id: Revision, signer: &str, line: &str, now: u64) -> Change {
    let (set, signed_at) = (custody().set, TimeMs(now));
    let statement = custodian_statement((ClusterId([1; 16]), set), signed_at, line);
    let ssh = format!("{signer}{statement}");
    let proof = Proof::Signed(set, CustodianSignature { signed_at, ssh });
    Change::Protection(Box::new(ProtectionStep::Approve { id, proof }))
}

/// With a period of a week, a second administrator `eve`, and the key `a/k`, whose version 1 wraps [`DATA_KEY`].
fn protected() -> Cluster {
    let mut cluster = unconfirmed();
    cluster.must("root", ask(period(None, Some(WEEK))));
    cluster.confirm(custody().set);
    cluster.must("root", create("a/k", 1, None));
    cluster.must("root", add("allow ann user on a"));
    cluster.must("root", add("allow eve admin on *"));
    let record = registration(&cluster, DATA_KEY, Pairs::default());
    assert!(is_recorded(&mut cluster, record));
    cluster
}

/// With a decided request and an open one, and with an ending for each thing that one can keep.
pub(crate) fn with_every_row() -> Cluster {
    let mut cluster = protected();
    cluster.custodians_decide(period(Some("a"), Some(2 * WEEK)));
    endings::delete_data_key(&mut cluster, DATA_KEY);
    cluster.must("eve", endings::destroy_by_force("a/k", None));
    cluster.must("eve", endings::forget());
    cluster.must("root", ask(all_by("eve")));
    cluster
}

impl Cluster {
    fn newest_request(&self) -> (Revision, String) {
        let mut requests = self.state.custodian_requests(TimeMs(self.time));
        let (id, request) = requests.next_back().expect("somebody has asked");
        (id, request.decision.line(id))
    }

    fn sign_as(&mut self, name: &str) -> Result<(), Refusal> {
        let (id, line) = self.newest_request();
        self.write(name, vote(id, name, &line, self.time)).map(drop)
    }

    fn sign_all(&mut self) {
        for name in CUSTODIANS {
            self.sign_as(name).expect("the vote counts");
        }
    }

    fn custodians_decide(&mut self, decision: Decision) {
        self.must(CUSTODIANS[0], ask(decision));
        self.sign_all();
    }

    fn has_key(&self, name: &str) -> bool {
        self.state.keys().get(&key(name)).is_some()
    }

    fn check_rows(&self) {
        let mut copy = self.clone();
        assert_eq!(copy.reloaded(), copy.state);
        let mut rows = Vec::new();
        (copy.state).each_row(&mut |table, name, _| rows.push((table, name.to_vec())));
        assert!(rows.is_sorted());
    }
}
