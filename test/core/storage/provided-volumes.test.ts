// The anonymous volumes that a service has passed on with `volumes_from`, once its own container is gone.
import { expect, it } from 'vitest';
import type { Desired } from '../../../src/core/state/desired.ts';
import type { ObservedContainer } from '../../../src/core/state/observed.ts';
import { listVolumesOfPruned } from '../../../src/core/storage/stack-uses.ts';

const name = 'a'.repeat(64);
const desired = { services: [{ name: 'app', parents: ['store'] }] } as unknown as Desired;
const use = (service: string) =>
  ({ service, target: '/data', isWritable: true, location: { kind: 'volume', node: 'local', name } }) as const;

it.each([
  ['only the taker has a container', ['app'], [use('store')]],
  ['the owner has a container', ['store', 'app'], []],
  ['no container mounts the volume', [], []],
])('lists the volumes of pruned providers if %s', (_case, services, expected) => {
  const containers = services.map((service) => ({ service, mounts: [{ name }] }) as unknown as ObservedContainer);
  expect(listVolumesOfPruned(desired, containers, [use('app'), use('store')])).toEqual(expected);
});
