// Takes the stores through many nights. Each night with a mishap is followed by a quiet one, and then by the judge.
// A passing trouble is judged as soon as it has ended.
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import * as fc from 'fast-check';
import { arbitraryNumbers, Choices } from '../model/choices.ts';
import { StoreJudge } from './judge.ts';
import { MISHAPS, type Mishap } from './mishaps.ts';
import { drawTroubles, KEEP_LAST, playTrouble } from './troubles.ts';
import { isGood, type StoreSetup, StoreWorld, selectStore } from './world.ts';

/**
 * A long history has every mishap, and one of troubles has a passing trouble for every kind of file. A short one has
 * one mishap of each kind, with a passing trouble in place of lasting damage.
 */
export type HistoryKind = 'short' | 'long' | 'troubles';

/**
 * Beside the last archives, a store keeps the newest that has passed a drill, and a newer one whose drill result a
 * trouble has withdrawn. Whether those are among the last ones depends on the weekday on which the history starts.
 */
const MAX_KEPT = KEEP_LAST + 2;
/** The judge expects half of the archives to have expired. */
const MIN_BACKUPS = { short: 2 * MAX_KEPT, long: 60, troubles: 2 * MAX_KEPT };
/** A history of troubles takes these in turn, by its seed. The others take the first. */
const SETUPS: readonly StoreSetup[] = [
  { format: 'restic', hasReplica: true },
  { format: 'restic', hasReplica: false },
  { format: 'tar', hasReplica: true },
  { format: 'tar', hasReplica: false },
];

function drawMishaps(choices: Choices, kind: HistoryKind): Mishap[] {
  if (kind === 'troubles') return [];
  const drawn: Mishap[] = [];
  for (let left = MISHAPS.filter((mishap) => kind === 'long' || mishap.kind !== 'damage'); left.length > 0;) {
    const mishap = choices.pick(left);
    drawn.push(mishap);
    left = left.filter((other) => (kind === 'long' ? other !== mishap : other.kind !== mishap.kind));
  }
  return drawn;
}

/** No space is freed while an archive is damaged or lost, so the operator gives up those that no store could repair. */
async function giveUpLosses(world: StoreWorld, note: (text: string) => void): Promise<string[]> {
  for (const store of world.stores) {
    await world.command('backups', 'accept', ...selectStore(store));
    for (const { id } of (await world.listArchives(store)).filter((archive) => !isGood(archive))) {
      note(`removing the damaged archive ${id} from ${store}`);
      await world.command('backups', 'remove', id, '--yes', ...selectStore(store));
    }
  }
  return [];
}

/** Prints the history as it goes, and returns its faults. It goes on after a fault, so that one run can find several. */
export async function runStoreHistory(seed: number, kind: HistoryKind): Promise<string[]> {
  const parameters = {
    seed: hash('sha256', `store ${seed}`, 'buffer').readInt32BE(),
    numRuns: 1,
    plugins: [fc.unbiased()],
  };
  const choices = new Choices((await fc.sample(arbitraryNumbers(499), parameters))[0]!);
  const world = new StoreWorld(SETUPS[kind === 'troubles' ? seed % SETUPS.length : 0]!);
  const judge = new StoreJudge(world);
  const faults: string[] = [];
  const note = (text: string) => console.log(`store seed ${seed}, day ${world.day}: ${text}`);
  const record = async (judgement: Promise<string[]>) => {
    for (const fault of await judgement.catch((error: Error) => [error.message])) {
      faults.push(`day ${world.day}: ${fault}`);
      note(`FAULT: ${fault}`);
    }
  };
  const passQuietNight = async () => {
    const before = world.contents.size;
    world.passTime(choices);
    await world.runController();
    return world.contents.size > before ? [] : ['a quiet night passed without a backup'];
  };
  try {
    const mishaps = drawMishaps(choices, kind);
    const rounds = drawTroubles(world, choices);
    const troubles = { short: rounds.slice(0, 1), long: [], troubles: rounds }[kind];
    note(JSON.stringify(world.setup));
    await world.start(kind === 'long' ? undefined : { last: KEEP_LAST });
    // A trouble must find the store full enough for a prune.
    for (let night = 0; night < (kind === 'troubles' ? KEEP_LAST : 1); night++) await record(passQuietNight());
    for (const mishap of mishaps) {
      world.passTime(choices);
      note(await mishap.play(world, choices));
      await record(passQuietNight());
      await record(judge.judgeArchives());
      if (mishap.kind === 'clock') await record(judge.judgeLatest());
      if (mishap.kind === 'damage') await record(giveUpLosses(world, note));
    }
    for (const files of troubles) {
      // A damaged archive does not count toward `keep`, so an older one expires only in the second night.
      note(await playTrouble(world, choices, files, kind === 'short' ? 1 : 2));
      await record(judge.judgeNothingLost(KEEP_LAST));
    }
    do await record(passQuietNight());
    while (faults.length === 0 && world.contents.size < MIN_BACKUPS[kind]);
    await record(judge.judgeArchives());
    for (const store of world.stores) await record(judge.judgeSpace(store, note));
    if (faults.length > 0) note(`the end of ${world.log}:\n${readFileSync(world.log, 'utf8').slice(-6000)}`);
    return faults;
  } finally {
    await world.close(faults.length > 0 && Boolean(process.env.WINDLASS_KEEP));
  }
}
