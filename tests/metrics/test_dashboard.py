"""Runs the queries of the chart's dashboard with promtool."""

import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml
from harness.programs import ROOT
from metrics import reference

pytestmark = pytest.mark.interop

DASHBOARD = json.loads((ROOT / "charts/kvfleet/monitoring/dashboard.json").read_text())
QUERIES = {panel["title"]: panel["targets"][0]["expr"] for panel in DASHBOARD["panels"]}
KEY = "/api/v1/tenants/{tenant}/keys/{key}"
CHANGES = "/api/v1/tenants/{tenant}/changes"


def query(title: str, cluster: str = ".*") -> str:
    return QUERIES[title].replace("$namespace", ".*").replace("$cluster", cluster).replace("$__rate_interval", "5m")


def counter(name: str, per_second: int, pod: str = "prod-s0-0", namespace: str = "a", **labels: str) -> dict[str, str]:
    text = ", ".join(f'{label}="{value}"' for label, value in {"namespace": namespace, "pod": pod, **labels}.items())
    return {"series": f"kvfleet_{name}{{{text}}}", "values": f"0+{60 * per_second}x10"}


def histogram(name: str, bound: str, **labels: str) -> list[dict[str, str]]:
    """All samples are above `bound`, which makes it the value of every quantile."""
    return [counter(f"{name}_bucket", 0, le=bound, **labels), counter(f"{name}_bucket", 1, le="+Inf", **labels)]


def check(directory: Path, series: list[dict[str, str]], expected: dict[str, dict[str, float]]) -> None:
    """Asserts the samples of each query, which are given by their labels."""
    cases = [
        {"expr": expr, "eval_time": "10m", "exp_samples": [{"labels": f"{{{labels}}}", "value": value} for labels, value in rows.items()]}
        for expr, rows in expected.items()
    ]
    file = directory / "test.yaml"
    file.write_text(yaml.safe_dump({"tests": [{"interval": "1m", "input_series": series, "promql_expr_test": cases}]}))

    promtool = subprocess.run([ROOT / "dev/tool", "promtool"], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    result = subprocess.run([promtool, "test", "rules", file], check=False, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr


def test_every_query_is_valid(tmp_path: Path) -> None:
    check(tmp_path, [], {query(title): {} for title in QUERIES})


def test_dashboard_and_alerts_use_only_exported_metrics() -> None:
    text = " ".join(QUERIES.values()) + (ROOT / "charts/kvfleet/monitoring/alerts.yaml").read_text()
    used = {re.sub("_(bucket|sum|count)$", "", name) for name in re.findall(r"kvfleet_\w+", text)}
    assert not used - set(re.findall(r"^\| `(\w+)`", reference.PAGE.read_text(), re.MULTILINE))


def test_each_cluster_has_its_own_line_and_can_be_selected(tmp_path: Path) -> None:
    members = [("a", "prod-s0-0", 1), ("a", "prod-s1-0", 2), ("a", "prod-eu-s0-0", 4), ("b", "prod-s0-0", 8)]
    series = [counter("http_requests_total", rate, pod, namespace, route="redis") for namespace, pod, rate in members]
    series += [counter("tenant_requests_total", rate, pod, namespace, tenant="acme") for namespace, pod, rate in members]

    for title, label in [("Requests", 'route="redis"'), ("Busiest tenants", 'tenant="acme"')]:
        prod = {f'namespace="a", kvcluster="prod", {label}': 3.0, f'namespace="b", kvcluster="prod", {label}': 8.0}
        every = {**prod, f'namespace="a", kvcluster="prod-eu", {label}': 4.0}
        check(tmp_path, series, {query(title): every, query(title, "prod"): prod, query(title, "(prod|prod-eu)"): every})


def test_long_poll_is_not_latency(tmp_path: Path) -> None:
    name = "http_request_duration_seconds"
    series = histogram(name, "0.004", route=KEY) + histogram(name, "8.192", route=CHANGES)
    check(tmp_path, series, {query("Request latency, p99"): {f'namespace="a", kvcluster="prod", route="{KEY}"': 0.004}})


def test_missing_key_is_not_a_failure(tmp_path: Path) -> None:
    series = [counter("http_requests_total", 1, code=code) for code in ["", "key-not-found", "key-count-exceeded"]]
    series += [counter("tenant_requests_total", 1, tenant="acme", result=result) for result in ["ok", "client_error", "throttled"]]
    expected = {
        query("Failed requests"): {'namespace="a", kvcluster="prod", code="key-count-exceeded"': 1.0},
        query("Throttled requests and server errors, by tenant"): {
            'namespace="a", kvcluster="prod", tenant="acme", result="throttled"': 1.0
        },
    }
    check(tmp_path, series, expected)


def test_quota_panels_show_full_tenants_but_no_cache(tmp_path: Path) -> None:
    tenants = {
        "full": {"used_keys": 100, "quota_keys": 100, "quota_pressure": 1, "quota_reached": 1},
        "near": {"used_keys": 90, "quota_keys": 100, "quota_pressure": 1},
        "cache": {"used_keys": 100, "quota_keys": 100, "evicts": 1},
    }
    series = [
        {"series": f'kvfleet_tenant_{metric}{{name="{name}"}}', "values": f"{value}+0x10"}
        for name, metrics in tenants.items()
        for metric, value in metrics.items()
    ]
    expected = {
        query("Tenants nearest to their key quota"): {'name="full"': 1.0, 'name="near"': 0.9},
        f"sum by (name) ({query('Tenants near or at a quota')})": {'name="full"': 2.0, 'name="near"': 1.0},
    }
    check(tmp_path, series, expected)


def test_member_panels_name_the_member(tmp_path: Path) -> None:
    member = 'namespace="a", pod="prod-s0-0"'
    series = histogram("log_flush_duration_seconds", "0.128") + histogram("peer_round_trip_seconds", "0.064", peer="prod-s0-1")
    series += [counter("cpu_periods_total", 8), counter("cpu_throttled_periods_total", 2)]
    expected = {
        query("Log flush, p99"): {member: 0.128},
        query("Round trip between members, p99"): {f'{member}, peer="prod-s0-1"': 0.064},
        query("CPU throttling"): {member: 0.25},
    }
    check(tmp_path, series, expected)
