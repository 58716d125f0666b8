// Takes the stores through many nights. Each night with a mishap is followed by a quiet one, and then by the judge.
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import fc from 'fast-check';
import { arbitraryNumbers, Choices } from '../model/choices.ts';
import { StoreJudge } from './judge.ts';
import { MISHAPS, type Mishap } from './mishaps.ts';
import { isGood, STORES, StoreWorld, selectStore } from './world.ts';

/** A long history has every mishap. A short one has one of each kind, and keeps fewer archives so that some expire. */
export type Length = 'short' | 'long';

const MIN_BACKUPS = { short: 8, long: 60 };

function drawMishaps(choices: Choices, length: Length): Mishap[] {
  const drawn: Mishap[] = [];
  for (let left = MISHAPS; left.length > 0; ) {
    const mishap = choices.pick(left);
    drawn.push(mishap);
    left = left.filter((other) => (length === 'long' ? other !== mishap : other.kind !== mishap.kind));
  }
  return drawn;
}

/** Prints the history as it goes, and returns its faults. It goes on after a fault, so that one run can find several. */
export async function runStoreHistory(seed: number, length: Length): Promise<string[]> {
  const parameters = { seed: hash('sha256', `store ${seed}`, 'buffer').readInt32BE(), numRuns: 1, unbiased: true };
  const choices = new Choices(fc.sample(arbitraryNumbers(499), parameters)[0]!);
  const world = new StoreWorld();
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
    const mishaps = drawMishaps(choices, length);
    await world.start(length === 'short' ? { last: 3 } : undefined);
    await record(passQuietNight());
    await record(judge.judgeArchives());
    for (const mishap of mishaps) {
      world.passTime(choices);
      note(await mishap.play(world, choices));
      await record(passQuietNight());
      await record(judge.judgeArchives());
      if (mishap.kind === 'clock') await record(judge.judgeLatest());
    }
    // Retention keeps an archive whose only copy is damaged, until the operator removes it.
    for (const store of STORES)
      for (const { id } of (await world.listArchives(store)).filter((archive) => !isGood(archive))) {
        note(`removing the damaged archive ${id} from ${store}`);
        await record(world.command('backups', 'remove', id, '--yes', ...selectStore(store)).then(() => []));
      }
    while (faults.length === 0 && world.contents.size < MIN_BACKUPS[length]) {
      await record(passQuietNight());
      if (world.contents.size >= MIN_BACKUPS[length]) await record(judge.judgeArchives());
    }
    for (const store of STORES) await record(judge.judgeSpace(store, note));
    if (faults.length > 0) note(`the end of ${world.log}:\n${readFileSync(world.log, 'utf8').slice(-6000)}`);
    return faults;
  } finally {
    await world.close(faults.length > 0 && Boolean(process.env.WINDLASS_KEEP));
  }
}
