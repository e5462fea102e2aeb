"""Derives manifests from a CRD: for each field of the spec, its bounds and ordinary values in each JSON type."""

import contextlib
import copy
import re

UUID = "7b0c3f0e-52a5-4d6e-9b1c-0d9a4c2e8f11"
#: A valid value for each field where the name `prod` or the required fields are not one. The key is the end of its path.
VALID = {
    ("size",): "1Gi",
    ("autoGrow", "max"): "1Pi",
    ("schedule",): "0 2 * * SAT",
    ("duration",): "1h",
    ("url",): "https://id.example.org",
    ("endpoint",): "https://server.example.org:4318",
    ("otlp", "endpoint"): "http://collector:4318",
    ("matchExpressions", 0): {"key": "team", "operator": "In", "values": ["a"]},
    ("operator",): "In",
    ("digest",): "sha256:" + "0" * 64,
    ("acknowledgeDataLoss",): UUID,
    ("clusterId",): UUID,
    ("recipients", 0): "age1" + "q" * 58,
    ("serviceAccount",): "shop/web",
    ("loadBalancerSourceRanges", 0): "192.0.2.0/24",
    ("service",): {"type": "LoadBalancer"},
    ("spec", "repository"): {"volume": {"claimName": "backups"}},
    ("from", "repository"): {"volume": {"claimName": "backups"}},
    ("spec", "from"): {"backupRef": "prod"},
    ("s3",): {"bucket": "backups", "credentialsSecret": "s3"},
    ("azure",): {"account": "acme", "container": "backups", "credentialsSecret": "azure"},
    ("gcs",): {"bucket": "backups", "credentialsSecret": "gcs"},
    ("proxy",): {"url": "http://proxy.example.org:3128"},
    ("serverSideEncryption",): {"algorithm": "aws:kms"},
    ("grants", 0): {"name": "web", "admin": True, "secretName": "web"},
}
#: The sibling that a field replaces.
REPLACES = {
    "s3": "volume",
    "azure": "volume",
    "gcs": "volume",
    "urlSecret": "url",
    "repository": "backupRef",
    "workloadIdentity": "credentialsSecret",
    "rules": "admin",
    "oidc": "secretName",
    "passwordFrom": "secretName",
    "serviceAccount": "secretName",
}
QUANTITIES = [0, 1, 2048, 1 << 30, "2048", "1073741824", "500m", "0.5", "4Ki", "1.5Gi", "2G", "500k", "1e3", "1e9", "1E9", "+1Gi", "1Ti"]
DURATIONS = ["0s", "100ms", "1s", "1.5s", "30s", "1m30s", "30s1m", "1h", "1h0m0s", "1.5h", "24h", "7d"]


def spec_schema(crd):
    return crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]


def children(schema):
    if "items" in schema:
        return {0: schema["items"]}
    if entry := schema.get("additionalProperties"):
        names = ["cpu", "memory", "ephemeral-storage"] if entry.get("x-kubernetes-int-or-string") else ["team", "example.org/team"]
        return dict.fromkeys(names, entry)
    return schema.get("properties", {})


def leaves(schema, path=("spec",)):
    if not children(schema):
        yield path, schema
    for name, child in children(schema).items():
        yield from leaves(child, (*path, name))


def smallest(schema, path):
    """Returns a valid value with only the required fields."""
    if known := VALID.get(path[-2:]) or VALID.get(path[-1:]):
        return copy.deepcopy(known)
    match schema:
        case {"type": "object"}:
            return {name: smallest(schema["properties"][name], (*path, name)) for name in schema.get("required", [])}
        case {"type": "array"}:
            return [smallest(schema["items"], (*path, 0))]
        case {"enum": [value, *_]} | {"default": value}:
            return value
        case {"type": "integer"}:
            return int(schema.get("minimum", 1))
        case {"format": "date-time"}:
            return "2026-12-01T09:30:00Z"
    return "prod"


def spec_with(schema, path, value, depth=1):
    """Returns the smallest spec that has `value` at `path`."""
    if depth == len(path):
        return value
    parent, name = smallest(schema, path[:depth]), path[depth]
    parent[name] = spec_with(children(schema)[name], path, value, depth + 1)
    if name in REPLACES:
        parent.pop(REPLACES[name], None)
    if name == "caSecretName":
        parent["endpoint"] = "https://collector:4318"
    if name == "standby":
        parent["from"]["clusterId"] = UUID
    if path[depth:] == ("service", "nodePorts", "redis"):
        parent["redis"] = {"enabled": True}
    return parent


def messages(schema):
    return [rule.get("message", "") for rule in schema.get("x-kubernetes-validations", [])]


def in_each_type(schema, text):
    if schema.get("type") != "integer":
        yield text
    if schema.get("type") != "string" and (size := re.fullmatch(r"(\d+)(?:([KMGTP])i)?", text)):
        yield int(size[1]) << 10 * " KMGTP".index(size[2] or " ")


def suggestions(schema, message):
    """Yields the bounds and the examples that a message names."""
    texts = [bound for bounds in re.findall(r"from (\d\w*) to (\d\w*)", message) for bound in bounds]
    texts += re.findall(r"such as `?([^\s,`]*[^\s,:;`])", message)
    if examples := re.search(r": ([^\s,]+(?:, [^\s,]+)*|\d[^a-z]*)$", message):
        texts += examples[1].split(", ")
    for text in texts:
        yield from in_each_type(schema, text)


def values(schema, path):
    if "enum" in schema:
        return schema["enum"]
    if schema.get("type") == "boolean":
        return [False, True]
    found = [smallest(schema, path), *(value for message in messages(schema) for value in suggestions(schema, message))]
    found += [int(schema[bound]) for bound in ("minimum", "maximum") if bound in schema]
    with contextlib.suppress(KeyError):
        found += ["a" * min(schema["maxLength"], 1024), ""]
    if schema.get("x-kubernetes-int-or-string"):
        found += QUANTITIES
    elif schema.get("type") == "integer":
        found += [0, 1, 5, 100]
    elif any("duration" in message for message in messages(schema)):
        found += DURATIONS
    return list(dict.fromkeys(found))
