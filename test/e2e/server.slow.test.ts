// `windlass run` with the HTTP server, as a process: it serves, refuses a second controller and shuts down.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { Fleet } from './fleet.ts';

const TOKEN = 'a-token-of-the-tests';

it('serves health and data, and ends an open stream at shutdown', async () => {
  const fleet = new Fleet();
  onTestFinished(() => fleet.dispose());
  fleet.push({ 'README.md': '' });
  writeFileSync(join(fleet.dir, 'token'), `${TOKEN}\n`);
  // Version 0.1.0 accepted a file that does not exist, so the controller must still start.
  const api = 'api: { tokenFile: token, webhookSecretFile: missing }';
  writeFileSync(join(fleet.dir, 'windlass.yaml'), `apiVersion: windlass/v1\nkind: Controller\n${api}\n`);
  const controller = fleet.start('--listen', '0');
  const url = (await controller.line(/listening on /)).replace(/.* on /, '');
  await controller.line(/ ready$/);
  const headers = { Authorization: `Bearer ${TOKEN}` };
  expect((await fetch(`${url}/readyz`)).status).toBe(200);
  expect((await fetch(`${url}/api/v1/stacks`)).status).toBe(401);
  expect((await fetch(`${url}/api/v1/openapi.json`, { headers })).status).toBe(200);
  expect(await (await fetch(`${url}/metrics`, { headers })).text()).toContain('windlass_source_reachable 1\n');
  expect((await fleet.windlass('run', '--listen', new URL(url).port)).err).toContain('error[LOCK_HELD]');

  const stream = await fetch(`${url}/api/v1/events/stream`, { headers });
  expect(stream.status).toBe(200);
  await Promise.all([stream.text(), controller.kill('SIGTERM')]);
  expect(controller.lines.at(-1)).toContain('stopped');
});
