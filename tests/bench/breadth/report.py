"""Formats the results as Markdown tables."""

import math
import statistics

#: A cell above this multiple of its baseline is listed again.
HIGH_RATIO = 10
WORST_PAIRS = 12


def median(samples):
    """Returns the first failure of any round, or else the median."""
    return next((sample for sample in samples if isinstance(sample, str)), None) or statistics.median(samples)


def ratio(cost, baseline):
    return None if isinstance(cost, str) or isinstance(baseline, str) else cost / baseline


def format_cost(cost, baseline=""):
    if isinstance(cost, str):
        return f"FAILED: {cost}"
    multiple = ratio(cost, baseline)
    return f"{cost:,.1f}" + (f" ({multiple:.1f}×)" if multiple else "")


def table(title, header, lines):
    lines = [header, *([str(field) for field in line] for line in lines)]
    widths = [min(max(map(len, column)), 60) for column in zip(*lines)]
    lines.insert(1, ["-" * width for width in widths])
    return "\n".join([f"## {title}\n", *(f"| {' | '.join(map(str.ljust, line, widths))} |" for line in lines), ""])


class Report:
    """`samples` has a list for each cell and server. The first server is the baseline."""

    def __init__(self, names, samples):
        self.names = names
        self.costs = {cell: [median(rounds) for rounds in servers] for cell, servers in samples.items()}

    def failures(self):
        return sum(isinstance(cost, str) for costs in self.costs.values() for cost in costs)

    def ratios(self, cell):
        baseline, *costs = self.costs[cell]
        return [ratio(cost, baseline) for cost in costs]

    def cell_table(self, title, cells):
        def line(cell):
            baseline, *costs = self.costs[cell]
            return [cell.row.title, f"{cell.size:,}", cell.tenants, format_cost(baseline), *(format_cost(cost, baseline) for cost in costs)]

        return table(title, ["row", "size", "tenants", "baseline", *self.names], map(line, cells))

    def pair_table(self, pairs):
        def steps(pair):
            return [ratio(above, below) or 0 for below, above in zip(self.costs[pair.below], self.costs[pair.above])]

        def distance(pair):
            """A cost that falls at a threshold is a cliff too."""
            return max(max(step, 1 / step) if step else math.inf for step in steps(pair)[1:])

        worst = sorted(pairs, key=distance, reverse=True)[:WORST_PAIRS]
        lines = ([pair.title, *(f"{step:.2f}×" if step else "FAILED" for step in steps(pair))] for pair in worst)
        return table("The worst ratios across a threshold: above over below", ["pair", "baseline", *self.names], lines)

    def summary(self, cells):
        lines = []
        for name, ratios in zip(self.names, zip(*map(self.ratios, cells))):
            if measured := [multiple for multiple in ratios if multiple]:
                high = sum(multiple > HIGH_RATIO for multiple in measured)
                lines.append([name, len(measured), len(ratios) - len(measured), high, f"{statistics.geometric_mean(measured):.2f}×"])
        return table("Summary, without the thresholds", ["binary", "cells", "failed", f"above {HIGH_RATIO}×", "geometric mean"], lines)

    def format(self, cells, pairs):
        def highest(cell):
            return max(multiple or 0 for multiple in self.ratios(cell))

        high = sorted((cell for cell in cells if highest(cell) > HIGH_RATIO), key=highest, reverse=True)
        tables = [
            self.cell_table("µs of CPU time per operation", cells),
            self.cell_table("Below and above each threshold", [cell for pair in pairs for cell in (pair.below, pair.above)]),
            self.cell_table(f"Above {HIGH_RATIO}× the baseline", high),
            self.summary(cells),
            self.pair_table(pairs),
        ]
        return "\n".join(tables)
