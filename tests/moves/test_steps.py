"""Bad requests for the steps of a move name their field, and leave the tenant served."""

import pytest
from harness.shards import checked


@pytest.mark.parametrize(
    ("move_id", "step", "pointer"),
    [
        ("a b", "read", "/id"),
        ("other", {"begin": {"to": 1}}, "/tenant"),
        ("other", "thaw", "/id"),
        ("m", {"begin": {"to": 0}}, "/step"),
        ("m", {"freeze": {"storageId": 1, "durationMs": 60_001}}, "/step/freeze/durationMs"),
        ("m", {"leave": {"freeze": 0}}, "/freeze"),
        ("m", {"stage": {"from": 1, "bytes": 0}}, "/tenant"),
        ("m", "finish", "/step"),
    ],
)
def test_bad_step_is_refused(shards, tenant, move_id, step, pointer):
    checked(shards[0].step("m", tenant.name, {"begin": {"to": 1}}))
    response = shards[0].step(move_id, tenant.name, step)
    assert (response.is_client_error, response.json()["pointer"]) == (True, pointer), response.text
    tenant.put(a="1")
    assert checked(shards[0].step("m", tenant.name, "cancel"))["departure"] is None


def test_rows_load_only_whole_and_into_their_own_stage(shards, tenant):
    source, target, other = shards[0], shards[1], shards.new_tenant()
    storage_id = checked(source.step("m", tenant.name, {"begin": {"to": 1}}))["storageId"]
    own, foreign = (checked(target.step("m", one.name, {"stage": {"from": 0, "bytes": 0}}))["storageId"] for one in (tenant, other))
    frozen = checked(source.step("m", tenant.name, {"freeze": {"storageId": storage_id, "durationMs": 60_000}}))
    freeze = frozen["departure"]["freeze"]["id"]
    rows = checked(source.call("POST", "transfers/rows/read", json={"id": "m", "tenant": tenant.name, "freeze": freeze}))["rows"]

    def load(stage, text):
        return target.call("POST", "transfers/rows/load", json={"storageId": stage, "round": 1, "rows": text}).json()

    assert {load(own, rows[:length])["pointer"] for length in range(0, len(rows), 28)} == {"/rows"}
    assert load(foreign, rows)["pointer"] == "/storageId"
    assert load(own, rows)["arrival"]["sealed"] == freeze
    checked(source.step("m", tenant.name, "cancel"))
    for one in (tenant, other):
        assert checked(target.step("m", one.name, "drop"))["arrival"] is None
