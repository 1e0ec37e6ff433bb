#!/usr/bin/env python3
"""Add a release's documented API to api.rs, which compiles only while that API is intact.

Run it in a checkout of the release:

    RUSTC_BOOTSTRAP=1 cargo rustdoc --lib -- -Z unstable-options --output-format json
    MAIN_CHECKOUT/tests/frozen/freeze_api.py target/doc/raft_tui.json

The module calls every function, takes apart every struct and enum, implements every trait, and
requires every trait implementation. It reads version 57 of rustdoc's JSON format (Rust 1.95).
"""

import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Node = dict[str, Any]

FORMAT_VERSION = 57
# Compiler internals, and traits that programs cannot usefully require.
IGNORED_TRAITS = {
    "Drop",
    "Freeze",
    "RefUnwindSafe",
    "StructuralPartialEq",
    "UnsafeUnpin",
    "UnwindSafe",
}
# rustdoc reports where a foreign item is defined, which is often a private module.
FOREIGN_PATHS = {
    "futures_core::stream::Stream": "futures_util::Stream",
    "serde_core::de::Deserialize": "serde::de::DeserializeOwned",
    "serde_core::ser::Serialize": "serde::Serialize",
    "core::str::traits::FromStr": "std::str::FromStr",
}
FROZEN = Path(__file__).with_name("api.rs")


class HiddenTypeError(Exception):
    """A signature names a type that is not documented."""


def variant(node: Node | str) -> tuple[str, Any]:
    """Split one of rustdoc's tagged values into its tag and its content."""
    return (node, None) if isinstance(node, str) else next(iter(node.items()))


class Api:
    """The documented items of a crate."""

    def __init__(self, crate: Node) -> None:
        self.crate = crate
        self.paths: dict[int, list[str]] = {}
        self.self_type = "Self"
        # Concrete arguments for the generic parameters of the type that is being used.
        self.arguments: dict[str, str] = {}
        self.collect(self.item(crate["root"]), "raft_tui")

    def item(self, item_id: int) -> Node:
        found: Node = self.crate["index"][str(item_id)]
        return found

    def collect(self, module: Node, path: str) -> None:
        """Record every path under which an item can be imported."""
        for child in map(self.item, module["inner"]["module"]["items"]):
            kind, inner = variant(child["inner"])
            name = inner["name"] if kind == "use" else child["name"]
            item_id = inner["id"] if kind == "use" else child["id"]
            target = self.crate["index"].get(str(item_id), child)
            if "module" not in target["inner"]:
                self.paths.setdefault(item_id, []).append(f"{path}::{name}")
            elif not target["inner"]["module"]["is_stripped"]:
                self.collect(target, f"{path}::{name}")

    def name(self, item_id: int) -> str:
        summary = self.crate["paths"].get(str(item_id))
        if summary is None or summary["crate_id"] == 0:
            if item_id not in self.paths:
                raise HiddenTypeError
            return min(self.paths[item_id], key=len)
        parts = summary["path"]
        short = ["std", parts[1]] if parts[0] in {"core", "alloc", "std"} else parts[:1]
        return FOREIGN_PATHS.get("::".join(parts), "::".join([*short, parts[-1]]))

    def path(self, path: Node) -> str:
        name = self.name(path["id"])
        if not path["args"] or name.endswith("DeserializeOwned"):
            return name
        kind, args = variant(path["args"])
        if kind == "parenthesized":
            inputs = ", ".join(map(self.type, args["inputs"]))
            return f"{name}({inputs}){self.returns(args['output'])}"
        listed = [
            self.arguments.get(value, value) if tag == "lifetime" else self.type(value)
            for tag, value in map(variant, args["args"])
        ]
        listed += [
            f"{bound['name']} = {self.type(bound['binding']['equality']['type'])}"
            for bound in args["constraints"]
        ]
        return f"{name}<{', '.join(listed)}>" if listed else name

    def returns(self, output: Node | None) -> str:
        return f" -> {self.type(output)}" if output else ""

    def bounds(self, bounds: list[Node]) -> str:
        def bound(kind: str, inner: Any) -> str:
            if kind == "outlives":
                return str(inner)
            if kind == "use":
                return f"use<{', '.join(variant(captured)[1] for captured in inner)}>"
            return ("?" if inner["modifier"] == "maybe" else "") + self.path(inner["trait"])

        return " + ".join(bound(*variant(one)) for one in bounds)

    def type(self, node: Node) -> str:
        kind, inner = variant(node)
        match kind:
            case "resolved_path":
                return self.path(inner)
            case "generic" | "primitive":
                return self.self_type if inner == "Self" else self.arguments.get(inner, str(inner))
            case "borrowed_ref":
                lifetime = self.arguments.get(inner["lifetime"], inner["lifetime"])
                lifetime = f"{lifetime} " if lifetime else ""
                target = self.type(inner["type"])
                target = f"({target})" if " + " in target else target
                return f"&{lifetime}{'mut ' * inner['is_mutable']}{target}"
            case "tuple":
                return f"({''.join(self.type(part) + ', ' for part in inner)})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "impl_trait":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                parts = [self.path(one["trait"]) for one in inner["traits"]]
                return "dyn " + " + ".join(filter(None, [*parts, inner["lifetime"]]))
        raise NotImplementedError(f"type of kind {kind}")

    def parameters(self, generics: Node) -> list[str]:
        if generics["where_predicates"]:
            raise NotImplementedError("where clauses")
        listed = []
        for parameter in generics["params"]:
            kind, inner = variant(parameter["kind"])
            if kind == "lifetime":
                listed.append(parameter["name"])
            elif not inner["is_synthetic"]:
                listed.append(f"{parameter['name']}: {self.bounds(inner['bounds'])}")
        return listed

    def call(self, path: str, function: Node) -> str:
        """A function with the same signature that calls the original."""
        inputs, header = function["sig"]["inputs"], function["header"]
        parameters = self.parameters(function["generics"])
        types = [self.type(argument) for _, argument in inputs]
        returns = self.returns(function["sig"]["output"])
        if inputs and inputs[0][0] == "self" and types[0].startswith("&"):
            # Elided lifetimes in the result are those of `self`.
            parameters.insert(0, "'s")
            types[0] = f"&'s {types[0][1:]}"
            returns = re.sub(r"&(?!')", "&'s ", returns).replace("'_", "'s")
        declared = ", ".join(f"a{at}: {argument}" for at, argument in enumerate(types))
        called = f"{path}({', '.join(f'a{at}' for at in range(len(types)))})"
        keyword = "const " * header["is_const"] + "async " * header["is_async"]
        body = called + ".await" * header["is_async"]
        return f"{keyword}fn f<{', '.join(parameters)}>({declared}){returns} {{ {body} }}"

    def pattern(self, path: str, item: Node, shape: Node | str) -> tuple[str, str]:
        """A pattern for a struct or variant, and statements that fix the types of its fields."""
        kind, inner = variant(shape)
        ids = inner if kind == "tuple" else inner["fields"] if inner else []
        is_open = "non_exhaustive" in item["attrs"] or None in ids
        is_open |= isinstance(inner, dict) and inner["has_stripped_fields"]
        bindings, checks = [], ""
        for at, field in enumerate(self.item(one) for one in ids if one is not None):
            bindings.append(f"{field['name']}: a{at}")
            try:
                checks += f"let _: &{self.type(field['inner']['struct_field'])} = a{at}; "
            except HiddenTypeError:
                continue
        return f"{path} {{ {', '.join(bindings + ['..'] * is_open)} }}", checks

    def take_apart(self, path: str, item: Node) -> str:
        kind, inner = variant(item["inner"])
        if kind == "struct":
            arms = [self.pattern(path, item, inner["kind"])]
        else:
            arms = [
                self.pattern(f"{path}::{one['name']}", one, one["inner"]["variant"]["kind"])
                for one in map(self.item, inner["variants"])
            ]
            if "non_exhaustive" in item["attrs"] or inner["has_stripped_variants"]:
                arms.append(("_", ""))
        listed = "".join(f"\n    {pattern} => {{ {checks}}}" for pattern, checks in arms)
        return f"fn f(value: &{self.self_type}) {{ match value {{{listed}\n}} }}"

    def members(self, owner: str, ids: list[int]) -> Iterator[str]:
        for member in map(self.item, ids):
            kind, inner = variant(member["inner"])
            path = f"<{owner}>::{member['name']}"
            try:
                if kind == "function":
                    yield self.call(path, inner)
                else:
                    yield f"const C: {self.type(inner['type'])} = {path};"
            except HiddenTypeError:
                continue

    def uses_of_type(self, path: str, item: Node) -> Iterator[str]:
        inner = variant(item["inner"])[1]
        for parameter in inner["generics"]["params"]:
            kind, about = variant(parameter["kind"])
            argument = "'static" if kind == "lifetime" else self.type(about["default"])
            self.arguments[parameter["name"]] = argument
        self.self_type = f"{path}<{', '.join(self.arguments.values())}>" if self.arguments else path
        yield self.take_apart(path, item)
        traits = []
        for block in (self.item(one)["inner"]["impl"] for one in inner["impls"]):
            if block["trait"] is None:
                yield from self.members(self.self_type, block["items"])
            elif block["blanket_impl"] or block["is_negative"] or "borrowed_ref" in block["for"]:
                continue
            elif block["trait"]["path"].split("::")[-1] not in IGNORED_TRAITS:
                name = self.path(block["trait"]).replace("std::marker::", "")
                traits.append((self.type(block["for"]), name))
        for implementor in sorted({one for one, _ in traits}):
            bounds = " + ".join(sorted(name for one, name in traits if one == implementor))
            yield f"fn f() where {implementor}: {bounds} {{}}"

    def uses_of_trait(self, path: str, trait: Node) -> Iterator[str]:
        """An implementation with only the required methods, and a call of every method."""
        self.self_type = "Self"
        methods = ""
        for method in map(self.item, trait["items"]):
            function = method["inner"]["function"]
            if not function["has_body"]:
                inputs = ", ".join(f"{name}: {self.type(of)}" for name, of in function["sig"]["inputs"])
                returns = self.returns(function["sig"]["output"])
                methods += f"\n    fn {method['name']}({inputs}){returns} {{ loop {{}} }}"
        yield f"#[derive(Debug)] struct Own; impl {path} for Own {{{methods}\n}}"
        self.self_type = f"dyn {path}"
        yield from self.members(f"dyn {path} as {path}", trait["items"])

    def uses(self, path: str, item_id: int) -> Iterator[str]:
        yield f"use {path} as _;"
        self.arguments = {}
        item = self.crate["index"].get(str(item_id))
        if item is None or item["crate_id"] != 0 or path != self.name(item_id):
            return
        kind, inner = variant(item["inner"])
        match kind:
            case "struct" | "enum":
                yield from self.uses_of_type(path, item)
            case "trait":
                yield from self.uses_of_trait(path, inner)
            case "function":
                yield self.call(path, inner)
            case "constant":
                yield f"const C: {self.type(inner['type'])} = {path};"
            case "type_alias":
                yield f"fn f(value: {path}) -> {self.type(inner['type'])} {{ value }}"
            case _:
                raise NotImplementedError(f"item of kind {kind}")


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    crate = json.loads(Path(sys.argv[1]).read_text(encoding="utf-8"))
    if crate["format_version"] != FORMAT_VERSION:
        sys.exit(f"expected rustdoc format {FORMAT_VERSION}, found {crate['format_version']}")
    api = Api(crate)
    frozen = FROZEN.read_text(encoding="utf-8")
    added = ""
    for path, item_id in sorted((path, key) for key, paths in api.paths.items() for path in paths):
        for use in api.uses(path, item_id):
            item = f"const _: () = {{ {use} }};\n"
            if item not in frozen:
                added += item
    if added:
        FROZEN.write_text(f"{frozen}\n// Since {crate['crate_version']}.\n{added}", encoding="utf-8")


if __name__ == "__main__":
    main()
