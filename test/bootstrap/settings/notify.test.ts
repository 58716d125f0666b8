// The `notify` settings: defaults, names, and errors with their positions.
import { resolve } from 'node:path';
import { expect, it } from 'vitest';
import { type InvalidConfig, readConfigFile } from '../../../src/bootstrap/settings/config-file.ts';
import { parseReceivers } from '../../../src/bootstrap/settings/notify.ts';
import { writeTemporary } from '../../adapters/notify/fixture.ts';

const read = (notify: string) =>
  readConfigFile(writeTemporary(`apiVersion: windlass/v1\nkind: Controller\nnotify:${notify}\n`));
const diagnose = (notify: string) =>
  read(notify).then(
    () => [],
    (error: InvalidConfig) => error.diagnostics,
  );

const URL_KEY = 'url: "https://example.org/hook"';
const MAIL = 'kind: email, from: "Windlass <w@example.org>", to: [a@example.org]';

it('accepts the entries of version 0.1.0 and gives each a name of its own', async () => {
  const entries = ['secretFile: key', 'name: ops', 'name: ops', 'name: webhook', 'levels: [error], stacks: ["a*"]'];
  const config = await read(entries.map((entry) => `\n- { ${URL_KEY}, ${entry} }`).join(''));
  expect(parseReceivers(config).receivers).toMatchObject([
    { name: 'webhook-2', kind: 'webhook', secretFile: resolve('key') },
    { name: 'ops' },
    { name: 'ops-2' },
    { name: 'webhook' },
    { name: 'webhook-3', levels: ['error'], stacks: ['a*'] },
  ]);
});

it.each([
  [`kind: slack, ${URL_KEY}, secretFile: f`, 'secretFile'],
  [`${URL_KEY}, to: [a@example.org]`, 'to:'],
  [`${URL_KEY}, urlFile: f`, 'urlFile'],
  ['kind: discord', '{'],
  ['url: "smtp://mail"', 'url'],
  ['kind: ntfy, url: "https://example.org"', 'url'],
  ['kind: apprise, url: "https://example.org/cfg/key"', 'url'],
  [`kind: ntfy, ${URL_KEY}, username: ops`, '{'],
  [`kind: ntfy, ${URL_KEY}, username: ops, passwordFile: f, tokenFile: g`, 'tokenFile'],
  [`${MAIL}, ${URL_KEY}`, 'url'],
  [`${MAIL}, url: "smtp://ops:secret@mail"`, 'url'],
  [`${MAIL}, url: "smtps://mail", starttls: true`, 'starttls'],
  [`${MAIL}, url: "smtp://mail", username: ops, passwordFile: f, starttls: false`, 'starttls'],
  ['kind: email, url: "smtp://mail", from: w@example.org', '{'],
  ['kind: email, url: "smtp://mail", from: w@example.org, to: ["a@b\\r\\nBcc: c@d"]', '"a@b'],
])('rejects %s', async (entry, position) => {
  const line = `- { ${entry} }`;
  expect(await diagnose(`\n${line}`)).toMatchObject([
    { code: 'SPEC_INVALID', place: { line: 4, column: line.indexOf(position) + 1 } },
  ]);
});

it.each([
  '\n- url: a.test/sEcReT',
  '\n- https://a.test/sEcReT',
  ' https://a.test/sEcReT',
  '\n  url: https://a.test/sEcReT',
  '\n- url: ["https://a.test/sEcReT"]',
  '\n- url: "https://a.test/sEcReT "',
  '\n- url:https://a.test/sEcReT',
  '\n- { url:https://a.test/sEcReT }',
  '\n- url: "https://a.test/sEcReT',
])('does not quote the URL in %j', async (notify) => {
  const diagnostics = await diagnose(notify);
  expect(diagnostics).not.toEqual([]);
  expect(JSON.stringify(diagnostics)).not.toContain('sEcReT');
});
