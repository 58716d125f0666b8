// Tests `windlass check` on branches that change trust/, and in the kinds of clone that CI systems create.
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { openClone } from '../../../src/adapters/git/clone/clone.ts';
import { run } from '../../../src/adapters/process/run.ts';
import { openDependencies } from '../../../src/bootstrap/dependencies.ts';
import { PROGRAM } from '../../program.ts';
import { type CliResult, windlass } from '../fake-terminal.ts';
import { SigningFixture } from '../signing-fixture.ts';

const people = new SigningFixture();
afterAll(() => people.close());

/** Runs `check` in this process, because starting a new one takes seconds on a busy machine. */
async function check(folder = people.fleet): Promise<CliResult> {
  const house = await openDependencies({
    stateDir: mkdtempSync(join(people.folder, 'scratch-')),
    source: { name: 'main', url: people.fleet, ref: 'HEAD' },
    host: 'unix:///nowhere.sock',
  });
  try {
    return await windlass({ deps: house, run: (work) => work }, ['check'], {
      clone: () => openClone({ folder, run, env: people.env }),
    });
  } finally {
    await house.close();
  }
}

/** Runs `check` as a separate process, as CI does. */
const spawnCheck = (cwd: string) => {
  const env = { ...people.env, DOCKER_HOST: 'unix:///nowhere.sock', PATH: process.env['PATH'] ?? '' };
  const result = spawnSync(process.execPath, [PROGRAM, 'check'], { cwd, env, encoding: 'utf8' });
  return { code: result.status, out: result.stdout, err: result.stderr };
};

async function nextVersion(number: number, edit = (text: string) => text): Promise<void> {
  const path = `trust/policy/v${String(number).padStart(4, '0')}.yaml`;
  expect((await people.windlass(['trust', 'policy', 'new'])).code).toBe(0);
  people.commitFile(path, edit(people.read(path)), `Draft version ${number}`);
}

/** The last fetched commit of main, where policy version 2 is in effect. */
let main = '';
beforeAll(async () => {
  await people.initTrust();
  await nextVersion(2);
  for (const name of ['anna', 'bert'] as const)
    expect((await people.runAs(name, 'trust', 'policy', 'sign')).code).toBe(0);
  main = people.git('rev-parse', 'HEAD');
  people.git('update-ref', 'refs/remotes/origin/main', main);
}, 60_000);
beforeEach(() => people.git('switch', '-q', '-C', 'branch', main));

const replaceFleetId = (text: string) => text.replace(/fleet-[0-9a-f]+/, 'fleet-000000000000000000000000');

describe('windlass check on a branch', () => {
  it('does not mention trust/ if it is unchanged', async () => {
    people.commitFile('stacks/blog/compose.yaml', 'services: { web: { image: "nginx:1" } }\n');
    expect(await check()).toMatchObject({ code: 0, out: '2 stacks, 0 errors; 0 requests\n' });
  });

  it('lists a request already pending on main, and exits with 5 only for one that the branch adds', async () => {
    const requestPurge = (id: string) =>
      people.runAs('anna', 'request', 'purge', 'shop', '--volumes', 'all', '--reason', id, '--id', id);
    await requestPurge('old');
    people.git('update-ref', 'refs/remotes/origin/main', 'HEAD');
    people.commitFile('stacks/blog/compose.yaml', 'services: { web: { image: "nginx:1" } }\n');
    const pending = /- \*\*old\*\*: awaitingApprovals, [^\n]*\(already on origin\/main\)\n/;
    const unrelated = await check();
    expect([unrelated.code, unrelated.out]).toEqual([0, expect.stringMatching(pending)]);
    await requestPurge('new');
    const { code, out } = await check();
    expect([code, out]).toEqual([5, expect.stringMatching(pending)]);
    expect(out).toMatch(/- \*\*new\*\*: awaitingApprovals, [^(]*\n/);
    people.git('update-ref', 'refs/remotes/origin/main', main);
  });

  it.each<[string, () => void, RegExp]>([
    [
      'an edit of the version in effect',
      () => people.commitFile('trust/policy/v0002.yaml', people.read('trust/policy/v0002.yaml').replaceAll('7d', '8d')),
      /- \*\*trust\/policy\/v0002\.yaml\*\* is modified[^\n]*\n {2}refused: restore/,
    ],
    [
      'an edit of the version that the anchor pins',
      () => people.commitFile('trust/policy/v0001.yaml', `${people.read('trust/policy/v0001.yaml')}# mine\n`),
      /v0001\.yaml\*\* is modified/,
    ],
    [
      'the removal of trust/',
      () => {
        people.git('rm', '-q', '-r', 'trust');
        people.git('commit', '-q', '-m', 'Away');
      },
      /- \*\*trust\/anchor\.yaml\*\* is removed[\s\S]*v0001\.yaml\*\* is removed[\s\S]*v0002\.yaml\*\* is removed/,
    ],
    [
      'another fleet in the anchor',
      () => people.commitFile('trust/anchor.yaml', replaceFleetId(people.read('trust/anchor.yaml'))),
      /- \*\*trust\/anchor\.yaml\*\* changes the anchor[^\n]*\n {2}refused: restore/,
    ],
    [
      'another branch in the anchor, even if no remote has it',
      () =>
        people.commitFile('trust/anchor.yaml', people.read('trust/anchor.yaml').replace('heads/main', 'heads/mine')),
      /changes the anchor/,
    ],
    [
      'a version that does not follow the one in effect',
      () => {
        const text = people.read('trust/policy/v0002.yaml').replace('version: 2', 'version: 3');
        people.commitFile('trust/policy/v0003.yaml', text);
      },
      /v0003\.yaml\*\* is ignored: policy-back-hash/,
    ],
  ])('refuses %s', async (_, edit, expected) => {
    edit();
    // A later commit must not hide the change.
    people.commitFile('README.md', 'words\n');
    const { code, out } = await check();
    expect([code, out]).toEqual([5, expect.stringMatching(expected)]);
    expect(out).toContain(`trust/ against origin/main (${main.slice(0, 12)}):\n`);
  });

  it('passes a new policy version and lists who must sign it', async () => {
    await nextVersion(3);
    const { code, out } = await check();
    expect(out).toMatch(
      /v0003\.yaml\*\* is not in effect until 2 of anna, bert, cleo sign it: `windlass trust policy sign 3`/,
    );
    expect(code).toBe(0);
    await people.runAs('anna', 'trust', 'policy', 'sign');
    await people.runAs('cleo', 'trust', 'policy', 'sign');
    expect(await check()).toMatchObject({ code: 0, out: expect.stringMatching(/v0003\.yaml\*\* has all signatures/) });
  }, 60_000);

  it('does not attribute later changes on main to the branch', async () => {
    people.git('switch', '-q', '-C', 'branch', `${main}~3`);
    people.commitFile('README.md', 'words\n');
    expect(await check()).toMatchObject({ code: 0, out: expect.not.stringMatching(/trust\//) });
  });

  it('compares main itself with its parent commit', async () => {
    people.commitFile('trust/policy/v0002.yaml', `${people.read('trust/policy/v0002.yaml')}# mine\n`);
    people.git('update-ref', 'refs/remotes/origin/main', 'HEAD');
    try {
      expect(await check()).toMatchObject({
        code: 5,
        out: expect.stringMatching(/against the commit before .*[\s\S]*modified/),
      });
    } finally {
      people.git('update-ref', 'refs/remotes/origin/main', main);
    }
  });
});

describe('windlass check in a CI clone', () => {
  it('accepts a detached HEAD', () => {
    people.commitFile('trust/anchor.yaml', replaceFleetId(people.read('trust/anchor.yaml')));
    people.git('checkout', '-q', '--detach');
    expect(spawnCheck(people.fleet)).toMatchObject({ code: 5, out: expect.stringMatching(/against origin\/main/) });
  }, 60_000);

  it('does not treat an unreadable clone as absent', async () => {
    const folder = people.file('refused');
    mkdirSync(folder);
    writeFileSync(join(folder, '.git'), 'gitdir: /nowhere\n');
    const { code, err } = await check(folder);
    expect(code).not.toBe(0);
    expect(err).toMatch(/error\[CLONE_REFUSED\]: .*\n(?:.*\n)*? {2}\| fatal: /);
  });

  it('does not treat an unreadable base as having no trust policy', async () => {
    people.commitFile('trust/policy/v0003.yaml', 'of main alone\n');
    const tree = people.git('rev-parse', 'HEAD:trust/policy');
    people.git('update-ref', 'refs/remotes/origin/main', 'HEAD');
    people.git('reset', '-q', '--hard', main);
    people.commitFile('trust/policy/v0002.yaml', `${people.read('trust/policy/v0002.yaml')}# mine\n`);
    const path = people.pathInClone(`.git/objects/${tree.slice(0, 2)}/${tree.slice(2)}`);
    renameSync(path, `${path}-away`);
    try {
      const { code, err } = await check();
      expect([code, err]).toEqual([3, expect.stringMatching(/error\[CLONE_REFUSED\]: git ls-tree failed/)]);
    } finally {
      renameSync(`${path}-away`, path);
      people.git('update-ref', 'refs/remotes/origin/main', main);
    }
  });

  it('finds the clone from a subdirectory', () => {
    expect(spawnCheck(people.pathInClone('stacks/shop'))).toMatchObject({
      code: 0,
      out: '1 stack, 0 errors; 0 requests\n',
    });
  }, 60_000);

  it('prints a single error for a shallow clone', () => {
    people.sh('git', 'clone', '-q', '--depth', '1', `file://${people.fleet}`, people.file('shallow'));
    const { code, err } = spawnCheck(people.file('shallow'));
    expect([code, err.match(/help/g)?.length]).toEqual([3, 1]);
    expect(err).toMatch(/error\[USAGE\].*shallow\n {2}help {5}git fetch --unshallow\n/);
  }, 60_000);
});
