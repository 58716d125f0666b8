// A simulated fleet on the nodes `local`, `attic` and `cellar`.
import type { SimWorld } from '../../sim/docker/world.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { deployFleet, IMAGE } from './cross-stack-fleet.ts';

export const declare = (fields: string): string => `apiVersion: windlass/v1\nkind: Stack\n${fields}\n`;
export const compose = (fields = '', rest = ''): string => `services:\n  web: { ${IMAGE}, ${fields} }\n${rest}`;
export const WITH_VOLUME = compose('volumes: ["data:/data"]', 'volumes: { data: {} }\n');

export const stack = (name: string, fields: string, text = compose()): Record<string, string> => ({
  [`${name}/stack.yaml`]: declare(fields),
  [`${name}/compose.yaml`]: text,
});

export const listIds = (world: SimWorld, project: string): readonly string[] =>
  world
    .containersOf(project)
    .filter(({ state }) => state === 'running')
    .map(({ id }) => id);

export async function deployNodes(files: Record<string, string>) {
  const sim = new SimEnvironment();
  const worlds = { local: sim.world, attic: sim.addNode('attic'), cellar: sim.addNode('cellar') };
  return {
    ...(await deployFleet(files, sim)),
    ...worlds,
    listNodes: (project: string) =>
      Object.entries(worlds).flatMap(([node, world]) => (listIds(world, project).length > 0 ? [node] : [])),
  };
}
