//! Holds the custody ceremony of a test cluster, and keeps the custodians' identities and shares.

use super::Cluster;
use anyhow::{Context as _, Result};
use conclave_checker::shares::{confirmation, submission};
use conclave_client::v1;
use conclave_crypto::{ShareFile, decrypt_with, generate_identity};
use futures::future::try_join_all;

const NAMES: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];
const THRESHOLD: u32 = 3;

/// One custodian.
pub struct Hand {
    /// Also the name of the custodian's principal.
    pub name: String,
    /// The content of the age identity file.
    pub identity: String,
    /// The share file, encrypted to the identity.
    pub encrypted: Vec<u8>,
    pub request: v1::SubmitShareRequest,
    pub confirmation: v1::ConfirmRequest,
}

pub struct Ceremony {
    pub hands: Vec<Hand>,
    pub answer: v1::InitResponse,
}

impl Ceremony {
    /// Holds the ceremony at the given node. No custodian has confirmed yet.
    pub async fn hold(cluster: &Cluster, node: u64) -> Result<Self> {
        let join = |name: &'static str| async move {
            let (identity, recipient) = generate_identity();
            let request = v1::JoinRequest {
                recipient,
                ..v1::JoinRequest::default()
            };
            let custodian = cluster.client_at(name, node)?;
            let joined = custodian.custody_join(request).await;
            joined.with_context(|| format!("{name} joins"))?;
            anyhow::Ok((name, String::from_utf8(identity.expose().to_vec())?))
        };
        let identities = try_join_all(NAMES.map(join)).await?;
        let request = v1::InitRequest {
            custodians: NAMES.map(str::to_owned).into(),
            threshold: THRESHOLD,
            ..v1::InitRequest::default()
        };
        let admin = cluster.client_at("admin", node)?;
        let answer = admin.custody_init(request).await.context("the ceremony")?;
        let mut hands = Vec::new();
        for (name, identity) in identities {
            let given = answer.shares.iter().find(|it| it.custodian == name);
            let encrypted = given
                .with_context(|| format!("{name} got no share"))?
                .share
                .clone();
            let file = decrypt_with(&identity, &encrypted)?;
            let file = ShareFile::parse(file.expose())?;
            hands.push(Hand {
                name: name.to_owned(),
                identity,
                encrypted,
                request: submission(&file),
                confirmation: confirmation(&file),
            });
        }
        Ok(Self { hands, answer })
    }

    /// All custodians confirm their shares. Only then can keys be created.
    pub async fn confirm(&self, cluster: &Cluster) -> Result<()> {
        let confirmed = self.hands.iter().map(|hand| async move {
            let custodian = cluster.client(&hand.name)?;
            let confirmed = custodian.custody_confirm(hand.confirmation.clone()).await;
            confirmed.with_context(|| format!("{} confirms", hand.name))
        });
        try_join_all(confirmed).await.map(drop)
    }

    pub fn share(&self, place: usize) -> v1::SubmitShareRequest {
        self.hands[place].request.clone()
    }

    pub fn threshold(&self) -> usize {
        usize::try_from(self.answer.threshold).expect("a small number")
    }
}
