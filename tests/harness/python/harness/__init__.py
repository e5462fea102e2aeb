"""Starts the real programs that the Python tests need. `harness.cli` has the parts that only cli/tests uses."""
