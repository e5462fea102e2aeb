import contextlib

import pytest
from harness.cli.console import console, signed_in


@pytest.fixture(params=[390, 1440])
def viewport(request):
    return {"width": request.param, "height": 900}


@pytest.fixture
def open_console(browser):
    """Starts a console, and returns a page that is signed in. The page has the console in `console`."""
    with contextlib.ExitStack() as stack:

        def start(command, *arguments, path=None, **options):
            running = stack.enter_context(console(command, *arguments))
            if path:
                running.link = f"{running.origin}{path}#{running.link.split('#')[1]}"
            page = stack.enter_context(signed_in(browser, running, base_url=running.origin, **options))
            page.console = running
            return page

        yield start
