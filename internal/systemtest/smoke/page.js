// Runs a client in a page of Chromium:
//
//   node page.js URL SCRIPT…
//
// The page loads the scripts, and calls their function play with the broker's URL.
'use strict';
const { spawn } = require('node:child_process');
const fs = require('node:fs');
const http = require('node:http');
const os = require('node:os');
const path = require('node:path');

const [url, ...scripts] = process.argv.slice(2);
const page = `<!doctype html><meta charset="utf-8">
${scripts.map((_, i) => `<script src="/${i}"></script>`).join('')}
<script>
  Promise.resolve(${JSON.stringify(url)}).then((url) => play(url)).then(
    (text) => fetch('/passed?' + new URLSearchParams({ text })),
    (text) => fetch('/failed?' + new URLSearchParams({ text })));
</script>`;

const profile = fs.mkdtempSync(path.join(os.tmpdir(), 'mirrormq-page-'));
let browser;
let result = { passed: false, text: 'the page gave no result' };

const server = http.createServer((request, response) => {
  const { pathname, searchParams } = new URL(request.url, 'http://localhost');
  const script = scripts[Number.parseInt(pathname.slice(1), 10)];
  response.setHeader('content-type', script ? 'text/javascript' : 'text/html');
  response.end(script ? fs.readFileSync(script) : page);
  if (searchParams.has('text')) {
    result = { passed: pathname === '/passed', text: searchParams.get('text') };
    browser.kill();
  }
});

server.listen(0, '127.0.0.1', () => {
  // Chromium's sandbox does not work for root.
  browser = spawn('chromium', [
    '--headless', '--no-sandbox', '--disable-gpu', '--disable-background-networking', '--disable-component-update',
    '--remote-debugging-pipe', `--user-data-dir=${profile}`, `http://127.0.0.1:${server.address().port}/`,
  ], { stdio: ['ignore', 'ignore', 'ignore', 'pipe', 'pipe'], timeout: 60_000 });
  browser.on('close', async () => {
    // Chromium's other processes may still add files. Unlike rmSync, this call lists the folder again for each retry.
    await fs.promises.rm(profile, { recursive: true, force: true, maxRetries: 5 });
    console.log(`${result.text} in Chromium`);
    process.exit(result.passed ? 0 : 1);
  });
});
