// Signs in to the page through a real OpenID Connect provider.
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { createServer, request, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import Provider from "oidc-provider";
import { open, program } from "./browser";
import { alone, binary } from "./cluster";

const options = program && binary ? {} : { skip: "this needs Chromium, and the mirrormq program in MIRRORMQ" };

/** listen returns the server's origin. The host "localhost" makes it another site than 127.0.0.1. */
async function listen(server: Server, host = "127.0.0.1"): Promise<string> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://${host}:${(server.address() as AddressInfo).port}`;
}

/** provider lets anybody in. The token of "alice" has the role "ops". */
async function provider(t: TestContext, broker: string): Promise<string> {
  const server = createServer();
  const issuer = await listen(server, "localhost");
  const oidc = new Provider(issuer, {
    jwks: { keys: [generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" })] },
    clients: [
      {
        client_id: "page",
        token_endpoint_auth_method: "none",
        redirect_uris: [`${broker}/js/oidc-oauth/login-callback.html`],
      },
    ],
    extraTokenClaims: (_, token) => ({ roles: "accountId" in token && token.accountId === "alice" ? ["ops"] : [] }),
    features: {
      resourceIndicators: {
        defaultResource: () => "urn:broker",
        useGrantedResource: () => true,
        getResourceServerInfo: () => ({ scope: "", audience: "rabbitmq", accessTokenFormat: "jwt" }),
      },
    },
  });
  server.on("request", oidc.callback());
  t.after(() => server.close().closeAllConnections());
  return issuer;
}

/** proxy forwards only the paths below the prefix, and returns the URL of that prefix. */
async function proxy(t: TestContext, origin: string, prefix: string): Promise<string> {
  const server = createServer((asked, answer) => {
    if (!asked.url?.startsWith(`${prefix}/`)) {
      answer.writeHead(404).end();
      return;
    }
    const forwarded = request(origin + asked.url, { method: asked.method, headers: asked.headers }, (got) =>
      got.pipe(answer.writeHead(got.statusCode ?? 502, got.headers)),
    );
    asked.pipe(forwarded.on("error", () => answer.destroy()));
  });
  t.after(() => server.close().closeAllConnections());
  return (await listen(server)) + prefix;
}

/** serve returns the page's URL, without the last slash. */
async function serve(t: TestContext, prefix: string): Promise<string> {
  const holder = createServer();
  const origin = await listen(holder);
  const root = prefix ? await proxy(t, origin, prefix) : origin;
  const logins = {
    "auth_backends.1": "oauth2",
    "auth_oauth2.resource_server_id": "rabbitmq",
    "auth_oauth2.issuer": await provider(t, root),
    "auth_oauth2.additional_scopes_key": "roles",
    "auth_oauth2.scope_aliases.ops": "rabbitmq.tag:monitoring rabbitmq.read:*/*",
    "management.oauth_enabled": "true",
    "management.oauth_client_id": "page",
  };
  await once(holder.close(), "close");
  await alone(t, { http: new URL(origin).host, logins: JSON.stringify(logins), "http-path-prefix": prefix });
  return root;
}

test("people sign in through the identity provider, and no token reaches the browser", options, (t) => signIn(t, ""));

test("people sign in behind a proxy that forwards only the path prefix", options, (t) => signIn(t, "/tools/mq"));

async function signIn(t: TestContext, prefix: string) {
  const origin = await serve(t, prefix);
  const browser = await open();
  t.after(() => browser.close());
  for (const user of ["alice", "bob"]) {
    const context = await browser.newContext();
    await context.route(/^https:/, (route) => route.abort()); // The provider's form names a font.
    const page = await context.newPage();
    const seen: string[] = [];
    page.on("response", (answer) => seen.push(answer.url(), JSON.stringify(answer.headers())));
    await page.goto(`${origin}/#/exchanges`);
    await page.getByRole("button", { name: "Use single sign-on" }).click();
    await page.locator("[name=login]").fill(user);
    await page.locator("[name=password]").fill("any");
    await page.getByRole("button", { name: "Sign-in" }).click();
    await page.getByRole("button", { name: "Continue" }).click();
    if (user === "bob") {
      await page.getByText("Your account may not use this page").waitFor();
      continue;
    }
    await page.getByRole("link", { name: "Queues" }).first().waitFor();
    assert.equal(page.url(), `${origin}/#/exchanges`);
    assert.deepEqual(await page.evaluate(() => fetch("api/whoami").then((answer) => answer.json())), {
      is_internal_user: false,
      name: "alice",
      tags: ["monitoring"],
    });
    seen.push(JSON.stringify(await context.storageState()));
    assert.doesNotMatch(seen.join("\n"), /eyJ[\w-]+\.eyJ/);
  }
}
