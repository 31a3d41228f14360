//! Advice for failed calls, if the node gave none.

use tonic::Code;

/// Advice for a failed call, by its stable reason or else by its code.
pub fn remedy(reason: &str, code: Code) -> &'static str {
    of_keys(reason)
        .or_else(|| of_rules(reason))
        .or_else(|| of_imports(reason))
        .or_else(|| of_nodes(reason))
        .or_else(|| of_changes(reason))
        .unwrap_or_else(|| by_code(code))
}

/// Reasons about keys and their users.
fn of_keys(reason: &str) -> Option<&'static str> {
    Some(match reason {
        "KEY_NOT_FOUND" => "look for the name with `conclave key list`",
        "RECORD_NOT_FOUND" => "look for the record with `conclave audit list`",
        "ALIAS_NOT_FOUND" => "look for the name with `conclave alias list`",
        "ALIAS_EXISTS" | "KEY_EXISTS" => "choose a name that no key and no alias has",
        "NAME_CASE" => "use the name that exists, or choose one that differs in more than case",
        "ALIAS_MOVED" => {
            "see with `conclave alias list` which key the alias leads to, and decide again"
        }
        "ALIAS_PURPOSE" | "ALIAS_KEYRING" => "choose a key of the same keyring and purpose",
        "NAMED_BY_ALIAS" => {
            "if you mean the key that the message names, repeat the command with the name of that \
             key"
        }
        "PAGE_TOKEN_INVALID" => "begin the list again, without a page token",
        "VERSION_NOT_FOUND" => "look for the version with `conclave key get`",
        "CERTIFICATE_ENDED" => {
            "run `conclave login` again, or get a new certificate from the authority of the cluster; a program loads it from the \
             same files by itself"
        }
        "PERMISSION_DENIED" => {
            "see your rules with `conclave access whoami`, and ask an administrator"
        }
        "CIPHERTEXT_INVALID" => {
            "check that the ciphertext is whole, and that you give the context that it was encrypted with (for a public key: the version and the OAEP label)"
        }
        "PUBLIC_KEY_INVALID" => {
            "give the peer's public key of the same curve as the key: see `conclave key get`"
        }
        "LIMIT_REACHED" => "remove what is not needed; docs/configuration.md lists the limits",
        "KEY_STATE" => {
            "see the states with `conclave key get` or `conclave datakey get`; docs/lifecycle.md \
             explains what each state allows, and which states can follow"
        }
        "KEY_PURPOSE" => "name a key with an algorithm for this operation: see `conclave key list`",
        "KEY_COMPROMISED" => {
            "ask an administrator for the rule `allow NAME use-compromised on KEYRING`"
        }
        "SIGNATURE_INVALID" => {
            "check that the message is whole, and name the --version and the --scheme that it was signed with"
        }
        "HSM_NOT_OFFERED" => {
            "see docs/algorithms.md for what HSMs have, or use --protection software"
        }
        "ALGORITHM_NOT_APPROVED" => "see docs/fips.md for the algorithms that you can use instead",
        "KEY_IN_USE" => {
            "see with `conclave key get` and `conclave audit list` who uses it; --force destroys \
             the key anyway"
        }
        "NOT_DESTROYED" => {
            "see with `conclave key get` when the key will be destroyed; if only a version is \
             destroyed, name it with --version"
        }
        "KEY_NOT_EXPORTABLE" => {
            "create another key with --exportable, and re-encrypt the data of this key under the \
             new key"
        }
        "DATA_KEY_NOT_FOUND" => "look for the id with `conclave datakey list KEY`",
        "DATA_KEYS_LEFT" => "see with `conclave key get` which versions wrap data keys",
        "CONTEXT_MISMATCH" => "see the context with `conclave datakey get`",
        "MAC_INVALID" => {
            "check that the message is whole, and name the --version that the code was made with"
        }
        "KEY_MISMATCH" => "leave --key out, or name the key that made the ciphertext",
        _ => return None,
    })
}

fn of_imports(reason: &str) -> Option<&'static str> {
    Some(match reason {
        "IMPORT_JOB_NOT_FOUND" | "IMPORT_JOB_EXPIRED" | "IMPORT_JOB_USED" => {
            "make another import job and wrap the key with its public key, or let `conclave key import --material` do both"
        }
        "KEY_ORIGIN" => "`conclave key get` shows the origin of the key, which never changes",
        "LOAN_GUARDED" => "keep the date, or ask for `conclave key remove-material`",
        "MATERIAL_MISMATCH" => "import the same material as in this key's first import",
        "IMPORT_JOB_PROTECTION" => {
            "give the same --protection to `conclave key import` and to `conclave import-job create`"
        }
        "IMPORT_JOB_KEYRING" => "make an import job for the keyring of the key",
        "WRAPPED_KEY_INVALID" => {
            "check --algorithm, and that the material has the form that `conclave import-job wrap \
             --help` names; if you wrapped it yourself, check the job's public key and --method"
        }
        _ => return None,
    })
}

/// Reasons about nodes and custodians.
fn of_nodes(reason: &str) -> Option<&'static str> {
    Some(match reason {
        "NODE_SEALED" => {
            "name another node. If `conclave status` shows this one as sealed, have custodians run `conclave custody unseal`"
        }
        "STATE_DIFFERS" => {
            "use another node; keep this one's disk for examination, and treat the node as lost (docs/operations.md)"
        }
        "NODE_UNSEALED" => "nothing: the node serves already",
        "CUSTODY_NOT_INITIALIZED" => {
            "custodians run `conclave custody join`, then an administrator runs `conclave custody init`"
        }
        "CLUSTER_NOT_FORMED" => "try again when `conclave status` shows a leader",
        "NODE_STOPPING" => "name another node, or try again when it runs",
        "NODE_OUTDATED" => "upgrade the node, or name another one",

        "REQUEST_ID_REUSED" => "use a new request id for each request",
        "SHARE_MANGLED" => {
            "submit the share file as the ceremony made it; if the file is damaged, use another \
             copy"
        }
        "CUSTODY_SETTLED" => "see with `conclave custody status` who the custodians are",
        "CUSTODIAN_NOT_JOINED" => {
            "have them run `conclave custody join`, and look at `conclave custody status`"
        }
        "CUSTODY_NOT_CONFIRMED" => {
            "have them run `conclave custody confirm`, or hold the ceremony again without them"
        }
        "SHARE_OF_ANOTHER" => "submit your own share, or use the certificate of its custodian",
        "SHARE_OLD_GENERATION" | "SHARE_SET_REPLACED" => "submit the share of the last ceremony",
        "SHARE_OTHER_CLUSTER" => {
            "check which cluster the share belongs to, and which cluster the addresses belong to"
        }
        "SHARE_REPEATED" => {
            "see with `conclave custody status` whose shares the nodes have; other custodians must \
             submit their shares"
        }
        "SHARES_DO_NOT_REBUILD" => "keep the shares and the node's disk for examination",
        "NO_QUORUM" => "see with `conclave status` which nodes are missing, and bring them back",
        "ABOVE_LEVEL" | "LEVEL_NOT_SUPPORTED" | "NOT_NEXT_LEVEL" => {
            "see with `conclave cluster level` what each node supports; docs/operations.md explains upgrades"
        }
        "TIME_IS_RIGHT" => "nothing: `conclave status` warns when recorded time is wrong",
        "OUTCOME_UNKNOWN" => {
            "check in a minute whether the request was done, and repeat it if it was not done"
        }
        "MATERIAL_TAMPERED" => "keep the node's disk for examination, and use another node",
        "ARCHIVE_FAILED" => "see \"The archive fails\" in docs/audit.md",
        "STORAGE_FAILED" => "look at the node's disk and log",
        "HSM_FAILED" => "look at the node's HSM and log",
        "CRYPTO_FAILED" => {
            "name another node; check the memory and the log of the node that failed"
        }
        "OVERLOADED" | "CONTENDED" => "try again in a moment",
        _ => return None,
    })
}

/// Reasons about changes of the cluster itself.
fn of_changes(reason: &str) -> Option<&'static str> {
    Some(match reason {
        "MEMBER_NOT_FOUND" | "MEMBER_EXISTS" | "MEMBER_STATE" => {
            "see the members with `conclave cluster members`, and their condition with `conclave status`"
        }
        "HANDOVER_STATE" | "KEK_MISSING" => {
            "see with `conclave custody status` how far the handover is, and who must do what"
        }
        "MAJORITY_AT_RISK" => {
            "use `conclave cluster replace`, or change two voters at once (see `conclave cluster add --help`); --force accepts the risk"
        }
        _ => return None,
    })
}

fn of_rules(reason: &str) -> Option<&'static str> {
    Some(match reason {
        "LAST_ADMIN" => "see who is an admin with `conclave access list`",
        "RULE_NOT_FOUND" => "copy the whole rule from `conclave access list`",
        "DATA_KEY_CHANGED" => "read the data key again, and repeat your change",
        "LABEL_TAKEN" => {
            "choose another label, or remove it from the other data key: see `conclave datakey list`"
        }
        "RULES_CHANGED" => "read the rules again, and repeat your change",
        "QUOTA_EXCEEDED" => {
            "see your limits with `conclave access whoami`; an administrator can raise them"
        }
        "APPROVAL_NEEDED" => {
            "ask the approvers to run `conclave approve NUMBER`; for `touch`, run it yourself"
        }
        "APPROVERS_MISSING" | "KEY_NOT_ENROLLED" => {
            "see the `enrol` rules with `conclave access list`, and compare them with `ssh-keygen -l`"
        }
        "TOKEN_INVALID" => "docs/logins.md lists what a token needs",
        "BINDING_NOT_FOUND" => {
            "ask an administrator for a `bind` rule; if you have several, choose one with --as"
        }
        "CERTIFICATE_NEEDED" => {
            "ask your certificate authority for a certificate in your name, and call with it"
        }
        "PASSKEY_NOT_FOUND" => "see the fingerprints with `conclave console passkeys`",
        "ISSUER_NOT_FOUND" => "see the issuers with `conclave access issuer list`",
        "CREDENTIAL_EXISTS" => "change the rule with `conclave access edit '*'`",
        "CREDENTIAL_INVALID" => "check the credential, and that you call the right port",
        "AUTHENTICATION_ENDED" => {
            "run `conclave login` again, or ask an administrator for a new certificate or credential"
        }
        "TARGET_NOT_FOUND" => "see the targets with `conclave cloud target list`",
        "TARGET_STATE" => "see `conclave cloud target list` and `conclave cloud target add --help`",
        "COPY_NOT_FOUND" | "COPY_STATE" | "COPIES_LEFT" => {
            "see the copies with `conclave cloud list`"
        }
        "KEY_DOES_NOT_FIT" => {
            "use another key or target: `conclave cloud push --help` says what a target takes"
        }
        "APPROVAL_RULE_MISSING" => {
            "add a rule such as `require 2 of A,B,C for export,state,destroy,access on KEYRING`"
        }
        "DELIVERY_REFUSED" => {
            "see whom the target trusts with `conclave cloud target list`; the audit log has the hash of the refused key"
        }
        "KEYRING_OPEN" => "see `conclave access close --help`",
        "PROPOSAL_VOID" => "ask the requester to repeat the command",
        "APPROVAL_NOT_COUNTED" => "ask another approver: see `conclave proposal list`",
        "APPROVAL_INVALID" => {
            "sign with `conclave approve`, and with a key of type ed25519-sk, ecdsa-sk or ed25519"
        }
        "TOUCH_MISSING" => {
            "sign with `conclave approve`, and with a FIDO key that asks for a touch"
        }
        _ => return None,
    })
}

fn by_code(code: Code) -> &'static str {
    match code {
        Code::Unavailable | Code::Unknown | Code::Cancelled => {
            "check the addresses, that the nodes run, and that your certificate and its authority \
             belong to this cluster"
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
