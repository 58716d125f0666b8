// What can happen to the stores and the controller in one night.
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Choices } from '../model/choices.ts';
import { listFiles } from './disk.ts';
import { STORES, type StoreName, type StoreWorld } from './world.ts';

export interface Mishap {
  readonly kind: 'damage' | 'full disk' | 'clock' | 'kill';
  /** Runs the night's controller, and returns what happened. */
  play(world: StoreWorld, choices: Choices): Promise<string>;
}

const TREE_PACK_BYTES = 50_000;
const MAX_NIGHTS_TO_KILL = 20;

const FILE_KINDS = {
  'data pack': (path, size) => /\/local\/data\//.test(path) && size > TREE_PACK_BYTES,
  'tree pack': (path, size) => /\/local\/data\//.test(path) && size <= TREE_PACK_BYTES,
  index: (path) => /\/local\/index\//.test(path),
  snapshot: (path) => /\/local\/snapshots\//.test(path),
  'restic key': (path) => /\/local\/keys\//.test(path),
  config: (path) => /\/local\/config(\.age)?$/.test(path),
  manifest: (path) => /manifests\/\w+\.json/.test(path),
  signature: (path) => /manifests\/\w+\.sig/.test(path),
  blob: (path) => /blobs\//.test(path),
  'store key': (path) => /^age-v1\/keys\//.test(path),
} satisfies Record<string, (path: string, size: number) => boolean>;

const HARMS = {
  lost: (file) => rmSync(file),
  emptied: (file) => writeFileSync(file, ''),
  'cut short': (file, content) => writeFileSync(file, content.subarray(0, content.length >> 1)),
  'changed in one byte': (file, content) => {
    content[content.length >> 1] ^= 1;
    writeFileSync(file, content);
  },
} satisfies Record<string, (file: string, content: Buffer) => void>;

export type FileKind = keyof typeof FILE_KINDS;

/** Names are random, so the files are sorted by age, which lets a seed pick the same one again. */
export function listFilesOfKind(world: StoreWorld, store: StoreName, kind: FileKind): string[] {
  const folder = world.disks[store].store;
  const found = listFiles(folder)
    .filter((path) => store === 'main' || path.startsWith('age-v1/'))
    .map((path) => ({ path, stat: statSync(join(folder, path)) }))
    .filter(({ path, stat }) => FILE_KINDS[kind](path, stat.size))
    .sort((left, right) => left.stat.mtimeMs - right.stat.mtimeMs);
  if (found.length === 0) throw new Error(`the store ${store} has no ${kind}`);
  return found.map(({ path }) => join(folder, path));
}

const damageFile = (store: StoreName, kind: FileKind): Mishap => ({
  kind: 'damage',
  async play(world, choices) {
    const path = choices.pick(listFilesOfKind(world, store, kind));
    const [harm, inflict] = choices.pick(Object.entries(HARMS));
    inflict(path, readFileSync(path));
    await world.runController();
    return `${kind} of ${store} ${harm} (${path})`;
  },
});

const fillDisk = (store: StoreName): Mishap => ({
  kind: 'full disk',
  async play(world) {
    await world.disks[store].fill();
    await world.runController();
    world.disks[store].free();
    return `disk of ${store} full`;
  },
});

const moveClock = (days: number): Mishap => ({
  kind: 'clock',
  async play(world) {
    world.clockError = days;
    await world.runController();
    world.clockError = 0;
    return `clock wrong by ${days} days`;
  },
});

/** Files appear while a backup or copy runs, and disappear during a prune. */
const killController = (store: StoreName, change: 'appears' | 'disappears'): Mishap => ({
  kind: 'kill',
  async play(world, choices) {
    const part = choices.pick(['data', 'index', 'snapshots']);
    const folder = join(world.disks[store].store, store === 'main' ? '' : 'age-v1', 'restic-nodes/local', part);
    // A young store has nothing to prune, so the kill may have to wait for a later night.
    for (let night = 0; night < MAX_NIGHTS_TO_KILL; night++) {
      const before = new Set(listFiles(folder));
      const wasKilled = await world.runController(() => {
        const now = new Set(listFiles(folder));
        return change === 'appears' ? !now.isSubsetOf(before) : !before.isSubsetOf(now);
      });
      if (wasKilled) return `killed when a file ${change} in ${part}/ of ${store}`;
      world.passTime(choices);
    }
    throw new Error(`for ${MAX_NIGHTS_TO_KILL} nights, no file ${change} in ${part}/ of ${store}`);
  },
});

export const MISHAPS: readonly Mishap[] = [
  ...STORES.flatMap((store) => [
    ...(Object.keys(FILE_KINDS) as FileKind[])
      .filter((kind) => kind !== 'store key' || store === 'offsite')
      .map((kind) => damageFile(store, kind)),
    fillDisk(store),
    killController(store, 'appears'),
    killController(store, 'disappears'),
  ]),
  moveClock(400),
  moveClock(-400),
];
