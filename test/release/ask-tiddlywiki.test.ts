// Tests that a rehearsal holds bad updates of TiddlyWiki, a Node.js application, and passes harmless ones. It has no
// healthcheck, no hook, and no database whose password could be wrong. The tests share the stack, and run in order.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { TIDDLYWIKI_IMAGE } from '../integration/app-images/tiddlywiki-image.ts';
import { freePort } from '../servers.ts';
import { AskedStack, curl, expectAnswer, NEW_VERSION, PASSWORD, waitForText } from './asked-stack.ts';

const NOTE = '/recipes/default/tiddlers/Note';
let stack: AskedStack;
let port: number;
const expectServing = (path = NOTE) => waitForText(() => curl(port, path, '--user', `anna:${PASSWORD}`), 'Buy milk');

beforeAll(async () => {
  await ensureImage(TIDDLYWIKI_IMAGE);
  port = await freePort();
  const wiki = { image: TIDDLYWIKI_IMAGE.tag, ports: [`127.0.0.1:${port}:8080`], volumes: ['data:/data'] };
  stack = new AskedStack('wlt-ask-notes', { wiki });
  await stack.deploy();
  await waitForText(() => curl(port, '/status'), 'tiddlywiki_version');
  await curl(port, NOTE, '-X', 'PUT', '-H', 'X-Requested-With: TiddlyWiki', '--json', '{"text":"Buy milk"}');
  await expectServing();
}, 900_000);
afterAll(() => stack?.dispose());

it('holds an image without a library', async () => {
  const image = stack.buildImage('wiki', 'RUN rm /app/boot/sjcl.js');
  const rehearsal = await stack.expectHeld({ wiki: { image } });
  expect(rehearsal.outcome).toBe('failed');
  expect(rehearsal.log.join('\n')).toContain('sjcl');
  await expectServing();
});

it('holds a moved data path only if the stack names a page, because an empty wiki answers 200 too', async () => {
  const change = { wiki: { image: stack.buildImage('wiki', 'ENV WIKI_FOLDER=/tmp/wiki') } };
  const rehearsal = await stack.expectHeld(change, { ask: { wiki: { paths: [NOTE] } } });
  expectAnswer(rehearsal, { verdict: 'failed', before: { status: 200 }, after: { status: 404 } });
  stack.push(change);
  await stack.run(0, 'rehearse', stack.name);
  expectAnswer(await stack.readRehearsal(), { verdict: 'same' });
  await expectServing();
});

it('passes a new image', async () => {
  const image = stack.buildImage('wiki', NEW_VERSION);
  expectAnswer(await stack.expectPassed({ wiki: { image } }), { verdict: 'same', after: { status: 200 } });
  await expectServing();
});

it('passes a start that takes 20 seconds longer', async () => {
  const entrypoint = ['sh', '-c', 'sleep 20; exec docker-entrypoint.sh'];
  expectAnswer(await stack.expectPassed({ wiki: { entrypoint } }), { verdict: 'same' });
  await expectServing();
});

it('passes a new password prompt', async () => {
  const wiki = { entrypoint: ['docker-entrypoint.sh', 'username=anna', `password=${PASSWORD}`] };
  expectAnswer(await stack.expectPassed({ wiki }), { verdict: 'changed', after: { status: 401 } });
  await expectServing();
});

it('passes a move below a prefix, which leaves 404 at the root', async () => {
  const wiki = { entrypoint: ['docker-entrypoint.sh', 'path-prefix=/notes'] };
  expectAnswer(await stack.expectPassed({ wiki }), { verdict: 'unproven', after: { status: 404 } });
  await expectServing(`/notes${NOTE}`);
});

it('passes a change from HTTP to TLS', async () => {
  const request = 'req -x509 -newkey ed25519 -nodes -subj /CN=notes -keyout - -config /dev/null';
  const pem = (await promisify(execFile)('openssl', request.split(' '))).stdout;
  const start = 'echo "$$PEM" >/tmp/tls.pem; exec docker-entrypoint.sh tls-key=/tmp/tls.pem tls-cert=/tmp/tls.pem';
  const wiki = { environment: { PEM: pem }, entrypoint: ['sh', '-c', start] };
  expectAnswer(await stack.expectPassed({ wiki }), { after: { status: 200, isTls: true } });
});

it('passes a new image behind TLS', async () => {
  const image = stack.buildImage('wiki', 'RUN echo later >/etc/version');
  expectAnswer(await stack.expectPassed({ wiki: { image } }), { verdict: 'same', after: { isTls: true } });
});
