"""The examples of docs/api work as printed.

In: every fenced `sh` block of docs/api, run in index order in one shell against a fresh `kvnode --dev`. Out: each curl call is answered as the page
says, and every call of the OpenAPI document has one. What the page says is:

- a comment after the call that begins with a status (`# 409 …`); without one, the call must succeed;
- a comment that begins with `{` or `[`, or a `json` block directly below: the answer. `…` stands for anything, `, …}` for more members, and
  numbers and texts that differ from run to run (`VARIES`) are compared by their type.

A call may take 10 seconds, and one with `-N`, a stream, is left after two: it counts as answered if it has begun. Files that a line writes are there for the next ones.

A block that cannot run here has the line `<!-- not run: why -->` above it, which no reader sees.
"""

from __future__ import annotations

import json
import re
import subprocess
from dataclasses import dataclass, replace
from typing import Any

import httpx
import pytest

from harness import member as members
from harness.manuals import CURRENT

pytestmark = pytest.mark.interop

VARIES = {
    "used",
    "revision",
    "create_revision",
    "current_revision",
    "cursor",
    "time",
    "created_at",
    "updated_at",
    "expires_at",
    "ttl_seconds",
    "trace_id",
}

#: curl as the reader has it, but that it writes down what it did. Streams do not end by themselves.
SHELL = r"""
curl() {
  : > answer
  local patience=10
  [ "$1" != -N ] || patience=2
  command curl --silent --show-error --max-time $patience --output answer --write-out '%{http_code} %{method} %{url_effective}' "$@" > call
  local ended=$?
  cat answer
  [ $ended = 28 ] || return $ended
}
keep() { echo "$2" > "$1.ended"; for file in call answer; do [ ! -e $file ] || mv $file "$1.$file"; done; }
"""


@dataclass
class Example:
    """A command of the page."""

    line: int
    command: str
    status: str | None = None
    answer: str | None = None
    page: str = ""

    def __str__(self) -> str:
        return f"docs/api/{self.page}, line {self.line}: {self.command}"


def examples(text: str) -> list[Example]:
    """The commands of a page; one goes on over lines that are indented."""
    found: list[Example] = []
    blocks = re.finditer(r"(<!-- not run: .*-->\n+)?^```(sh|json)\n(.*?)^```\n", text, re.MULTILINE | re.DOTALL)
    end_of_shell = None
    for block in blocks:
        skipped, language, body = block.groups()
        if language == "json":
            if end_of_shell is not None and not text[end_of_shell : block.start()].strip():
                found[-1].answer = body
            end_of_shell = None
        elif not skipped:
            first = text.count("\n", 0, block.start(3)) + 1
            for command in re.finditer(r"^\S.*\n(?:[ \t]+\S.*\n)*", body, re.MULTILINE):
                found.append(_example(first + body.count("\n", 0, command.start()), command.group().rstrip()))
            end_of_shell = block.end()
    return found


def _example(line: int, text: str) -> Example:
    command, _, comment = re.fullmatch(r"(.*?)(\s+# (.*))?", text, re.DOTALL).groups()
    status = re.match(r"\d{3}\b", comment or "")
    is_answer = (comment or "").startswith(("{", "["))
    return Example(line, command, status.group() if status else None, comment if is_answer else None)


def test_a_page_is_read_as_it_is_meant():
    page = """
```sh
A=1
curl $A/a \\
  -d '{"a":
   1}'    # 409 it exists
```
<!-- not run: it takes a year -->
```sh
curl never
```
```sh
curl b  # any text
```

```json
{"b":1}
```
```json
{"c":1}
```
"""
    read = [(example.line, example.command.split()[-1], example.status, example.answer) for example in examples(page)]
    assert read == [(3, "A=1", None, None), (4, "1}'", "409", None), (13, "b", None, '{"b":1}\n')]


@pytest.fixture(scope="module")
def ran(manual, tmp_path_factory):
    """Every example with its exit status, its call (status, method, URL) and its answer; and the OpenAPI document."""
    directory = tmp_path_factory.mktemp("guide")
    with members.alone(directory, "--dev") as member:
        return run(member, directory, manual / "docs/api")


def run(member, directory, guide):
    pages = ["README.md", *re.findall(r"^\| \[.+?\]\((.+?)\) \|", (guide / "README.md").read_text(), re.MULTILINE)]
    assert sorted(pages) == sorted(page.name for page in guide.glob("*.md")), "the index must list every page once"
    found = [replace(example, page=page) for page in pages for example in examples((guide / page).read_text())]
    script = SHELL + "".join(f"{example.command}\nkeep {number} $?\n" for number, example in enumerate(found))
    environment = {"T": member.endpoint("demo"), "TOKEN": member.tokens["demo"], "PATH": "/usr/local/bin:/usr/bin:/bin"}
    environment["ADMIN_TOKEN"] = member.tokens["demo.admin"]
    shell = subprocess.run(["bash", "-c", script], check=False, cwd=directory, env=environment, capture_output=True, text=True, timeout=300)
    document = httpx.get(f"{member.url}/api/v1/openapi.json").json()

    def read(name: str) -> str:
        file = directory / name
        return file.read_text(errors="replace") if file.exists() else ""

    outcomes = [
        (example, read(f"{number}.ended").strip(), read(f"{number}.call").split(), read(f"{number}.answer"))
        for number, example in enumerate(found)
    ]
    return outcomes, document, shell.stderr


def test_every_line_works_as_printed(ran):
    outcomes, _, stderr = ran
    wrong = []
    for example, ended, call, answer in outcomes:
        if ended != "0":
            wrong.append(f"{example}\n  ended with {ended or 'nothing'}")
        elif call and not (call[0] == example.status if example.status else "200" <= call[0] < "400"):
            wrong.append(f"{example}\n  answered {call[0]}: {answer}")
        elif example.answer and not _is_like(_json(answer), _json(example.answer)):
            wrong.append(f"{example}\n  answered {answer}\n  not {example.answer}")
    assert not wrong, "\n\n".join([*wrong, stderr])
    assert sum(bool(call) for _, _, call, _ in outcomes) > 10


@pytest.mark.parametrize("manual", [CURRENT], indirect=True)
def test_every_call_has_a_line(ran):
    outcomes, document, _ = ran
    shown = {(call[1], httpx.URL(call[2]).path) for _, _, call, _ in outcomes if call}
    missing = []
    for path, methods in document["paths"].items():
        pattern = re.escape(path).replace(r"\{key\}", ".+").replace(r"\{", "{")
        pattern = re.sub(r"\{\w+\\?\}", "[^/]+", pattern)
        for method in methods.keys() & {"get", "put", "post", "patch", "delete"}:
            if not any(method.upper() == used and re.fullmatch(pattern, at) for used, at in shown):
                missing.append(f"{method.upper()} {path}")
    assert not missing, f"docs/api shows no curl line for: {', '.join(sorted(missing))}"


def _json(text: str) -> Any:
    """JSON, or the text itself; `, …}` and `, …]` become a mark."""
    text = re.sub(r",\s*…\s*}", ', "…": 0}', text.strip())
    text = re.sub(r",\s*…\s*]", ', "…"]', text)
    try:
        return json.loads(text)
    except ValueError:
        return text


def _is_like(answer: Any, shown: Any) -> bool:
    """Whether an answer is what the page shows."""
    if isinstance(shown, str) and "…" in shown:
        return isinstance(answer, str)
    if isinstance(shown, dict) and isinstance(answer, dict):
        names = shown.keys() - {"…"}
        exact = "…" in shown or names == answer.keys()
        return exact and all(
            name in answer and (_varies(name, answer[name], shown[name]) or _is_like(answer[name], shown[name])) for name in names
        )
    if isinstance(shown, list) and isinstance(answer, list):
        shown_ones = [one for one in shown if one != "…"]
        return (
            len(answer) >= len(shown_ones)
            and (len(shown_ones) < len(shown) or len(answer) == len(shown))
            and all(map(_is_like, answer, shown_ones))
        )
    return answer == shown


def _varies(name: str, answer: Any, shown: Any) -> bool:
    return name in VARIES and type(answer) is type(shown)
