"""Geo commands give the scores, the distances and the order of Redis."""

import random

import pytest

pytestmark = pytest.mark.interop

LIMIT = 85.05112878
CENTRES = [(0, 0), (13.4, 52.5), (180, 10), (-180, -67), (90, LIMIT), (-179.9, -LIMIT)]


def near(rng, longitude, latitude):
    spread = 10 ** rng.uniform(-5, 2)
    return (longitude + rng.gauss(180, spread)) % 360 - 180, max(-LIMIT, min(LIMIT, rng.gauss(latitude, spread)))


def add(points, start=0):
    return ["GEOADD", "map", *(word for name, point in enumerate(points, start) for word in (*point, name))]


@pytest.mark.parametrize("centre", CENTRES, ids=str)
def test_searches_also_at_the_poles_and_the_date_line(same, centre):
    rng = random.Random(1)
    points = [centre, *(near(rng, *centre) for _ in range(59))]
    commands = [add(points), "ZRANGE map 0 -1 WITHSCORES", ["GEOPOS", "map", *range(61)], ["GEOHASH", "map", *range(61)]]
    for member, (longitude, latitude) in enumerate(points[:30]):
        length, unit = 10 ** rng.uniform(0, 5), rng.choice(["m", "km", "ft", "mi"])
        commands += [
            f"GEODIST map 0 {member} {unit}",
            f"GEORADIUS_RO map {longitude} {latitude} {length} {unit} WITHDIST",
            f"GEORADIUSBYMEMBER_RO map {member} {length} {unit} COUNT 3 ANY WITHCOORD WITHHASH",
            f"GEOSEARCH map FROMMEMBER {member} BYBOX {length} {length * rng.uniform(0, 3)} {unit}",
            f"GEORADIUSBYMEMBER map {member} {length} {unit} STOREDIST found",
            "ZRANGE found 0 -1 WITHSCORES",
        ]
    same(*commands)


def test_scripts_see_coordinates_in_both_protocols(same):
    same("GEOADD map 0 -33.9 a")
    same(["EVAL", "return redis.call('GEOPOS', 'map', 'a', 'b')", 0])
    assert same(["EVAL", "redis.setresp(3) return redis.call('GEOPOS', 'map', 'a')[1][2].double", 0]) == ":-33"


class TestPagedSet:
    @pytest.fixture
    def tenant(self, new_tenant):
        return new_tenant(maxValueSize=2048)

    def test_searches_and_stores(self, wires, same):
        rng = random.Random(1)
        for start in range(0, 10_000, 1000):
            same(add([(rng.uniform(10, 14), rng.uniform(50, 54)) for _ in range(1000)], start))
        assert wires[0]("ZSCAN map 0 COUNT 1")[0] != b"0", "the set is flat"
        for area in ("BYRADIUS 15 km", "BYBOX 80 9 km DESC", "BYRADIUS 900 km COUNT 20", "BYRADIUS 900 km COUNT 20 ANY ASC"):
            assert len(same(f"GEOSEARCH map FROMLONLAT 12 52 {area} WITHDIST")) >= 20
        same("GEOSEARCHSTORE map map FROMMEMBER 7 BYRADIUS 50 km", "ZRANGE map 0 -1 WITHSCORES")
