// What the shop's steps share: the model that decides which may come next, and the ordinary commits.
import type { Choices } from '../model/choices.ts';
import type { ShopJudge } from './judge.ts';
import type { Release } from './release.ts';
import type { ShopWorld } from './world.ts';

export interface Model {
  /** In both `contained` and `down` the newest commit is broken, but in the first the old version serves. */
  phase: 'ready' | 'contained' | 'down';
  incidents: number;
}

export interface Scene {
  readonly model: Model;
  readonly world: ShopWorld;
  readonly judge: ShopJudge;
  note(text: string): void;
}

export interface Step {
  readonly name: string;
  readonly weight: number;
  isPossible(model: Model): boolean;
  run(scene: Scene, choices: Choices): Promise<void>;
}

export const isReady = ({ phase }: Model): boolean => phase === 'ready';

const release = (world: ShopWorld) => ({ version: world.findHighest('version') + 1 });
const migrate = (world: ShopWorld) => ({ ...release(world), schema: world.findHighest('schema') + 1 });
const tune = ({ head }: ShopWorld) => ({ connections: head.release.connections + 1 });

export const CHANGES = {
  release,
  'release with a migration': migrate,
  'tune the database': tune,
  'change the app and the database': (world) => ({ ...migrate(world), ...tune(world) }),
  'convert the database files': ({ head }) => ({ format: head.release.format + 1 }),
  'rename the database': ({ head }) => ({ database: head.release.database === 'db' ? 'postgres' : 'db' }),
  'edit the proxy': ({ head }) => ({ uploadLimit: head.release.uploadLimit + 1 }),
  'swap hook and one-shot': (world) => ({
    ...migrate(world),
    migration: world.head.release.migration === 'hook' ? 'one-shot' : 'hook',
  }),
} satisfies Record<string, (world: ShopWorld) => Partial<Release>>;

export type Change = keyof typeof CHANGES;

export function push({ world }: Scene, change: Change, defect: Release['defect'] = null): Promise<void> {
  return world.commit({ ...world.head.release, ...CHANGES[change](world), defect }, change);
}

export function pushAny(scene: Scene, choices: Choices): Promise<void> {
  const change = choices.chance(0.6) ? choices.pick(Object.keys(CHANGES) as Change[]) : 'release with a migration';
  scene.note(change);
  return push(scene, change);
}

/** Waits for a moment in the deploy of the newest commit. Its progress says more than a delay on a busy machine. */
export async function waitForMoment({ world, judge, note }: Scene, choices: Choices): Promise<void> {
  const changes = choices.pick([0, 1, 2, 3]);
  const seen = new Set<string>();
  note(`after ${changes} changes to the containers`);
  await judge.waitForStatus('G5', 'the deploy goes on', async ({ applied }) => {
    seen.add((await world.listContainers()).map(({ Id, State }) => Id + State).join());
    return seen.size > changes || applied?.revision === world.head.commit;
  });
}
