// Tests that root works in another account's checkout as that account, and which key signs there.
import { execFileSync } from 'node:child_process';
import { mkdirSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { openClone } from '../../../../src/adapters/git/clone/clone.ts';
import { type Run, type RunInput, run } from '../../../../src/adapters/process/run.ts';
import { SigningFixture } from '../../../cli/signing-fixture.ts';

const PURGE = ['request', 'purge', 'shop', '--volumes', 'all', '--reason', 'closed', '--yes', '-o', 'json'];
const OWNER = 65_534;

let people: SigningFixture;
beforeEach(async () => {
  people = new SigningFixture();
  await people.initTrust();
  people.git('config', '--unset', 'user.signingkey');
  people.git('config', '--unset', 'gpg.format');
});
afterEach(() => people.close());

function moveToSshFolder(...files: string[]): void {
  mkdirSync(people.file('.ssh'), { recursive: true });
  for (const file of files) renameSync(people.file(file), people.file(`.ssh/${file}`));
}

describe('the signing key', () => {
  it("is the one that setup recorded, if the policy does not list git's", async () => {
    people.signAs('mallory');
    people.git('config', 'windlass.signingKey', people.file('bert.pub'));
    expect((await people.windlass(PURGE)).json['principal']).toBe('bert');
    people.signAs('cleo');
    expect((await people.windlass([...PURGE, '--reason', 'other'])).json['principal']).toBe('cleo');
  });

  it('is found in ~/.ssh, where a public key alone is not enough, and needs no git identity', async () => {
    moveToSshFolder('anna.pub', 'cleo', 'cleo.pub', 'mallory', 'mallory.pub');
    people.git('config', '--remove-section', 'user');
    people.git('config', 'user.useConfigOnly', 'true');
    const { json } = await people.windlass(PURGE);
    expect(json['principal']).toBe('cleo');
    expect(json['counts']).toBe(true);
  });
});

it.runIf(process.getuid?.() === 0)("runs git as the checkout's owner, and leaves no file of root", async () => {
  moveToSshFolder('anna', 'anna.pub');
  writeFileSync(people.file('.gitconfig'), '[user]\nname = Owner\nemail = owner@example.org\n');
  people.git('config', '--remove-section', 'user');
  execFileSync('chown', ['-R', `${OWNER}:${OWNER}`, people.folder]);
  // The account exists on every system, but its home has to be the fixture.
  const withHome = (async (input: RunInput) => {
    if (input.program !== 'getent') return run(input);
    const entry = await run(input);
    return { ...entry, stdout: entry.stdout.split(':').with(5, people.folder).join(':') };
  }) as Run;
  const env = { ...people.env, HOME: '/root' };
  const { json } = await people.windlass(PURGE, {
    clone: () => openClone({ folder: people.fleet, run: withHome, env }),
  });
  expect(json['principal']).toBe('anna');
  expect(statSync(people.pathInClone(String(json['path']))).uid).toBe(OWNER);
  expect(people.sh('find', people.fleet, '-uid', '0')).toBe('');
  const author = people.sh('git', `--git-dir=${people.pathInClone('.git')}`, 'log', '-1', '--format=%an');
  expect(author).toBe('Owner');
});
