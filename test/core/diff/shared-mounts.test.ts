// A `volumes_from` container whose provider was recreated with another volume.
import { expect, it } from 'vitest';
import { diffStack } from '../../../src/core/diff/diff.ts';
import { applied, container, desired, observed, service } from './builders.ts';

const mount = (name) => ({ kind: 'volume', name, source: '', destination: '/shared' });

it.each([
  ['is recreated', { versionlessDigest: 'v' }, ['shared-mounts-changed'], 0],
  ['only gets a warning if release 0.1.0 deployed it', {}, [], 1],
])('%s', (_what, record, causes, warningCount) => {
  const state = desired([service({ fields: { 'volumes_from.0': 'container:owner' } })], record);
  const provider = container({ id: 'p', name: 'owner', project: 'other', mounts: [mount('new')], createdAtMs: 1 });
  const index = observed([container({ mounts: [mount('old')] }), { ...provider, networks: [] }]);
  const diff = diffStack({
    desired: state,
    index,
    applied: applied(state),
    adopt: false,
    attempted: false,
    edited: [],
  });
  expect(diff.changes.map(({ cause }) => cause)).toEqual(causes);
  expect(diff.warnings).toHaveLength(warningCount);
});
