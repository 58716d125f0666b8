// What the shop's steps share: the model that decides which may come next, and the ordinary commits.
import type { Choices } from '../model/choices.ts';
import type { Decisions } from './decisions.ts';
import type { ShopJudge } from './judge.ts';
import { type Release, refusesNewerSchema } from './release.ts';
import type { ShopWorld } from './world.ts';

export interface Model {
  /**
   * In both `contained` and `down` the newest commit is broken, but in the first the old version serves. In `diverted`,
   * a freeze, a rollback or a restore keeps the newest commit out.
   */
  phase: 'ready' | 'contained' | 'down' | 'diverted';
  incidents: number;
  readonly decisions: Decisions;
  archive: Archive | null;
}

export interface Archive {
  readonly id: string;
  readonly release: Release;
  /** The orders that were acknowledged before the backup. */
  readonly orders: readonly number[];
  /** The last order before the end of the backup. One that arrived during the backup may be in the archive or not. */
  readonly lastOrder: number;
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
  /** Whether the step leads back to git's version. Only such steps may make a history longer than planned. */
  readonly isCure?: boolean;
  isPossible(model: Model, world: ShopWorld): boolean;
  run(scene: Scene, choices: Choices): Promise<void>;
}

export const isReady = ({ phase }: Model): boolean => phase === 'ready';
export const isDiverted = ({ phase }: Model): boolean => phase === 'diverted';
export const isServing = (model: Model): boolean => isReady(model) || isDiverted(model);

/** Whether the newest commit has no defect, and its migration tool accepts the database. */
export const isDeployable = (world: ShopWorld): boolean =>
  !world.head.release.defect && !(refusesNewerSchema(world.head.release) && world.hasDroppedMigration());

/** The gate holds an update that deletes more. */
const MAX_PURGED_ORDERS = 49;

const release = (world: ShopWorld) => ({ version: world.findHighest('version') + 1 });
const migrate = (world: ShopWorld) => ({ ...release(world), schema: world.findHighest('schema') + 1 });
const tune = ({ head }: ShopWorld) => ({ connections: head.release.connections + 1 });

export const CHANGES = {
  release,
  'release with a migration': migrate,
  'purge old orders': (world) => ({
    ...migrate(world),
    purge: world.head.release.purge ?? {
      schema: migrate(world).schema,
      lastOrder: Math.min(MAX_PURGED_ORDERS, Math.ceil(world.client.lastId / 2)),
    },
  }),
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

export function push({ world }: Scene, change: Change, more: Partial<Release> = {}): Promise<void> {
  const { release: head } = world.head;
  // After a revert, a team with such a tool has to bring the migrations back with its next commit.
  const schema = head.hasStrictTool ? world.findHighest('schema') : head.schema;
  return world.commit({ ...head, schema, ...CHANGES[change](world), defect: null, ...more }, change);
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
