"""Expands templates into pipelines. The commands are drawn from a server's command table."""

import re
from collections import defaultdict
from typing import NamedTuple

from . import differences
from .templates import GROUPS, REFILLS, SESSION, SESSION_PROBES
from .words import KEYS, PHRASES, WORDS

REPEATS = {"?": (0, 1), "+": (1, 4), "*": (0, 3)}


class Script(NamedTuple):
    """Commands that one script calls."""

    commands: list
    #: The argument of `redis.setresp`.
    protocol: str
    #: EVAL or EVAL_RO.
    runner: str


def split(text):
    return [template.strip() for template in re.split("[;\n]", text) if template.strip()]


def by_command(text):
    """Returns the templates of each name, such as `GET`, `XINFO` or `XINFO|GROUPS`, in which that name is the only choice."""
    found = defaultdict(list)
    for template in split(text):
        parts = [part.split() for part in template.split(",")]
        for index, (names, *rest) in enumerate(parts):
            for name in names.split("|"):
                forms = {name: [name, *rest]}
                forms |= {f"{name}|{second}": [name, second, *rest[1:]] for word in rest[:1] for second in word.split("|")}
                for label, form in forms.items():
                    found[label].append(", ".join(map(" ".join, [*parts[:index], form, *parts[index + 1 :]])))
    return dict(found)


GROUP_TEMPLATES = {group: by_command(text + differences.TEMPLATES.get(group, "")) for group, text in GROUPS.items()}
DATA_TEMPLATES = by_command(";".join([*GROUPS.values(), *differences.TEMPLATES.values()]))
SESSION_TEMPLATES = by_command(SESSION)


class Generator:
    """`table` has the names of the commands and subcommands."""

    def __init__(self, rng, table, dataset, token):
        self.rng = rng
        self.names = [name for name in table if name in DATA_TEMPLATES]
        self.session_names = [name for name in table if name not in DATA_TEMPLATES]
        #: The templates of each command of one group. Nearly half of the commands come from them, so that they affect each other.
        self.focus = []
        self.words = WORDS | differences.WORDS | dataset.words() | {"token": [token], "command": differences.known_to_redis(table)}
        calls = [template for name in self.names for template in DATA_TEMPLATES[name] if "," not in template]
        self.phrases = PHRASES | differences.PHRASES | dataset.phrases() | {"call": list(filter(differences.has_comparable_keys, calls))}
        #: The value of `{n}`.
        self.count = 1

    def change_focus(self):
        """A group with more templates is more likely."""
        [group] = self.rng.choices(list(GROUPS), [len(split(text)) for text in GROUPS.values()])
        self.focus = [templates for name, templates in GROUP_TEMPLATES[group].items() if name in self.names]

    def pipeline(self):
        requests = []
        for _ in range(self.rng.choice([1, 1, 2, 5, 20, 50])):
            if self.rng.random() < 0.06:
                watch = self.commands("WATCH watched+") + self.some(3) if self.rng.random() < 0.3 else []
                requests += [*watch, ["MULTI"], *self.some(6), [self.rng.choice(["EXEC"] * 9 + ["DISCARD"])]]
            else:
                requests += self.command_or_script()
        return requests

    def session(self, names=None):
        """Returns all commands of a new connection. Its subscriptions have ended before the last reply."""
        commands = []
        for name in names or self.rng.choices(self.session_names, k=8):
            if name != "QUIT":
                commands += self.commands(self.rng.choice(SESSION_TEMPLATES[name]))
                commands += self.commands(self.rng.choice(split(SESSION_PROBES)))
        return [*commands, ["RESET"], *self.commands(self.rng.choice(SESSION_TEMPLATES["QUIT"]))]

    def named(self, name):
        return self.commands(self.rng.choice(DATA_TEMPLATES[name]))

    def some(self, most):
        return [request for _ in range(self.rng.randint(0, most)) for request in self.command_or_script()]

    def command_or_script(self):
        if self.rng.random() < 0.08:
            commands = [command for _ in range(self.rng.randint(1, 4)) for command in self.draw()]
            runner = self.rng.choice(["EVAL"] * 4 + ["EVAL_RO"])
            return [Script([one for one in commands if differences.is_comparable_in_script(one, runner)], self.rng.choice("23"), runner)]
        return self.draw()

    def draw(self):
        rng = self.rng
        [templates] = rng.choices([split(REFILLS), DATA_TEMPLATES[rng.choice(self.names)], rng.choice(self.focus)], [1, 3, 3])
        template = rng.choice(templates)
        # Frequent flushes would leave little data for the other commands.
        return self.draw() if template.startswith("FLUSH") and rng.random() < 0.9 else self.commands(template)

    def commands(self, template):
        self.count = self.rng.randint(1, 3)
        commands = [self.expand(part) for part in template.split(",")]
        # The commands of a sequence depend on each other, so they stay intact.
        if len(commands) == 1 and self.rng.random() < 0.12 and differences.is_comparable(damaged := self.damage(commands[0])):
            commands = [damaged]
        return [one for command in commands for one in differences.with_context(command)]

    def damage(self, words):
        index, junk = self.rng.randint(1, len(words)), self.resolve("junk")
        return self.rng.choice([words[:index], words + junk, words[:index] + junk + words[index + 1 :]])

    def expand(self, phrase):
        words = []
        for term in phrase.split():
            if term == "{n}":
                term, count = str(self.count) if self.rng.random() < 0.95 else "0|-1|9", 1
            elif term.endswith("{n}"):
                term, count = term.removesuffix("{n}"), self.count
            elif term[-1] in REPEATS:
                term, count = term[:-1], self.rng.randint(*REPEATS[term[-1]])
            else:
                count = 1
            for _ in range(count):
                words += self.resolve(self.rng.choice(term.split("|")))
        return words

    def resolve(self, word):
        if word in KEYS and self.rng.random() < 0.05:
            word = "key"
        if word in self.phrases:
            return self.expand(self.rng.choice(self.phrases[word]))
        return self.resolve(self.rng.choice(self.words[word])) if word in self.words else [str(word)]
