// Splits the files of the release suite into shards that take about equally long.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** The seconds that each file took in a whole run. */
export type Times = Readonly<Record<string, number>>;

/**
 * The times are in git, because all shards must compute the same split. Results on one machine differ from those on the
 * next, and change from one shard's run to the next.
 */
const locateTimes = (root: string): string => join(root, 'scripts/test/release/times.json');

export const readTimes = (root: string): Times => JSON.parse(readFileSync(locateTimes(root), 'utf8'));

export function saveTimes(root: string, times: Times): void {
  writeFileSync(locateTimes(root), `${JSON.stringify(times, Object.keys(times).sort(), 2)}\n`);
}

/** A file without a time counts as an average one. */
export function estimateSeconds(times: Times, file: string): number {
  const known = Object.values(times);
  return times[file] ?? known.reduce((sum, seconds) => sum + seconds, 1) / Math.max(known.length, 1);
}

/** Gives each file, the heaviest first, to the shard that has the least so far. `index` starts at 1. */
export function selectShard(
  files: readonly string[],
  weigh: (file: string) => number,
  { index, count }: { readonly index: number; readonly count: number },
): readonly string[] {
  const loads = new Array<number>(count).fill(0);
  const selected: string[] = [];
  for (const file of files.toSorted().sort((left, right) => weigh(right) - weigh(left))) {
    const lightest = loads.indexOf(Math.min(...loads));
    loads[lightest]! += weigh(file);
    if (lightest === index - 1) selected.push(file);
  }
  return selected;
}
