// Troubles that pass: files of a store are away, or read wrong, while the controller checks, backs up and prunes.
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import type { Choices } from '../model/choices.ts';
import { type FileKind, listFilesOfKind } from './mishaps.ts';
import type { StoreWorld } from './world.ts';

/** A history with troubles keeps this many archives, so that some expire. */
export const KEEP_LAST = 3;

/** Each function starts the trouble of one file, and returns a function that tells whether the file still has it. */
const WAYS = {
  away(file: string) {
    rmSync(file);
    return () => !existsSync(file);
  },
  wrong(file: string) {
    const content = readFileSync(file);
    const wrong = content.map((byte, at) => (at % 4096 === (content.length >> 1) % 4096 ? byte ^ 1 : byte));
    writeFileSync(file, wrong);
    return () => existsSync(file) && readFileSync(file).equals(wrong);
  },
};

/** Deals every kind of file to one round. Packs are most of a store, so each kind of them has a round to itself. */
export function drawTroubles({ setup }: StoreWorld, choices: Choices): FileKind[][] {
  const left: FileKind[] = ['manifest', 'signature', 'blob'];
  if (setup.hasReplica) left.push('store key');
  if (setup.format === 'restic') left.push('index', 'snapshot', 'restic key', 'config');
  const rounds: FileKind[][] = [[], [], []];
  for (let turn = 0; left.length > 0; turn++)
    rounds[turn % rounds.length]!.push(...left.splice(left.indexOf(choices.pick(left)), 1));
  return setup.format === 'restic' ? [['tree pack'], ['data pack'], ...rounds] : rounds;
}

/** Lets the trouble last for some nights, ends it, and has the stores checked. Returns what happened. */
export async function playTrouble(
  world: StoreWorld,
  choices: Choices,
  kinds: readonly FileKind[],
  nights: number,
): Promise<string> {
  let troubled: { file: string; content: Buffer; lasts: () => boolean }[] = [];
  const notes: string[] = [];
  const stores = choices.chance(0.5) ? world.stores : [choices.pick(world.stores)];
  for (const kind of kinds) {
    const way = choices.pick(['away', 'wrong']);
    // The newest files belong to the archives that are still kept when the trouble ends.
    const count = choices.pick([1, 1, 2, Number.POSITIVE_INFINITY]);
    for (const store of kind === 'store key' ? (['offsite'] as const) : stores) {
      const files = listFilesOfKind(world, store, kind).slice(-count);
      for (const file of files) troubled.push({ file, content: readFileSync(file), lasts: WAYS[way](file) });
      notes.push(`${kind} of ${store} ${way} (${files.length})`);
    }
  }
  for (let night = 0; night < nights; night++) {
    world.passTime(choices);
    await world.runController();
    // A file that the controller has deleted or replaced does not come back, even if the replacement expires later.
    troubled = troubled.filter(({ lasts }) => lasts());
  }
  // Retention may have spared every archive, so the operator removes one that is beyond `keep`, which starts a prune.
  const outdated = [...world.contents.keys()].at(-KEEP_LAST - 1);
  if (nights > 1 && outdated) await world.tryCommand('backups', 'remove', outdated, '--yes');
  for (const { file, content } of troubled.filter(({ lasts }) => lasts())) {
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, content);
  }
  await world.tryCommand('backups', 'check');
  return `${notes.join(', ')}; nights: ${nights}`;
}
