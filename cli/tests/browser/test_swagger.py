"""The Swagger page of a member."""

from playwright.sync_api import expect


def test_common_operations_and_the_ordinary_token_come_first(browser, group):
    with browser.new_context() as context:
        page = context.new_page()
        page.goto(f"{group.members[0].url}/api/v1/docs/")
        for index, name in enumerate(["putKey", "getKey"]):
            expect(page.locator(".opblock").nth(index)).to_have_id(f"operations-records-{name}")

        page.get_by_role("button", name="Authorize", exact=True).click()
        expect(page.locator(".auth-container h4 code")).to_have_text(["token", "refreshToken"])
        page.locator(".auth-container input").first.fill(group.token())
        page.locator(".auth-container button.authorize").first.click()
        page.locator(".auth-container .btn-done").first.click()
        page.locator(".opblock-summary-control").first.click()
        with page.expect_response(lambda response: response.request.method == "PUT") as put:
            page.get_by_role("button", name="Execute", exact=True).click()
        assert put.value.status == 201
