// Tests that root works in another account's checkout as that account, and which key signs there.
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, renameSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { openClone } from '../../../../src/adapters/git/clone/clone.ts';
import { createFile } from '../../../../src/adapters/git/clone/create-file.ts';
import { actAsOwner } from '../../../../src/adapters/git/clone/owner.ts';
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
  const requestAs = (caller: number) => {
    const env = { ...people.env, HOME: '/root', SUDO_UID: String(caller) };
    return people.windlass(PURGE, { clone: () => openClone({ folder: people.fleet, run: withHome, env }) });
  };
  // The key in the owner's ~/.ssh is not for a colleague.
  expect((await requestAs(1000)).code).toBe(3);
  const { json } = await requestAs(OWNER);
  expect(json['principal']).toBe('anna');
  expect(statSync(people.pathInClone(String(json['path']))).uid).toBe(OWNER);
  expect(people.sh('find', people.fleet, '-uid', '0')).toBe('');
  const author = people.sh('git', `--git-dir=${people.pathInClone('.git')}`, 'log', '-1', '--format=%an');
  expect(author).toBe('Owner');
});

describe.runIf(process.getuid?.() === 0)("root in another account's checkout", () => {
  beforeEach(() => void execFileSync('chown', ['-R', `${OWNER}:${OWNER}`, people.folder]));
  const open = (variables: Record<string, string>) =>
    actAsOwner({ folder: people.fleet, run, env: { ...people.env, ...variables }, findLogin: async () => ({}) });

  it("lends the controller's token and its own variables only to an owner who has called sudo", async () => {
    const stranger = await open({ SUDO_UID: '1000', VAULT_TOKEN: 'secret' });
    expect(stranger.findLogin).toBeUndefined();
    expect(stranger.env['VAULT_TOKEN']).toBeUndefined();
    const caller = await open({ SUDO_UID: String(OWNER), VAULT_TOKEN: 'secret' });
    expect(caller.findLogin).toBeDefined();
    expect(caller.env['VAULT_TOKEN']).toBe('secret');
  });

  it('cannot write through a link to where the owner may not write', async () => {
    mkdirSync(people.file('of-root'), { mode: 0o775 });
    symlinkSync(people.file('of-root'), people.pathInClone('requests'));
    const { owner } = await open({});
    expect(() => createFile(people.pathInClone('requests/one.yaml'), Buffer.from('text'), owner)).toThrow('EACCES');
    expect(readdirSync(people.file('of-root'))).toEqual([]);
    expect(process.geteuid?.()).toBe(0);
  });
});
