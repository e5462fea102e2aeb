// Runs oidc-provider on loopback. Each line of stdin is a JSON array [command, ...arguments], and gets one line of JSON.
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const [modules, url, certificate, privateKey] = process.argv.slice(2);
// The provider prints notices, and stdout is for responses.
console.info = console.error;
const load = (name) => import(createRequire(`${modules}/`).resolve(name));
const [{ Provider }, jose] = await Promise.all([load("oidc-provider"), load("jose")]);

const keys = [];
const fetches = [];
let handle;

const commands = {
  async rotate(alg) {
    const pair = await jose.generateKeyPair(alg, { extractable: true });
    keys.unshift({ ...(await jose.exportJWK(pair.privateKey)), alg, kid: randomUUID() });
    handle = new Provider(url, {
      jwks: { keys: structuredClone(keys) },
      clients: [{ client_id: "kvfleet", client_secret: "secret", redirect_uris: [`${url}/done`], id_token_signed_response_alg: alg }],
      enabledJWA: { idTokenSigningAlgValues: [alg] },
    }).callback();
  },
  async sign(claims, header) {
    const [key] = keys;
    const fields = Object.entries({ alg: key.alg, kid: key.kid, ...header }).filter(([, value]) => value !== null);
    return new jose.SignJWT(claims).setProtectedHeader(Object.fromEntries(fields)).sign(await jose.importJWK(key));
  },
  fetches: () => fetches,
};

const server = createServer({ cert: readFileSync(certificate), key: readFileSync(privateKey) }, (request, response) => {
  if (request.url === "/jwks") fetches.push(performance.now() / 1000);
  handle(request, response);
});
await new Promise((resolve) => server.listen(Number(new URL(url).port), "127.0.0.1", resolve));
for await (const line of createInterface({ input: process.stdin })) {
  const [command, ...values] = JSON.parse(line);
  console.log(JSON.stringify((await commands[command](...values)) ?? null));
}
process.exit();
