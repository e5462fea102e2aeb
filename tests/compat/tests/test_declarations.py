"""The public Rust declarations of each release are unchanged, also those that its client program does not use.

Reads the sources in the layout of rustfmt, so it compiles nothing. It does not see auto traits or the output of macros.
"""

import re

import pytest
from compat.tests.surface import rust
from harness.programs import RELEASES, ROOT, output

CRATES = ("api", "clients/rust", "identity")
#: A top-level item: its attributes, its text up to the body, and its body.
ITEM = re.compile(r"^((?:#\[[^\]]*\]\n)*)((?:pub |impl\b)[^{]*?)(?:;$|\{\}$|\{\n(.*?)^\};?$|\{([^\n]*)\};$)", re.MULTILINE | re.DOTALL)
FUNCTION_OR_CONSTANT = re.compile(r"pub (?:(?:const |async )*fn [^{]*|const [^=]*)")


def one_line(text):
    return re.sub(r"(?<=[({<]) |,? (?=[)}>])|,$", "", " ".join(text.split()))


def signature(text):
    """Omits the names of parameters, which callers do not use."""
    return re.sub(r"(\(|, )(?:mut )?(?:\w+: )?", r"\1", one_line(text))


def declarations(source):
    """Yields one line for each fact that a program may depend on."""
    source = re.sub(r"^ *//.*\n|^ *#\[(?:serde|error|deprecated)\((?s:.*?)\)\]\n|^ *#\[default\]\n", "", source, flags=re.MULTILINE)
    # A string may contain braces.
    source = re.sub(r"(pub const \w+: [^=]*=).*;", r"\1 _;", source)
    for attributes, head, block, inline in ITEM.findall(source):
        head, body = one_line(head), block or inline
        if head.startswith("pub use"):
            yield from (f"pub use {name}" for name in re.findall(r"(\w+|\w+::\*)\s*(?:[,}]|$)", body or head))
        elif head.startswith("impl"):
            yield from (f"{head}: {signature(member)}" for member in FUNCTION_OR_CONSTANT.findall(body))
            if (implementor := re.search(r" for (\w+)", head)) and re.search(rf"pub (struct|enum) {implementor[1]}\b", source):
                yield head
        elif head.startswith(("pub struct", "pub enum")):
            members = [one_line(member) for member in re.split(r"(?<=,\n)(?=    [\w#])", body)]
            public = [member for member in members if head.startswith("pub enum") or member.startswith("pub ")]
            derives = re.findall(r"[A-Z]\w+", attributes)
            yield from (head, *(f"{head}: {fact}" for fact in public + derives))
            # Programs may build it with a literal, or match it without a wildcard.
            if public == members and "non_exhaustive" not in attributes:
                yield f"{head} has exactly {len(members)} members"
        elif head.startswith("pub mod"):
            yield from (head, *(f"{head}: {fact}" for fact in declarations(re.sub(r"(?m)^    ", "", body))))
        else:
            yield signature(head.partition(" = ")[0] if head.startswith(("pub const", "pub static")) else head)


def surface(tree):
    """A declaration may move between the files of one public module."""
    facts = set()
    for crate in CRATES:
        source = tree / crate / "src"
        public = re.findall(r"pub mod (\w+);", rust(source / "lib"))
        for module in (file.stem for file in source.glob("*.rs")):
            facts |= {f"{crate}/{module if module in public else 'lib'}: {fact}" for fact in declarations(rust(source / module))}
    return facts


# Earlier releases have names that are now aliases, which only their client programs can check.
@pytest.mark.parametrize("version", [version for version in RELEASES if version not in ("0.1.0", "0.2.0")])
def test_declarations_of_a_release_are_unchanged(tmp_path, version):
    output("git", "archive", f"--output={tmp_path}/crates.tar", RELEASES[version], *CRATES)
    output("tar", "--extract", f"--file={tmp_path}/crates.tar", f"--directory={tmp_path}")
    released = surface(tmp_path)
    assert "api/backup: pub struct TenantSummary has exactly 6 members" in released
    changed = sorted(released - surface(ROOT))
    assert not changed, f"programs of {version} depend on these, so add a new type or function instead:\n" + "\n".join(changed)


STRUCT = "#[derive(Clone)]\npub struct A {\n    pub a: u8,\n}\n"
ENUM = "pub enum A {\n    B { a: u8 },\n}\n"
METHOD = "impl A {\n    pub fn f(a: u8) {}\n}\n"


@pytest.mark.parametrize(
    ("source", "old", "new", "is_compatible"),
    [
        (STRUCT, ",\n", ",\n    pub b: u8,\n", False),
        (STRUCT, ",\n", ",\n    b: u8,\n", False),
        (STRUCT, "Clone", "Debug", False),
        (STRUCT, "pub struct", "#[non_exhaustive]\npub struct", False),
        ("#[non_exhaustive]\n" + STRUCT, ",\n", ",\n    pub b: u8,\n", True),
        (ENUM, ",\n", ",\n    C,\n", False),
        ("#[non_exhaustive]\n" + ENUM, "u8", "u8, b: u8", False),
        (METHOD, "u8", "u16", False),
        (METHOD, "a: u8", "\n        b: u8,\n    ", True),
        ("pub use a::{B, C};\n", ", C", "", False),
    ],
)
def test_only_a_breaking_edit_is_reported(source, old, new, is_compatible):
    assert (set(declarations(source)) <= set(declarations(source.replace(old, new)))) == is_compatible
