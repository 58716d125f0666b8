// `POST /webhook` with the deliveries of each forge, on a real socket.
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { createDeliveryVerifier } from '../../src/core/forge/webhook.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { OPERATOR_TOKEN, startTestServer, type TestServer, WEBHOOK_SECRET } from './test-server.ts';

type Headers = Record<string, string>;

const BODY = '{\n  "ref": "refs/heads/main",\n  "message": "naïve 100% + more"\n}';
const FORM = new URLSearchParams({ payload: BODY }).toString();
const IS_FORM = { 'content-type': 'application/x-www-form-urlencoded' };
const sign = (body: string, secret = WEBHOOK_SECRET, hash = 'sha256') =>
  createHmac(hash, secret).update(body).digest('hex');
const github = (body: string, event = 'push') => ({
  'x-github-event': event,
  'x-hub-signature-256': `sha256=${sign(body)}`,
});
const gitea = (body: string, event = 'push') => ({
  ...github(body, event),
  'x-gitea-event': event,
  'x-gitea-signature': sign(body),
});
const gitlab = (event: string) => ({ 'x-gitlab-event': event, 'x-gitlab-token': WEBHOOK_SECRET });

describe('POST /webhook', () => {
  let sim: SimEnvironment;
  let server: TestServer;
  let deliveries: number;
  beforeEach(async () => {
    sim = new SimEnvironment();
    server = await startTestServer(sim);
    deliveries = 0;
    vi.spyOn(server.app.serving, 'notifyWebhook').mockImplementation(() => void deliveries++);
  });
  afterEach(async () => {
    await server.close();
    sim.dispose();
  });
  const post = async (headers: Headers, body = BODY): Promise<number> => {
    const response = await server.fetch('/webhook', { method: 'POST', token: null, headers, body });
    await response.text();
    return response.status;
  };

  it('accepts pushes, tags and pull requests from each forge', async () => {
    const large = 'x'.repeat(5_000_000);
    const accepted: [Headers, string?][] = [
      ...['push', 'create', 'delete', 'pull_request'].flatMap((event): [Headers][] => [
        [github(BODY, event)],
        [gitea(BODY, event)],
      ]),
      ...['Push Hook', 'Tag Push Hook', 'Merge Request Hook'].map((event): [Headers] => [gitlab(event)]),
      [{ 'x-forgejo-event': 'push', 'x-forgejo-signature': sign(BODY) }],
      [{ ...github(FORM), ...IS_FORM }, FORM],
      [{ ...gitea(BODY), ...IS_FORM }, FORM],
      [github(large), large],
      [{ 'x-hub-signature-256': `sha256=${sign('')}` }, ''],
    ];
    for (const [headers, body] of accepted) expect(await post(headers, body), JSON.stringify(headers)).toBe(202);
    expect(deliveries).toBe(accepted.length);
  });

  it('answers pings, statuses and comments without a fetch', async () => {
    for (const headers of [
      github(BODY, 'ping'),
      github(BODY, 'status'),
      gitea(BODY, 'issue_comment'),
      gitlab('Note Hook'),
      gitlab('Pipeline Hook'),
    ])
      expect(await post(headers)).toBe(200);
    expect(deliveries).toBe(0);
  });

  it('refuses a wrong or missing credential', async () => {
    const refused: Headers[] = [
      {},
      github(`${BODY} `),
      github('', 'ping'),
      gitea(JSON.stringify(JSON.parse(BODY))),
      { 'x-gitea-signature': sign(BODY, 'another-secret') },
      { 'x-gitea-signature': sign(BODY).slice(0, 32) },
      { 'x-gitea-signature': '' },
      { 'x-hub-signature': `sha1=${sign(BODY, WEBHOOK_SECRET, 'sha1')}` },
      { 'x-gitlab-token': `${WEBHOOK_SECRET}x` },
      { 'x-gitlab-token': '' },
      { authorization: `Bearer ${OPERATOR_TOKEN}` },
    ];
    for (const headers of refused) expect(await post(headers), JSON.stringify(headers)).toBe(401);
    expect(deliveries).toBe(0);
  });

  it('accepts both secrets of a rotation, and nothing without a secret', async () => {
    writeFileSync(join(sim.dir, 'webhook'), `the-next-secret-0123456789\n${WEBHOOK_SECRET}\n`);
    expect(await post(github(BODY))).toBe(202);
    expect(await post({ 'x-gitea-signature': sign(BODY, 'the-next-secret-0123456789') })).toBe(202);
    rmSync(join(sim.dir, 'webhook'));
    for (const headers of [github(BODY), { 'x-gitea-signature': sign(BODY, '') }, { 'x-gitlab-token': '' }])
      expect(await post(headers)).toBe(401);
  });

  it("verifies GitLab's signing token and the time of its delivery", async () => {
    const key = Buffer.alloc(32, 7);
    writeFileSync(join(sim.dir, 'webhook'), `whsec_${key.toString('base64')}`);
    const signed = (ageSeconds: number): Headers => {
      const timestamp = String(Math.round(sim.clock.nowMs() / 1_000) - ageSeconds);
      const signature = createHmac('sha256', key).update(`id-1.${timestamp}.${BODY}`).digest('base64');
      return {
        ...gitlab('Push Hook'),
        'webhook-id': 'id-1',
        'webhook-timestamp': timestamp,
        'webhook-signature': `v1,AAAA v1,${signature}`,
      };
    };
    expect(await post(signed(10))).toBe(202);
    expect([await post(signed(400)), await post(signed(-400)), await post(signed(10), '{}')]).toEqual([401, 401, 401]);
  });

  it('refuses other methods and oversized payloads', async () => {
    expect((await server.fetch('/webhook', { token: null })).status).toBe(405);
    const headers = { ...github(BODY), 'content-length': 25 * 1024 * 1024 + 1 };
    const upload = request(`${server.url}/webhook`, { method: 'POST', headers }).on('error', () => {});
    upload.flushHeaders();
    const [response] = await once(upload, 'response');
    upload.destroy();
    expect(response.statusCode).toBe(413);
    expect(deliveries).toBe(0);
  });
});

it("verifies the example in GitHub's documentation", () => {
  const signature = 'sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17';
  const header = (name: string) => (name === 'x-hub-signature-256' ? signature : undefined);
  const verifier = createDeliveryVerifier("It's a Secret to Everybody", header, 0);
  verifier?.update(Buffer.from('Hello, World!'));
  expect(verifier?.isAuthentic()).toBe(true);
});

it("decodes Gitea's form across chunk boundaries", () => {
  const headers: Headers = { ...gitea(BODY), ...IS_FORM };
  const verifier = createDeliveryVerifier(WEBHOOK_SECRET, (name) => headers[name], 0);
  for (const byte of Buffer.from(FORM)) verifier?.update(Uint8Array.of(byte));
  expect(verifier?.isAuthentic()).toBe(true);
});
