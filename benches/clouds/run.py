"""Times a round of the bridge with many keys on three targets, and counts its calls. See docs/integrations/cloud-byok.md.

    make build bridge
    chaos/harness/run bench "$(cluster/dev/prerequisites.sh clouds)" benches/clouds/run.py [KEYS]
"""

import bisect
import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[2] / "crates/bridge/tests"))
from fakes.aws import settle  # noqa: E402
from fakes.wire import der, rsa_key  # noqa: E402
from places import PLACES  # noqa: E402
from world import FAST, Case, call, clouds, conclave  # noqa: E402

# The default quotas: a cloud, its calls, and how many of them it allows in how many seconds.
QUOTAS = [
    ("aws", "DescribeKey|ListResourceTags", 2_000, 1), ("aws", "ListKeys|ListAliases|ListKeyRotations", 100, 1), ("aws", "GetKeyLastUsage", 5, 1),
    ("azure", "List.*|Get.*", 2_000, 10), ("google", "List.*|Get.*", 300, 60),
]


def plant(place, name: str, mark: str) -> None:
    """Makes what a bridge leaves if it dies before its report. Real imports would take hours."""
    if place.cloud == "aws":
        made = place.call("CreateKey", Origin="EXTERNAL", Tags=[{"TagKey": "conclave-copy", "TagValue": mark}])["KeyMetadata"]["KeyId"]
        place.call("CreateAlias", AliasName=f"alias/conclave-{name}", TargetKeyId=made)
        material = {"KeyMaterialId": "1", "KeyMaterialState": "CURRENT", "ImportState": "IMPORTED", "KeyMaterialDescription": "Conclave version 1"}
        place.key(name)["materials"] = {"1": {**material, "bytes": bytes(32)}}
        settle(place.key(name))
    elif place.cloud == "azure":
        place.vault.add(f"conclave-{name}", bytes(32), tags={"conclave-copy": mark, "conclave-version": "1"})
    else:
        key = place.ring.add(f"conclave-{name}", labels={"conclave-copy": mark})
        key["primary"] = place.ring.add_version(f"conclave-{name}", bytes(32), importJob="conclave-version-1-0")


def say(text: str, began: float = time.monotonic()) -> None:
    print(f"[{time.monotonic() - began:.0f} s] {text}", file=sys.stderr)


def main(count: int) -> None:
    case = Case()
    case.setUp()
    places = [case.target(it) for it in PLACES]
    for it in places:
        conclave("cloud", "target", "add", it.target, *it.options[:2], "--trust-bridge", "app", "--without-approvals", "--replace")
    say("creates the keys")
    with ThreadPoolExecutor(4) as pool:
        keys = list(pool.map(case.create, (f"k{it}" for it in range(count))))
    say("pushes them")
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda it: conclave("cloud", "push", *keys[it[1]:it[1] + 250], "--to", it[0].target), ((it, n) for it in places for n in range(0, count, 250))))
    say("plants the copies")
    for place in places:
        export = {3: 1, 4: der(rsa_key("any")), 8: place.target, 10: case.revision(place)}
        with ThreadPoolExecutor(16) as pool:
            list(pool.map(lambda key: call("app", "CryptoService/ExportKey", {2: key, **export}), keys))
        for name, it in case.listed(place).items():
            plant(place, name, it["tag"])
    say("the bridge finds them")
    case.start("--once", *FAST).communicate()
    assert [case.differences(it) for it in places] == [{}] * 3
    for place in places:
        for number in range(10):
            place.disable(f"k{number}")

    say("the measured round")
    del clouds().calls[:]
    began = time.monotonic()
    log = case.start("--once").communicate()[1]
    print(f"{count} keys on three targets: {time.monotonic() - began:.1f} s")
    assert [len(case.differences(it)) for it in places] == [10] * 3, log
    for target, ms in re.findall(r'target="(\S+)".* ms=(\d+)', log):
        print(f"  {target}: {int(ms) / 1000:.1f} s")
    for cloud, names, allowed, seconds in QUOTAS:
        times = [at for at, it, name in clouds().calls if it == cloud and re.fullmatch(names, name)]
        peak = max(bisect.bisect_left(times, at + seconds) - place for place, at in enumerate(times))
        print(f"  {cloud} {names}: {len(times)} calls, at most {peak} in {seconds} s, of {allowed} allowed")
        assert peak <= allowed


main(int(sys.argv[1]) if sys.argv[1:] else 10_000)
