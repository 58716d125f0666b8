// Compares the verification of tag names, armor in tag messages and signature expiry with real git and gpg.
import { readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { openSource } from '../../../../src/adapters/git/git-source.ts';
import { createRawObjectSource } from '../../../../src/adapters/git/objects/raw-objects.ts';
import { verifyRevs } from '../../../../src/core/trust/signature/verify-revs.ts';
import { SigningFixture } from '../../../cli/signing-fixture.ts';
import { SimEnvironment } from '../../../sim/sim-environment.ts';

const people = new SigningFixture();
afterAll(() => people.close());
beforeAll(() => {
  people.signAs('anna');
  people.commitFile('README.md', 'a fleet\n');
  people.git('tag', '-s', '-m', 'Release', 'release/v1');
  for (const ref of ['refs/tags/v2', 'refs/tags/v1', 'refs/mirror/release/v1', 'refs/mirror/v2'])
    people.git('update-ref', ref, 'refs/tags/release/v1');
});

async function reasonOf(rev: string, strict = false): Promise<string | undefined> {
  const input = { gitDir: people.fleet, at: new Date(), revs: [rev], readObject: createRawObjectSource(), strict };
  return (await verifyRevs({ ...input, allowedSigners: `anna ${people.publicKey('anna')}\n` }).next()).value?.reason;
}

describe('the name of a signed tag', () => {
  it.each([
    ['release/v1', 'ok'],
    ['tags/release/v1', 'ok'],
    ['refs/tags/release/v1', 'ok'],
    ['refs/mirror/release/v1', 'ok'],
    ['v1', 'tag-name-mismatch'],
    ['v2', 'tag-name-mismatch'],
    ['refs/tags/v2', 'tag-name-mismatch'],
    ['refs/mirror/v2', 'tag-name-mismatch'],
  ])('%s is %s, although git accepts every name', async (rev, reason) => {
    expect([people.tryGit('verify-tag', rev), await reasonOf(rev)]).toEqual([0, reason]);
  });

  it('is not compared if the revision is an object ID', async () => {
    expect(await reasonOf(people.git('rev-parse', 'v2'))).toBe('ok');
  });

  it('must match the tracked ref if deploys need signatures', async () => {
    const sim = new SimEnvironment();
    const fetch = async (ref: string, verifiesTagName: boolean) => {
      const spec = { name: 'main', url: people.fleet, ref: `refs/tags/${ref}` };
      const source = openSource({ spec, mirrorDir: people.file('mirror.git'), clock: sim.clock, verifiesTagName });
      return source.fetch().finally(() => source.close());
    };
    const head = people.git('rev-parse', 'HEAD');
    try {
      await expect(fetch('v2', true)).rejects.toMatchObject({ data: { reason: 'tag-name-mismatch' } });
      expect([await fetch('v2', false), await fetch('release/v1', true)]).toEqual([head, head]);
    } finally {
      sim.dispose();
    }
  });
});

describe('armor in the message of a tag', () => {
  it.each(['SSH SIGNATURE', 'PGP SIGNATURE', 'PGP MESSAGE', 'SIGNED MESSAGE'])('%s is message', async (label) => {
    const name = label.replace(' ', '-');
    writeFileSync(people.file('message'), `Example\n\n-----BEGIN ${label}-----\nAAAA\n-----END ${label}-----\nEnd\n`);
    people.git('tag', '-s', '--cleanup=verbatim', '-F', people.file('message'), name);
    expect([people.tryGit('verify-tag', name), await reasonOf(name)]).toEqual([0, 'ok']);
    expect(await reasonOf(name, true)).toBe('several-signatures');
  });
});

it('an expired OpenPGP signature is invalid, as it is for git and gpg', async () => {
  const { fingerprint, armored } = people.gpgKey('dora');
  const configureGpg = (line: string) => writeFileSync(people.file('g/gpg.conf'), `${line}\n`);
  configureGpg('default-sig-expire 1d');
  people.git('-c', 'gpg.format=openpgp', 'tag', '-u', fingerprint, '-m', 'Release', 'expiring');
  const verifyAfter = async (hours: number) => {
    const at = new Date(Date.now() + hours * 3_600_000);
    configureGpg(`faked-system-time ${Math.floor(at.getTime() / 1000)}`);
    const input = { gitDir: people.fleet, at, revs: ['expiring'], readObject: createRawObjectSource() };
    const { value } = await verifyRevs({ ...input, keyring: readFileSync(armored) }).next();
    return [people.tryGit('verify-tag', 'expiring'), value?.verdict, value?.reason];
  };
  expect(await verifyAfter(1)).toEqual([0, 'valid', 'ok']);
  expect(await verifyAfter(25)).toEqual([1, 'invalid', 'signature-expired-since']);
});
