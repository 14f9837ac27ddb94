"""Checks the relative links and anchors of all tracked Markdown files, and that the table of contents is complete.

Run it in the root of the repository. With `--book-files`, it instead prints the files that the book needs.
"""

import os
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote

SUMMARY = Path("docs/SUMMARY.md")
# Files that supply the text of a page, and whose links are relative to that page.
SHOWN_AS = {
    Path("crates/resp/src/command/docs/guide.md"): Path("docs/reference/commands.md"),
    Path("crates/http/src/console/alarms.md"): Path("docs/reference/alarms.md"),
}

CODE_BLOCK = re.compile(r"^ *(`{3,}|~{3,})[^`\n]*\n.*?^ *\1 *$", re.MULTILINE | re.DOTALL)
CODE_SPAN = re.compile(r"(?<!`)(`+)(?!`)(?:.|\n(?!\n))+?(?<!`)\1(?!`)")
# An inline link or image, or the definition of a reference link.
LINK = re.compile(r"\]\(<?([^\s)>]+)|^\[[^\]^]+\]: +<?([^\s>]+)", re.MULTILINE)
HEADING = re.compile(r"^#{1,6} +(.+?) *$", re.MULTILINE)
URL = re.compile(r"[a-z][a-z0-9+.-]*:")


class Link(NamedTuple):
    line: int
    text: str
    target: Path
    anchor: str


def blank_out(pattern: re.Pattern[str], text: str) -> str:
    """Removes the matches, and preserves line numbers."""
    return pattern.sub(lambda match: "\n" * match[0].count("\n"), text)


@cache
def read_prose(page: Path) -> str:
    return blank_out(CODE_BLOCK, page.read_text(encoding="utf-8"))


@cache
def read_anchors(page: Path) -> set[str]:
    """Returns the IDs that GitHub and mdBook give to the headings."""
    titles = (re.sub(r"\]\([^)]*\)", "", title) for title in HEADING.findall(read_prose(page)))
    counts = Counter(re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in titles)
    return {f"{name}-{index}" if index else name for name, count in counts.items() for index in range(count)}


def read_links(page: Path) -> Iterator[Link]:
    base = SHOWN_AS.get(page, page)
    prose = blank_out(CODE_SPAN, read_prose(page))
    for match in LINK.finditer(prose):
        text = match[1] or match[2]
        if not URL.match(text):
            path, _, anchor = unquote(text).partition("#")
            target = Path(os.path.normpath(base.parent / path)) if path else base
            yield Link(prose.count("\n", 0, match.start()) + 1, text, target, anchor)


def list_tracked_files() -> set[Path]:
    names = subprocess.check_output(["git", "ls-files", "-z"], encoding="utf-8").split("\0")
    return {Path(name) for name in names if os.path.isfile(name)}


def find_problems(files: set[Path]) -> Iterator[str]:
    targets = files | {directory for file in files for directory in file.parents}
    chapters = {SUMMARY} | {link.target for link in read_links(SUMMARY)}
    for page in sorted(file for file in files if file.suffix == ".md"):
        if page.is_relative_to(SUMMARY.parent) and page not in chapters:
            yield f"{page}: not listed in {SUMMARY}"
        for line, text, target, anchor in read_links(page):
            if target not in targets:
                yield f"{page}:{line}: {text}: Git does not track {target}"
            elif target.suffix == ".md" and anchor and anchor not in read_anchors(target):
                yield f"{page}:{line}: {text}: {target} has no such heading"
            elif target.suffix == ".md" and page in chapters and target not in chapters:
                yield f"{page}:{line}: {text}: the book lacks {target}; list it in {SUMMARY}"


def list_book_files(files: set[Path]) -> list[Path]:
    """Returns the chapters, the files that they link to, and the files in the directories that they link to."""
    chapters = {SUMMARY} | {link.target for link in read_links(SUMMARY)}
    targets = chapters | {link.target for page in chapters for link in read_links(page)}
    return sorted(file for file in files if not targets.isdisjoint([file, *file.parents]))


def main() -> int:
    files = list_tracked_files()
    if sys.argv[1:] == ["--book-files"]:
        print(*list_book_files(files), sep="\n")
        return 0
    problems = list(find_problems(files))
    for problem in problems:
        print(problem, file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
