"""Each command and each operation of an API must have a row, or a reason here why it needs none."""

import re
import unittest

from harness import ROOT
from rows import ROWS

# They read, use a key, make an import job, or work on files.
NO_CHANGE = """
    status, key list, key get, key history, key public, key csr, key certificate, key export, alias list, import-job create, import-job get,
    import-job list, import-job wrap, encrypt, decrypt, datakey generate-pair, datakey decrypt, datakey get, datakey list, reencrypt,
    migrate, mac, sign, verify, asymmetric-decrypt, decapsulate, agree, random, inventory, cloud target list, cloud list, cloud diff,
    audit list, audit tail, audit export, audit archive, audit witness, audit root, audit prove, audit verify, evidence verify,
    evidence records, cluster plan, cluster members, cluster drill, region status, region wait, authority list, backup verify, access list,
    access test, access who, access issuer list, access whoami, proposal list, console passkeys, custody keygen, custody status,
    debug bundle, manual, completions,
    vault Read, vault ReadAsSecrets, vault LookUp, vault Csr, vault ExportPublic, vault Decrypt, vault Rewrap, vault DataKey, vault Hmac,
    vault Sign, vault Verify,
    aws DescribeKey, aws ListKeys, aws GetKeyLastUsage, aws GetParametersForImport, aws GetKeyPolicy, aws PutKeyPolicy, aws ListKeyPolicies,
    aws ListGrants, aws ListAliases, aws ListResourceTags, aws GetKeyRotationStatus, aws ListKeyRotations, aws Encrypt, aws Decrypt,
    aws ReEncrypt, aws GenerateRandom, aws Sign, aws Verify, aws GenerateMac, aws VerifyMac, aws GetPublicKey, aws DeriveSharedSecret,
    aws Decapsulate, aws GenerateDataKey, aws GenerateDataKeyWithoutPlaintext, aws GenerateDataKeyPair,
    aws GenerateDataKeyPairWithoutPlaintext
"""

# They change the cluster as a whole, or something outside it, so they cannot run side by side in one cluster. These tests have them.
ELSEWHERE = {
    "chaos/sim/src/custodians.rs": """custody join, custody init, custody confirm, custody unseal, custody cancel, custody rehearse,
        custody reshare, custody rotate-root, custody rotate-kek, custody approve, custody accept, custody abandon, custody discard,
        custody lost""",
    "chaos/sim/src/operator.rs": """cluster add, cluster replace, cluster remove, cluster promote, cluster demote, cluster transfer-leader,
        cluster move, cluster level""",
    "chaos/sim/src/regions": "region follow, region add, region approve, region share, region unshare, region remove",
    "chaos/sim/src/officers.rs": "approve, proposal withdraw",
    "chaos/sim/src/visitors.rs": "login, access issuer refresh, vault Renew, vault Revoke",
    "chaos/sim/src/clerk.rs": """cloud target add, cloud target remove, cloud push, cloud retire, cloud apply, console enrol,
        console renew, console revoke, console sign-out""",
    "chaos/crossings/tests/test_lost_home.py": "region leave, region hand-back, region take-over, custody seal, authority revoke",
    "chaos/checker/src/calls/kept.rs": "audit forget",
    "chaos/recovery": "cluster backup",
    "chaos/setup": """custody ceremony, custody attend, cluster reload, authority invite, authority admit, authority issue, authority renew,
        authority replace, authority import, enrol, renew""",
    "crates/server/tests/node/clocks.rs": "cluster correct-time",
}


def names(text: str) -> set[str]:
    return {it.strip() for it in text.split(",")}


def found(path: str, pattern: str, within: str = "(?s).*") -> list[str]:
    parts = re.findall(within, (ROOT / path).read_text())
    return [it for part in parts for it in re.findall(pattern, part, re.MULTILINE)]


def operations() -> set[str]:
    commands = found("docs/reference/cli.md", r"^## conclave (.+)")
    aws = found("crates/doors/aws/src/operations.rs", r"^    (\w+) +=> \w+\(")
    vault = found("crates/doors/vault/src/route.rs", r"^    (\w+)", r"(?s)enum \w*Action.*?\n}")
    kmip = found("crates/doors/kmip/src/operations/mod.rs", r"Self::(\w+)", r"(?s)impl Operation.*?\n}")
    return {*commands, *(f"aws {it}" for it in aws), *(f"vault {it}" for it in vault), *(f"kmip {it}" for it in kmip)}


class Table(unittest.TestCase):
    def test_each_operation_has_a_row_or_a_reason(self):
        excused = names(NO_CHANGE).union(*map(names, ELSEWHERE.values()))
        crossed = {it for it in operations() if any(f"{row.name} ".startswith(f"{it} ") for row in ROWS)}
        self.assertEqual(operations() - crossed - excused, set(), "add a row to rows.py")
        self.assertEqual(excused - operations() | excused & crossed, set(), "remove these from test_table.py")
        self.assertEqual([it for it in ELSEWHERE if not (ROOT / it).exists()], [])
