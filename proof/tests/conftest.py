import pytest

pytest.register_assert_rewrite("model.reads", "model.writes", "backups.site")
