"""Starts the real programs that the tests of kubectl-kv need."""
