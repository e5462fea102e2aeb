//! Tests of the documentation that the data port serves: the OpenAPI document and Swagger UI.

use super::*;

async fn fetch(client: &Client, path: &str) -> TestResponse {
    client
        .send(Request::get(format!("/api/v1/{path}")).body(Body::empty()).unwrap())
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn extracted_swagger_files_are_complete_and_licensed() {
    let client = Client::new().await;
    for (name, expected) in [
        ("swagger-ui-bundle.js", "SwaggerUIBundle"),
        ("swagger-ui.css", ".swagger-ui .opblock"),
    ] {
        let file = fetch(&client, &format!("docs/swagger/{name}")).await;
        let text = std::io::read_to_string(flate2::read::GzDecoder::new(&file.body[..])).unwrap();
        assert!(text.contains(expected), "{name}");
        assert!(!text.lines().last().unwrap().contains("# sourceMappingURL="), "{name}");
    }
    for name in ["LICENSE.txt", "swagger-ui-bundle.js.LICENSE.txt"] {
        let file = fetch(&client, &format!("docs/swagger/{name}")).await;
        let text = String::from_utf8_lossy(&file.body);
        assert!(text.contains("SmartBear") && text.contains("Apache License"), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn swagger_page_and_its_assets_are_served() {
    let client = Client::new().await;
    // Redirects are relative, so they work behind a proxy that adds a path prefix.
    for (path, location) in [
        ("docs", "docs/swagger/index.html"),
        ("docs/", "swagger/index.html"),
        ("docs/swagger", "swagger/index.html"),
        ("docs/swagger/", "index.html"),
    ] {
        let response = fetch(&client, path).await;
        assert_eq!(
            (response.status.as_u16(), response.header("location")),
            (307, Some(location)),
            "{path}"
        );
    }
    let page = fetch(&client, "docs/swagger/index.html").await;
    assert_eq!(page.header("content-type"), Some("text/html; charset=utf-8"));
    let policy = page.header("content-security-policy").unwrap();
    assert!(policy.starts_with("default-src 'none'; script-src 'self'; "), "{policy}");
    let page = String::from_utf8(page.body.to_vec()).unwrap();
    assert!(
        !page.contains("<script>") && !page.contains("http"),
        "no inline scripts and no external resources"
    );
    let links = page.split([' ', '>']).filter_map(|part| {
        let link = part.strip_prefix("src=\"").or_else(|| part.strip_prefix("href=\""))?;
        link.split('"').next().filter(|link| *link != "data:,")
    });
    let mut loaded = 0;
    for link in links {
        let file = fetch(&client, &format!("docs/swagger/{link}")).await;
        assert_eq!(file.status, 200, "{link}");
        assert_eq!(file.header("x-content-type-options"), Some("nosniff"));
        let compressed = file.body.starts_with(&[0x1f, 0x8b]);
        assert_eq!(file.header("content-encoding"), compressed.then_some("gzip"), "{link}");
        loaded += 1;
    }
    assert_eq!(loaded, 3);
    let start = fetch(&client, "docs/swagger/start.js").await;
    assert!(String::from_utf8_lossy(&start.body).contains("\"../../openapi.json\""));
    assert_eq!(fetch(&client, "openapi.json").await.json()["openapi"], "3.1.0");
    for path in [
        "docs/swagger/../start.js",
        "docs/swagger/swagger-ui.css.gz",
        "docs/none",
        "docsswagger",
    ] {
        assert_eq!(fetch(&client, path).await.error(), (404, Code::RouteNotFound), "{path}");
    }
    assert_eq!(
        client.run("POST /api/v1/docs/swagger/index.html").await.error(),
        (405, Code::MethodNotAllowed)
    );
}
