//! What the custodians do in many tests.

use crate::world::World;
use conclave_crypto::{ShareFile, decrypt_with, generate_identity, generate_post_quantum_identity};
use conclave_proto::v1 as wire;
use tonic::Status;

pub(crate) const CUSTODIANS: [&str; 3] = ["alice", "bob", "carol"];

impl World {
    /// Custodians join, a root key is made, and all of them confirm.
    pub(crate) async fn hold_ceremony(&mut self) {
        let mut identities = Vec::new();
        for name in CUSTODIANS {
            identities.push(self.join(name).await);
        }
        let held = self.init(&CUSTODIANS).await.unwrap();
        let open = |(share, identity): (wire::EncryptedShare, String)| {
            let file = decrypt_with(&identity, &share.share).unwrap();
            ShareFile::parse(file.expose()).unwrap()
        };
        self.shares = held.shares.into_iter().zip(identities).map(open).collect();
        for number in 0..CUSTODIANS.len() {
            self.confirm(number).await.unwrap();
        }
    }

    /// Returns the identity file.
    pub(crate) async fn join(&self, name: &str) -> String {
        let (identity, recipient) = if name == CUSTODIANS[1] {
            generate_post_quantum_identity()
        } else {
            generate_identity()
        };
        let request = wire::JoinRequest {
            request_id: vec![],
            recipient,
        };
        self.custody(name).join(request).await.unwrap();
        std::str::from_utf8(identity.expose()).unwrap().to_owned()
    }

    /// Two of the custodians are needed to unseal.
    pub(crate) async fn init(&self, custodians: &[&str]) -> Result<wire::InitResponse, Status> {
        let request = wire::InitRequest {
            request_id: vec![],
            custodians: custodians.iter().map(|name| (*name).to_owned()).collect(),
            threshold: 2,
            require_signatures: self.requires_signatures,
        };
        let held = self.custody("admin").init(request).await?;
        Ok(held.into_inner())
    }

    /// Confirms the share of custodian `number`, as that custodian.
    pub(crate) async fn confirm(&self, number: usize) -> Result<wire::CustodyStatus, Status> {
        let file = &self.shares[number];
        let request = wire::ConfirmRequest {
            request_id: vec![],
            set_id: file.set.set_id.as_bytes().to_vec(),
            proof: file.share.proof().to_vec(),
        };
        let mut custodian = self.custody(file.custodian.as_str());
        let answer = custodian.confirm(request).await?;
        Ok(answer.into_inner().status.unwrap())
    }

    /// Submits the share of custodian `number`, as that custodian.
    pub(crate) async fn submit(&self, number: usize) -> Result<wire::CustodyStatus, Status> {
        let custodian = self.shares[number].custodian.as_str();
        self.submit_as(custodian, number).await
    }

    pub(crate) async fn submit_as(
        &self,
        who: &str,
        number: usize,
    ) -> Result<wire::CustodyStatus, Status> {
        self.send_share(who, number, &[]).await
    }

    /// Approves what has this digest.
    pub(crate) async fn submit_for(
        &self,
        number: usize,
        digest: &[u8],
    ) -> Result<wire::CustodyStatus, Status> {
        self.send_share(self.shares[number].custodian.as_str(), number, digest)
            .await
    }

    async fn send_share(
        &self,
        who: &str,
        number: usize,
        digest: &[u8],
    ) -> Result<wire::CustodyStatus, Status> {
        let file = &self.shares[number];
        let request = wire::SubmitShareRequest {
            request_id: vec![],
            custodian: file.custodian.to_string(),
            cluster_id: file.cluster.as_bytes().to_vec(),
            set_id: file.set.set_id.as_bytes().to_vec(),
            generation: file.set.generation.0,
            share: file.share.expose().to_vec(),
            handover_digest: digest.to_vec(),
        };
        let answer = self.custody(who).submit_share(request).await?;
        Ok(answer.into_inner().status.unwrap())
    }

    pub(crate) async fn custody_status(&self) -> wire::CustodyStatus {
        let mut custody = self.custody("admin");
        let status = custody.status(wire::CustodyStatusRequest {}).await;
        status.unwrap().into_inner()
    }
}
