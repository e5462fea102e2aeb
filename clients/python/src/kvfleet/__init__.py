"""Client for kvfleet: a method for every call of the data port.

In: the ``endpoint`` and ``token`` of a credentials Secret. Out: typed answers, and an `Error` when there is none.

Any member takes every call and finds the leader itself, so a client knows one address.
"""

from .account_types import AuditEntry, Caller, CreatedToken, Listing, Rule, TokenInfo, UserInfo
from .changes import Changes
from .client import Client
from .errors import Error, Refused, Unexpected, Unreachable
from .operations import Check, Operation
from .transfer import Export
from .types import (
    BatchAnswer,
    Change,
    ChangedList,
    Counted,
    Done,
    Gauge,
    Imported,
    Item,
    Kept,
    Page,
    Patched,
    RangeDeletion,
    RangeLeft,
    Record,
    Several,
    TransactionAnswer,
    Usage,
    Whoami,
    Written,
)

__all__ = [
    "AuditEntry",
    "BatchAnswer",
    "Caller",
    "Change",
    "ChangedList",
    "Changes",
    "Check",
    "Client",
    "Counted",
    "CreatedToken",
    "Done",
    "Error",
    "Export",
    "Gauge",
    "Imported",
    "Item",
    "Kept",
    "Listing",
    "Operation",
    "Page",
    "Patched",
    "RangeDeletion",
    "RangeLeft",
    "Record",
    "Refused",
    "Rule",
    "Several",
    "TokenInfo",
    "TransactionAnswer",
    "Unexpected",
    "Unreachable",
    "Usage",
    "UserInfo",
    "Whoami",
    "Written",
]
