"""Load over HTTP by `wrk`: kept-alive TLS connections, each asking again when it is answered."""

from __future__ import annotations

import json
import re
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from processes import Children, Unmeasured, need, tail

# Longer than any answer takes, so that wrk's histogram holds the slowest too.
ANSWER_SECONDS_MAX = 30

# wrk rounds what it prints for people, so the figures come from its Lua hook.
DONE = r"""
done = function(summary, latency, requests)
  local e = summary.errors
  io.write(string.format(
    '\nFIGURES {"requests":%d,"us":%d,"p50_us":%d,"p99_us":%d,"refused":%d,"broken":%d}\n',
    summary.requests, summary.duration, latency:percentile(50), latency:percentile(99),
    refused and refused() or e.status, e.connect + e.read + e.write + e.timeout))
end
"""

REPLAYED = """
local all, n = {}, 0
for one in io.open(%s, "rb"):read("*a"):gmatch("%%Z+") do all[#all + 1] = one end
request = function()
  n = n %% #all + 1
  return all[n]
end
"""

# By itself, wrk counts only statuses from 400 as errors.
ONLY_200 = """
others = 0
response = function(status)
  if status ~= 200 then others = others + 1 end
end
local only_thread
setup = function(thread) only_thread = thread end
refused = function() return only_thread:get("others") end
"""


@dataclass(frozen=True)
class Request:
    """What each request is."""

    path: str
    body: str
    headers: Mapping[str, str]
    only_200: bool = False  # every other status is a failure
    replay: Path | None = None  # instead: the requests of this file in turn, with a zero byte between them


@dataclass(frozen=True)
class Figures:
    """What wrk saw."""

    requests: int
    seconds: float
    p50_ms: float
    p99_ms: float
    failed: int

    @property
    def rate(self) -> float:
        """Requests in a second."""
        return self.requests / self.seconds


def _quoted(text: str) -> str:
    """A Lua string that holds exactly this."""
    plain = (chr(b) if 32 <= b < 127 and chr(b) not in '"\\' else f"\\{b:03d}" for b in text.encode())
    return '"' + "".join(plain) + '"'


def script(request: Request) -> str:
    """The Lua program of one run."""
    headers = {"Content-Type": "application/json", **request.headers}
    lines = ['wrk.method = "POST"', f"wrk.body = {_quoted(request.body)}"]
    lines += [f"wrk.headers[{_quoted(name)}] = {_quoted(value)}" for name, value in headers.items()]
    if request.replay:
        lines.append(REPLAYED % _quoted(str(request.replay)))
    if request.only_200:
        lines.append(ONLY_200)
    return "\n".join(lines) + DONE


def parse(printed: str) -> Figures:
    """The figures in what wrk printed."""
    found = re.search(r"^FIGURES (\{.*\})$", printed, re.MULTILINE)
    if not found:
        raise Unmeasured(f"wrk printed no figures: {tail(printed)}")
    told = json.loads(found.group(1))
    return Figures(
        requests=told["requests"],
        seconds=told["us"] / 1e6,
        p50_ms=told["p50_us"] / 1e3,
        p99_ms=told["p99_us"] / 1e3,
        failed=told["refused"] + told["broken"],
    )


def run(children: Children, address: str, request: Request, connections: int, seconds: int) -> Figures:
    """Puts load on one server with one thread, as `load` has."""
    program = need("wrk", "wrk")
    with tempfile.NamedTemporaryFile("w", suffix=".lua", dir=children.scratch) as file:
        file.write(script(request))
        file.flush()
        command = [program, "-t", "1", "-c", connections, "-d", f"{seconds}s"]
        command += ["--timeout", f"{ANSWER_SECONDS_MAX}s", "-s", file.name, address + request.path]
        return parse(children.run(command, timeout_seconds=seconds + 2 * ANSWER_SECONDS_MAX))
