// Drift is detected against what a container got at its creation.
import { describe, expect, it } from 'vitest';
import { getExpectedResources, matchesDefinition } from '../../../src/core/diff/expected.ts';
import { mergeCreatedRecords } from '../../../src/core/state/created.ts';
import { container, NO_LIMITS, service } from './builders.ts';

const record = { service: 'web', digest: 'h1', configHash: 'real', resources: { ...NO_LIMITS, pidsLimit: 9 } };
const records = { created: [record] };

describe('matchesDefinition', () => {
  it.each([
    ['the recorded hash', service(), 'real', true],
    ['the predicted hash', service(), 'h1', true],
    ['the hash of another Compose version', service({ otherHashes: ['h5'] }), 'h5', true],
    ['any other hash', service(), 'foreign', false],
    ['the recorded hash of an earlier definition', service({ hash: 'h2' }), 'real', false],
    ['the recorded hash of another service', service({ name: 'db' }), 'real', false],
  ])('%s', (_what, definition, configHash, expected) =>
    expect(matchesDefinition(records, definition, container({ configHash }))).toBe(expected),
  );
});

describe('getExpectedResources', () => {
  const declared = { ...NO_LIMITS, memoryBytes: 64, pidsLimit: 9 };
  const expectFor = (resources, configHash = 'real') =>
    getExpectedResources(records, service({ resources: declared }), container({ configHash, detail: { resources } }));

  it('accepts a limit that the engine dropped', () => expect(expectFor(record.resources)).toEqual(record.resources));
  it('expects the declared value after a manual change', () =>
    expect(expectFor({ ...NO_LIMITS, memoryBytes: 32, pidsLimit: 1 })).toEqual(declared));
  it('expects the declared values without a record', () => expect(expectFor(record.resources, 'h1')).toEqual(declared));
});

it('keeps the records of existing containers only', () => {
  const [kept, removed, added] = ['a', 'b', 'c'].map((configHash) => ({ ...record, configHash }));
  expect(mergeCreatedRecords([kept, removed], [added], [kept, added])).toEqual([kept, added]);
});
