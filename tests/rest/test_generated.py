"""A client that openapi-python-client generates from the member's OpenAPI document, with its default settings, can make every call."""

import importlib
import io
import json
import os
import subprocess
import sys
from pathlib import Path

import httpx
import pytest
from harness import member as members

pytestmark = pytest.mark.interop

#: It has its own virtual environment, because it needs an older httpx than the tests.
GENERATOR = "openapi-python-client==0.29.1" if sys.version_info >= (3, 11) else "openapi-python-client<0.29"


def generator_environment():
    """Returns the `bin` directory of the generator's virtual environment, which is installed on first use."""
    venv = Path(os.environ["CARGO_TARGET_DIR"], "generator-venv")
    stamp = venv / "installed"
    if not stamp.exists() or stamp.read_text() != GENERATOR:
        subprocess.run([sys.executable, "-m", "venv", "--clear", venv], check=True)
        subprocess.run([venv / "bin/pip", "install", "--quiet", "--no-compile", GENERATOR], check=True)
        stamp.write_text(GENERATOR)
    return venv / "bin"


class Generated:
    """The generated package, connected to one member."""

    def __init__(self, member, document):
        self.member = member
        self.document = document
        self.models = importlib.import_module("generated.models")
        self.client = importlib.import_module("generated").AuthenticatedClient(
            member.url, member.tokens["demo"], raise_on_unexpected_status=True
        )

    def module(self, name):
        (file,) = Path(self.models.__file__).parents[1].glob(f"api/*/{name}.py")
        return importlib.import_module(f"generated.api.{file.parent.name}.{name}")

    def __call__(self, name, *path, status=200, **arguments):
        response = self.module(name).sync_detailed(*path, client=self.client, **arguments)
        assert response.status_code == status, response.content
        return response.parsed

    def file(self, content):
        return importlib.import_module("generated.types").File(payload=io.BytesIO(content))


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    directory = tmp_path_factory.mktemp("generated")
    programs = generator_environment()
    with members.alone(directory, "--dev") as member, pytest.MonkeyPatch.context() as patch:
        url = f"{member.url}/api/v1/openapi.json"
        command = [programs / "openapi-python-client", "generate", "--url", url, "--meta", "none", "--output-path", directory / "generated"]
        subprocess.run(command, check=True, cwd=directory, env={**os.environ, "PATH": f"{programs}:{os.environ['PATH']}"})
        patch.syspath_prepend(directory)
        yield Generated(member, httpx.get(url).json())


def test_every_call_is_generated(api):
    for methods in api.document["paths"].values():
        for call in methods.values():
            assert api.module("".join(f"_{letter.lower()}" if letter.isupper() else letter for letter in call["operationId"]))


def test_put_get_head_and_delete(api):
    api("put_key", "@me", "a/b c", body=api.file(b"\xffhello"), ttl="1h", kv_if_revision=0, status=201)
    assert api("get_key", "@me", "a/b c").payload.read() == b"\xffhello"
    api("head_get_key", "@me", "a/b c")
    api("delete_key", "@me", "a/b c", status=204)
    assert api("get_key", "@me", "a/b c", status=404).code == "key-not-found"
    api("head_get_key", "@me", "a/b c", status=404)


def test_create_and_patch(api):
    api("create_key", "@me", body=api.models.Operation(key="order", value={"state": "new"}), status=201)
    assert api("patch_key", "@me", "order", body=api.models.MergePatch.from_dict({"state": "paid"})).value == {"state": "paid"}
    assert api("patch_key", "@me", "order", ttl="1h").ttl_seconds > 0
    assert api("patch_key", "@me", "order", body=api.file(b"[1]"), kv_kind=api.models.PatchKeyKVKind.JSON).value == [1]


def test_batch_and_transaction(api):
    models = api.models
    put = models.Operation(op=models.OperationOp.PUT, key="batch", value="1")
    absent = models.Operation(op=models.OperationOp.DELETE, key="absent")
    assert [result.status for result in api("batch", "@me", body=models.Batch(ops=[put, absent])).results] == [201, 204]
    assert api("transaction", "@me", body=models.Transaction(if_=[models.Check(key="batch", exists=True)], then=[put])).succeeded
    assert [item.value for item in api("batch_get", "@me", body=models.Keys(keys=["batch"])).items] == ["1"]


def test_counters_and_lists(api):
    change, verb = api.models.ListChange, api.models.ListChangeOp
    assert api("add_to_counter", "@me", "visits", body=api.models.Add(add=2)).value == "2"
    assert api("change_list", "@me", "jobs", body=change(op=verb.PUSH, values=["x"]), status=201).count == 1
    assert [api("change_list", "@me", "jobs", body=change(op=verb.POP)).values for _ in range(2)] == [["x"], []]


def test_import_scan_changes_export_and_range_delete(api):
    imported = api("import_records", "@me", body=api.file(b'{"key":"many/1","value":"x"}\n'))
    assert [item.key for item in api("list_keys", "@me", prefix="many/").items] == ["many/1"]
    # A client from a released document has no `count` in a Page, so a count must never parse as one.
    counted = api("list_keys", "@me", prefix="many/", count=True)
    assert (type(counted), counted.count) == (api.models.Count, 1)
    assert [change.key for change in api("follow_changes", "@me", since=imported.revision - 1).changes] == ["many/1"]
    assert json.loads(api("export_records", "@me", prefix="many/").payload.readline())["key"] == "many/1"
    deleted = api("delete_keys", "@me", prefix="many/")
    assert (deleted.deleted, api("get_deletion", "@me", str(deleted.revision)).left) == (1, 0)
    assert api("delete_keys", "@me", prefix="many/").revision is None


def test_calls_about_the_tenant_and_the_interface(api):
    assert api("get_usage", "@me").storage.provisioned > 0
    assert api("whoami").tenant == "demo"
    assert api("get_open_api")["openapi"] == "3.1.0"
    assert "404" in api("get_error_page", "key-not-found")
    assert "<html" in api("get_swagger", "index.html")


def test_tokens_users_and_sessions(api):
    models, own = api.models, api.client
    with pytest.MonkeyPatch.context() as patch:

        def use(token):
            patch.setattr(api, "client", type(own)(api.member.url, token, raise_on_unexpected_status=True))

        rules = [models.Rule(scopes=[models.RuleScopesItem.READ], prefix="a/")]
        use(api.member.tokens["demo.admin"])
        created = api("create_token", "@me", body=models.NewToken(name="ci", rules=rules), status=201)
        assert [token.id for token in api("list_tokens", "@me").items] == [created.id]
        api("revoke_token", "@me", created.id, status=204)
        api("revoke_all_tokens", "@me", all_=True, status=204)
        api("register_user", body=models.NewUser(username="ada", password="correct horse", rules=rules), status=201)
        assert api("update_user", "@me", "ada", body=models.UserUpdate(admin=True)).admin
        assert api("login", body=models.Login(tenant="demo", username="ada", password="wrong"), status=401).code == "login-failed"
        use(api("login", body=models.Login(tenant="demo", username="ada", password="correct horse")).refresh_token)
        use(api("refresh_session").access_token)
        assert api("whoami").subject == "user:ada"
        assert [user.username for user in api("list_users", "@me").items] == ["ada"]
        assert api("list_audit_entries", "@me", limit=1).items[0].target == "user:ada"
        api("logout", status=204)
        use(api.member.tokens["demo.admin"])
        api("delete_user", "@me", "ada", status=204)


def members_of(value):
    """The member names of a response, and of each of its results."""
    return sorted(value), [sorted(result) for result in value.get("results", [])]


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", "lists/once", {"op": "pop"}),
        ("POST", "batch", {"ops": [{"op": "pop", "key": "once"}]}),
        ("POST", "batch", {"ops": [{"op": "delete", "key": "once"}]}),
        ("POST", "txn", {"then": [{"op": "pop", "key": "once"}]}),
        ("DELETE", "keys?prefix=once", None),
    ],
    ids=str,
)
def test_a_response_has_the_same_members_whether_it_is_full_or_empty(api, method, path, body):
    http = api.client.get_httpx_client()
    http.put("/api/v1/tenants/@me/keys/once", content='["x"]', headers={"kv-kind": "list"}).raise_for_status()
    content = None if body is None else json.dumps(body)
    full, empty = (http.request(method, f"/api/v1/tenants/@me/{path}", content=content).raise_for_status().json() for _ in range(2))
    assert full != empty and members_of(full) == members_of(empty)
