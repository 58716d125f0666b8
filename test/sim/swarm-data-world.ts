// A simulated Swarm of three nodes with archives. The manager is `local`, and the workers are configured under other names.
import { encodeGroup } from '../../src/core/archive/manifest.ts';
import type { Request } from '../../src/core/spec/kinds/request.ts';
import { NAMESPACE_LABEL } from '../../src/core/swarm/objects.ts';
import { backup } from '../../src/operations/backup/backup.ts';
import { executeRequestOperation, planRequestOperation } from '../../src/operations/requests/request-operation.ts';
import { never, RestoreWorld } from './restore-world.ts';

/** The configured names are swapped on purpose: only the ID may match them with the cluster's nodes. */
export const CONFIGURED = { sim: 'local', w1: 'w2', w2: 'w1' } as const;
type Hostname = keyof typeof CONFIGURED;

export const pinTo = (hostname: string): string => `{ placement: { constraints: ["node.hostname==${hostname}"] } }`;

/** Each service mounts a volume with its own name. The values are their `deploy` sections. */
export const declareShop = (services: Readonly<Record<string, string>>, settings = ''): Record<string, string> => ({
  'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\n${settings}`,
  'shop/compose.yaml': [
    'services:',
    ...Object.entries(services).map(
      ([name, deploy]) => `  ${name}: { image: "web:1", volumes: ["${name}:/data"], deploy: ${deploy} }`,
    ),
    `volumes: { ${Object.keys(services).map((name) => `${name}: {}`)} }\n`,
  ].join('\n'),
});

export class SwarmDataWorld extends RestoreWorld {
  readonly swarm = this.sim.world.swarm;

  constructor(configured: readonly Hostname[] = ['w1', 'w2']) {
    super();
    this.sim.world.addImage('web:1');
    for (const hostname of ['w1', 'w2']) this.swarm.addNode(hostname);
    for (const hostname of configured) {
      const { swarm } = this.addNode(CONFIGURED[hostname]).world;
      swarm.localNodeId = `node-${hostname}`;
      swarm.condition = 'not-manager';
    }
  }

  async deploy(files: Record<string, string>): Promise<void> {
    this.sim.source.push(files);
    const [failure] = (await this.sim.apply())?.failures.values() ?? [];
    if (failure) throw failure;
  }

  /** The simulated tasks create no volumes. */
  fill(hostname: Hostname, name: string, text: string): void {
    const { world, data } = this.node(CONFIGURED[hostname]);
    if (!world.engine.volumes.has(name)) world.engine.addVolume(name, { [NAMESPACE_LABEL]: 'shop' });
    if (text === '') data.delete(name);
    else data.set(name, text);
  }

  listVolumes(hostname: Hostname): Record<string, string> {
    const { world, data } = this.node(CONFIGURED[hostname]);
    return Object.fromEntries([...world.engine.volumes.keys()].map((name) => [name, data.get(name) ?? '']));
  }

  /** Lists the host name of each live task. */
  listHosts(service: string): readonly string[] {
    return this.swarm.liveTasks(service).map(({ NodeID = '' }) => NodeID.replace('node-', ''));
  }

  async backUp(): Promise<string> {
    return (await this.sim.run(backup(this.ctx, 'shop', { signal: never }))).archive;
  }

  archiveGroup(archive: string): Promise<string> {
    const members = [{ stack: 'shop', archive }];
    const group = { version: 1, madeAtMs: 1, group: 'all', members, edges: [], windlass: '0.0.0' };
    return this.archives.putManifest(encodeGroup({ format: 'windlass-group', ...group }).bytes, 'signed\n');
  }

  plan(request: Readonly<Record<string, unknown>>) {
    return this.sim.run(planRequestOperation(this.ctx, request as unknown as Request, never));
  }

  async execute(request: Readonly<Record<string, unknown>>): Promise<string> {
    const planned = await this.plan(request);
    if (planned.kind === 'wait') throw new Error(planned.why);
    return this.sim.run(executeRequestOperation(this.ctx, 'r1', planned.work, { signal: never }));
  }
}
