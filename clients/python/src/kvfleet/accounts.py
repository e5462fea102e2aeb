"""The calls for the tenant's usage, tokens, users, sessions and audit trail."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Iterable
from typing import Any
from urllib.parse import quote

from .account_types import AuditEntry, Caller, CreatedToken, Listing, Rule, TokenInfo, UserInfo, from_json, parse
from .connection import Calls, Connection, compact_json, read_body
from .errors import Refused
from .operations import Duration, milliseconds
from .pools import Response
from .session import Session
from .types import Gauge, Kept, Usage, Whoami


class AccountCalls(Calls):
    """Permissions are either ``admin=True``, or 1 to 16 `rules`."""

    async def caller(self) -> Caller:
        """Returns the subject and the permissions of the token, in addition to the fields of `whoami`."""
        return _typed(Caller, await self._call_naming_tenant("GET", "/api/v1/whoami"))

    async def usage(self) -> Usage:
        """What the tenant uses, and its limits."""
        sent: dict[str, Any] = read_body(await self._connection.send("GET", "usage"), json.loads)
        return Usage(
            storage=_gauge(sent["storage"]),
            keys=_gauge(sent["keys"]),
            history=Kept(used=sent["history"]["used"]),
            tombstones=Kept(used=sent["tombstones"]["used"]),
            limits=sent["limits"],
            consistency=sent["consistency"],
        )

    async def whoami(self) -> Whoami:
        """Which cluster answers, and what the token is good for there. Refused: ``token-invalid``, ``token-expired``."""
        caller = await self.caller()
        return Whoami(cluster=caller.cluster, tenant=caller.tenant, scope=caller.scope, expires_at=caller.expires_at)

    async def create_token(
        self, name: str, *, rules: Iterable[Rule] | None = None, admin: bool = False, ttl: Duration | None = None
    ) -> CreatedToken:
        """Creates a token that is valid for `ttl`: 1 second to 8760 hours, by default 720 hours. Requires an admin.

        Refused: ``invalid-body``, ``too-many-credentials``.
        """
        body = {"name": name, **_permissions(rules, admin), **({} if ttl is None else {"ttl": milliseconds(ttl)})}
        return _typed(CreatedToken, await self._call("POST", "tokens", body))

    async def list_tokens(self, *, cursor: str | None = None, limit: int | None = None) -> Listing[TokenInfo]:
        """Returns a page of the tenant's tokens, without their secrets. `limit` is 1 to 1,000, by default 100. Requires an admin."""
        return await self._listing(TokenInfo, "tokens", cursor, limit)

    async def revoke_token(self, id: str, *, ack: str = "quorum") -> None:
        """Revokes a token, and succeeds if it does not exist. Requires an admin."""
        # An id is never reused, so a duplicate has no effect.
        await self._call("DELETE", self._named("tokens", id), is_repeatable=True, ack=ack)

    async def revoke_all_tokens(self, *, ack: str = "quorum") -> None:
        """Revokes every token that `list_tokens` returns. Otherwise like `revoke_token`."""
        await self._call("DELETE", "tokens", all="true", ack=ack)

    async def register_user(self, username: str, password: str, *, rules: Iterable[Rule] | None = None, admin: bool = False) -> UserInfo:
        """Creates a user in the tenant of the client's token. The password has 12 to 256 characters. Requires an admin.

        Refused: ``user-exists``, ``invalid-body``, ``too-many-credentials``.
        """
        body = {"username": username, "password": password, **_permissions(rules, admin)}
        return _typed(UserInfo, await self._call_naming_tenant("POST", "/api/v1/auth/register", body))

    async def list_users(self, *, cursor: str | None = None, limit: int | None = None) -> Listing[UserInfo]:
        """Returns a page of the tenant's users. Otherwise like `list_tokens`."""
        return await self._listing(UserInfo, "users", cursor, limit)

    async def update_user(
        self,
        username: str,
        *,
        password: str | None = None,
        current_password: str | None = None,
        rules: Iterable[Rule] | None = None,
        admin: bool = False,
        ack: str = "quorum",
    ) -> UserInfo:
        """Changes a user's password or permissions, and ends the user's sessions.

        Requires an admin, except that users may change their own password by giving `current_password`.
        Refused: ``user-not-found``, ``invalid-body``.
        """
        body = _given(password=password, current_password=current_password) | _permissions(rules, admin)
        return _typed(UserInfo, await self._call("PATCH", self._named("users", username), body, ack=ack))

    async def delete_user(self, username: str, *, ack: str = "quorum") -> None:
        """Deletes a user and ends the user's sessions. Succeeds if the user does not exist. Requires an admin."""
        await self._call("DELETE", self._named("users", username), ack=ack)

    async def audit(self, *, cursor: str | None = None, limit: int | None = None) -> Listing[AuditEntry]:
        """Returns a page of the audit trail, newest first. Otherwise like `list_tokens`."""
        return await self._listing(AuditEntry, "audit", cursor, limit)

    async def renew_token(self) -> bool:
        """Refreshes the session, or reads the token file, now. Returns whether the token has changed. Requests do this when it is needed."""
        stale = self._connection.token
        if self._connection.auth is not None:
            await self._connection.auth.renew(stale)
        return self._connection.token != stale

    async def logout(self) -> None:
        """Ends the session of this client and its copies. Succeeds if a session from `login` has already ended."""
        try:
            await self._call("POST", "/api/v1/auth/logout", is_repeatable=True)
        except Refused as error:
            if error.status != 401 or not isinstance(self._connection.auth, Session):
                raise

    async def _login(self, username: str, password: str) -> Connection:
        anonymous = dataclasses.replace(self._connection, fixed_token="", auth=None)
        body = {"tenant": anonymous.tenant, "username": username, "password": password}
        response = await AccountCalls(anonymous)._call("POST", "/api/v1/auth/login", body)
        return dataclasses.replace(anonymous, auth=Session(anonymous.runtime.reserved(), response))

    def _named(self, resource: str, name: str) -> str:
        return f"{resource}/{quote(name, safe='')}"

    async def _listing[T](self, kind: type[T], resource: str, cursor: str | None, limit: int | None) -> Listing[T]:
        response = await self._call("GET", resource, **_given(cursor=cursor, limit=limit))
        return parse(response, lambda body: Listing([from_json(kind, item) for item in body["items"]], body.get("cursor")))

    async def _call(self, method: str, resource: str, body: Any = None, *, is_repeatable: bool = False, **query: Any) -> Response:
        """Sends a request without an ``Idempotency-Key``, which these endpoints reject."""
        headers = None if body is None else {"content-type": "application/json"}
        content = None if body is None else compact_json(body)
        request = self._connection.request(method, resource, query=query, headers=headers, content=content)
        return await self._connection.send_request(request, is_repeatable=is_repeatable)

    async def _call_naming_tenant(self, method: str, resource: str, body: Any = None) -> Response:
        """Sends a request whose path names no tenant. ServiceAccount and OIDC tokens name none either, so they need `tenant`."""
        try:
            return await self._call(method, resource, body)
        except Refused as error:
            # The parameter is sent only on demand, so that `whoami` also describes a token of another tenant than the endpoint's.
            needs_tenant = error.code == "tenant-forbidden" or (error.code, error.pointer) == ("token-invalid", "tenant")
            if not needs_tenant or self._connection.tenant == "@me":
                raise
        return await self._call(method, resource, body, tenant=self._connection.tenant)


def _gauge(sent: dict[str, Any]) -> Gauge:
    return Gauge(used=sent["used"], provisioned=sent["provisioned"])


def _typed[T](kind: type[T], response: Response) -> T:
    return parse(response, lambda body: from_json(kind, body))


def _given(**fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def _permissions(rules: Iterable[Rule] | None, admin: bool) -> dict[str, Any]:
    return _given(admin=admin or None, rules=None if rules is None else [_rule(rule) for rule in rules])


def _rule(rule: Rule) -> dict[str, Any]:
    if not isinstance(rule, Rule):
        raise TypeError(f'rules takes objects such as Rule.read("orders/"), not a {type(rule).__name__}')
    return {"scopes": [rule.scopes] if isinstance(rule.scopes, str) else list(rule.scopes), "prefix": rule.prefix}
