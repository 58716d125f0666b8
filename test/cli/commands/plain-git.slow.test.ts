// Runs the git commands of "Sign a request with plain git", and evaluates what they have pushed. It needs no engine.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { openClone } from '../../../src/adapters/git/clone/clone.ts';
import { run } from '../../../src/adapters/process/run.ts';
import { CloneService } from '../../../src/app/clone/clone-service.ts';
import { evaluateInClone } from '../../../src/app/clone/evaluate-in-clone.ts';
import { readSteps } from '../../integration/guides/steps.ts';
import { SigningFixture } from '../signing-fixture.ts';

const SERVER = 'windlass-trial/server.git';
const TEAM = ['anna', 'bert'];
let people: SigningFixture;

const readSection = (heading: string): string[] =>
  readSteps(`guides/sign-with-plain-git.md#${heading}`).flatMap((step) => ('command' in step ? step.command : []));
const runAsAnna = (...commands: string[]): string =>
  people.sh('sh', '-ec', ['cd windlass-trial/anna', ...commands].join('\n'));

async function evaluate() {
  people.git('pull', '-q', '--tags', people.file(SERVER), 'main');
  const clone = await openClone({ folder: people.fleet, run, env: people.env });
  const authority = await new CloneService(clone).readAuthority();
  return (await evaluateInClone(clone, authority, { commit: authority.commit, id: 'by-hand', nowMs: Date.now() }))!;
}

beforeEach(async () => {
  people = new SigningFixture();
  await people.initTrust(TEAM);
  people.sh('git', 'clone', '--bare', people.fleet, SERVER);
  for (const name of TEAM) {
    const settings = [
      `user.name=${name}`,
      `user.email=${name}@example.org`,
      `user.signingkey=${people.file(name)}`,
      'gpg.format=ssh',
      'commit.gpgsign=true',
    ];
    people.sh('git', 'clone', ...settings.flatMap((setting) => ['-c', setting]), SERVER, `windlass-trial/${name}`);
  }
  runAsAnna(`archive=${'a'.repeat(64)}`, ...readSection('Write the request'));
});
afterEach(() => people.close());

it("authorises a request with the guide's commands", async () => {
  runAsAnna(...readSection('Sign and approve it'));
  const { state, requester, approvals } = await evaluate();
  expect(state).toBe('ready');
  expect(requester?.principal).toBe('anna');
  expect(approvals.map(({ principal }) => principal).sort()).toEqual(TEAM);
});

it('does not count a signed commit without a statement, and gives a git command that counts', async () => {
  const { reason, gitCommand } = await evaluate();
  expect(reason).toBe('request-unsigned');
  runAsAnna(gitCommand!);
  expect(await evaluate()).toMatchObject({ state: 'awaitingApprovals', requester: { principal: 'anna' } });
});
