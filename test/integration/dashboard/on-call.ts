// From an alert to the recovery, for a person who signs in at a real Gitea. The dashboard is on another site than Gitea,
// and below a path of a proxy that asks for a password.
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, request as forward, type RequestListener, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { Dashboard } from '../../browser/dashboard.ts';
import { createSampleFiles } from '../../browser/sample-files.ts';
import { MARKUP } from '../../browser/sample-fleet.ts';
import { docker, until } from '../../e2e/fleet.ts';
import { GITEA_PASSWORD, type Gitea, startGitea } from '../../gitea.ts';

const SLOW = { timeout: 180_000 };
const PROXY_LOGIN = { username: 'team', password: 'the-password-of-the-proxy' };
const PREFIX = '/windlass';

export function describeOnCall(ui: Dashboard): void {
  describe('someone on call', { tags: 'release-only', timeout: 600_000 }, () => {
    const servers: Server[] = [];
    const alerts: { stack?: string; status: string; url: string }[] = [];
    let gitea: Gitea;
    let publicUrl: string;

    async function serve(listener: RequestListener): Promise<number> {
      const server = createServer(listener).listen(0, '127.0.0.1');
      servers.push(server);
      await once(server, 'listening');
      return (server.address() as AddressInfo).port;
    }

    const proxy: RequestListener = (request, response) => {
      const { method, url = '', headers } = request;
      if (headers.authorization !== `Basic ${btoa(`${PROXY_LOGIN.username}:${PROXY_LOGIN.password}`)}`)
        return void response.writeHead(401, { 'www-authenticate': 'Basic realm="team"' }).end();
      if (!url.startsWith(`${PREFIX}/`)) return void response.writeHead(404).end();
      const options = { method, headers: { ...headers, 'x-forwarded-for': '203.0.113.7' }, agent: false };
      const upstream = forward(ui.sample.url + url.slice(PREFIX.length), options, (answer) =>
        answer.on('error', () => response.destroy()).pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
      );
      response.on('close', () => upstream.destroy());
      request.pipe(upstream.on('error', () => response.destroy()));
    };

    beforeAll(async () => {
      gitea = await startGitea();
      const proxyPort = await serve(proxy);
      const receiverPort = await serve(async (request, response) => {
        alerts.push((await json(request)) as (typeof alerts)[number]);
        response.end();
      });
      publicUrl = `http://localhost:${proxyPort}${PREFIX}`;
      await ui.relay(proxyPort);
      await ui.relay(Number(new URL(gitea.url).port));
      const anna = await gitea.createUser('anna');
      await gitea.createUser('bert');
      await gitea.api(anna, 'POST', '/orgs', { username: 'acme' });
      const client = await gitea.api<{ client_id: string; client_secret: string }>(
        anna,
        'POST',
        '/user/applications/oauth2',
        {
          name: 'Windlass',
          redirect_uris: [`${publicUrl}/oidc/callback`],
          confidential_client: true,
        },
      );
      const clientSecretFile = join(ui.sample.folder, 'oidc-secret');
      writeFileSync(clientSecretFile, client.client_secret);
      const oidc = {
        issuer: gitea.url,
        clientId: client.client_id,
        clientSecretFile,
        operator: { groups: ['acme:owners'] },
      };
      await ui.sample.restartWith({
        api: { publicUrl, trustedProxies: ['127.0.0.1'], oidc },
        notify: [{ url: `http://127.0.0.1:${receiverPort}/`, stacks: [ui.sample.names.mailer] }],
      });
    });

    afterAll(async () => {
      for (const server of servers) server.close().closeAllConnections();
      await gitea?.stop();
    });

    const open = (link: string, options: { readonly allowErrors?: RegExp; readonly phone?: boolean } = {}) =>
      ui.open('/', { ...options, token: 'none', link, login: PROXY_LOGIN, otherOrigins: [gitea.url] });

    async function signInAtGitea(page: Page, name: string): Promise<void> {
      await page.getByRole('link', { name: /^Continue with 127/ }).click(SLOW);
      await page.getByLabel('Username or Email Address').fill(name, SLOW);
      await page.getByLabel('Password').fill(GITEA_PASSWORD);
      await page.getByRole('button', { name: 'Sign In', exact: true }).click(SLOW);
      await page.getByRole('button', { name: 'Authorize Application' }).click(SLOW);
    }

    it('opens the link of an alert, signs in, sees the cause and rolls back with two clicks', async () => {
      const { names } = ui.sample;
      const file = `stacks/${names.mailer}/compose.yaml`;
      const check = { test: ['CMD-SHELL', 'echo no route to the smarthost; exit 1'], interval: '1s', retries: 1 };
      const broken = `${createSampleFiles(names, 2, MARKUP)[file]}    healthcheck: ${JSON.stringify(check)}\n`;
      await ui.sample.push({ [file]: broken }, 'Send mail through the smarthost');
      const waitForAlert = (wanted: string) =>
        until(() => alerts.find(({ stack, status }) => stack === names.mailer && status === wanted), Boolean, 240_000);
      const link = (await waitForAlert('firing'))?.url ?? '';

      const page = await open(link);
      await page.getByLabel('API token').waitFor(SLOW);
      await ui.checkLayout(page, 'on-call-sign-in');
      await signInAtGitea(page, 'anna');
      const problem = page.getByRole('alert').filter({ hasText: 'Unhealthy' });
      await problem.getByText('no route to the smarthost').first().waitFor(SLOW);
      await problem.getByText('Send mail through the smarthost by Sample').waitFor(SLOW);
      expect(page.url()).toBe(link);
      await ui.checkLayout(page, 'on-call-cause');

      await page.getByRole('button', { name: 'Roll back', exact: true }).click();
      await page.getByRole('dialog').getByText('Back to').waitFor(SLOW);
      await page.getByRole('dialog').getByRole('button', { name: 'Roll back' }).click();
      await page.getByText(/^Rolled back to commit [0-9a-f]{7}$/).waitFor(SLOW);
      await page.locator('.stack-facts').getByText('Healthy', { exact: true }).waitFor(SLOW);
      await ui.checkLayout(page, 'on-call-recovered');
      const state = docker('inspect', '-f', '{{.State.Running}} {{.Config.Healthcheck}}', `${names.mailer}-smtp-1`);
      expect(state).toBe('true <nil>');
      expect(JSON.parse(await ui.sample.windlass('history', names.mailer, '-o', 'json'))).toContainEqual(
        expect.objectContaining({ operation: 'rollback', trigger: 'api:anna@example.invalid' }),
      );

      const nextTab = await page.context().newPage();
      await page.close();
      await nextTab.goto(link, SLOW);
      await nextTab.getByRole('heading', { level: 1, name: names.mailer }).waitFor(SLOW);
      await ui.sample.windlass('sessions', 'revoke', 'anna@example.invalid');
      // A request after the revocation spares the wait for the stream's next heartbeat.
      await nextTab.evaluate('location.hash = "#/nodes"');
      await nextTab.getByRole('alert').getByText('session has ended').waitFor(SLOW);
    });

    it('gets nothing without a role, and can still sign in with a token', async () => {
      const page = await open(`${publicUrl}/#/nodes`, { phone: true, allowErrors: /status of 40[13]/ });
      await signInAtGitea(page, 'bert');
      await page.getByRole('alert').getByText('has no role').waitFor(SLOW);
      await ui.checkLayout(page, 'on-call-no-role');
      const cookies = await page.context().cookies();
      expect(cookies.filter(({ name }) => name.startsWith('windlass'))).toEqual([]);
      expect(await page.evaluate('fetch("api/v1/stacks").then(({ status }) => status)')).toBe(401);
      expect(ui.sample.readLog()).toContain('SignInFailed: client 203.0.113.7: bert@example.invalid');

      await page.getByLabel('API token').fill(ui.sample.tokens.readOnly);
      await page.keyboard.press('Enter');
      await page.getByRole('heading', { name: 'Nodes' }).waitFor(SLOW);
      expect(await page.context().cookies(publicUrl)).toMatchObject([{ path: PREFIX, httpOnly: true }]);
    });
  });
}
