// Digests across Compose versions that spell the same project differently.
import { describe, expect, it } from 'vitest';
import { carryDigests, withDeclaredDigests } from '../../../src/core/render/carry-digests.ts';
import { digestDesired, getServiceDigest } from '../../../src/core/render/desired-digest.ts';
import { desired, service } from '../diff/builders.ts';

function resolve(composeVersion, versionlessDigest, services, overrides = {}) {
  const state = desired(services, { composeVersion, versionlessDigest, revision: versionlessDigest, ...overrides });
  return { ...state, ...digestDesired(state) };
}
const BIND = 'volumes.0.bind.create_host_path';
const before = resolve('2.40.3', 'one', [service(), service({ name: 'db', hash: 'd1' })]);
const respelled = [service({ hash: 'h6', fields: { picture: 'site:1' } }), service({ name: 'db', hash: 'd6' })];

describe('after an upgrade of Compose', () => {
  it('keeps every digest if the inputs are the same', () => {
    const networks = [{ ...before.networks[0], hash: 'n6' }];
    const after = carryDigests(resolve('6.0.0', 'one', respelled, { networks }), [before]);
    expect([after.digest, after.digestUnscaled]).toEqual([before.digest, before.digestUnscaled]);
    expect(after.services[0]).toMatchObject({ hash: 'h6', digest: 'h1', otherHashes: ['h1'] });
    expect(after.networks[0]).toMatchObject({ hash: 'n6', formerHash: 'n1' });
  });

  it('changes only the digest of the service that a later commit changes', () => {
    const upgraded = carryDigests(resolve('6.0.0', 'one', respelled), [before]);
    const next = resolve('6.0.0', 'two', [
      respelled[0],
      service({ name: 'db', hash: 'd7', fields: { image: 'db:2' } }),
    ]);
    expect(carryDigests(next, [before, upgraded]).services.map(getServiceDigest)).toEqual(['h1', 'd7']);
  });

  it.each([
    ['a known spelling', { fields: { image: 'site:1', [BIND]: 'true' } }, 'h1'],
    ['the hash that the old version gave', { otherHashes: ['h1'] }, 'h1'],
    ['a changed field', { fields: { image: 'site:2', [BIND]: 'true' } }, 'h6'],
    ['a change that the fields do not show', {}, 'h6'],
    [
      'a changed mounted file',
      { fields: { image: 'site:1', [BIND]: 'true' }, mounts: [{ target: '/f', digest: 'x' }] },
      'h6',
    ],
  ])('tells %s apart when the inputs change too', (_what, changes, digest) => {
    const after = carryDigests(resolve('5.5.1', 'two', [service({ hash: 'h6', ...changes })]), [before]);
    expect(getServiceDigest(after.services[0])).toBe(digest);
  });
});

it('keeps the digests that release 0.1.0 stored under Compose 5', () => {
  const released = resolve('5.5.1', undefined, [service({ hash: 'h5' })], { revision: 'one' });
  const after = carryDigests(resolve('5.5.1', 'one', [service({ otherHashes: ['h5'] })]), [released]);
  expect(after.digest).toBe(released.digest);
});

it('carries nothing within one version', () => {
  const after = resolve('2.40.3', 'one', respelled);
  expect(carryDigests(after, [before])).toEqual(after);
});

describe('after a restore that named an anonymous volume', () => {
  const define = (hash) => resolve('2.40.3', hash, [service({ hash })]);
  const restored = withDeclaredDigests(define('named'), define('declared'));

  it('keeps the digest for as long as git has the archived definition', () => {
    const followed = carryDigests(define('declared'), [restored]);
    for (const { services } of [followed, carryDigests(define('declared'), [followed])])
      expect(services[0]).toMatchObject({ hash: 'declared', digest: 'named', otherHashes: ['named'] });
  });

  it('changes it for any other definition', () => {
    expect(carryDigests(define('edited'), [restored]).services.map(getServiceDigest)).toEqual(['edited']);
  });
});
