// Tests how far `request restore` goes on the controller's host, with real git and a stand-in for the controller.

import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { afterAll, afterEach, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest';
import type { App } from '../../../src/app/app.ts';
import type { Call } from '../../../src/app/call.ts';
import type { RequestObstacle } from '../../../src/app/requests/check.ts';
import { buildAccount } from '../../../src/core/request/account.ts';
import type { Request } from '../../../src/core/spec/kinds/request.ts';
import { serve } from '../../adapters/git/fixture.ts';
import { PROGRAM } from '../../program.ts';
import type { TerminalOptions } from '../fake-terminal.ts';
import { SigningFixture } from '../signing-fixture.ts';

const ARCHIVE = { kind: 'archive', stack: 'shop', purpose: 'backup', sizeBytes: 1 };
const A_YEAR = Array.from({ length: 365 }, (_, age) => ({
  ...ARCHIVE,
  id: String(age + 1000).repeat(16),
  madeAtMs: 365 - age,
}));
const RESTORE = ['request', 'restore', 'shop', '--archive', 'shop', '--reason', 'lost', '--id', 'back'];
const TERMINAL = { tty: true, answer: 'y' };

const template = new SigningFixture();
let people: SigningFixture;
beforeAll(async () => {
  template.commitFile('shop/compose.yaml', 'services: { web: { image: "nginx:1" } }\n');
  await template.runAs('anna', 'trust', 'init', '--admin', `anna=${template.file('anna.pub')}`);
  template.sh('git', 'clone', '-q', '--bare', template.fleet, template.file('origin.git'));
  template.git('remote', 'add', 'origin', template.file('origin.git'));
});
beforeEach(() => {
  people = new SigningFixture(template);
});
afterEach(() => people.close());
afterAll(() => template.close());

const listOnMain = (): string =>
  people.sh('git', '-C', people.file('origin.git'), 'ls-tree', '-r', '--name-only', 'main');

function restore(
  flags: string[],
  terminal: TerminalOptions,
  state = 'succeeded',
  obstacle: RequestObstacle | null = null,
  command = RESTORE,
) {
  const fleet = /^fleet: "?([\w-]+)/m.exec(people.read('trust/anchor.yaml'))?.[1];
  const facts = { readAtMs: null, verifiedAtMs: null, damagedAtMs: null, replicas: [] };
  const app = {
    system: { inspectHost: async () => ({ isUsed: true, fleet, sourceUrl: people.file('origin.git') }) },
    stacks: { list: async () => [{ name: 'shop', revision: null }] },
    backups: { list: async () => A_YEAR.map((archive) => ({ ...archive, ...facts })), sharedData: async () => [] },
    requests: {
      check: async ({ request }: { request: Request }) => ({ account: buildAccount(request, null), obstacle }),
      listParts: async () => [],
      reviewSecrets: async () => ({ lines: [], returning: [] }),
      async follow(_input: unknown, { note, onStep = note }: Call) {
        note('the controller is running the request');
        onStep('first boot');
        const undo = { stack: 'shop', archive: 'cd'.repeat(32) };
        return { end: 'finished', undo, snapshot: { state, reason: 'done', detail: 'the outcome' } };
      },
    },
  } as unknown as App;
  const installation = { open: async () => ({ app, close: async () => {} }), hasState: async () => true };
  return people.windlass([...command, ...flags], { ...terminal, installation });
}

it('approves, pushes only the request to main and waits, on a terminal', async () => {
  people.git('switch', '-q', '-c', 'unfinished');
  people.commitFile('draft.txt', 'not ready');
  const { code, err } = await restore([], TERMINAL);
  expect(code).toBe(0);
  expect(err.trimEnd().split('\n').at(-1)).toContain('the outcome');
  expect(listOnMain()).toContain('requests/back.yaml');
  expect(listOnMain()).not.toContain('draft.txt');
  expect(people.git('tag')).toContain('windlass/approve/back/');
});

function chooseAndRestore(...choices: string[]) {
  const replies = [
    ...choices.map((choice) => ['Which archive?', choice] as const),
    ['Reason', 'lost'],
    ['[y/N]', 'y'],
  ] as const;
  return restore([], { tty: true, replies }, 'succeeded', null, ['request', 'restore', 'shop']);
}

it('prints at most 20 lines with a year of backups, among them all that the signer must know', async () => {
  const { code, out, err } = await chooseAndRestore('2');
  expect(code).toBe(0);
  expect((out + err).trimEnd().split('\n').length, err).toBeLessThanOrEqual(20);
  expect(out + err).not.toMatch(/[0-9a-f]{40}/);
  expect(err).toMatch(
    /archive 100110011001 of shop: made .*never drilled.*backed up first.*resume shop.*anna for environment production.*y\/N/s,
  );
  expect(err).toContain('windlass request restore shop --archive cdcdcdcdcdcd\n');
});

it('offers older archives when asked for more', async () => {
  expect((await chooseAndRestore('m', '24')).err).toContain('archive 102310231023 of shop');
});

it.each([
  ['succeeded', [], false],
  ['succeeded', ['--verbose'], true],
  ['failed', [], true],
])('prints the steps of a request that has %s with %j: %s', async (state, flags, hasSteps) => {
  expect((await restore(['--yes', '--wait', ...flags], {}, state)).err.includes('first boot')).toBe(hasSteps);
});

it('shows the requester and an approver every unusual setting', async () => {
  const flags = ['--yes', '--target=other', '--var=DEBUG=1', '--port=web=81', '--images=current', '--safety=none'];
  for (const { err } of [await restore(flags, {}), await people.windlass(['approve', 'back'])])
    for (const fact of [
      '"shop"',
      'data of other',
      '"DEBUG":1',
      '"web":["81"]',
      '"current"',
      'permanently lost',
      'rule ',
    ])
      expect(err).toContain(fact);
});

it('only commits with --yes, as scripts expect', async () => {
  expect((await restore(['--yes'], TERMINAL)).code).toBe(0);
  expect(listOnMain()).not.toContain('requests/back.yaml');
  expect(people.git('tag')).not.toContain('windlass/approve/');
});

it('signs a blocked request only with --allow-blocked, and reports the outcome with --wait', async () => {
  const obstacle = { why: 'port 80 is taken', isCertain: true };
  const flags = ['--yes', '--wait', '-o', 'json'];
  const refused = await restore(flags, {}, 'failed', obstacle);
  expect(refused.code).toBe(5);
  expect(refused.json['refused']).toBe('request-blocked');
  expect(people.git('tag')).not.toContain('/back/');
  const failed = await restore([...flags, '--allow-blocked'], {}, 'failed', obstacle);
  expect(failed.code).toBe(1);
  expect(failed.json['outcome']).toMatchObject({ state: 'failed' });
});

it("pushes with the controller's token if git has no password, but only to the controller's repository", async () => {
  const server = await serve(people.folder);
  onTestFinished(() => server.close());
  server.options = { authorization: `Basic ${Buffer.from('bot:the-token').toString('base64')}` };
  people.sh('git', '-C', people.file('origin.git'), 'config', 'http.receivepack', 'true');
  people.git('remote', 'set-url', 'origin', `${server.url}/origin.git`);
  writeFileSync(people.file('token'), 'the-token', { mode: 0o600 });
  const push = (repository: string) => {
    const source = { url: `${server.url}/${repository}`, username: 'bot', passwordFile: people.file('token') };
    const settings = { apiVersion: 'windlass/v1', kind: 'Controller', state: people.file('state'), sources: [source] };
    writeFileSync(people.pathInClone('windlass.yaml'), JSON.stringify(settings));
    const argv = ['request', 'purge', 'shop', '--volumes', 'all', '--id', 'gone', '--push', '--yes'];
    return promisify(execFile)(process.execPath, [PROGRAM, ...argv], { cwd: people.fleet, env: people.env });
  };
  await expect(push('other.git')).rejects.toThrow('REMOTE_FAILED');
  await push('origin.git');
  expect(listOnMain()).toContain('requests/gone.yaml');
}, 90_000);
