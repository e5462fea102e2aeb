"""Writes the users, sessions and tokens of a release's stored data, and reads what a member makes of them."""

from typing import Any

from compat.lone_member import Member
from compat.release_group import succeeded
from httpx import Response

PASSWORD = "correct horse grüß"
RULES = [{"scopes": ["read"], "prefix": "rows/"}]


def as_admin(member: Member, method: str, path: str, body: object = None) -> Any:
    return succeeded(send(member, member.token("kinds.admin"), method, path, body))


def send(member: Member, token: str | None, method: str, path: str, body: object = None) -> Response:
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    return member.http.request(method, f"{member.members[0].url}/api/v1/{path}", json=body, headers=headers)


def login(member: Member, username: str, password: str = PASSWORD) -> Response:
    return send(member, None, "POST", "auth/login", {"tenant": "kinds", "username": username, "password": password})


def write(member: Member, prefix: str) -> dict[str, str]:
    """Creates the user `prefix`, and valid and revoked credentials of each kind. Returns the credentials by name."""
    for username in (prefix, f"{prefix}-deleted"):
        as_admin(member, "POST", "auth/register", {"username": username, "password": PASSWORD, "rules": RULES})
    users = {"live": prefix, "refreshed": prefix, "ended": prefix, "deleted": f"{prefix}-deleted"}
    sessions = {name: succeeded(login(member, username)) for name, username in users.items()}
    sessions["refreshed"] = succeeded(send(member, sessions["refreshed"]["refresh_token"], "POST", "auth/refresh"))
    succeeded(send(member, sessions["ended"]["access_token"], "POST", "auth/logout"))
    as_admin(member, "DELETE", f"tenants/kinds/users/{prefix}-deleted")
    tokens = {name: as_admin(member, "POST", "tenants/kinds/tokens", {"name": name, "rules": RULES}) for name in ("live", "revoked")}
    as_admin(member, "DELETE", f"tenants/kinds/tokens/{tokens['revoked']['id']}")
    credentials = {f"{prefix} {name} token": token["token"] for name, token in tokens.items()}
    for kind in ("access_token", "refresh_token"):
        credentials |= {f"{prefix} {name} {kind}": session[kind] for name, session in sessions.items()}
    return credentials


def read(member: Member, credentials: dict[str, str]) -> dict[str, Any]:
    """Lists the accounts, and then uses each credential and password once."""
    found = {name: as_admin(member, "GET", f"tenants/kinds/{name}")["items"] for name in ("users", "tokens", "audit")}
    for name, token in credentials.items():
        if name.endswith("refresh_token"):
            found[name] = send(member, token, "POST", "auth/refresh").status_code
        else:
            found[name] = [send(member, token, "GET", f"tenants/kinds/keys/{key}").status_code for key in ("rows/string", "log/string")]
    for username in ("rows", "log", "rows-deleted"):
        found[f"login of {username}"] = [login(member, username, password).status_code for password in (PASSWORD, "another password")]
    return found
