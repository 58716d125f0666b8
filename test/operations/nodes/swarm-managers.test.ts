// The `managers` setting of a node, and accepting another cluster.
import { expect, it, onTestFinished } from 'vitest';
import { acceptEngine } from '../../../src/app/nodes/accept.ts';
import { parseEngine } from '../../../src/bootstrap/settings/nodes.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { createClusterCheck } from '../../../src/operations/nodes/cluster-identity.ts';
import type { NodeConnection } from '../../../src/ports/node-connection.ts';
import { applied } from '../../core/diff/builders.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

function parseManagers(managers: string[]) {
  const nodes = { prod: { host: 'ssh://one', sshKeyFile: '/key', managers }, second: { host: 'ssh://two' } };
  return parseEngine(undefined, { apiVersion: 'windlass/v1', kind: 'Controller', nodes }).engines?.['prod']?.managers;
}

it("takes names of nodes, and gives an address its node's credentials", () => {
  expect(parseManagers(['second', 'local', 'ssh://three'])).toEqual([
    'second',
    'local',
    { host: 'ssh://three', sshKeyFile: '/key' },
  ]);
});

it.each(['prod', 'ssh://one', 'secnod', 'ssh://me:password@three', 'tcp://three:2376'])(
  'refuses the manager %s',
  (manager) => {
    expect(() => parseManagers(['second', manager])).toThrow('nodes.prod.managers[1]');
  },
);

it('refuses a new cluster on the same engine until the operator accepts it', async () => {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const connection: NodeConnection = {
    address: 'unix:///sim',
    isConfigured: true,
    isUnencrypted: false,
    identify: async () => ({ id: 'engine', hostname: 'sim', version: '26', architecture: 'x86_64', clusterId: 'new' }),
    wasDownWithin: () => false,
    listProjects: async () => new Set(),
  };
  const ctx = new OperationContext({ ...sim.deps, nodeConnections: new Map([['local', connection]]) });
  const verify = (clusterId: string) =>
    createClusterCheck(sim.deps, 'local').verify({ clusterId, address: '', isOwn: true });
  verify('old');
  sim.deps.store.putApplied(applied(undefined, { stack: 'shop', runtime: 'swarm' }));
  expect(() => verify('new')).toThrow(expect.objectContaining({ code: 'SWARM_CHANGED' }));

  const { signal } = new AbortController();
  const call = { signal, stop: signal, trigger: 'test', note() {}, onPreview() {}, confirm: async () => {} };
  expect(await acceptEngine(ctx, { node: 'local' }, call)).toMatchObject({
    changed: true,
    previousClusterId: 'old',
    missingStacks: ['shop'],
  });
  expect(sim.deps.state.controller.clusters.get('local')).toEqual({ id: 'new' });
});
