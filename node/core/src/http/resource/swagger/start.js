// The OpenAPI document lists paths and security schemes alphabetically. This page shows the common ones first.
const FIRST_OPERATIONS = ["putKey", "getKey", "deleteKey", "patchKey", "listKeys"];

function rank(entry) {
  const index = FIRST_OPERATIONS.indexOf(entry.getIn(["operation", "operationId"]));
  if (index >= 0) return index;
  return FIRST_OPERATIONS.length + (entry.get("method") === "head" ? 1 : 0);
}

function withTokenFirst(text) {
  const spec = JSON.parse(text);
  const { token, ...others } = spec.components.securitySchemes;
  spec.components.securitySchemes = { token, ...others };
  return JSON.stringify(spec);
}

// A token that is pasted here is forgotten with the page, and nothing is sent to any other server.
window.ui = SwaggerUIBundle({
  dom_id: "#swagger-ui",
  url: "../../openapi.json",
  deepLinking: true,
  displayRequestDuration: true,
  docExpansion: "list",
  defaultModelsExpandDepth: 0,
  operationsSorter: (left, right) => rank(left) - rank(right),
  persistAuthorization: false,
  plugins: [{ statePlugins: { spec: { wrapActions: { updateSpec: (update) => (text) => update(text && withTokenFirst(text)) } } } }],
  tryItOutEnabled: true,
  validatorUrl: null,
});
