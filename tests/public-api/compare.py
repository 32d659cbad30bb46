"""Prints what a release offered and the tree lacks or has changed, and the new types that cannot grow. Fails if there is any.

    python3 compare.py RELEASE_JSON_DIRECTORY TREE_JSON_DIRECTORY [LATER_RELEASE_JSON_DIRECTORY]

The hidden items of the first release are protected too, and those of the later one are not.
Each public item becomes a set of facts, and every fact of the release must still hold.
"""

import gc
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

from surface import Item, Json, Workspace

Facts = Iterator[tuple[str, str]]

# Programs cannot name the first three. The others change with private fields, and the broker never unwinds.
IGNORED_TRAITS = {"Freeze", "StructuralPartialEq", "UnsafeUnpin", "UnwindSafe", "RefUnwindSafe"}


def first_argument(path: Json) -> Json:
    return path["args"]["angle_bracketed"]["args"][0]["type"]


@dataclass(frozen=True)
class Describer:
    workspace: Workspace
    item: Item
    # The definitions in the tree of the release's types, so that a type may move behind a re-export.
    moved: dict[Item, str]
    # What `Self` and the parameters of a type alias stand for.
    bindings: dict[str, str] = field(default_factory=dict)
    is_in_trait: bool = False

    def facts(self) -> Facts:
        item = self.item
        if not item.json:
            yield "", item.definition
        elif item.kind == "function":
            yield from self.function()
        elif item.kind in ("struct", "enum", "union", "trait"):
            yield "", f"{item.kind} {self.text(item.inner['generics'])}"
            yield from self.trait() if item.kind == "trait" else self.data_type()
        elif item.kind == "variant":
            yield "", "variant"
            yield from self.fields()
        elif item.kind == "struct_field":
            yield "", self.text(item.inner)
        elif item.kind in ("module", "macro"):
            yield "", item.kind
        else:
            yield "", f"{item.kind} {self.text(item.inner['type'])} {self.text(item.inner.get('bounds'))}"

    def members(self, prefix: str, numbers: list[int]) -> Facts:
        for member in self.item.children(numbers):
            for name, fact in replace(self, item=member).facts():
                yield f"{prefix}{member.json['name']}{name}", fact

    def function(self) -> Facts:
        header, signature = self.item.inner["header"], self.item.inner["sig"]
        unsafe = "unsafe " * header["is_unsafe"]
        inputs = ", ".join("self: " * (name == "self") + self.text(each) for name, each in signature["inputs"])
        output = self.text(signature["output"]) or "()"
        generics = self.text(self.item.inner["generics"])
        # A function that returns a future serves the callers of an `async fn`, but not its implementors.
        if not header["is_async"] and not self.is_in_trait and (awaited := self.awaited(signature["output"])):
            yield "", f"async {unsafe}fn({inputs}) -> {awaited} {generics}"
        yield "", f"{'async ' * header['is_async']}{unsafe}fn({inputs}) -> {output} {generics}"
        if header["is_const"]:
            yield " as const fn", "const"

    def awaited(self, node: Json, is_pinned: bool = False) -> str | None:
        """The output of a type that is a future."""
        match node:
            case {"impl_trait": bounds}:
                traits = [each["trait_bound"]["trait"] for each in bounds if "trait_bound" in each]
            case {"dyn_trait": within}:
                traits = [each["trait"] for each in within["traits"]]
            case {"resolved_path": path}:
                return self.awaited_path(path, is_pinned)
            case _:
                return None
        for future in filter(self.is_future, traits):
            for constraint in future["args"]["angle_bracketed"]["constraints"] if future["args"] else []:
                return self.text(constraint["binding"]["equality"])
        return None

    def awaited_path(self, node: Json, is_pinned: bool) -> str | None:
        target = self.target(node)
        if target is None:
            return None
        if target.definition == "core::pin::Pin":
            return self.awaited(first_argument(node), is_pinned=True)
        if target.definition == "alloc::boxed::Box":
            return self.awaited(first_argument(node)) if is_pinned else None
        if target.json and target.kind == "type_alias":
            return self.within(target, node).awaited(target.inner["type"])
        if target.json and target.kind in ("struct", "enum"):
            within = self.within(target, node)
            for block in (each.inner for each in target.children(target.inner["impls"])):
                if block["trait"] and not block["blanket_impl"] and within.is_future(block["trait"]):
                    outputs = (each for each in target.children(block["items"]) if each.kind == "assoc_type")
                    return within.text(next(outputs).inner["type"])
        return None

    def is_future(self, trait: Json) -> bool:
        target = self.target(trait)
        return target is not None and target.definition == "core::future::future::Future"

    def trait(self) -> Facts:
        inner = self.item.inner
        yield from replace(self, is_in_trait=True).members("::", inner["items"])
        default = {"function": "has_body", "assoc_const": "value", "assoc_type": "type"}
        required = [each for each in self.item.children(inner["items"]) if not each.inner[default[each.kind]]]
        yield " required items", names(required)
        yield " supertraits", self.text(inner["bounds"])
        if inner["is_dyn_compatible"]:
            yield " as dyn", "dyn"
        for each in self.item.children(inner["implementations"]):
            # Our public types list their own implementations, and those of private types may change.
            if not (implementor := self.text(each.inner["for"])).startswith("chronik_"):
                yield f" for {implementor}", "impl"

    def data_type(self) -> Facts:
        inner = self.item.inner
        if self.item.kind == "enum":
            yield from self.members("::", inner["variants"])
            if "non_exhaustive" not in self.item.json["attrs"]:
                yield " variants", names(self.item.children(inner["variants"]))
        else:
            yield from self.fields()
        for block in (each.inner for each in self.item.children(inner["impls"])):
            if block["blanket_impl"] or block["is_negative"]:
                continue
            within = replace(self, bindings={"Self": self.text(block["for"])})
            bounds = "" if block["is_synthetic"] else within.text(block["generics"])
            if not block["trait"]:
                yield from ((name, f"{fact} {bounds}") for name, fact in within.members("::", block["items"]))
            elif block["trait"]["path"] not in IGNORED_TRAITS:
                name = f" impl {within.path(block['trait'])} for {within.bindings['Self']}"
                yield name, f"impl {bounds}"
                types = [each for each in block["items"] if self.item.crate.item(each).kind == "assoc_type"]
                yield from within.members(f"{name}::", types)

    def fields(self) -> Facts:
        match self.item.inner.get("kind", {"plain": self.item.inner}):
            case {"tuple": numbers}:
                has_private = None in numbers
            case {"plain": shape} | {"struct": shape}:
                numbers, has_private = shape["fields"], shape["has_stripped_fields"]
            case _:
                numbers, has_private = [], False
        yield from self.members(".", numbers)
        # A further field breaks literals and patterns.
        if not has_private and len(self.item.children(numbers)) == len(numbers) and "non_exhaustive" not in self.item.json["attrs"]:
            yield " fields", names(self.item.children(numbers))

    def text(self, node: Json) -> str:
        """Renders types and bounds: the common ones as Rust, and the others in the structure of their JSON."""
        match node:
            case {"id": _, "path": _}:
                return self.path(node)
            case {"generic": name}:
                return self.bindings.get(name, str(name))
            case {"borrowed_ref": to}:
                lifetime = f"{to['lifetime']} " if to["lifetime"] else ""
                return f"&{lifetime}{'mut ' * to['is_mutable']}{self.text(to['type'])}"
            case {"tuple": parts}:
                return f"({self.text(parts)})"
            case {"angle_bracketed": within}:
                arguments = self.text(within["args"] + within["constraints"])
                return arguments and f"<{arguments}>"
            case {"resolved_path": only} | {"primitive": only} | {"type": only} | {"lifetime": only} if len(node) == 1:
                return self.text(only)
            # `impl Trait` captures all type parameters, whether a `use` lists them or not.
            case {"param": _}:
                return ""
            case {"kind": {"type": {"is_synthetic": True}}} | None | False | "none" | "'_":
                return ""
            case dict():
                return " ".join(f"{key}({text})" for key, value in node.items() if (text := self.text(value)))
            case list():
                return ", ".join(filter(None, map(self.text, node)))
        return str(node)

    def path(self, node: Json) -> str:
        target = self.target(node)
        if target is None:
            return str(node["path"]) + self.text(node["args"])
        if target.json and target.kind == "type_alias":
            return self.within(target, node).text(target.inner["type"])
        return self.moved.get(target, target.definition) + self.text(node["args"])

    def target(self, node: Json) -> Item | None:
        """What a path names, if rustdoc knows its definition."""
        target = self.item.crate.item(node["id"])
        return self.workspace.resolve(target) if target.number in target.crate.json["paths"] else None

    def within(self, target: Item, node: Json) -> Describer:
        """Describes the target of a path, with the path's arguments in place of its parameters."""
        parameters = [each["name"] for each in target.inner["generics"]["params"]]
        arguments = node["args"]["angle_bracketed"]["args"] if node["args"] else []
        return replace(self, item=target, bindings=dict(zip(parameters, map(self.text, arguments))))


def names(items: list[Item]) -> str:
    return ", ".join(sorted(item.json["name"] for item in items))


def breaks(release: Workspace, tree: Workspace) -> Facts:
    # A function may return a type that has no public path. If that moves, only its name identifies it.
    added = {path.split("::")[-1]: path for _, path in sorted(tree.definitions.keys() - release.definitions.keys())}
    removed = (old for key, old in release.definitions.items() if key not in tree.definitions)
    moved = {old: added.get(old.definition.split("::")[-1], old.definition) for old in removed}
    moved |= {old: tree.paths[name].definition for name, old in release.paths.items() if name in tree.paths}
    compared = set()
    for name, old in sorted(release.paths.items(), key=lambda entry: (entry[0][1].count("::"), entry[0])):
        path, new = name[1], tree.paths.get(name)
        if new is None:
            yield path, "is missing"
        elif (old, new) not in compared:
            compared.add((old, new))
            facts = list(Describer(tree, new, {}).facts())
            for member, fact in Describer(release, old, moved).facts():
                if (member, fact) not in facts:
                    now = dict(facts).get(member)
                    yield path + member, "is missing" if now is None else f"changed\n    was: {fact}\n    now: {now}"


def closed_types(tree: Workspace, releases: list[Workspace]) -> Facts:
    """The types that no release offers, and whose variants or fields a program could list."""
    released = {item for name, item in tree.paths.items() if any(name in release.paths for release in releases)}
    new = {item: path for (_, path), item in sorted(tree.paths.items(), reverse=True) if item.json and item not in released}
    for item, path in new.items():
        if item.kind in ("enum", "struct") and {" variants", " fields"} & dict(Describer(tree, item, {}).facts()).keys():
            yield path, "is new and exhaustive: mark it #[non_exhaustive] or #[doc(hidden)], or make it pub(crate)"


def main(release_directory: str, tree_directory: str, later_directory: str | None = None) -> int:
    releases = [Workspace(Path(release_directory))]
    offered = Workspace(Path(tree_directory), with_hidden=False)
    found = dict(breaks(releases[0], Workspace(Path(tree_directory))))
    if later_directory:
        releases.append(Workspace(Path(later_directory), with_hidden=False))
        found |= dict(breaks(releases[1], offered))
    if not all(release.paths for release in releases):
        sys.exit("error: a release's directory describes no public item: remove it, and run the check again")
    found |= dict(closed_types(offered, releases))
    problems = [f"{name}: {problem}" for name, problem in found.items()]
    print(*problems, f"public API: {len(releases[0].paths)} released paths, {len(problems)} problems", sep="\n")
    return 1 if problems else 0


if __name__ == "__main__":
    # The collector would scan the large JSON trees again and again.
    gc.disable()
    sys.exit(main(*sys.argv[1:]))
