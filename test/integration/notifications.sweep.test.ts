// Notifications to a real ntfy server and a real SMTP sink: from a controller, and from the senders alone.
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import type { Notification } from '../../src/core/notify/notification.ts';
import { createCertificate, FAILURE, send, writeTemporary } from '../adapters/notify/fixture.ts';
import { docker, Fleet, until } from '../e2e/fleet.ts';
import { type Ntfy, startNtfy, startSmtpSink } from '../notification-servers.ts';

const MAIL = { kind: 'email', from: 'Windlass <windlass@example.org>', to: ['ops@example.org'] } as const;

let ntfy: Ntfy;
beforeAll(async () => {
  ntfy = await startNtfy();
});
afterAll(() => ntfy?.stop());

async function openSink(...options: string[]) {
  const sink = await startSmtpSink(...options);
  onTestFinished(sink.stop);
  return sink;
}

it('sends one failure and one recovery for a stack that fails ten times, across a restart', {
  tags: 'release-only',
}, async () => {
  const [STACK, MARKER, TOPIC] = ['wlt-notify-web', 'wlt-notify-marker', 'a-secret-topic'];
  const sink = await openSink();
  const fleet = new Fleet();
  onTestFinished(() => fleet.dispose());
  const levels = ['warning', 'error'];
  const notify = [
    { kind: 'ntfy', urlFile: writeTemporary(`${ntfy.url}/${TOPIC}`), tokenFile: writeTemporary(ntfy.token), levels },
    { ...MAIL, url: `smtp://127.0.0.1:${sink.port}`, levels },
  ];
  const settings = { apiVersion: 'windlass/v1', kind: 'Controller', notify };
  writeFileSync(join(fleet.dir, 'windlass.yaml'), JSON.stringify(settings));

  fleet.push({});
  const first = fleet.start('--poll', '1s');
  let controller = first;

  /** Pushes a version that runs `program`, and waits until its deploy has ended with `outcome`. */
  async function deploy(stack: string, program: string, outcome: 'succeeded' | 'failed'): Promise<void> {
    const app = { image: 'windlass-test/busybox:1', entrypoint: [program, '9999'], network_mode: 'none' };
    const compose = JSON.stringify({ services: { app: { ...app, stop_signal: 'SIGKILL' } } });
    const commit = fleet.push({ [`stacks/${stack}/compose.yaml`]: compose });
    await controller.line(new RegExp(commit.slice(0, 7)));
    // Polling `windlass history` instead would take more CPU time than the deploys.
    const store = openStore({ directory: fleet.state });
    await until(
      () => store.runs({ stack, limit: 10 }),
      (runs) => runs.some((run) => run.revision === commit && run.outcome === outcome),
    ).finally(() => store.close());
  }
  // The machine's own disk may be nearly full.
  const isAboutStack = (title: string): boolean => !title.startsWith('the disk of');
  const listMessages = async () => (await ntfy.list(TOPIC)).filter(({ title }) => isAboutStack(title));
  const listTitles = async () => ({
    ntfy: (await listMessages()).map(({ title }) => title),
    mail: sink
      .list()
      .map(({ headers }) => headers['subject']?.replace('[Windlass] ', '') ?? '')
      .filter(isAboutStack),
  });
  const waitForMessageAbout = (stack: string) =>
    until(listTitles, (titles) => Object.values(titles).every((list) => list.some((title) => title.includes(stack))));

  await deploy(STACK, 'sleep', 'succeeded');
  await deploy(STACK, '/missing-1', 'failed');
  await waitForMessageAbout(STACK);
  for (let failure = 2; failure <= 5; failure += 1) await deploy(STACK, `/missing-${failure}`, 'failed');
  await first.kill('SIGTERM');
  controller = fleet.start('--poll', '1s');
  for (let failure = 6; failure <= 10; failure += 1) await deploy(STACK, `/missing-${failure}`, 'failed');
  await deploy(STACK, '/bin/sleep', 'succeeded');
  await until(listMessages, (messages) => messages.some(({ tags }) => tags.includes('white_check_mark')));

  // A receiver gets its messages in order, so nothing about the stack can follow the marker's failure.
  await deploy(MARKER, '/missing', 'failed');
  const titles = await waitForMessageAbout(MARKER);
  expect(await listMessages()).toMatchObject([
    { title: expect.stringContaining(STACK), tags: ['rotating_light'], priority: 4 },
    { title: expect.stringContaining(STACK), tags: ['white_check_mark'] },
    { title: expect.stringContaining(MARKER), tags: ['rotating_light'] },
  ]);
  expect(titles.mail).toEqual(titles.ntfy);

  await controller.kill('SIGTERM');
  const databases = readdirSync(fleet.state).filter((name) => name.startsWith('windlass.db'));
  const stored = databases.map((name) => readFileSync(join(fleet.state, name), 'latin1'));
  const written = [...first.lines, ...controller.lines, ...stored].join('\n');
  expect([STACK, TOPIC, ntfy.token].filter((text) => written.includes(text))).toEqual([STACK]);
});

it('reports a crash loop and a failing health check of suspended stacks with their cause, and sends a heartbeat', async () => {
  const [CRASHING, SICK] = ['wlt-notify-crashing', 'wlt-notify-sick'];
  const alerts: Notification[] = [];
  let pings = 0;
  const server = createServer(async (request, response) => {
    if (request.method === 'GET') pings++;
    else alerts.push((await json(request)) as Notification);
    response.end();
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const fleet = new Fleet();
  onTestFinished(() => fleet.dispose().finally(() => server.close().closeAllConnections()));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  const settings = { notify: [{ url, levels: ['error'] }], heartbeat: { urlFile: writeTemporary(url) } };
  writeFileSync(
    join(fleet.dir, 'windlass.yaml'),
    JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Controller', ...settings }),
  );
  const declare = (app: object) =>
    JSON.stringify({
      services: { app: { image: 'windlass-test/busybox:1', network_mode: 'none', stop_signal: 'SIGKILL', ...app } },
    });
  const crash = 'until [ -e /armed ]; do sleep 0.2; done; sleep 1; exit 3';
  const healthcheck = { test: ['CMD-SHELL', '! cat /armed'], interval: '1s', timeout: '2m', retries: 1 };
  const id = fleet.push(
    {
      [`stacks/${CRASHING}/compose.yaml`]: declare({ command: ['sh', '-c', crash], restart: 'always' }),
      [`stacks/${SICK}/compose.yaml`]: declare({ command: ['sleep', '9999'], healthcheck }),
    },
    'Add both',
  );
  fleet.push({ 'README.md': 'text' });
  fleet.start('--poll', '1s');
  for (const stack of [CRASHING, SICK]) {
    expect((await fleet.query('wait', stack, '--timeout', '4m')).code).toBe(0);
    expect((await fleet.query('suspend', stack)).code).toBe(0);
    docker('exec', `${stack}-app-1`, 'sh', '-c', 'echo db refused >/tmp/armed; mv /tmp/armed /armed');
  }
  await until(
    () => alerts.length >= 2 && pings > 0,
    (isDone) => isDone,
    240_000,
  );
  const common = { status: 'firing', topic: 'health', commit: { id, subject: 'Add both' } };
  expect(alerts.toSorted((a, b) => a.title.localeCompare(b.title))).toMatchObject([
    { ...common, stack: CRASHING, message: expect.stringContaining('exit code 3') },
    { ...common, stack: SICK },
  ]);
  await until(
    () => fleet.query('get', SICK),
    ({ out }) => out.includes('| db refused'),
    240_000,
  );
});

describe('ntfy', () => {
  it('shows non-ASCII text intact, and takes no header from a title', async () => {
    const { username, password } = ntfy;
    const settings = {
      kind: 'ntfy',
      url: `${ntfy.url}/text`,
      username,
      passwordFile: writeTemporary(password),
    } as const;
    const url = 'https://windlass.example.org/#/stacks/web';
    await send({ ...settings, priority: { error: 5 } }, { title: 'Größe 🚀\r\nX-Priority: 1', url });
    await send(settings, { title: '=?UTF-8?Q?a=0Ab?=', message: '大'.repeat(5_000) });
    expect(await ntfy.list('text')).toMatchObject([
      { title: 'Größe 🚀 X-Priority: 1', message: expect.stringContaining(FAILURE.message), priority: 5, click: url },
      { title: '=?UTF-8?Q?a=0Ab?=', message: expect.stringMatching(/^大{1000,}…\n/), priority: 4 },
    ]);
  });

  it('retries after a wrong token', async () => {
    const tokenFile = writeTemporary(`tk_${'x'.repeat(29)}`);
    expect(await send({ kind: 'ntfy', url: `${ntfy.url}/denied`, tokenFile })).toMatchObject({ outcome: 'retry' });
    expect(await ntfy.list('denied')).toEqual([]);
  });
});

describe('e-mail', () => {
  it('shows non-ASCII text intact over STARTTLS, and takes no header or command from the text', async () => {
    const { certFile, keyFile } = createCertificate();
    const sink = await openSink('--tlscert', certFile, '--tlskey', keyFile);
    const settings = { ...MAIL, url: `smtp://127.0.0.1:${sink.port}` };
    const message = `${FAILURE.message}\r\n.\r\nRCPT TO:<other@example.org>`;
    const changes = { title: 'Größe 🚀\r\nBcc: other@example.org', message };
    expect(await send(settings, changes)).toMatchObject({ outcome: 'retry' });
    expect(await send({ ...settings, caFile: certFile }, changes)).toEqual({ outcome: 'delivered' });
    expect(sink.list()).toEqual([
      {
        headers: expect.objectContaining({
          subject: '[Windlass] Größe 🚀 Bcc: other@example.org',
          'x-rcptto': 'ops@example.org',
          'message-id': `<${FAILURE.id}@example.org>`,
        }),
        text: expect.stringContaining(message.replaceAll('\r', '')),
      },
    ]);
  });

  it('reports a wrong password, and skips an optional STARTTLS on request', async () => {
    const { certFile, keyFile } = createCertificate();
    const sink = await openSink('--tlscert', certFile, '--tlskey', keyFile, '--no-requiretls');
    const settings = { ...MAIL, url: `smtp://127.0.0.1:${sink.port}` };
    const login = { username: 'ops', passwordFile: writeTemporary('a-wrong-password'), caFile: certFile };
    expect(await send({ ...settings, ...login })).toEqual({
      outcome: 'retry',
      afterMs: 180_000,
      detail: expect.stringContaining('535'),
    });
    expect(await send({ ...settings, starttls: false })).toEqual({ outcome: 'delivered' });
    expect(sink.list()).toHaveLength(1);
  });
});
