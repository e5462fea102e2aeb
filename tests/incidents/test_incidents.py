"""Each incident is explained by at most three commands. KVFLEET_SEED chooses the culprits."""

import os
import random
import re

import pytest
from harness.cli.console import chromium, console, signed_in
from incidents.cluster import NAMESPACE, TENANTS, running_cluster
from incidents.members import CLUSTER
from incidents.staging import staged
from playwright.sync_api import expect

SEED = int(os.environ.get("KVFLEET_SEED") or random.randrange(1 << 32))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    print(f"KVFLEET_SEED={SEED}")
    with running_cluster(tmp_path_factory.mktemp("incidents"), random.Random(SEED)) as running:
        yield running


def only_diagnosis(cluster, cause):
    """Runs `status`, which must name this cause and no other, and no full tenant."""
    status = cluster.kv("status", "-o", "json").json()
    print(*(one["message"] for one in status["diagnoses"]), sep="\n")
    assert [one["cause"] for one in status["diagnoses"]] == [cause]
    assert status["quotaWarnings"] == []
    return status["diagnoses"][0]


def tenants_by_cost(cluster):
    return [one["name"] for one in cluster.kv("top", "-o", "json", code=None).json()["tenants"]]


def slowlog(cluster, tenant):
    return cluster.kv("slowlog", "-t", tenant, "-o", "json", code=None).json()


def test_large_batches_are_traced_to_their_tenant_and_caller(cluster):
    with staged(cluster, "large_batches", SEED) as culprit:
        assert only_diagnosis(cluster, "LargeWrites")["tenant"] == culprit.tenant
        assert tenants_by_cost(cluster)[0] == culprit.tenant
        largest = max(slowlog(cluster, culprit.tenant)["slowRequests"], key=lambda request: request["bytes"])

    assert (largest["operation"], largest["caller"]) == ("POST batch", "grant:worker")
    assert largest["bytes"] > 3_600_000
    assert largest["key"].startswith(culprit.key)


def test_slow_scripts_are_traced_to_their_tenant_and_caller(cluster):
    with staged(cluster, "slow_scripts", SEED) as culprit:
        assert only_diagnosis(cluster, "Scripts")["tenant"] == culprit.tenant
        assert tenants_by_cost(cluster)[0] == culprit.tenant
        costliest = max(slowlog(cluster, culprit.tenant)["slowRequests"], key=lambda request: request["computeUs"])

    assert (costliest["operation"], costliest["key"], costliest["caller"]) == ("EVAL", culprit.key, "grant:worker")
    assert costliest["computeUs"] > costliest["commitUs"]


def test_console_names_a_tenants_scripts_and_shows_all_columns_of_its_cost(cluster):
    window = {"width": 1280, "height": 900}
    with chromium() as browser, console(cluster.kv) as running, signed_in(browser, running, viewport=window) as page:
        page.goto(f"{running.origin}/clusters/{NAMESPACE}/{CLUSTER}")
        with staged(cluster, "slow_scripts", SEED) as culprit:
            expect(page.locator(".callout", has_text="Latency:")).to_contain_text(f"{culprit.tenant} runs slow scripts")
            expect(page.locator("#tenants th")).to_have_count(11)
            assert page.locator("#tenants .scroll").evaluate("box => box.scrollWidth - box.clientWidth") == 0


def test_hot_key_is_named(cluster):
    with staged(cluster, "hot_key", SEED) as culprit:
        assert only_diagnosis(cluster, "HotKey")["tenant"] == culprit.tenant
        assert tenants_by_cost(cluster)[0] == culprit.tenant
        assert slowlog(cluster, culprit.tenant)["hotKeys"][0]["key"] == culprit.key


@pytest.mark.parametrize(("incident", "cause"), [("slow_disk", "Disk"), ("cpu_limit", "CpuLimit")])
def test_slow_member_is_named_and_no_tenant_is_blamed(cluster, incident, cause):
    with staged(cluster, incident, SEED) as culprit:
        diagnosis = only_diagnosis(cluster, cause)

    assert diagnosis["members"] == [culprit.member]
    assert not diagnosis.get("tenant")


def test_slow_link_is_traced_to_its_member(cluster):
    with staged(cluster, "slow_link", SEED) as culprit:
        diagnosis = only_diagnosis(cluster, "Network")

    assert f"Check the node and the zone of {culprit.member}" in diagnosis["message"]
    assert not diagnosis.get("tenant")


def test_folder_that_fills_a_quota_is_named(cluster):
    with staged(cluster, "full_quota", SEED) as culprit:
        status = cluster.kv("status", "-o", "json").json()
        sizes = cluster.kv("du", "-t", culprit.tenant).text

    assert [one["cause"] for one in status["diagnoses"]] == ["None"]
    assert [(one["tenant"], one["reason"]) for one in status["quotaWarnings"]] == [(culprit.tenant, "QuotaReached")]
    assert re.search(rf"^Storage: .* of that is in {culprit.key}$", sizes, re.MULTILINE), sizes


def test_busiest_tenant_is_not_blamed_without_an_incident(cluster):
    with staged(cluster, "no_incident", SEED):
        assert not only_diagnosis(cluster, "None").get("tenant")
        ranked = tenants_by_cost(cluster)

    assert ranked[0] == cluster.busiest
    assert sorted(ranked) == sorted(TENANTS)
