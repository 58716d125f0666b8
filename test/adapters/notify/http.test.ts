// The HTTP senders against a double: their requests, and what they make of each kind of response.
import { createHmac } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { describe, expect, it, onTestFinished } from 'vitest';
import { type Reply, serve } from '../forge/loopback-server.ts';
import { createCertificate, FAILURE, send, writeTemporary } from './fixture.ts';

const PATH = '/services/T0/sEcReTpArT';

async function listen(reply: Reply | null = {}, tls?: Parameters<typeof serve>[1]) {
  const server = await serve(() => reply, tls);
  onTestFinished(server.stop);
  const bodies: Buffer[] = [];
  server.server.on('request', (request) => request.on('data', (chunk) => bodies.push(chunk)));
  return { ...server, url: server.url + PATH, origin: server.url, bodies };
}

describe('requests', () => {
  it('signs the raw body of a webhook, with its ID and the time of the attempt', async () => {
    const { url, requests, bodies } = await listen();
    const secretFile = writeTemporary('the-signing-key\n');
    expect(await send({ kind: 'webhook', url, secretFile })).toEqual({ outcome: 'delivered' });
    expect(requests[0]?.body).toEqual({ ...FAILURE, sentAt: '2026-03-01T12:00:00.000Z' });
    expect(requests[0]?.headers).toMatchObject({
      'content-type': 'application/json',
      'x-windlass-delivery': FAILURE.id,
      'x-windlass-signature': `sha256=${createHmac('sha256', 'the-signing-key').update(Buffer.concat(bodies)).digest('hex')}`,
    });
  });

  it('sends no signature without a secret, and nothing if the secret cannot be read', async () => {
    const { url, requests } = await listen();
    for (const secretFile of [writeTemporary('\n'), `${writeTemporary('')}-missing`])
      expect(await send({ kind: 'webhook', url, secretFile })).toMatchObject({ outcome: 'retry' });
    await send({ kind: 'webhook', url });
    expect(requests.map(({ headers }) => headers['x-windlass-signature'])).toEqual([undefined]);
  });

  it('reads the URL file for each attempt', async () => {
    const { url, requests } = await listen();
    const urlFile = writeTemporary('hooks.example.org/sEcReTpArT');
    expect(await send({ kind: 'slack', urlFile })).toEqual({
      outcome: 'retry',
      detail: expect.not.stringContaining('sEcReTpArT'),
    });
    writeFileSync(urlFile, `${url}\n`);
    expect(await send({ kind: 'slack', urlFile })).toEqual({ outcome: 'delivered' });
    expect(requests).toMatchObject([{ body: { text: expect.stringContaining(FAILURE.message) } }]);
  });

  it.each([
    ['discord', '/api/webhooks/1/token', '/api/v10/webhooks/1/token'],
    ['discord', '/api/v6/webhooks/1/token', '/api/v10/webhooks/1/token'],
    ['discord', '/api/v9/webhooks/1/token', '/api/v9/webhooks/1/token'],
    ['slack', '/api/webhooks/1/token/slack', '/api/v10/webhooks/1/token/slack'],
    ['slack', '/api/webhooks/token', '/api/webhooks/token'],
  ] as const)('uses a version of Discord whose rate limit counts seconds: %s %s', async (kind, path, expected) => {
    const { origin, requests } = await listen();
    await send({ kind, url: origin + path });
    expect(requests[0]?.url.pathname).toBe(expected);
  });

  it('gives Apprise plain text with its type, link, tag and login, and pings nobody', async () => {
    const { origin, requests } = await listen();
    const login = { username: 'ops', passwordFile: writeTemporary('the-apprise-password') };
    const settings = { kind: 'apprise', url: `${origin}/notify/key?tag=ops`, ...login } as const;
    const url = 'https://windlass.example.org/#/stacks/web';
    expect(await send(settings, { url, message: '@here <!here> '.repeat(500) })).toEqual({ outcome: 'delivered' });
    await send(settings, { status: 'resolved', level: 'info', message: '' });
    expect(requests).toMatchObject([
      { url: { search: '?tag=ops' }, body: { title: FAILURE.title, type: 'failure', format: 'text' } },
      { headers: { authorization: `Basic ${btoa('ops:the-apprise-password')}` }, body: { type: 'success' } },
    ]);
    const { body } = requests[0]!.body as { body: string };
    expect([body.length <= 1_700, body.endsWith(url), /@here|<!here/.test(body)]).toEqual([true, true, false]);
  });

  it('does not take it for a delivery when Apprise notified nobody, or not everyone', async () => {
    for (const status of [204, 424]) {
      const { origin } = await listen({ status });
      expect(await send({ kind: 'apprise', url: `${origin}/notify` })).toMatchObject({ outcome: 'retry' });
    }
    const { origin, requests } = await listen();
    const urlFile = writeTemporary(`${origin}/cfg/key`);
    expect([(await send({ kind: 'apprise', urlFile })).outcome, requests]).toEqual(['retry', []]);
  });

  it('asks Discord for a confirmation and keeps the thread', async () => {
    const { url, requests } = await listen();
    await send({ kind: 'discord', url: `${url}?thread_id=7` });
    expect(requests[0]?.url.search).toBe('?thread_id=7&wait=true');
    expect(requests[0]?.body).toMatchObject({ allowed_mentions: { parse: [] } });
  });
});

describe('responses', () => {
  it.each<[Reply, object]>([
    [{ status: 204 }, { outcome: 'delivered' }],
    [{ text: 'x'.repeat(1 << 20) }, { outcome: 'delivered' }],
    [{ status: 500, text: 'x'.repeat(1 << 20) }, { outcome: 'retry' }],
    [{ status: 408 }, { outcome: 'retry' }],
    [
      { status: 429, headers: { 'Retry-After': '30' } },
      { outcome: 'retry', afterMs: 30_000 },
    ],
    [
      { status: 503, headers: { 'Retry-After': 'Sun, 01 Mar 2026 12:02:00 GMT' } },
      { outcome: 'retry', afterMs: 120_000 },
    ],
    [
      { status: 429, json: { retry_after: 1.25 } },
      { outcome: 'retry', afterMs: 1_250 },
    ],
    [{ status: 404, text: '404 page not found\n' }, { outcome: 'retry' }],
    [
      { status: 404, text: 'no_service' },
      { outcome: 'refused', detail: 'HTTP 404: no_service' },
    ],
    [
      { status: 403, json: { error: 'forbidden' } },
      { outcome: 'retry', detail: 'HTTP 403: forbidden', mayBeRefusal: true },
    ],
    [{ status: 401 }, { outcome: 'retry' }],
    [{ status: 400, text: 'null' }, { outcome: 'refused' }],
  ])('classifies response %#', async (reply, result) => {
    expect(await send({ kind: 'slack', url: (await listen(reply)).url })).toMatchObject(result);
  });

  it('follows no redirect', async () => {
    const target = await listen();
    const { url } = await listen({ status: 307, headers: { Location: target.url } });
    expect(await send({ kind: 'webhook', url })).toMatchObject({ outcome: 'refused' });
    expect(target.requests).toEqual([]);
  });

  it('keeps the URL out of an error that repeats it', async () => {
    const { url } = await listen({ status: 404, json: { message: `No ${PATH}, sEcReTpArT\nor qUeRyKeY` } });
    expect(await send({ kind: 'slack', url: `${url}?key=qUeRyKeY` })).toEqual({
      outcome: 'refused',
      detail: 'HTTP 404: No [redacted], [redacted] or [redacted]',
    });
  });

  it('retries after a timeout or a refused connection, and rejects when cancelled', async () => {
    const { url, stop, server } = await listen(null);
    const cancel = new AbortController();
    server.once('request', () => cancel.abort(new Error('stopping')));
    await expect(send({ kind: 'slack', url }, {}, { signal: cancel.signal })).rejects.toThrow('stopping');
    expect(await send({ kind: 'slack', url }, {}, { timeoutMs: 50 })).toMatchObject({ outcome: 'retry' });
    await stop();
    expect(await send({ kind: 'slack', url })).toEqual({
      outcome: 'retry',
      detail: expect.stringContaining('ECONNREFUSED'),
    });
  });
});

describe('connections', () => {
  it("trusts a private CA from caFile or SSL_CERT_FILE, but not git's", async () => {
    const { certFile, ...tls } = createCertificate();
    const { url } = await listen({}, tls);
    const results = [
      await send({ kind: 'slack', url }, {}, { env: { GIT_SSL_CAINFO: certFile } }),
      await send({ kind: 'slack', url }, {}, { env: { SSL_CERT_FILE: certFile } }),
      await send({ kind: 'slack', url, caFile: certFile }),
    ];
    expect(results.map(({ outcome }) => outcome)).toEqual(['retry', 'delivered', 'delivered']);
  });

  it('uses an HTTP proxy unless the host is exempt, and bypasses no other proxy', async () => {
    const [proxy, target] = [await listen(), await listen()];
    const sendWith = (env: Record<string, string>) => send({ kind: 'slack', url: target.url }, {}, { env });
    await sendWith({ http_proxy: proxy.origin });
    expect(await sendWith({ all_proxy: proxy.origin.replace('http', 'socks5') })).toMatchObject({ outcome: 'retry' });
    expect([proxy.requests.length, target.requests.length]).toEqual([1, 0]);
    await sendWith({ http_proxy: proxy.origin, no_proxy: '127.0.0.1' });
    expect([proxy.requests.length, target.requests.length]).toEqual([1, 1]);
  });
});
