"""Reads the rustdoc JSON of a workspace, and lists every path that another crate can name.

Re-exports are followed across the crates of the workspace. Items of other crates are known only by their paths.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = Any
# A namespace, and a name or path in it. A module and a function may have the same name.
Name = tuple[str, str]

NAMESPACES = {"function": "value", "constant": "value", "static": "value", "macro": "macro"}


class Crate:
    def __init__(self, file: Path, with_hidden: bool) -> None:
        self.json: Json = json.loads(file.read_text())
        self.with_hidden = with_hidden

    def item(self, number: int) -> Item:
        return Item(self, str(number))


@dataclass(frozen=True)
class Item:
    crate: Crate
    number: str

    @property
    def json(self) -> Json:
        """None if the item is private or defined in another crate."""
        return self.crate.json["index"].get(self.number)

    @property
    def kind(self) -> str:
        return str(next(iter(self.json["inner"])) if self.json else self.crate.json["paths"][self.number]["kind"])

    @property
    def inner(self) -> Json:
        return self.json["inner"][self.kind]

    @property
    def definition(self) -> str:
        """The path of the definition, which may lead through private modules."""
        return "::".join(self.crate.json["paths"][self.number]["path"])

    @property
    def is_omitted(self) -> bool:
        """Whether it has #[doc(hidden)], in a workspace that is read without such items."""
        return not self.crate.with_hidden and bool(self.json) and {"other": "#[doc(hidden)]"} in self.json["attrs"]

    def children(self, numbers: list[int]) -> list[Item]:
        return [child for child in map(self.crate.item, numbers) if child.json and not child.is_omitted]


class Workspace:
    def __init__(self, directory: Path, with_hidden: bool = True) -> None:
        crates = [Crate(file, with_hidden) for file in sorted(directory.glob("*.json"))]
        items = (
            Item(crate, number) for crate in crates for number, path in crate.json["paths"].items() if path["crate_id"] == 0
        )
        self.definitions = {(item.kind, item.definition): item for item in items}
        self.paths: dict[Name, Item] = {}
        for crate in crates:
            root = crate.item(crate.json["root"])
            if not root.is_omitted:
                self.paths.update(self.walk(root.definition, [root]))

    def resolve(self, item: Item) -> Item:
        return item if item.json else self.definitions.get((item.kind, item.definition), item)

    def walk(self, path: str, modules: list[Item]) -> Iterator[tuple[Name, Item]]:
        for (namespace, name), item in self.exports(modules[-1], []).items():
            yield (namespace, f"{path}::{name}"), item
            if item.json and item.kind == "module" and item not in modules:
                yield from self.walk(f"{path}::{name}", [*modules, item])

    def exports(self, module: Item, importers: list[Item]) -> dict[Name, Item]:
        if not module.json:
            return {("type", f"{{{module.definition}::*}}"): module}
        named: dict[Name, Item] = {}
        globbed: dict[Name, Item] = {}
        for child in module.children(module.inner["variants" if module.kind == "enum" else "items"]):
            name, item = child.json["name"], child
            if child.kind == "use":
                name, item = child.inner["name"], self.resolve(child.crate.item(child.inner["id"]))
                if item.is_omitted:
                    continue
                if child.inner["is_glob"]:
                    if item not in importers:
                        globbed |= self.exports(item, [*importers, module])
                    continue
            named[NAMESPACES.get(item.kind, "type"), name] = item
        return globbed | named
