"""When the wheel is built, generates `conclave.v1` and the services from /proto, and `Client` from `AsyncClient`."""

import re
from importlib.resources import files
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet, MethodDescriptorProto
from grpc_tools import protoc
from hatchling.builders.hooks.plugin.interface import BuildHookInterface

SERVICES_HEAD = '''"""A class for each service. Generated from /proto."""

from collections.abc import AsyncGenerator

from conclave import v1

from .caller import Caller
'''
# What turns a module of `conclave._aio` into the same module of `conclave._blocking`. Each line keeps its number.
BLOCKING = {
    r"\b(async|await) ": "",
    r"\bAsync(Client|Generator|Iterator)\b": r"\1",
    r"\b__a(enter|exit)__\b": r"__\1__",
    r"\bAwaitable\[(\w+)\]": r"\1",
    r"\bAwaitable, ": "",
}
WRITTEN_TWICE = {"__init__.py", "driver.py"}


class Generate(BuildHookInterface):  # type: ignore[type-arg]  # its parameters depend on the version of hatchling
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if version == "editable":
            raise RuntimeError("a part of this package is generated: install it without --editable")
        self._directory = TemporaryDirectory()
        out = Path(self._directory.name)
        # A source archive has its own copy.
        packed = Path(self.root, "proto")
        generate(packed if packed.is_dir() else Path(self.root, "../../../proto").resolve(), out)
        generate_blocking(Path(self.root, "src"), out)
        build_data["force_include"][str(out / "conclave")] = "conclave"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._directory.cleanup()


def generate(proto: Path, out: Path) -> None:
    sources = sorted([*proto.glob("conclave/v1/*.proto"), *proto.glob("conclave/store/v1/*.proto")])
    if not sources:
        raise RuntimeError(f"{proto} has no .proto files: install this package from a clone of the whole project")
    inputs = [f"-I{proto}", f"-I{files('grpc_tools') / '_proto'}", *map(str, sources)]
    outputs = [f"--python_out={out}", f"--pyi_out={out}", f"--descriptor_set_out={out / 'set'}"]
    if protoc.main(["protoc", "--include_source_info", *outputs, *inputs]) != 0:
        raise RuntimeError("protoc failed")
    described = FileDescriptorSet.FromString((out / "set").read_bytes()).file
    # No call has the messages of this file.
    with_messages = [file for file in described if file.name != "conclave/v1/route.proto"]
    (out / "conclave/store/__init__.py").touch()
    (out / "conclave/store/v1/__init__.py").touch()
    (out / "conclave/v1/__init__.py").write_text(exports(with_messages), "utf-8")
    (out / "conclave/_aio").mkdir()
    (out / "conclave/_aio/services.py").write_text(SERVICES_HEAD + "".join(map(services, described)), "utf-8")


def generate_blocking(src: Path, out: Path) -> None:
    (out / "conclave/_blocking").mkdir()
    for module in [*src.glob("conclave/_aio/*.py"), *out.glob("conclave/_aio/*.py")]:
        if module.name not in WRITTEN_TWICE:
            text = module.read_text("utf-8")
            for pattern, replacement in BLOCKING.items():
                text = re.sub(pattern, replacement, text)
            note = f"\n\n# Generated from conclave/_aio/{module.name}.\n"
            (out / "conclave/_blocking" / module.name).write_text(text + note, "utf-8")


def exports(described: list[FileDescriptorProto]) -> str:
    """One module with all messages, enums and their values, so that nobody has to know their files."""
    text = '"""The messages and enums of the API. Generated from /proto."""\n\n'
    for file in described:
        module = file.name.removesuffix(".proto").replace("/", ".") + "_pb2"
        names = [message.name for message in file.message_type]
        for enum in file.enum_type:
            names += [enum.name, *(value.name for value in enum.value)]
        text += "".join(f"from {module} import {name} as {name}\n" for name in names)
    return text


def services(file: FileDescriptorProto) -> str:
    comments = {tuple(it.path): it.leading_comments.strip() for it in file.source_code_info.location}
    text = ""
    for place, service in enumerate(file.service):
        # The numbers of the fields `service` and `method` in descriptor.proto.
        text += f"\n\nclass {service.name}:\n    {comments[6, place]!r}\n\n"
        text += "    def __init__(self, caller: Caller) -> None:\n        self._caller = caller\n"
        for number, call in enumerate(service.method):
            # Only `Session`. All its uses are single calls, too.
            if not call.client_streaming:
                text += method(f"/{file.package}.{service.name}/{call.name}", call, comments[6, place, 2, number])
    return text


def method(path: str, call: MethodDescriptorProto, comment: str) -> str:
    name = re.sub("(?<=.)(?=[A-Z])", "_", call.name).lower()
    request, answer = ("v1." + it.rpartition(".")[2] for it in (call.input_type, call.output_type))
    if call.server_streaming:
        head, body = f"def {name}(self, request: {request}) -> AsyncGenerator[{answer}, None]", "self._caller.stream"
    else:
        head, body = f"async def {name}(self, request: {request}) -> {answer}", "await self._caller.call"
    return f"\n    {head}:\n        {comment!r}\n        return {body}({path!r}, request, {request}, {answer})\n"
