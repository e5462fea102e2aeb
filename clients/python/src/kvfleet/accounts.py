"""The methods of `Client` for tokens, users, sessions and the audit trail."""

from __future__ import annotations

import copy
from collections.abc import Iterable
from typing import Any, TypeVar
from urllib.parse import quote

import httpx

from .account_types import AuditEntry, Caller, CreatedToken, Listing, Rule, TokenInfo, UserInfo, from_json, parse
from .credentials import TokenSource
from .errors import Refused
from .operations import Duration, milliseconds
from .session import Session
from .transport import send

_T = TypeVar("_T")
_Client = TypeVar("_Client", bound="Accounts")


class Accounts:
    """Base class of `Client`. Permissions are either ``admin=True``, or 1 to 16 `rules`."""

    _http: httpx.Client
    _server: str
    _endpoint: str
    _tenant: str
    _token: str
    _auth: TokenSource | None
    _within: float | None

    def caller(self) -> Caller:
        """Returns the subject and the permissions of the token, in addition to the fields of `whoami`."""
        return _typed(Caller, self._call_naming_tenant("GET", f"{self._server}/api/v1/whoami"))

    def create_token(
        self, name: str, *, rules: Iterable[Rule] | None = None, admin: bool = False, ttl: Duration | None = None
    ) -> CreatedToken:
        """Creates a token that is valid for `ttl`: 1 second to 8760 hours, by default 720 hours. Requires an admin.

        Refused: ``invalid-body``, ``too-many-credentials``.
        """
        body = {"name": name, **_permissions(rules, admin), **({} if ttl is None else {"ttl": milliseconds(ttl)})}
        return _typed(CreatedToken, self._call("POST", f"{self._endpoint}/tokens", body))

    def list_tokens(self, *, cursor: str | None = None, limit: int | None = None) -> Listing[TokenInfo]:
        """Returns a page of the tenant's tokens, without their secrets. `limit` is 1 to 1,000, by default 100. Requires an admin."""
        return self._listing(TokenInfo, "tokens", cursor, limit)

    def revoke_token(self, id: str, *, ack: str = "quorum") -> None:
        """Revokes a token, and succeeds if it does not exist. Requires an admin.

        With ``ack="all"``, every voting member rejects the token when this returns.
        """
        # An id is never reused, so a duplicate has no effect.
        self._call("DELETE", self._named("tokens", id), is_repeatable=True, ack=ack)

    def revoke_all_tokens(self, *, ack: str = "quorum") -> None:
        """Revokes every token that `list_tokens` returns. Otherwise like `revoke_token`."""
        self._call("DELETE", f"{self._endpoint}/tokens", all="true", ack=ack)

    def register_user(self, username: str, password: str, *, rules: Iterable[Rule] | None = None, admin: bool = False) -> UserInfo:
        """Creates a user in the tenant of the client's token. The password has 12 to 256 characters. Requires an admin.

        Refused: ``user-exists``, ``invalid-body``, ``too-many-credentials``.
        """
        body = {"username": username, "password": password, **_permissions(rules, admin)}
        return _typed(UserInfo, self._call_naming_tenant("POST", f"{self._server}/api/v1/auth/register", body))

    def list_users(self, *, cursor: str | None = None, limit: int | None = None) -> Listing[UserInfo]:
        """Returns a page of the tenant's users. Otherwise like `list_tokens`."""
        return self._listing(UserInfo, "users", cursor, limit)

    def update_user(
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
        return _typed(UserInfo, self._call("PATCH", self._named("users", username), body, ack=ack))

    def delete_user(self, username: str, *, ack: str = "quorum") -> None:
        """Deletes a user and ends the user's sessions. Succeeds if the user does not exist. Requires an admin."""
        self._call("DELETE", self._named("users", username), ack=ack)

    def audit(self, *, cursor: str | None = None, limit: int | None = None) -> Listing[AuditEntry]:
        """Returns a page of the audit trail, newest first. Otherwise like `list_tokens`."""
        return self._listing(AuditEntry, "audit", cursor, limit)

    def login(self: _Client, username: str, password: str) -> _Client:  # noqa: PYI019 (Self needs Python 3.11)
        """Logs in to the endpoint's tenant, which must be named rather than ``@me``. Returns a client for the new session.

        It shares this client's connections, and refreshes the session before its access token expires and after a 401. It does not keep
        the password: once the session has ended, requests fail with 401. Refused: ``login-failed``, ``rate-limited``.
        """
        other = copy.copy(self)
        other._token, other._auth = "", None
        body = {"tenant": self._tenant, "username": username, "password": password}
        response = other._call("POST", f"{self._server}/api/v1/auth/login", body)
        other._auth = Session(self._http, f"{self._server}/api/v1/auth/refresh", response)
        return other

    def renew_token(self) -> bool:
        """Refreshes the session, or reads the token file, now. Returns whether the token has changed. Requests do this when it is needed."""
        stale = self._current_token()
        if self._auth is not None:
            self._auth.renew(stale)
        return self._current_token() != stale

    def logout(self) -> None:
        """Ends the session of this client and its copies. Succeeds if a session from `login` has already ended."""
        try:
            self._call("POST", f"{self._server}/api/v1/auth/logout", is_repeatable=True)
        except Refused as error:
            if error.status != 401 or not isinstance(self._auth, Session):
                raise

    def _current_token(self) -> str:
        return self._token if self._auth is None else self._auth.token

    def _named(self, resource: str, name: str) -> str:
        return f"{self._endpoint}/{resource}/{quote(name, safe='')}"

    def _listing(self, kind: type[_T], resource: str, cursor: str | None, limit: int | None) -> Listing[_T]:
        response = self._call("GET", f"{self._endpoint}/{resource}", **_given(cursor=cursor, limit=limit))
        return parse(response, lambda body: Listing([from_json(kind, item) for item in body["items"]], body.get("cursor")))

    def _call(self, method: str, url: str, body: Any = None, *, is_repeatable: bool = False, **query: Any) -> httpx.Response:
        """Sends a request without an ``Idempotency-Key``, which these endpoints reject."""
        headers = {"authorization": f"Bearer {self._token}".encode()} if self._token else {}
        request = self._http.build_request(method, url, params=query or None, headers=headers, json=body)  # type: ignore[arg-type]
        return send(self._http, request, is_read=is_repeatable or method == "GET", within=self._within, auth=self._auth)

    def _call_naming_tenant(self, method: str, url: str, body: Any = None) -> httpx.Response:
        """Sends a request whose path names no tenant. ServiceAccount and OIDC tokens name none either, so they need `tenant`."""
        try:
            return self._call(method, url, body)
        except Refused as error:
            # Members of earlier releases reject the parameter, so it is sent only on demand.
            needs_tenant = error.code == "tenant-forbidden" or (error.code, error.pointer) == ("token-invalid", "tenant")
            if not needs_tenant or self._tenant == "@me":
                raise
        return self._call(method, url, body, tenant=self._tenant)


def _typed(kind: type[_T], response: httpx.Response) -> _T:
    return parse(response, lambda body: from_json(kind, body))


def _given(**fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def _permissions(rules: Iterable[Rule] | None, admin: bool) -> dict[str, Any]:
    return _given(admin=admin or None, rules=None if rules is None else [_rule(rule) for rule in rules])


def _rule(rule: Rule) -> dict[str, Any]:
    if not isinstance(rule, Rule):
        raise TypeError(f'rules takes objects such as Rule.read("orders/"), not a {type(rule).__name__}')
    return {"scopes": [rule.scopes] if isinstance(rule.scopes, str) else list(rule.scopes), "prefix": rule.prefix}
