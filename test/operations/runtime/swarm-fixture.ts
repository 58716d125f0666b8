// A Swarm stack named `shop` on a simulated cluster of three nodes, deployed manually or by a controller.
import type { ContainerSpec } from '../../../src/core/swarm/objects.ts';
import { getEvaluatedStack } from '../../../src/operations/resolve/evaluated-stack.ts';
import { declare, NodeFleet } from '../../controller/node-fleet.ts';

export const WEB = { image: 'windlass-test/web:1' };
export const CRASHING = { ...WEB, command: ['sh', '-c', 'echo boom; exit 3'] };

export class SwarmFixture extends NodeFleet {
  readonly world = this.sim.world;
  readonly swarm = this.world.swarm;

  constructor() {
    super();
    this.swarm.addNode('worker1');
    this.swarm.addNode('worker2');
  }

  declare(services: object, settings = '', rest: object = {}): void {
    this.push(declare('shop', `runtime: swarm\n${settings}`, JSON.stringify({ services, ...rest })));
  }

  /** Returns the deploy's error, if any. */
  async apply() {
    this.world.clearCalls();
    const [evaluation] = await this.sim.evaluate();
    if (evaluation?.kind === 'invalid') throw new Error(JSON.stringify(evaluation.diagnostics));
    if (evaluation?.kind === 'refused') return evaluation.fault;
    return (await this.sim.apply())?.failures.get('shop');
  }

  async evaluate() {
    const [evaluation] = await this.sim.evaluate();
    return getEvaluatedStack(evaluation!)!;
  }

  async listChanges(): Promise<string[]> {
    return (await this.evaluate()).diff.changes.map(({ repair, service, cause }) => `${repair} ${service} ${cause}`);
  }

  /** Lists the changes to services since the calls were last cleared. */
  listCalls(): string[] {
    const calls = this.world.mutatingCalls().filter(({ method }) => method.endsWith('Service'));
    return calls.map(({ method, target }) => `${method.replace(/^swarm\.|Service$/g, '')} ${target}`);
  }

  listTaskIds(key: string): string[] {
    return this.swarm.liveTasks(`shop_${key}`).map(({ ID }) => ID);
  }

  readContainer(key: string): ContainerSpec {
    return this.swarm.service(`shop_${key}`).Spec.TaskTemplate.ContainerSpec;
  }

  /** Acts as `docker service update`. */
  edit(key: string, container: Partial<ContainerSpec>, template: object = {}): void {
    this.swarm.updateService(`shop_${key}`, ({ TaskTemplate, ...spec }) => ({
      ...spec,
      TaskTemplate: { ...TaskTemplate, ...template, ContainerSpec: { ...TaskTemplate.ContainerSpec, ...container } },
    }));
  }
}
