"""Ordinary kinds of work, sent by `wrk`: to Conclave and to OpenBao in turn, and to two APIs of Conclave."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path
from statistics import geometric_mean, median

import chart
import wrk
from binaries import bao_binary
from conclave import KEYRING, PRINCIPAL, Conclave
from distance import Distance
from machine import rss_mib
from openbao import OpenBao
from processes import Children, Unmeasured
from systems import Bench
from transit import Transit, Work


class Server:
    """One of the two, with its keys."""

    def __init__(self, children: Children, server: tuple[str, Path], mount: str, token: str) -> None:
        self._children, self._transit, self.token = children, Transit(server, mount, token), token
        self.work = self._transit.prepare()

    @staticmethod
    def of(conclave: Conclave, children: Children) -> Server:
        """Conclave's leader."""
        token = conclave.new_credential(PRINCIPAL, KEYRING).read_text().strip()
        return Server(children, conclave.server(), KEYRING, token)

    def load(self, work: Work, seconds: int, instead: wrk.Request | None = None) -> wrk.Figures:
        """Fails if any request does."""
        file = self._children.scratch / "shape"
        file.write_bytes(self._transit.written(work))
        request, address = instead or wrk.Request("/", "", {}, replay=file), self._transit.address
        seen = wrk.run(self._children, f"https://{address}", request, work.callers, seconds)
        # wrk takes the end of a connection for an error.
        if not seen.requests or (seen.failed and work.connection != "close"):
            raise Unmeasured(f"{address} has failed {seen.failed} of {seen.requests} requests to {work.about}")
        return seen


def _column(rounds: Sequence[wrk.Figures]) -> str:
    return f"{median(it.rate for it in rounds):,.0f}/s, {median(it.p50_ms for it in rounds):.1f} ms"


def beside_openbao(bench: Bench, names: Sequence[str], far_ms: float | None, chart_file: Path | None) -> None:
    """Prints each row when it is measured. `far_ms` is a round trip between the nodes."""
    conclave, children, distance = bench.conclave, bench.children, Distance(bench.children)
    bao = bao_binary(bench.bao, children)
    openbao = OpenBao(bao, children, children.scratch / "openbao", distance.port_for if far_ms else int)
    if far_ms:
        distance.separate(conclave)
    ours = Server.of(conclave, children)
    token = openbao.admin(openbao.nodes(), "auth/token/create", {})["auth"]["client_token"]
    theirs = Server(children, openbao.server(), "transit", token)
    if unknown := set(names) - set(ours.work):
        raise Unmeasured(f"there is no shape {', '.join(unknown)}: choose from {', '.join(ours.work)}")

    def one_round(name: str) -> tuple[wrk.Figures, wrk.Figures, float]:
        distance.set(0)
        near = ours.load(ours.work[name], bench.seconds)
        distance.set(far_ms or 0)
        seen = ours.load(ours.work[name], bench.seconds) if far_ms else near
        return seen, theirs.load(theirs.work[name], bench.seconds), seen.p50_ms - near.p50_ms

    print("| work | callers | Conclave: rate, p50 | OpenBao | ratio |" + " round trips added to p50 |" * bool(far_ms))
    print("|---" * (5 + bool(far_ms)) + "|")
    ratios = []
    for name in names or ours.work:
        work, rounds = ours.work[name], [one_round(name) for _ in range(bench.rounds)]
        title = f"{work.about} ({work.callers} caller{'s' * (work.callers > 1)})"
        ratios.append((title, median(one.rate / other.rate for one, other, _ in rounds)))
        ones, others, added = zip(*rounds, strict=True)
        row = f"| {work.about} | {work.callers} | {_column(ones)} | {_column(others)} | {ratios[-1][1]:.2f} |"
        print(row + (f" {median(added) / far_ms:.2f} |" if far_ms else ""), flush=True)
    print(f"\ngeometric mean: {geometric_mean(it for _, it in ratios):.2f}")
    memory = [max(map(rss_mib, it.pids())) for it in (conclave, openbao)]
    print(f"memory of the largest node: {memory[0]:.0f} MiB, and of OpenBao's: {memory[1]:.0f} MiB")
    if chart_file:
        chart_file.write_text(chart.bars(ratios))


def as_json(bench: Bench) -> None:
    """The same encryption as JSON and through Vault's API."""
    server = Server.of(bench.conclave, bench.children)
    print("| callers | JSON | Vault's API | ratio |\n|---|---|---|---|")
    for name in ("1-caller", "8-callers", "64-callers"):
        work = server.work[name]
        path, body = work.requests[0]
        assert body is not None
        key = path.replace("encrypt", KEYRING, 1)
        ours = json.dumps({"key": key, "plaintext": body["plaintext"], "aad": body["associated_data"]})
        requests = (
            wrk.Request("/conclave.v1.CryptoService/Encrypt", ours, {"Authorization": f"Bearer {server.token}"}),
            wrk.Request(f"/v1/{KEYRING}/{path}", json.dumps(body), {"X-Vault-Token": server.token}),
        )
        rounds = [[server.load(work, bench.seconds, it) for it in requests] for _ in range(bench.rounds)]
        columns = " | ".join(map(_column, zip(*rounds, strict=True)))
        ratio = median(one.rate / other.rate for one, other in rounds)
        print(f"| {work.callers} | {columns} | {ratio:.2f} |", flush=True)
