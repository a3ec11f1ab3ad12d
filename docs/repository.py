"""A preprocessor of mdBook: adds a page for each file outside `docs/` to which the manual links.

Those links work in a clone. With these pages they also work in the book, wherever that is hosted.
"""

import json
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

DOCS = Path(__file__).resolve().parent
ROOT = DOCS.parent
LINK = re.compile(r"(\]\(|\bsrc(?:set)?=\")(?![a-z]+:|#)([^)\"#\s]+)")
LANGUAGES = {".rs": "rust", ".py": "python", ".toml": "toml", ".yaml": "yaml", ".yml": "yaml", ".json": "json"}

# These have their own entries in the sidebar. The other files are folded under one.
DOCUMENTS = {ROOT / f"{title.upper()}.md": title for title in ("Security", "Architecture", "Contributing", "Changelog")}

Chapter = dict[str, Any]


def chapters(items: list[Any]) -> Iterator[Chapter]:
    for item in items:
        if isinstance(item, dict) and "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def place_in_book(file: Path) -> Path:
    if file == DOCS / "README.md":
        return Path("index.md")
    if file.is_relative_to(DOCS):
        return file.relative_to(DOCS)
    # Web servers hide names that begin with a dot.
    name = "/".join(part.lstrip(".") for part in file.relative_to(ROOT).parts)
    return Path("files", name if file.suffix == ".md" else f"{name}.md")


def relink(text: str, file: Path, linked: list[Path]) -> str:
    """Point the links of a file to places in the book, and add their targets outside `docs/` to `linked`."""

    def replace(link: re.Match[str]) -> str:
        target = (file.parent / link[2]).resolve()
        if not target.is_relative_to(DOCS) and target not in linked:
            linked.append(target)
        return link[1] + os.path.relpath(place_in_book(target), place_in_book(file).parent)

    # Every second part is a block of code.
    parts = text.split("```")
    parts[::2] = [LINK.sub(replace, part) for part in parts[::2]]
    return "```".join(parts)


def page_of(file: Path, linked: list[Path]) -> str:
    if file.suffix == ".md":
        return relink(file.read_text(), file, linked)
    title = f"# `{file.relative_to(ROOT)}`\n\n"
    if file.is_dir():
        names = sorted(entry.name for entry in file.iterdir() if entry.name != "target")
        return f"{title}This folder of the repository has:\n\n" + "".join(f"* `{name}`\n" for name in names)
    return f"{title}``````{LANGUAGES.get(file.suffix, 'text')}\n{file.read_text()}``````\n"


def chapter(name: str, path: Path, content: str, sub_items: list[Chapter]) -> Chapter:
    place: Chapter = {"path": str(path), "source_path": str(path), "number": None, "parent_names": []}
    return {"Chapter": {"name": name, "content": content, "sub_items": sub_items, **place}}


def main() -> None:
    _, book = json.load(sys.stdin)
    linked = list(DOCUMENTS)
    for page in chapters(book["items"]):
        page["content"] = relink(page["content"], DOCS / page["source_path"], linked)
    # The list grows while its pages link to further files.
    pages = {file: page_of(file, linked) for file in linked}
    book["items"].append({"PartTitle": "The project"})
    book["items"] += [chapter(title, place_in_book(file), pages.pop(file), []) for file, title in DOCUMENTS.items()]
    files = [chapter(str(file.relative_to(ROOT)), place_in_book(file), pages[file], []) for file in sorted(pages)]
    # mdBook nests chapters by their numbers, which this book does not show.
    for number, page in enumerate(chapters(files), 1):
        page["number"] = [1, number]
    listing = "".join(f"* [`{file.relative_to(ROOT)}`](../{place_in_book(file)})\n" for file in sorted(pages))
    title = "Files of the repository"
    book["items"].append(chapter(title, Path("files/index.md"), f"# {title}\n\n{listing}", files))
    json.dump(book, sys.stdout)


# mdBook first asks whether its output format is supported, and takes a silent exit for yes.
if sys.argv[1:2] != ["supports"]:
    main()
