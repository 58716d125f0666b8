// Tests that `requests` and `doctor` report an unaccepted latest commit, even if a request is otherwise ready.
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { openDependencies } from '../../../src/bootstrap/dependencies.ts';
import type { AnchorHint } from '../../../src/core/trust/anchor-hint.ts';
import { type CliResult, windlass } from '../fake-terminal.ts';
import { SigningFixture } from '../signing-fixture.ts';

const people = new SigningFixture();
afterAll(() => people.close());
let hint: AnchorHint;

beforeAll(async () => {
  people.commitFile('stacks/shop/compose.yaml', 'services: { web: { image: "nginx:1" } }\n', 'Begin');
  const admins = (['anna', 'bert', 'cleo'] as const).flatMap((name) => [
    '--admin',
    `${name}=${people.file(`${name}.pub`)}`,
  ]);
  const { json } = await people.runAs('anna', 'trust', 'init', ...admins, '--threshold', '1');
  hint = (json['trust'] as { anchor: AnchorHint }).anchor;
  expect((await controller('none', 'trust', 'accept', people.git('rev-parse', 'HEAD'))).code).toBe(0);
  await people.runAs('anna', 'request', 'purge', 'shop', '--volumes', 'all', '--reason', 'closed', '--id', 'one');
  await people.runAs('bert', 'approve', 'one');
});

/** Runs a command as on the controller's host, without a Docker engine. */
async function controller(deploy: 'none' | 'head' | 'all', ...argv: readonly string[]): Promise<CliResult> {
  const { fleet, ref, environment, genesis, policy } = hint;
  const house = await openDependencies({
    stateDir: join(people.folder, 'state'),
    source: { name: 'main', url: people.fleet, ref: 'main' },
    host: 'unix:///nowhere.sock',
    trust: {
      deploy,
      anchor: {
        ...{ fleetId: fleet, ref, environment, genesis, policySha256: policy },
        ...{ clockSkewMs: 5 * 60_000, maxLifetimeMs: 7 * 24 * 3_600_000 },
      },
    },
  });
  try {
    return await windlass({ deps: house, run: (work) => work }, argv);
  } finally {
    await house.close();
  }
}

/** Returns the output of doctor's trust check. */
const checkTrust = async (deploy: 'none' | 'head' | 'all'): Promise<string> =>
  /^(?:ok {2}|FAIL) trust .*(?:\n {5}.*)*/m.exec((await controller(deploy, 'doctor', '--all')).out)?.[0] ?? '';

it('prints no warning for an accepted commit', async () => {
  expect(await controller('head', 'requests', 'one')).toMatchObject({
    code: 0,
    err: '',
    out: expect.stringMatching(/ready/),
  });
  expect(await checkTrust('head')).toMatch(/^ok/);
});

it('warns in the list and detail views that no request runs, and suggests a fix that works', async () => {
  people.git('-c', 'commit.gpgsign=false', 'commit', '-q', '--allow-empty', '-m', 'Merge pull request #1');
  const tip = people.git('rev-parse', 'HEAD').slice(0, 12);
  for (const more of [[], ['one']]) {
    const { code, out, err } = await controller('head', 'requests', ...more);
    expect([code, out]).toEqual([0, expect.stringMatching(/ready/)]);
    expect(err).toMatch(new RegExp(`not accepted \\(NotVerified: commit ${tip} .*no request runs until it is`));
    expect(err).toMatch(/help {5}.*`deploy` rule.*git commit -S --allow-empty/);
  }
  expect(await checkTrust('head')).toMatch(
    /^FAIL trust .*not accepted \(NotVerified: [\s\S]*help: .*git commit -S --allow-empty/,
  );
  // An empty commit on top would not make the others signed.
  expect(await checkTrust('all')).toMatch(/^FAIL trust [\s\S]*help: every commit must be signed/);
  expect((await controller('none', 'requests')).err).toBe('');

  people.signAs('cleo');
  people.git('commit', '-q', '-S', '--allow-empty', '-m', 'Accept');
  expect((await controller('head', 'requests', 'one')).err).toBe('');
  expect(await checkTrust('head')).toMatch(/^ok/);
}, 60_000);

it('reports a rewritten branch', async () => {
  expect((await controller('none', 'trust', 'accept', people.git('rev-parse', 'HEAD'))).code).toBe(0);
  people.git('commit', '-q', '--amend', '--allow-empty', '-m', 'Rewritten');
  expect((await controller('none', 'requests')).err).toMatch(/HistoryRewritten: .*windlass trust accept TIP/s);
  expect(await checkTrust('none')).toMatch(/^FAIL trust .*rewritten/);
}, 60_000);

it('doctor never suggests running doctor', async () => {
  const { out } = await controller('none', 'doctor');
  expect(out).toMatch(/FAIL engine/);
  expect(out).not.toContain('windlass doctor');
});
