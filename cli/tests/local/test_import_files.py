"""Files as people save them give the same records as clean ones, or a message that names the cause."""

import gzip
import io
import zipfile

import pytest
from harness.cli.imports import counts, run_import, stored, ttl, values

pytestmark = pytest.mark.usefixtures("shared_group")
EXPECTED = {"city": "Zürich 🙂", "note": 'a, "b"; c', "zip": "007"}
CSV = 'key,value\ncity,Zürich 🙂\nnote,"a, ""b""; c"\nzip,007\n'
CLEAN = {
    "csv": CSV,
    "json": '{\n "city": "Zürich 🙂",\n "note": "a, \\"b\\"; c",\n "zip": "007"\n}\n',
    "array": '[{"Key": "city", "Value": "Zürich 🙂"},\n{"key": "note", "value": "a, \\"b\\"; c"},\n{"key": "zip", "value": "007"}]\n',
    "ndjson": '{"key":"city","value":"Zürich 🙂"}\n\n{"key":"note","value":"a, \\"b\\"; c"}\n{"key":"zip","value":"007"}',
}
ENCODINGS = {
    "plain": str.encode,
    "bom": lambda text: text.encode("utf-8-sig"),
    "powershell": lambda text: ("\ufeff" + text.replace("\n", "\r\n")).encode("utf-16-le"),
    "utf-16-be": lambda text: text.encode("utf-16-be"),
    "cr": lambda text: text.replace("\n", "\r").encode(),
    "gzip": lambda text: gzip.compress(text.encode("utf-16")),
}
TABLES = {
    "semicolons": 'key;value\ncity;Zürich 🙂\nnote;"a, ""b""; c"\nzip;007\n',
    "tabs": 'key\tvalue\ncity\tZürich 🙂\nnote\ta, "b"; c\nzip\t007\n',
    "sep": 'sep=:\nkey:value\ncity:Zürich 🙂\nnote:a, "b"; c\nzip:007\n',
    "title": '"Settings; 2026,\n,\n' + CSV,
    "empty-rows": CSV.replace("\n", "\n,\n\n"),
    "header": CSV.replace("key,value", '" Key ", VALUE\u00a0'),
    "order": 'TTL,value,key,\n,Zürich 🙂,city,\n,"a, ""b""; c",note,\n,007,zip\n',
}


def workbook():
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        archive.writestr("xl/workbook.xml", "<workbook/>")
    return buffer.getvalue()


REJECTED = {
    "line 2: the text is not UTF-8, but probably Windows-1252": "key,value\ncity,Zürich\n".encode("cp1252"),
    "line 1: the text is not UTF-8": '{"key":"city","value":"Zürich"}'.encode("cp1252"),
    "probably Windows-1252": '{"city":"Zürich"}'.encode("cp1252"),
    "xlsx": workbook(),
    "UTF-32": CSV.encode("utf-32"),
    "damaged UTF-16": CSV.encode("utf-16")[:-1],
    "gzip data is truncated": gzip.compress(CSV.encode())[:-6],
    "the format is unknown": "a,1\nb,2\n",
    'the column "tll" is unknown': "key,value,tll\na,1,5\n",
    'the column "value" occurs twice': "key,value,Value\na,1,5\n",
    "line 3: a quotation mark is not closed": 'key,value\na,1\nb,"2\nc,3\n',
    "column 3 has no name in the header; quote a value": "key,value\na,1,5\n",
    "line 3: the row has no cell": "key,value\na,1\nb\n",
    "line 3: the row repeats the header": "key,value\na,1\nkey,value\n",
    "row of totals": "key,value,ttl\na,1,60\nb,2,60\nTotal,,120\n",
    "Markdown code block": '```json\n{"a":1}\n```\n',
    "white space": "key,value\na ,1\n",
    "may separate thousands": "key;value;ttl\na;1;3.600\n",
    'entry 2, key "a": the key occurs earlier': '{"a":1,"a":2}',
    "the JSON is cut off": '{"a":1,"b":',
    "text follows the JSON document": '{\n"a":1}\n{"b":2}',
    "is ambiguous": '{\n"key":"a",\n"value":1\n}',
}


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize("form", CLEAN)
def test_encoding_does_not_change_the_records(kv, group, form, encoding):
    prefix = f"{form}/{encoding}/"
    run_import(kv, ENCODINGS[encoding](CLEAN[form]), "--prefix", prefix)
    assert values(group, prefix=prefix) == EXPECTED


@pytest.mark.parametrize("layout", TABLES)
def test_layout_of_a_table_does_not_change_the_records(kv, group, layout):
    result = run_import(kv, TABLES[layout], "--prefix", f"{layout}/")
    assert values(group, prefix=f"{layout}/") == EXPECTED
    assert ("above the header is not imported: Settings; 2026" in result.stderr) == (layout == "title")


@pytest.mark.parametrize("cause", REJECTED)
def test_rejection_names_the_cause(kv, group, cause):
    assert cause in run_import(kv, REJECTED[cause], "--prefix=rejected/", code=2).stderr
    assert values(group, prefix="rejected/") == {}


def test_table_has_ttls_line_breaks_and_ignored_columns(kv, group):
    table = 'key,Comment,value,ttl\r\na,x,"1\r\n2",3600\r\nb,,,2h\r\nc,, 3,\r\n'
    result = run_import(kv, table, "--prefix=ttl/", "--ignore-column=comment", "-ojson")
    assert (counts(result), values(group, prefix="ttl/")) == ((3, 0, 0), {"a": "1\r\n2", "b": "", "c": " 3"})
    assert 3300 < ttl(group, "ttl/a") <= 3600 < ttl(group, "ttl/b")
    assert ttl(group, "ttl/c") is None


def test_spaces_after_delimiters_follow_the_header(kv, group):
    result = run_import(kv, 'key, value\na, 1\nb, "2"\n', "--prefix=spaced/", "--skip-invalid")
    assert values(group, prefix="spaced/") == {"a": "1"}
    assert "line 3: a space precedes a quoted cell" in result.stderr


def test_json_keeps_its_digits(kv, group):
    run_import(kv, '{"n": [12345678901234567890.10, 1e400], "list": ["a"], "null": null, "text": "1"}', "--prefix=digits/")
    assert group.request("GET", "keys/digits/n").text == "[12345678901234567890.10,1e400]"
    assert [record["kind"] for record in stored(group, prefix="digits/").values()] == ["json", "json", "json", "string"]
