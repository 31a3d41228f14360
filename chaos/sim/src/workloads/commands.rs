//! The commands of `conclave custody`, as a simulated person types them. Each calls the same procedure as the command line.

use super::person::Person;
use crate::world::folders::Kept;
use conclave_admin::authority::Directory;
use conclave_admin::custody::attend::{AttendOptions, attend};
use conclave_admin::custody::ceremony::{self, CeremonyOptions};
use conclave_admin::custody::identity::{Lock, own_identity};
use conclave_admin::custody::init::{Terms, init};
use conclave_admin::custody::nodes::{self, Target};
use conclave_admin::custody::sender::SendOptions;
use conclave_admin::custody::share::{ShareOptions, SharePaths};
use conclave_admin::custody::unseal::{self, UnsealOptions};
use conclave_admin::custody::{confirm, handover, recipients, rekey};
use conclave_admin::{Context, regions};
use conclave_client::v1::{self, HandoverKind};
use std::fs;
use std::path::Path;
use std::time::Duration;

/// The usual files of a profile.
pub(crate) const IDENTITY: &str = "identity.txt";
pub(crate) const SHARE: &str = "share.age";
/// The `--wait` of each command. A command that waits looks at all nodes twice a second, which makes a run slow.
const WAIT: Duration = Duration::from_secs(4);

/// Returns the options `--share` and `--identity`.
pub(crate) fn naming(kept: Kept) -> SendOptions {
    let files = ShareOptions {
        share: Some(kept.share),
        identity: Some(kept.identity),
    };
    SendOptions {
        files,
        trusted: Vec::new(),
    }
}

impl Person<'_> {
    pub(crate) async fn attend(&self) -> Option<()> {
        let options = AttendOptions {
            wait: WAIT,
            ..AttendOptions::default()
        };
        let procedure = async |context: Context<'_>| {
            let votes = async |threshold| {
                regions::attend(context, &options.send, threshold, &|_| Ok(())).await
            };
            attend(context, &options, votes).await.map(drop)
        };
        self.run("custody attend", procedure).await
    }

    /// Makes the identity if it is missing, and joins with it.
    pub(crate) async fn join(&self, identity: &Path) -> Option<()> {
        let procedure = async |context: Context<'_>| {
            let recipient = own_identity(context.dialog, identity, false, &Lock::None).await?;
            recipients::join(context, &recipient).await
        };
        self.run("custody join", procedure).await
    }

    pub(crate) async fn ceremony(&self, custodians: &[&str], threshold: u32) -> Option<()> {
        let options = CeremonyOptions {
            custodians: owned(custodians),
            threshold: Some(threshold),
            record: self.file("ceremony.txt"),
            has_agreed: false,
            wait: WAIT,
            authority: Directory::Nowhere,
        };
        let procedure =
            async |context: Context<'_>| ceremony::lead(context, &options).await.map(drop);
        self.run("custody ceremony", procedure).await
    }

    /// Holds the ceremony, and gives those of `handed` their files. The file of an earlier ceremony gets another name.
    pub(crate) async fn init(
        &self,
        custodians: &[&str],
        threshold: u32,
        require_signatures: bool,
        handed: &[&str],
    ) -> Option<()> {
        let terms = Terms {
            custodians: owned(custodians),
            threshold,
            require_signatures,
        };
        let out = self.file("dealt");
        drop(fs::remove_dir_all(&out));
        let procedure = async |context: Context<'_>| init(context, terms, &out).await;
        let (answer, files) = self.run("custody init", procedure).await?;
        for name in handed {
            let usual = self.folders().of(name).join(SHARE);
            let earlier =
                usual.with_file_name(format!("share-before-{}.age", hex::encode(&answer.set_id)));
            drop(fs::rename(&usual, earlier));
            fs::copy(&files[*name], usual).expect("the custodian has joined, and so has a folder");
        }
        Some(())
    }

    pub(crate) async fn confirm(&self) {
        let procedure =
            async |context: Context<'_>| confirm::confirm(context, &ShareOptions::default()).await;
        self.run("custody confirm", procedure).await;
    }

    /// Gives the share to the nodes with these ids, or without ids to all.
    pub(crate) async fn unseal(&self, send: &SendOptions, nodes: &[u64]) {
        let options = UnsealOptions {
            send: send.clone(),
            nodes: nodes.to_vec(),
            wait: None,
        };
        let procedure =
            async |context: Context<'_>| unseal::judge(&unseal::unseal(context, &options).await?);
        self.run("custody unseal", procedure).await;
    }

    pub(crate) async fn seal(&self, node: u64) -> Option<()> {
        let procedure = async |context: Context<'_>| {
            nodes::seal(context, Target::Node(node), "asked for")
                .await?
                .judge()
        };
        self.run("custody seal", procedure).await
    }

    /// Proposes a handover. Half of those with new shares are led with `--wait`.
    pub(crate) async fn rekey(&self, request: v1::ProposeHandoverRequest) {
        if request.kind() != HandoverKind::RotateKek && self.happens_to(1, 2) {
            let procedure = async |context: Context<'_>| {
                rekey::lead(context, request, WAIT, &Directory::Nowhere).await
            };
            self.run("rekey with --wait", procedure).await;
        } else {
            let procedure = async |context: Context<'_>| {
                Ok(context.custody_client()?.propose_handover(request).await?)
            };
            self.run("proposal of a handover", procedure).await;
        }
    }

    pub(crate) async fn approve(&self, digest: &[u8], send: &SendOptions) {
        let procedure =
            async |context: Context<'_>| handover::approve(context, send, digest, None).await;
        self.run("custody approve", procedure).await;
    }

    pub(crate) async fn accept(&self, identity: &Path, out: &Path) {
        let new = SharePaths {
            share: out.to_owned(),
            identity: identity.to_owned(),
        };
        let procedure = async |context: Context<'_>| handover::accept(context, &new, &[]).await;
        self.run("custody accept", procedure).await;
    }

    pub(crate) async fn abandon(&self) {
        self.run("custody abandon", handover::abandon).await;
    }

    pub(crate) async fn discard(&self, set: &[u8]) {
        let procedure = async |context: Context<'_>| handover::discard(context, set.to_vec()).await;
        self.run("custody discard", procedure).await;
    }
}

fn owned(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}
