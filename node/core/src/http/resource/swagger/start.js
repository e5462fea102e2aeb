// A token that is pasted here is forgotten with the page, and nothing is sent to any other server.
window.ui = SwaggerUIBundle({
  dom_id: "#swagger-ui",
  url: "../../openapi.json",
  deepLinking: true,
  displayRequestDuration: true,
  docExpansion: "list",
  defaultModelsExpandDepth: 0,
  persistAuthorization: false,
  tryItOutEnabled: true,
  validatorUrl: null,
});
