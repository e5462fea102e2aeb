"""The data with which an episode starts, and the placeholders that refer to it."""

from itertools import chain

from .words import KEYS, SCRIPTS, WORDS

#: Longitude and latitude: a city, the origin, both sides of the date line, and the limits in the north and south.
REGIONS = [(13, 52), (13, 52), (0, 0), (179, -17), (-179, -17), (20, 84), (-70, -84)]


class Dataset:
    """Each collection has about `size` elements."""

    def __init__(self, rng, size):
        self.rng, self.size = rng, size
        padded = [rng.choice(WORDS["member"]) + rng.randbytes(rng.randint(8, 48)).hex() for _ in range(size)]
        self.members = [*rng.sample(WORDS["member"], 4), *padded][:size]
        self.ids = [f"{1 + number // 3}-{number % 3}" for number in range(size + 12)]
        self.places = [f"place{number}" for number in range(max(min(size, 300), 6))]

    def point(self):
        spread = self.rng.choice([1, 1, 0.01])
        return [f"{degrees + self.rng.uniform(-spread, spread):.7f}" for degrees in self.rng.choice(REGIONS)]

    def visitors(self, count):
        return [f"v{self.rng.randrange(10**6)}" for _ in range(count)]

    def words(self):
        rng, size, ids = self.rng, self.size, self.ids
        return {
            "member": WORDS["member"] + self.members[:16],
            "name": WORDS["name"] + [rng.choice("[(") + member for member in self.members[:10]],
            "int": WORDS["int"] + [rng.randint(-size, size) for _ in range(12)],
            "visitor": self.visitors(50),
            "place": [*self.places[:12], "nowhere"],
            "known": ids[:12] + rng.sample(ids, 12) + ids[-12:] + [size // 3 + 4],
            "last": [f"{size // 3 + 4}-{number}" for number in (0, 5, 50)],
            "next": [f"{size // 3 + step}-*" for step in (1, 3, 4, 4, 4, 4)],
            "length": ["int", size // 2, *range(size, size + 8)],
        }

    def phrases(self):
        invalid = ["181 0", "0 85.06"]
        return {
            # A HyperLogLog becomes dense at about 1,700 elements.
            "crowd": [" ".join(self.visitors(count)) for count in (20, 100, 800, 900)],
            "point": [*(" ".join(self.point()) for _ in range(24)), "180 0", "-180 -85.05112878", *invalid],
            "located": [" ".join([*self.point(), place]) for place in self.places[:6] * 8] + [f"{one} nowhere" for one in invalid],
        }

    def commands(self):
        commands = [["SET", "text", "text"], *(["SCRIPT", "LOAD", script] for script in SCRIPTS[:6])]
        if self.size:
            commands += chain(self.strings(), self.collections(), self.sortables(), self.stream())
        return [[str(word) for word in command] for command in commands]

    def strings(self):
        for key in KEYS["str"]:
            yield ["SET", key, self.rng.randbytes(self.rng.randint(1, self.size)).decode("latin-1")]
        yield ["PFADD", "p", *self.visitors(min(8 * self.size, 2000))]
        yield ["PFADD", "p2", *self.visitors(3)]

    def collections(self):
        rng, size, members = self.rng, self.size, self.members
        # The first key of a type has the full size, and the others are smaller.
        for index, count in enumerate([size, min(size * 3 // 4, 200)]):
            yield ["RPUSH", KEYS["list"][index], *rng.choices(members + members[:3] * (size // 30), k=count)]
            yield ["SADD", KEYS["set"][index], *rng.sample(members, count * 9 // 10)]
            yield ["HSET", KEYS["hash"][index], *chain(*((member, rng.randrange(99)) for member in members[:count]))]
            yield ["ZADD", KEYS["zset"][index], *chain(*((rng.randint(-99, 99) / 8, member) for member in rng.sample(members, count)))]
        yield ["ZADD", "names", *chain(*((0, member) for member in members[:500]))]
        yield ["GEOADD", "map", *chain(*((*self.point(), place) for place in self.places))]

    def sortables(self):
        numbers = [1, 2, 3, 10, *(self.rng.randint(-9999, 9999) / 4 for _ in range(min(self.size, 200) - 4))]
        yield ["RPUSH", "n:list", *self.rng.choices(numbers, k=len(numbers))]
        yield ["SADD", "n:set", *numbers]
        yield ["ZADD", "n:zset", *chain(*((self.rng.randrange(9), number) for number in numbers))]
        yield ["MSET", "w_1", 30, "w_2", -1.5, "w_3", 30]
        yield from (["HSET", f"o_{number}", "f", 5 - number] for number in (1, 2, 10))

    def stream(self):
        yield from (["XADD", "x", one, "f", self.rng.randbytes(30).hex()] for one in self.ids[: self.size])
        yield ["XGROUP", "CREATE", "x", "g", 0]
        yield from (["XREADGROUP", "GROUP", "g", name, "COUNT", self.size // 5 + 1, "STREAMS", "x", ">"] for name in "aba")
