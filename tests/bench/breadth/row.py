"""A row of the benchmark, and the notation of its steps.

A step is a text, or a pair of texts: one for kvfleet and one for the baseline. Single spaces separate its words.

    PUT $T/keys/a Header:value @$admin body    a REST request; `@` replaces the tenant's token
    MULTI | INCR a | EXEC                      Redis commands in one pipeline
    kubectl-kv import -                        a program; further lines are its input
    go client get $n                           a call of a client; `plain` uses the language's HTTP library instead

`<<key$j,>>` repeats `key$j,` for each `$j` below the size. The last separator is dropped, except that of a pipeline.

    $n, $r           the size, and a scattered number below it
    $i               a unique number of the operation, with 8 digits
    $value, $text    letters, so that `$i$value` has `$n` bytes, and `$i$text` has 100
    $c, $t           the number of the client, and of its tenant

`variables` in servers.py has those of a tenant. A JSON response to a step in `before` adds its fields.
"""

import random
import re
import string
from dataclasses import dataclass

type Step = str | tuple[str, str]

LETTERS = "".join(random.Random(0).choices(string.ascii_lowercase, k=1 << 20))
#: The sizes of the small and the large cell: bytes of a value, elements of a collection, and keys of a request.
BYTES, ELEMENTS, KEYS = (100, 100_000), (10, 2_000), (10, 1_000)
NO_SIZE = (1,)
LANGUAGES = ("python", "go", "rust")
#: The positions in a pair.
KVFLEET, BASELINE = 0, 1


class Row:
    """An operation of one or more `steps`. The other steps are not measured:

    - `data` runs once for each distinct text and tenant;
    - `before` and `after` run around each operation;
    - `listener` opens `$n` connections, and at least one per tenant. One of them must receive a message with the word `watched`.

    `clients` replaces the number of operations in flight, and `waves` limits how often they are sent.
    """

    def __init__(self, title, sizes, *steps: Step, data=(), before=(), after=(), listener=None, clients=None, waves=None):
        self.title, self.sizes, self.steps = title, sizes, steps
        self.data, self.before, self.after, self.listener = data, before, after, listener
        self.clients, self.waves = clients, waves
        #: The language, if this is the row of a client.
        self.language = next((name for name in LANGUAGES if steps[0][KVFLEET].startswith(f"{name} ")), None)


@dataclass(frozen=True)
class Cell:
    row: Row
    size: int
    tenants: int
    clients: int


def template(text, size):
    """Expands the repetitions of a step."""

    def repeat(match):
        text = "".join(match[1].replace("$j", str(number)) for number in range(size))
        return text if text.endswith(" | ") else text[:-1]

    return string.Template(re.sub(r"<<(.*?)>>", repeat, text, flags=re.DOTALL))


def value(size):
    return (LETTERS * (size // len(LETTERS) + 1))[: max(size - 8, 1)]
