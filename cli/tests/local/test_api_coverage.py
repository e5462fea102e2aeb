"""Every operation of the OpenAPI document has a command, and every parameter has a flag or a reason to have none."""

import re

COMMANDS = {
    "getKey": "get",
    "putKey": "put",
    "createKey": "put",
    "patchKey": "patch",
    "deleteKey": "del",
    "deleteKeys": "del",
    "getDeletion": "del",
    "listKeys": "ls",
    "addToCounter": "incr",
    "changeList": "push, pop",
    "batch": "batch",
    "batchGet": "mget",
    "transaction": "txn",
    "followChanges": "watch",
    "exportRecords": "export",
    "importRecords": "import",
    "getUsage": "usage",
    "getActivity": "slowlog",
    "createToken": "token create",
    "listTokens": "token ls",
    "revokeToken": "token revoke",
    "revokeAllTokens": "token revoke",
    "registerUser": "user add",
    "listUsers": "user ls",
    "updateUser": "user update, user passwd",
    "deleteUser": "user rm",
    "login": "login",
    "refreshSession": "login",
    "logout": "logout",
    "listAuditEntries": "audit",
    "whoami": "whoami",
}
DOCUMENTATION = {"getOpenApi", "getErrorPage", "getSwagger"}
FLAGS = {
    "If-Match": "if-revision",
    "If-None-Match": "if-absent",
    "KV-If-Revision": "if-revision",
    "KV-Kind": "type",
    "KV-Metadata": "meta",
    "KV-Timeout": "request-timeout",
    "sizes": "long",
    "view": "output",
}
# The commands encode, page and resume by themselves.
TRANSPORT = {"key_encoding", "cursor", "limit", "max_bytes", "keys_only", "timeout", "Prefer", "Last-Event-ID", "traceparent", "upload"}
# A command sends one request with each idempotency key.
TRANSPORT |= {"KV-Sequence"}
CONSISTENCY = {"consistency", "max_staleness", "min_revision"}
WITHOUT_FLAG = {
    # The command has no cache to validate.
    "getKey": {"If-Match", "If-None-Match"},
    # `put --if-absent` fails if it is repeated.
    "createKey": {"Idempotency-Key"},
    # These writes can be repeated, or take a condition.
    **{name: {"Idempotency-Key"} for name in ("putKey", "deleteKey", "deleteKeys")},
    # `export` and `del --wait` read current data. `export` resumes by itself, and `mget` and `ls` continue no read.
    "exportRecords": {"start_after", "revision", *CONSISTENCY},
    **{name: {"revision"} for name in ("batchGet", "listKeys")},
    "getDeletion": CONSISTENCY,
    # A member asks the primary about a credential that it does not know yet.
    **{name: {"ack"} for name in ("createToken", "registerUser", "login", "refreshSession")},
    # The command deletes the only copy of the session's tokens.
    "logout": {"ack"},
}


def test_every_operation_and_parameter_is_on_the_command_line(command, group):
    document = group.http.get(f"{group.members[0].url}/api/v1/openapi.json").json()
    # HEAD returns a part of the response to GET.
    operations = {one["operationId"]: one for path in document["paths"].values() for method, one in path.items() if method != "head"}
    assert set(operations) == set(COMMANDS) | DOCUMENTATION
    missing = []
    for name, commands in COMMANDS.items():
        parameters = {one["name"] for one in operations[name]["parameters"] if one["in"] != "path"}
        for words in commands.split(", "):
            usage = command(*words.split(), "--help").text
            for parameter in parameters - TRANSPORT - WITHOUT_FLAG.get(name, set()):
                flag = FLAGS.get(parameter, parameter.lower().replace("_", "-"))
                if not re.search(rf"^ +(-\w, )?--{flag}\s|[<\[]{flag.upper()}[>\]]", usage, re.MULTILINE):
                    missing.append((words, parameter))
    assert missing == []
