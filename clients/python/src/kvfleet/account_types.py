"""Permissions, tokens, users and audit entries. Times are in RFC 3339. No `repr` shows a secret."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from .errors import Unexpected
from .pools import Response


@dataclass(frozen=True)
class Rule:
    """Allows access to the keys that start with a prefix."""

    #: ``read``, ``write`` or both.
    scopes: Sequence[str]
    #: Empty means all keys.
    prefix: str = ""

    @classmethod
    def read(cls, prefix: str = "") -> Rule:
        """Creates a rule that allows reads."""
        return cls(["read"], prefix)

    @classmethod
    def write(cls, prefix: str = "") -> Rule:
        """Creates a rule that allows writes."""
        return cls(["write"], prefix)

    @classmethod
    def read_write(cls, prefix: str = "") -> Rule:
        """Creates a rule that allows reads and writes."""
        return cls(["read", "write"], prefix)


@dataclass(frozen=True, kw_only=True)
class _Permissions:
    #: Allows everything in the tenant, including the management of tokens and users.
    admin: bool = False
    #: Empty for an admin.
    rules: list[Rule] = field(default_factory=list)


@dataclass(frozen=True, kw_only=True)
class Caller(_Permissions):
    """The identity and the permissions of a token."""

    cluster: str
    tenant: str
    #: The scopes that apply to all keys.
    scope: list[str]
    #: ``tenant``, ``grant:NAME``, ``token:ID`` or ``user:NAME``. Several matching grants are separated by commas.
    subject: str
    expires_at: str | None = None


@dataclass(frozen=True, kw_only=True)
class TokenInfo(_Permissions):
    """A token, without its secret."""

    id: str
    name: str
    created_at: str
    #: The subject of its creator.
    created_by: str
    expires_at: str


@dataclass(frozen=True, kw_only=True)
class CreatedToken(TokenInfo):
    """A new token."""

    #: The secret, which cannot be retrieved again.
    token: str = field(repr=False)


@dataclass(frozen=True, kw_only=True)
class UserInfo(_Permissions):
    """A user, without the password."""

    id: str
    username: str
    created_at: str


@dataclass(frozen=True, kw_only=True)
class AuditEntry:
    """An entry of the audit trail."""

    revision: int
    time: str
    #: The subject of the credential that made the change, or ``operator``.
    actor: str
    #: The kind of change, such as ``token.create``.
    action: str
    #: The changed object, such as ``user:ada``.
    target: str
    trace_id: str = ""


@dataclass(frozen=True)
class Listing[T]:
    """One page of tokens, users or audit entries."""

    items: list[T]
    #: The `cursor` argument for the next page. None on the last page.
    cursor: str | None


def from_json[T](kind: type[T], body: dict[str, Any]) -> T:
    """Builds one of this module's types, ignoring the fields that later servers add."""
    names = {one.name for one in dataclasses.fields(kind)}  # type: ignore[arg-type]
    known = {name: body[name] for name in names if name in body}
    if "rules" in known:
        known["rules"] = [from_json(Rule, rule) for rule in known["rules"]]
    return kind(**known)


def parse[T](response: Response, reader: Callable[[Any], T]) -> T:
    """Passes a JSON body to `reader`. The error omits the body, which may hold a token."""
    try:
        return reader(json.loads(response.content))
    except (ValueError, LookupError, TypeError):
        raise Unexpected(response.status, "the body is not the JSON that this call returns") from None
