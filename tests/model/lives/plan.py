"""Chooses the steps and faults of a life. They depend only on the seed, and a shorter life is the beginning of a longer one."""

import random
from dataclasses import dataclass

#: Each step is a method of `Life`.
WEIGHTS = {
    "restore": 4,
    "refused_restore": 1,
    "resend": 2,
    "move": 3,
    "remove_shard": 1,
    "read_only": 2,
    "read_write": 40,
    "follow": 2,
    "interrupt_round": 1.5,
    "promote": 1,
    "force": 1,
    "fail_back": 2,
}
#: The added weight of a step that is risky right after another.
SUCCESSORS = {
    "restore": {"remove_shard": 12, "force": 1},
    "refused_restore": {"resend": 8},
    "move": {"resend": 2, "restore": 2, "promote": 1, "force": 1},
    "remove_shard": {"resend": 25},
    "read_write": {"promote": 20},
    "interrupt_round": {"force": 30, "promote": 4},
}
PROMOTIONS = ("promote", "force", "fail_back")
#: These steps run a command of kvbackup.
COMMANDS = ("restore", "refused_restore", "resend", "move", "remove_shard", *PROMOTIONS)
#: These steps create a standby if there is none.
STANDBY_STEPS = ("read_only", "follow", "interrupt_round", *PROMOTIONS)
#: The agent stalls from before the step until the next step is under way.
LATE_BACKUP = "late backup"
#: The repository is absent during the whole step.
LOST_REPOSITORY = "lost repository"


@dataclass(frozen=True)
class Step:
    name: str
    #: One of the two constants above, or an action and its victim, such as "kill agent".
    fault: str | None

    def __str__(self):
        return f"{self.name} ({self.fault})" if self.fault else self.name


def is_possible(name, earlier):
    def last(*names):
        return next((one for one in reversed(earlier) if one in names), None)

    is_read_only = last("read_only", "read_write", *PROMOTIONS) == "read_only"
    conditions = {
        "resend": last("restore", "refused_restore", *PROMOTIONS),
        "read_only": not is_read_only,
        "read_write": is_read_only,
        "interrupt_round": not is_read_only,
        "fail_back": last(*PROMOTIONS) in ("promote", "force"),
    }
    return conditions.get(name, True)


def choose_fault(rng, name, earlier):
    if name == "read_write" and rng.random() < 0.6:
        return LATE_BACKUP
    if name == "force" and rng.random() < (0.7 if earlier[-1:] == ["interrupt_round"] else 0.2):
        return LOST_REPOSITORY
    if rng.random() < 0.35:
        return None
    victims = ["primary", "primary", "agent", *["command"] * 3 * (name in COMMANDS)]
    standby_steps = [one for one in earlier if one in STANDBY_STEPS]
    if name in STANDBY_STEPS or (standby_steps and standby_steps[-1] not in PROMOTIONS):
        victims += ["standby", "standby" if name in (*PROMOTIONS, "interrupt_round") else "follower"]
    return "absent repository" if rng.random() < 0.15 else f"{rng.choice(['kill', 'kill', 'stall'])} {rng.choice(victims)}"


def plan(seed, count, has_previous_release):
    """With the previous release, every second seed gets an upgrade as an additional step."""
    rng, names, steps = random.Random(seed), [], []
    for _ in range(count):
        added = SUCCESSORS.get(names[-1], {}) if names else {}
        weights = {name: weight + added.get(name, 0) for name, weight in WEIGHTS.items() if is_possible(name, names)}
        (name,) = rng.choices(list(weights), list(weights.values()))
        steps.append(Step(name, choose_fault(rng, name, names)))
        names.append(name)
    if has_previous_release and seed % 2:
        rng = random.Random(f"upgrade {seed}")
        position = rng.randint(1, 6)
        steps.insert(position, Step("upgrade", choose_fault(rng, "upgrade", names[:position])))
    return steps
