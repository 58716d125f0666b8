// Times a heal and a rollback while `windlass backup` runs in another process, against the same without a backup.
//
// The service is killed or rolled back at five moments of the backup, and is timed until it has started again. Neither
// remedy waits for the backup to end, but both share the cores and the disk with it.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { openStore } from '../src/adapters/sqlite/store.ts';
import { toActivityId } from '../src/state/records/activity.ts';
import { State } from '../src/state/state.ts';
import { BenchFleet, docker } from './fleet.ts';
import { getEnvironment, getProgram, runWindlass } from './program.ts';
import { compareTimes, measureMs, median, type Row } from './rig.ts';
import { buildFillScript, IMAGE, readSizeMib } from './volume-data.ts';

/** When the heal or rollback starts, as shares of the backup's duration, so that each stage of the backup is hit. */
const ARRIVALS = [0.1, 0.25, 0.4, 0.55, 0.7];
const BUDGET = 1.5;
const TIMEOUT_MS = 120_000;

/** The time until the service has started again, by the moment from which it counts. */
type Times = Readonly<Record<string, number>>;

/** A backup stops `db`. A release changes only `web`, which has no data. */
const declare = (name: string, version: number): Record<string, string> => ({
  [`stacks/${name}/compose.yaml`]: `x-base: &base { image: ${IMAGE}, command: sleep 2147483647, init: true, network_mode: none, stop_grace_period: 0s }
services:
  web: { <<: *base, environment: { VERSION: "${version}" } }
  db: { <<: *base, volumes: ["data:/data"] }
volumes: { data: {} }
`,
});

async function waitUntil(what: string, isDone: () => unknown): Promise<void> {
  for (const untilMs = Date.now() + TIMEOUT_MS; !isDone(); await sleep(20))
    if (Date.now() > untilMs) throw new Error(`timed out while waiting for ${what}`);
}

export async function benchRemedies(): Promise<readonly Row[]> {
  const mib = readSizeMib();
  const fleet = new BenchFleet(1);
  const name = fleet.names[0]!;
  const web = `${name}-web-1`;
  const options = { env: getEnvironment(fleet), cwd: fleet.dir };
  const run = (...args: string[]) => promisify(execFile)(getProgram(), args, options);
  // A settle time would add the same wait to both sides, and so hide a difference.
  writeFileSync(
    join(fleet.dir, 'windlass.yaml'),
    'apiVersion: windlass/v1\nkind: Controller\nreconcile: { settle: 0s }\n',
  );
  let version = 0;
  fleet.commit(declare(name, version));
  runWindlass(fleet, 'apply', '--yes');
  const store = openStore({ directory: join(fleet.dir, 'state') });
  const state = new State(store);
  const controller = spawn(getProgram(), ['run'], { ...options, stdio: 'ignore' });
  const exited = once(controller, 'exit');

  const readStartMs = (): number => Date.parse(docker('inspect', '-f', '{{.State.StartedAt}}', web));
  const hasSucceeded = (operation: string, sinceMs: number): boolean =>
    store
      .runs({ stack: name, limit: 10 })
      .some((run) => run.operation === operation && run.outcome === 'succeeded' && run.startedAtMs >= sinceMs);
  const release = async (): Promise<void> => {
    const commit = fleet.commit(declare(name, ++version));
    await run('wait', name, '--revision', commit);
  };
  const backUp = async (): Promise<void> => {
    const { stdout } = await run('backup', name, '--full');
    await run('backups', 'remove', stdout.trim(), '--yes');
  };
  const remedies = {
    async heal(): Promise<Times> {
      // Repeated heals would back off.
      state.stack.healTimes.delete(name);
      const startedAtMs = Date.now();
      // On a busy disk, the engine takes much longer to end the container, and no heal can start before that.
      docker('kill', web);
      const reportedAtMs = Date.now();
      await waitUntil('the heal', () => hasSucceeded('heal', startedAtMs));
      const upAtMs = readStartMs();
      return { 'the start of `docker kill`': upAtMs - startedAtMs, 'the end of `docker kill`': upAtMs - reportedAtMs };
    },
    async rollback(): Promise<Times> {
      const startedAtMs = Date.now();
      await run('rollback', name, '--yes');
      await waitUntil('the rollback', () => hasSucceeded('rollback', startedAtMs));
      return { '`windlass rollback`': readStartMs() - startedAtMs };
    },
  };

  try {
    docker('exec', `${name}-db-1`, 'sh', '-c', buildFillScript(mib / 4));
    await release();
    // The first backup takes longer than those that follow, so its duration would make the last remedy arrive too late.
    await run('backup', name, '--full');
    const backupMs = await measureMs(() => run('backup', name, '--full'));
    const rows: Row[] = [];
    for (const [remedy, measure] of Object.entries(remedies)) {
      const [alone, beside]: [Times[], Times[]] = [[], []];
      for (const share of ARRIVALS) {
        await release();
        alone.push(await measure());
        await release();
        const isBackingUp = () => state.activity.records.get(toActivityId(name, 'backup'));
        const arrive = async (): Promise<void> => {
          await Promise.all([sleep(share * backupMs), waitUntil('the backup', isBackingUp)]);
          if (!isBackingUp()) throw new Error('the backup ended before the remedy arrived; use a larger volume');
          beside.push(await measure());
        };
        await Promise.all([backUp(), arrive()]);
      }
      for (const from of Object.keys(alone[0]!)) {
        const select = (times: readonly Times[]): number[] => times.map((each) => each[from]!);
        rows.push({
          bench: `${remedy}-during-backup`,
          kind: 'controller',
          stacks: 1,
          peer: `the same ${remedy} without a backup`,
          ...compareTimes(median(select(beside)), median(select(alone)), BUDGET),
          note: `from ${from} until the service has started, at ${ARRIVALS.length} moments of a backup of ${mib} MiB that takes ${Math.round(backupMs)} ms: ${select(beside).join(', ')} ms; medians`,
        });
      }
    }
    return rows;
  } finally {
    controller.kill();
    await exited;
    store.close();
    await fleet.dispose();
    docker('volume', 'rm', '-f', `${name}_data`);
  }
}
