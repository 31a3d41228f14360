//! Advice for failed calls. The client adds it to an error of gRPC, and the node to an error in JSON.

use crate::Reason;
use tonic::Code;

/// Advice for a failed call, by its stable reason or else by its code.
pub fn remedy(reason: &str, code: Code) -> &'static str {
    let advice = Reason::parse(reason).and_then(by_reason);
    advice.unwrap_or_else(|| by_code(code))
}

#[expect(clippy::too_many_lines, reason = "one arm for each reason")]
fn by_reason(reason: Reason) -> Option<&'static str> {
    Some(match reason {
        Reason::KeyNotFound => "look for the name with `conclave key list`",
        Reason::RecordNotFound => "look for the record with `conclave audit list`",
        Reason::AliasNotFound => "look for the name with `conclave alias list`",
        Reason::AliasExists => "choose a name that no key and no alias has",
        Reason::KeyChanged => "read the key again with `conclave key get`, and decide again",
        Reason::KeyExists => {
            "choose another name; `conclave key release-name` frees that of a destroyed key"
        }
        Reason::NameCase => {
            "use the name that exists, or choose one that differs in more than case"
        }
        Reason::AliasMoved => {
            "see with `conclave alias list` which key the alias leads to, and decide again"
        }
        Reason::AliasPurpose | Reason::AliasKeyring => {
            "choose a key of the same keyring and purpose"
        }
        Reason::NamedByAlias => {
            "if you mean the key that the message names, repeat the command with the name of that \
             key"
        }
        Reason::PageTokenInvalid => "begin the list again, without a page token",
        Reason::VersionNotFound => "look for the version with `conclave key get`",
        Reason::CertificateEnded => {
            "run `conclave login` again, or get a new certificate from the authority of the cluster; a program loads it from the \
             same files by itself"
        }
        Reason::PermissionDenied => {
            "see your rules with `conclave access whoami`, and ask an administrator"
        }
        Reason::CiphertextInvalid => {
            "check that the ciphertext is whole, and that you give the context that it was encrypted with (for a public key: the version and the OAEP label)"
        }
        Reason::PublicKeyInvalid => {
            "give the peer's public key of the same curve as the key: see `conclave key get`"
        }
        Reason::LimitReached => {
            "remove what is not needed; the manual (Configuration) lists the limits"
        }
        Reason::KeyState => {
            "see the states with `conclave key get` or `conclave datakey get`; the manual (Key lifecycle) \
             explains what each state allows, and which states can follow"
        }
        Reason::KeyPurpose => {
            "name a key with an algorithm for this operation: see `conclave key list`"
        }
        Reason::KeyCompromised => {
            "ask an administrator for the rule `allow NAME use-compromised on KEYRING`"
        }
        Reason::SignatureInvalid => {
            "check that the message is whole, and name the --version and the --scheme that it was signed with"
        }
        Reason::HsmNotOffered => {
            "see the manual (Algorithms) for what HSMs have, or use --protection software"
        }
        Reason::AlgorithmNotApproved => {
            "see the manual (FIPS) for the algorithms that you can use instead"
        }
        Reason::KeyInUse => {
            "see with `conclave key get` and `conclave audit list` who uses it; --force destroys \
             the key anyway"
        }
        Reason::NotDestroyed => {
            "see with `conclave key get` when the key will be destroyed; if only a version is \
             destroyed, name it with --version"
        }
        Reason::KeyNotExportable => {
            "create another key with --exportable, and re-encrypt the data of this key under the \
             new key"
        }
        Reason::DataKeyNotFound => "look for the id with `conclave datakey list KEY`",
        Reason::DataKeysLeft => "see with `conclave key get` which versions wrap data keys",
        Reason::ContextMismatch => "see the context with `conclave datakey get`",
        Reason::MacInvalid => {
            "check that the message is whole, and name the --version that the code was made with"
        }
        Reason::KeyMismatch => "leave --key out, or name the key that made the ciphertext",
        Reason::ImportJobNotFound | Reason::ImportJobExpired | Reason::ImportJobUsed => {
            "make another import job and wrap the key with its public key, or let `conclave key import --material` do both"
        }
        Reason::KeyOrigin => "`conclave key get` shows the origin of the key, which never changes",
        Reason::LoanGuarded => "keep the date, or ask for `conclave key remove-material`",
        Reason::MaterialMismatch => "import the same material as in this key's first import",
        Reason::ImportJobProtection => {
            "give the same --protection to `conclave key import` and to `conclave import-job create`"
        }
        Reason::ImportJobKeyring => "make an import job for the keyring of the key",
        Reason::WrappedKeyInvalid => {
            "check --algorithm, and that the material has the form that `conclave import-job wrap \
             --help` names; if you wrapped it yourself, check the job's public key and --method"
        }
        Reason::NodeSealed => {
            "name another node. If `conclave status` shows this one as sealed, have custodians run `conclave custody attend`. A new cluster first needs `conclave custody ceremony`"
        }
        Reason::StateDiffers => {
            "use another node; keep this one's disk for examination, and treat the node as lost (manual: Incidents)"
        }
        Reason::NodeUnsealed => "nothing: the node serves already",
        // One text of this refusal is in audit records, so it cannot change. It names `custody init`, which leaves the signatures off.
        Reason::CustodyNotInitialized => {
            "an administrator runs `conclave custody ceremony`, and each custodian runs `conclave custody attend`"
        }
        Reason::ClusterNotFormed => "try again when `conclave status` shows a leader",
        Reason::NodeStopping => "name another node, or try again when it runs",
        Reason::NodeOutdated => "upgrade the node, or name another one",

        Reason::RequestIdReused => "use a new request id for each request",
        Reason::ShareMangled => {
            "submit the share file as the ceremony made it; if the file is damaged, use another \
             copy"
        }
        Reason::CustodySettled => "see with `conclave custody status` who the custodians are",
        Reason::CustodianNotJoined => {
            "have them run `conclave custody join`, and look at `conclave custody status`"
        }
        Reason::CustodyNotConfirmed => {
            "have them run `conclave custody confirm`, or hold the ceremony again without them"
        }
        Reason::ShareOfAnother => "submit your own share, or use the certificate of its custodian",
        Reason::ShareOldGeneration | Reason::ShareSetReplaced => {
            "submit the share of the last ceremony"
        }
        Reason::ShareOtherCluster => {
            "check which cluster the share belongs to, and which cluster the addresses belong to"
        }
        Reason::ShareRepeated => {
            "see with `conclave custody status` whose shares the nodes have; other custodians must \
             submit their shares"
        }
        Reason::SharesDoNotRebuild => "keep the shares and the node's disk for examination",
        Reason::NoQuorum => {
            "see with `conclave status` which nodes are missing, and bring them back. If most nodes are gone for good, make a new \
             cluster from one that is left: `conclave backup restore --survivor` (manual: Two of three nodes are lost)"
        }
        Reason::InvitationRefused => {
            "ask the holder of the authority for a new one: `conclave authority invite`"
        }
        Reason::SettingsRefused => {
            "correct what the message names, and repeat the command: the node has changed nothing"
        }
        Reason::AboveLevel | Reason::LevelNotSupported | Reason::NotNextLevel => {
            "see with `conclave cluster level` what each node supports; the manual (Upgrade) explains upgrades"
        }
        Reason::TimeIsRight => "nothing: `conclave status` warns when recorded time is wrong",
        Reason::OutcomeUnknown => {
            "check in a minute whether the request was done, and repeat it if it was not done"
        }
        Reason::MaterialTampered => "keep the node's disk for examination, and use another node",
        Reason::ArchiveFailed => "see \"The archive fails\" in the manual (Audit log)",
        Reason::StorageFailed => "look at the node's disk and log",
        Reason::HsmFailed => "look at the node's HSM and log",
        Reason::CryptoFailed => {
            "name another node; check the memory and the log of the node that failed"
        }
        Reason::Overloaded | Reason::Contended => "try again in a moment",
        Reason::MemberNotFound | Reason::MemberExists | Reason::MemberState => {
            "see the members with `conclave cluster members`, and their condition with `conclave status`"
        }
        Reason::HandoverState | Reason::KekMissing => {
            "see with `conclave custody status` how far the handover is, and who must do what"
        }
        Reason::MajorityAtRisk => {
            "use `conclave cluster replace`, or change two voters at once (see `conclave cluster add --help`); --force accepts the risk"
        }
        Reason::LastAdmin => "see who is an admin with `conclave access list`",
        Reason::RuleNotFound => "copy the whole rule from `conclave access list`",
        Reason::DataKeyChanged => "read the data key again, and repeat your change",
        Reason::LabelTaken => {
            "choose another label, or remove it from the other data key: see `conclave datakey list`"
        }
        Reason::RulesChanged => "read the rules again, and repeat your change",
        Reason::QuotaExceeded => {
            "see your limits with `conclave access whoami`; an administrator can raise them"
        }
        Reason::ApprovalNeeded => {
            "ask the approvers to run `conclave approve NUMBER`; for `touch`, run it yourself. For an import, an export, or a change of members or regions, then repeat your command"
        }
        Reason::ApproversMissing | Reason::KeyNotEnrolled => {
            "see the `enrol` rules with `conclave access list`, and compare them with `ssh-keygen -l`"
        }
        Reason::TokenInvalid => "the manual (Authentication) lists what a token needs",
        Reason::BindingNotFound => {
            "ask an administrator for a `bind` rule; if you have several, choose one with --as"
        }
        Reason::CertificateNeeded => {
            "ask your certificate authority for a certificate in your name, and call with it"
        }
        Reason::PasskeyNotFound => "see the fingerprints with `conclave console passkeys`",
        Reason::IssuerNotFound => "see the issuers with `conclave access issuer list`",
        Reason::CredentialExists => "change the rule with `conclave access edit '*'`",
        Reason::CredentialInvalid => "check the credential, and that you call the right port",
        Reason::AuthenticationEnded => {
            "run `conclave login` again, or ask an administrator for a new certificate or credential"
        }
        Reason::TargetNotFound => "see the targets with `conclave cloud target list`",
        Reason::AskHome => "make this call at home, at an address in the message",
        Reason::LeaseEnded => {
            "call home or another region, and see `conclave region status` in this region"
        }
        Reason::NoSecondSite => {
            "repair the link to a region, or run `conclave region share KEYRING REGION --second-site off` at home"
        }
        Reason::RegionsPending => {
            "do not rely on the change yet. Run `conclave region wait` at home: when it ends, each change that was made holds everywhere"
        }
        Reason::RegionNotFound | Reason::RegionState => {
            "see `conclave region status`, at home and in the region"
        }
        Reason::KeyNotShareable => "keep this key in a keyring that is not shared",
        Reason::TargetState => {
            "see `conclave cloud target list` and `conclave cloud target add --help`"
        }
        Reason::CopyNotFound | Reason::CopyState | Reason::CopiesLeft => {
            "see the copies with `conclave cloud list`"
        }
        Reason::KeyDoesNotFit => {
            "use another key or target: `conclave cloud push --help` says what a target takes"
        }
        Reason::ApprovalRuleMissing => {
            "add a rule such as `require 2 of A,B,C for export,state,destroy,access on KEYRING`"
        }
        Reason::DeliveryRefused => {
            "see whom the target trusts with `conclave cloud target list`; the audit log has the hash of the refused key"
        }
        Reason::KeyringOpen => "see `conclave access close --help`",
        Reason::CustodiansNeeded => {
            "see what waits for the custodians with `conclave custody protect`"
        }
        Reason::ProposalVoid => "ask the requester to repeat the command",
        Reason::ApprovalNotCounted => "ask another approver: see `conclave proposal list`",
        Reason::ApprovalInvalid => {
            "sign with `conclave approve`, and with a key of type ed25519-sk, ecdsa-sk or ed25519"
        }
        Reason::TouchMissing => {
            "sign with `conclave approve`, and with a FIDO key that asks for a touch"
        }
        Reason::BodyTooLong
        | Reason::Conflict
        | Reason::DeadlineExceeded
        | Reason::InvalidRequest
        | Reason::Malformed => return None,
    })
}

fn by_code(code: Code) -> &'static str {
    match code {
        Code::Unavailable | Code::Unknown | Code::Cancelled => {
            "check the addresses, that the nodes run, and that your certificate and its authority \
             belong to this cluster. A revoked certificate needs a new invitation"
        }
        Code::DeadlineExceeded => {
            "see with `conclave status` which nodes answer; a longer --timeout may help"
        }
        Code::InvalidArgument | Code::OutOfRange => "correct the request",
        Code::NotFound => "check the name",
        Code::AlreadyExists => "choose another name, or use the existing one",
        Code::PermissionDenied | Code::Unauthenticated => {
            "see who you are with `conclave access whoami`, and ask an administrator"
        }
        Code::FailedPrecondition => "bring it into the state that the message asks for first",
        Code::ResourceExhausted | Code::Aborted => "try again in a moment",
        Code::Unimplemented => {
            "check that you call the API port, and compare the versions of client and node"
        }
        Code::Ok | Code::Internal | Code::DataLoss => "look at the node's log",
    }
}
