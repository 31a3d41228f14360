"""Lists the public items of the clients for Rust and Python."""

import html
import re
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from harness import ROOT, TARGET, Failed, prerequisite
from programs import HERE

DOCS = TARGET / "doc/conclave_client"
MEMBER = re.compile(r'id="structfield\.[^"]*".*?<code>(.*?)</code>|id="variant\.\w+".*?<h3 class="code-header">(.*?)</h3>', re.DOTALL)
# Rust adds traits of its own from version to version, and those that follow from others need no line.
TRAITS_LEFT_OUT = re.compile(r"\b(Freeze|Unpin|UnsafeUnpin|UnwindSafe|RefUnwindSafe|Structural\w+) for |!")


def plain(markup: str) -> str:
    """One line without links, attributes, paths and the names of parameters, which callers do not depend on."""
    markup = re.sub(r'<div class="code-attribute">.*?</div>|<summary.*?</summary>|<a href="#" class="tooltip".*?</a>', "", markup)
    text = " ".join(html.unescape(re.sub(r"<[^>]*>", "", markup.replace('<div class="where">', " "))).split())
    text = re.sub(r"\( ", "(", re.sub(r", ?\)", ")", text))
    return re.sub(r"(?<=[( ])(mut )?[a-z_]\w*: ", "", text).rstrip(",") if "fn " in text else text


def page(file: Path) -> Iterator[str]:
    kind, name, _ = file.name.split(".")
    item = "rust " + "::".join([*file.parent.relative_to(DOCS).parts, name])
    text = file.read_text().partition('<h2 id="blanket-implementations"')[0]
    declaration = re.findall(r'<pre class="rust item-decl">(.*?)</pre>', text, re.DOTALL)
    if not declaration:  # The page leads to another one.
        return
    yield item
    # buf judges the messages and services. Only their names in Rust count here.
    is_generated = re.match(r"rust (v1|store)::", item)
    if kind in ("fn", "constant", "static", "type") and not is_generated:
        yield f"{item}: {plain(declaration[0]).partition(' = ')[0].rstrip(';') if kind == 'constant' else plain(declaration[0])}"
    members = MEMBER.findall(text)
    yield from (f"{item}: {plain(field or variant)}" for field, variant in members)
    fields = re.findall(r'<span id="variant\.(\w+)\.field\.\w+".*?<code>(.*?)</code>', text, re.DOTALL)
    yield from (f"{item}: {variant} has {plain(field)}" for variant, field in fields)
    if is_generated:
        return
    # A program may build such a struct from all its fields.
    if kind == "struct" and not re.search("private fields|non_exhaustive", declaration[0]):
        yield from (f"{item} requires {plain(field).partition(':')[0]}" for field, _ in members)
    own, _, traits = re.split(r'(<h2 id="(?:trait|synthetic)-implementations"|\Z)', text, maxsplit=1)
    yield from (f"{item}: {plain(it)}" for it in re.findall(r'<h4 class="code-header">(.*?)</h4>', own, re.DOTALL))
    implementations = map(plain, re.findall(r'<h3 class="code-header">(impl.*?)</h3>', traits, re.DOTALL))
    yield from (f"{item}: {it}" for it in implementations if not TRAITS_LEFT_OUT.search(it))


def rust() -> set[str]:
    """Reads the pages that rustdoc has made. They show what users see, also of items that come from other crates."""
    if not (DOCS / "all.html").exists():
        raise Failed(f"{DOCS} is missing: run `make api-docs`")
    # Pages of items that are gone stay in the folder. This page names the present ones.
    listed = re.findall(r'<li><a href="([\w/]+\.\w+\.html)"', (DOCS / "all.html").read_text())
    return {line for it in listed for line in page(DOCS / it)}


def python() -> set[str]:
    interpreter = prerequisite("venv")
    with tempfile.TemporaryDirectory() as folder:
        options = "--quiet --disable-pip-version-check --no-index --no-deps --no-build-isolation --target"
        subprocess.run([interpreter, "-m", "pip", "install", *options.split(), folder, ROOT / "crates/client/python"], check=True)
        listing = subprocess.check_output([interpreter, "-B", HERE / "python_items.py"], env={"PYTHONPATH": folder}, text=True)
    return set(listing.splitlines())
