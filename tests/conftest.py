import pytest

pytest.register_assert_rewrite("access.load", "model.reads", "model.writes", "backups.site")
