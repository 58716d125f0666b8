// Times how soon the built controller has a container running after a commit and after a kill, beside the same work by
// hand. Each time ends at the start that the engine has recorded, so no polling adds to it.
import { setTimeout as sleep } from 'node:timers/promises';
import { BenchFleet, docker } from './fleet.ts';
import { commitPlainStacks } from './plain-stacks.ts';
import { compareTimes, median, type Row } from './rig.ts';
import { withController } from './running-controller.ts';

/** Each run has a stack of its own, because a second repair of the same stack would back off. */
const RUNS = 7;
/** Lets the controller finish what follows a deploy or heal. */
const PAUSE_MS = 1_000;
const COMMIT_BUDGET = null;
const HEAL_BUDGET = null;

const readTime = (stack: string, field: 'StartedAt' | 'FinishedAt'): number =>
  Date.parse(docker('inspect', '--format', `{{.State.${field}}}`, `${stack}-web-1`));

async function timeEach(fleet: BenchFleet, measure: (stack: string) => number | Promise<number>): Promise<number> {
  const times: number[] = [];
  for (const stack of fleet.names) {
    await sleep(PAUSE_MS);
    times.push(await measure(stack));
  }
  return median(times);
}

function timeByHand(stack: string, ...args: readonly string[]): number {
  const sinceMs = Date.now();
  docker(...args);
  return readTime(stack, 'StartedAt') - sinceMs;
}

export async function benchReactions(): Promise<readonly Row[]> {
  const fleet = new BenchFleet(RUNS, 'wlt-bench-reactions');
  try {
    commitPlainStacks(fleet);
    const ours = await withController(fleet, async ({ waitForLog }) => {
      await waitForLog(/Deployed/, RUNS);
      const commitMs = await timeEach(fleet, async (stack) => {
        fleet.commit({ [`stacks/${stack}/conf`]: 'changed' });
        const sinceMs = Date.now();
        await waitForLog(new RegExp(`${stack}.*Deployed`));
        return readTime(stack, 'StartedAt') - sinceMs;
      });
      const healMs = await timeEach(fleet, async (stack) => {
        docker('kill', `${stack}-web-1`);
        await waitForLog(new RegExp(`${stack}.*DriftHealed`));
        return readTime(stack, 'StartedAt') - readTime(stack, 'FinishedAt');
      });
      return { commitMs, healMs };
    });
    const startMs = await timeEach(fleet, (stack) => {
      docker('kill', `${stack}-web-1`);
      return timeByHand(stack, 'start', `${stack}-web-1`);
    });
    const upMs = await timeEach(fleet, (stack) =>
      timeByHand(stack, 'compose', '-f', fleet.projectFile(stack), 'up', '-d', '--force-recreate', 'web'),
    );
    const shared = { kind: 'controller', stacks: RUNS } as const;
    return [
      {
        ...shared,
        bench: 'commit-to-started',
        peer: 'docker compose up -d --force-recreate',
        ...compareTimes(ours.commitMs, upMs, COMMIT_BUDGET),
        note: `a commit in a local repository changes a mounted file; median of ${RUNS}`,
      },
      {
        ...shared,
        bench: 'exit-to-started',
        peer: 'docker start',
        ...compareTimes(ours.healMs, startMs, HEAL_BUDGET),
        note: `from the exit of a killed container; median of ${RUNS}`,
      },
    ];
  } finally {
    await fleet.dispose();
  }
}
