"""Clients for kvfleet, blocking and for asyncio, with a method for every call of the data port.

In: the ``endpoint`` and ``token`` of a credentials Secret. Out: typed answers, and an `Error` when there is none.

Any member takes every call and finds the leader itself, so a client needs only one address.
"""

from .account_types import AuditEntry, Caller, CreatedToken, Listing, Rule, TokenInfo, UserInfo
from .async_client import AsyncClient, AsyncLock
from .changes import AsyncChanges, Changes
from .client import Client, Lock
from .errors import Closed, Error, LockLost, Refused, Unexpected, Unreachable
from .mirror import AsyncMirror, Mirror, MirrorState
from .operations import Check, Operation
from .transfer import AsyncExport, Export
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
    KeyState,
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
from .watch import AsyncWatch, Watch

__version__ = "0.8.0"

__all__ = [
    "AsyncChanges",
    "AsyncClient",
    "AsyncExport",
    "AsyncLock",
    "AsyncMirror",
    "AsyncWatch",
    "AuditEntry",
    "BatchAnswer",
    "Caller",
    "Change",
    "ChangedList",
    "Changes",
    "Check",
    "Client",
    "Closed",
    "Counted",
    "CreatedToken",
    "Done",
    "Error",
    "Export",
    "Gauge",
    "Imported",
    "Item",
    "Kept",
    "KeyState",
    "Listing",
    "Lock",
    "LockLost",
    "Mirror",
    "MirrorState",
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
    "Watch",
    "Whoami",
    "Written",
]
