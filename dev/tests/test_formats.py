"""The Rust sources have the fields of node/messages.txt, and the peer methods and keyspaces of docs/internals/formats.md."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs/internals/formats.md").read_text(encoding="utf-8")
SCHEMA = (ROOT / "node/messages.txt").read_text(encoding="utf-8")


def read_sources():
    """The node's code, without test files and comments."""
    source = ROOT / "node"
    files = [file for file in sorted(source.glob("**/src/**/*.rs")) if "tests" not in file.relative_to(source).with_suffix("").parts]
    return re.sub(r"//.*", "", "\n".join(file.read_text(encoding="utf-8") for file in files))


CODE = read_sources()


def numbered(text):
    """Parses `1 a 2 B { 1 c }`, or the same with `=`, into ["1 a", "2 B", "2.1 c"]."""
    fields, parents, last = [], [], None
    for brace, number, name in re.findall(r"([{}])|\b(\d+)\s+(?:=\s+)?(\w+)", text):
        if brace == "{":
            parents.append(last)
        elif brace == "}":
            parents.pop()
        else:
            last = number
            fields.append(f"{'.'.join([*parents, number])} {name}")
    return fields


def variants(body):
    """Parses `Name = 1` and the match arm `Enum::Name => 1`."""
    return [f"{number} {name}" for name, number in re.findall(r"(\w+) =>? (\d+),", body)]


def macro_definitions():
    pattern = r'^ *(?:message|choice|numbers)!\(\s*(?:"[^"]*",\s*)?(\w+)[^{]*\{(.*?)\}\s*\);'
    return [(name, numbered(body)) for name, body in re.findall(pattern, CODE, re.MULTILINE | re.DOTALL)]


def prost_definitions():
    pattern = r"#\[derive\([^)]*\b(?:Message|Oneof|Enumeration)\b[^)]*\)\].*?\b(?:struct|enum) (\w+) \{(.*?)^\}"
    field = r'\btag = "(\d+)"[^\]]*\]\s*(?:pub(?:\([^)]*\))? )?(\w+)'
    return [
        (name, [" ".join(pair) for pair in re.findall(field, body)] or variants(body))
        for name, body in re.findall(pattern, CODE, re.MULTILINE | re.DOTALL)
    ]


def codes(enum):
    """The numbers that `fn code` gives to the variants of an enum."""
    return variants(re.search(rf"^impl {enum} \{{.*?fn code\(self\)(.*?)^    \}}", CODE, re.MULTILINE | re.DOTALL)[1])


def refusal_definitions():
    membership = re.search(r"^refusals! \{(.*?)^\}", CODE, re.MULTILINE | re.DOTALL)[1]
    return [("PeerRefusal", codes("PeerRefusal")), ("MembershipRefusal", variants(membership))]


def reply_kinds():
    """The values of `RpcReply::kind` that each response type sends."""
    blocks = re.findall(r"^impl ReplyCodec for (\w+)(.*?)^\}", CODE, re.MULTILINE | re.DOTALL)
    values = {
        f"{module}::{name}": number
        for module, body in re.findall(r"^mod (\w+_kind) \{(.*?)^\}", CODE, re.MULTILINE | re.DOTALL)
        for name, number in re.findall(r"const (\w+): u32 = (\d+);", body)
    }
    sent = [(name, re.findall(r"RpcReply::new\(([^)]*)\)", body)) for name, body in blocks]
    return [(name, sorted({values[kind] for kind in kinds})) for name, kinds in sent if kinds]


def schema_definitions():
    """A definition starts with a capitalized name in the first column, and continues on indented lines."""
    definitions = re.findall(r"^([A-Z]\w*)( .*(?:\n .*)*)", SCHEMA, re.MULTILINE)
    return [(name, numbered(re.sub(r"\([^)]*\)", "", body))) for name, body in definitions]


def page_table(heading):
    """The rows under a heading that start with a number and a name."""
    section = PAGE.partition(f"# {heading}\n")[2].partition("\n#")[0]
    return [" ".join(row) for row in re.findall(r"^\| (\d+) \| `(\w+)` \|", section, re.MULTILINE)]


MESSAGES = macro_definitions() + prost_definitions() + refusal_definitions()
DOCUMENTED = dict(schema_definitions())


@pytest.mark.parametrize(("parse", "minimum"), [(macro_definitions, 45), (prost_definitions, 25), (reply_kinds, 8)])
def test_the_sources_yield_a_plausible_number_of_definitions(parse, minimum):
    definitions = parse()
    assert len(definitions) >= minimum
    assert [name for name, fields in definitions if not fields] == []


def test_no_definition_or_field_escapes_the_patterns():
    assert len(macro_definitions()) == len(re.findall(r"\b(?:message|choice|numbers)!\s*[({]", CODE))
    enums = set(re.findall(r"\bEnumeration\b.*?\benum (\w+)", CODE, re.DOTALL))
    tagged = sum(len(fields) for name, fields in prost_definitions() if name not in enums)
    assert tagged == len(re.findall(r"#\[prost\([^\]]*\btag\b", CODE))


def test_the_schema_has_each_definition_once_and_no_others():
    assert sorted(name for name, _ in schema_definitions()) == sorted(name for name, _ in MESSAGES + reply_kinds())


@pytest.mark.parametrize(("name", "fields"), MESSAGES, ids=[name for name, _ in MESSAGES])
def test_fields_have_the_documented_numbers_and_names(name, fields):
    assert sorted(DOCUMENTED.get(name, [])) == sorted(fields), f"update `{name}` in node/messages.txt"


@pytest.mark.parametrize(("name", "kinds"), reply_kinds(), ids=[name for name, _ in reply_kinds()])
def test_replies_have_the_documented_kinds(name, kinds):
    assert sorted(variant.split()[0] for variant in DOCUMENTED.get(name, [])) == kinds, f"update `{name}` in node/messages.txt"


def test_peer_methods_have_the_documented_numbers():
    methods = codes("RpcMethod")
    assert len(methods) >= 16
    assert sorted(page_table("Methods")) == sorted(methods)


def test_keyspaces_have_the_documented_codes():
    table = re.search(r"^keyspaces! \{(.*?)^\}", CODE, re.MULTILINE | re.DOTALL)[1]
    keyspaces = [" ".join(pair) for pair in re.findall(r'\w+, (\d+), "(\w+)"', table)]
    assert len(keyspaces) >= 9
    assert page_table("State machine rows") == keyspaces
