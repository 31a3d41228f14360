//! `conclave approve` and `conclave proposal`.

use crate::error::CliError;
use crate::session::Session;
use crate::show::{Json as _, json_of};
use crate::{show, terminal};
use clap::{Args, Subcommand};
use conclave_client::v1;
use conclave_core::ProposalId;
use conclave_core::proposal::heading;
use conclave_crypto::approval::NAMESPACE;
use conclave_input::{Input, Kind, locate};
use conclave_proto::store::v1::ApprovalSignature;
use serde_json::json;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

#[derive(Debug, Args)]
#[command(after_help = "\
The command shows the exact text that you sign. It signs with `ssh-keygen -Y sign`, so the key can
be on a FIDO token, in a file, or in your SSH agent.

Example:
  conclave approve 4711 --ssh-key ~/.ssh/id_ed25519_sk")]
pub(crate) struct ApproveArgs {
    /// The number of the proposal: see `conclave proposal list`
    id: u64,
    /// Your enrolled key: ed25519-sk, ecdsa-sk or ed25519
    #[arg(long, env = "CONCLAVE_SSH_KEY", value_name = "FILE")]
    ssh_key: PathBuf,
    /// Do not ask before signing
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ProposalCommand {
    /// Show the proposals that you have made or can approve
    #[command(after_help = "Example:\n  conclave proposal list")]
    List,
    /// End a proposal that you have made
    #[command(after_help = "Example:\n  conclave proposal withdraw 4711")]
    Withdraw {
        /// The number of the proposal
        id: u64,
    },
}

pub(crate) async fn run(command: ProposalCommand, session: &Session) -> Result<(), CliError> {
    let client = session.client()?;
    if let ProposalCommand::Withdraw { id } = command {
        client
            .withdraw_proposal(v1::WithdrawProposalRequest {
                request_id: Vec::new(),
                proposal_id: id,
            })
            .await?;
        return session.output.print(
            || format!("withdrew proposal {id}"),
            || json!({ "withdrawn": id }),
        );
    }
    let mut all: Vec<v1::Proposal> = Vec::new();
    loop {
        let start = all.last().map_or(0, |it| it.proposal_id.saturating_add(1));
        let page = client
            .list_proposals(v1::ListProposalsRequest {
                start,
                page_size: 0,
            })
            .await?
            .proposals;
        if page.is_empty() {
            break;
        }
        all.extend(page);
    }
    let texts: Vec<_> = all
        .iter()
        .map(|it| format!("{}{}", it.statement, standing(it)))
        .collect();
    let text = || {
        if all.is_empty() {
            "no proposal waits for you".to_owned()
        } else {
            texts.join("\n\n")
        }
    };
    session
        .output
        .print(text, || json!({ "proposals": all.json() }))
}

pub(crate) async fn approve(
    ApproveArgs { id, ssh_key, yes }: ApproveArgs,
    session: &Session,
) -> Result<(), CliError> {
    let client = session.client()?;
    let find = async || {
        let mut page = client
            .list_proposals(v1::ListProposalsRequest {
                start: id,
                page_size: 1,
            })
            .await?;
        Ok::<_, CliError>(page.proposals.pop().filter(|it| it.proposal_id == id))
    };
    let refuse = |problem, remedy| Err(CliError::NothingDone { problem, remedy });
    let Some(v1::Proposal {
        statement,
        void_because,
        ..
    }) = find().await?
    else {
        return refuse(
            format!("proposal {id} has ended, or does not ask for your approval"),
            "see `conclave proposal list`",
        );
    };
    if !void_because.is_empty() {
        return refuse(void_because, "ask the requester to repeat the command");
    }
    if !statement.starts_with(&heading(ProposalId(id)))
        || !statement
            .bytes()
            .all(|it| matches!(it, b'\n' | b' '..=b'~'))
    {
        return refuse(
            format!("the node sent a text that is not proposal {id}"),
            "use another node, and tell your security officer",
        );
    }
    // Also with JSON output: nobody should sign unseen.
    crate::output::say(statement.trim_end());
    terminal::confirm("Sign this?", yes).await?;
    let signature = Some(ApprovalSignature {
        ssh: sign(&statement, &ssh_key)?,
        ..ApprovalSignature::default()
    });
    let done = client
        .approve(v1::ApproveRequest {
            request_id: Vec::new(),
            proposal_id: id,
            signature,
        })
        .await?
        .done;
    let text = match find().await {
        Ok(Some(it)) => standing(&it),
        _ if done => "approved, and done".to_owned(),
        _ => "your approval counts".to_owned(),
    };
    session
        .output
        .print(|| text, || json!({ "proposal_id": id, "done": done }))
}

fn sign(statement: &str, key: &Path) -> Result<String, CliError> {
    // ssh-keygen would repeat the name of a missing file, and read a file of any size. A pipe can be read only once.
    let key = &locate(Path::new(""), key);
    if key.is_file() || !key.exists() {
        Input::read(key, Kind::KEY)?;
    }
    let run = || {
        let mut command = Command::new("ssh-keygen");
        command
            .args(["-q", "-Y", "sign", "-n", NAMESPACE, "-f"])
            .arg(key);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        // If ssh-keygen ends early, it says why.
        drop(
            child
                .stdin
                .take()
                .map(|mut it| it.write_all(statement.as_bytes())),
        );
        child.wait_with_output()
    };
    let (problem, remedy) = match run() {
        Ok(it) if it.status.success() => {
            return Ok(String::from_utf8_lossy(&it.stdout).into_owned());
        }
        Ok(_) => (
            "ssh-keygen did not sign".to_owned(),
            "check --ssh-key, and touch the token when it blinks",
        ),
        Err(error) => (
            format!("cannot run ssh-keygen: {error}"),
            "install OpenSSH 8.2 or newer",
        ),
    };
    Err(CliError::NothingDone { problem, remedy })
}

fn standing(it: &v1::Proposal) -> String {
    let until = show::time(it.expires_at.as_ref());
    let signers = if it.approved_by.is_empty() {
        "nobody".to_owned()
    } else {
        it.approved_by.join(", ")
    };
    if !it.void_because.is_empty() {
        format!("void: {}", it.void_because)
    } else if it.waits_for.is_empty() {
        format!("approved: the requester can repeat the command until {until}")
    } else {
        format!(
            "signed by {signers}; waits until {until} for `{}`",
            it.waits_for.join("` and `")
        )
    }
}

json_of! {
    v1::Proposal as proposal {
        proposal_id, statement, approved_by, waits_for, void_because, requester, key, only_signed_here, needs_another_node, key_use,
        expires_at: show::time(proposal.expires_at.as_ref()),
    }
    v1::KeyUse as key_use { items, last_used_at, data_keys }
}
