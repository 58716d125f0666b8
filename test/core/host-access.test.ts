// What test/e2e/host-access.test.ts cannot make today's Compose print.
import { expect, it } from 'vitest';
import { listHostAccess } from '../../src/core/host-access/compose-access.ts';

const list = (service) =>
  listHostAccess({ services: { web: service } }, { project: 'shop', folders: ['/state/tree'] }).map(({ kind }) => kind);

it.each([
  [{ future_key: 'on' }, ['unknown']],
  [{ constructor: 'on' }, ['unknown']],
  [{ build: { context: '/state/tree', future_key: true } }, ['unknown']],
  [{ volumes: [{ type: 'cluster', source: 'disk' }] }, ['unknown']],
  [{ volumes: [{ type: 'bind', source: '/state/tree/../vault' }] }, ['path']],
  [{ volumes: [{ type: 'bind', source: '/state/tree2' }] }, ['path']],
  [{ volumes: [{ type: 'bind', source: '/state/tree/a/../b' }] }, []],
  [{ future_key: false, 'x-note': 'text', privileged: false, devices: [] }, []],
])('judges %j', (service, kinds) => expect(list(service)).toEqual(kinds));
