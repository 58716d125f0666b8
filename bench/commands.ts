// Times whole commands on one fleet, beside Docker Compose run for four stacks at a time.
//
// The floor of a first `apply` is Compose's `config` plus `up` plus the settle time. A no-op `plan` resolves nothing:
// its time goes to loading the program, reading the Compose files from git, and inspecting the containers.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { BenchFleet, docker } from './fleet.ts';
import { commitPlainStacks, writeEach } from './plain-stacks.ts';
import { getProgram, timeWindlass } from './program.ts';
import { benchScheduledResync } from './resync.ts';
import { compareTimes, measureMs, median, type Row } from './rig.ts';

const PARALLEL = 4;
const RUNS = 5;
const FIRST_SETTLE_MS = 1_000;
const SETTLE_MS = 10_000;
const CHANGED_SHARE = 0.2;
const FIRST_BUDGET = 1.15;
const PREFIX = 'wlt-bench-commands';

function timeCompose(fleet: BenchFleet, names: readonly string[], ...args: readonly string[]): Promise<number> {
  const remaining = names.values();
  const work = async (): Promise<void> => {
    for (const name of remaining)
      await promisify(execFile)('docker', ['compose', '-f', fleet.projectFile(name), ...args]);
  };
  return measureMs(() => Promise.all(Array.from({ length: PARALLEL }, work)));
}

const listContainers = (): readonly string[] =>
  docker('ps', '-aq', '--filter', `name=^${PREFIX}-`).split('\n').filter(Boolean);

export async function benchCommands(size: number): Promise<readonly Row[]> {
  getProgram();
  const fleet = new BenchFleet(size, PREFIX);
  try {
    const { names } = fleet;
    const changed = names.slice(0, Math.ceil(size * CHANGED_SHARE));
    commitPlainStacks(fleet);
    const peer = {
      validate: await timeCompose(fleet, names, 'config', '-q'),
      first: await timeCompose(fleet, names, 'up', '-d'),
      noop: await timeCompose(fleet, names, 'up', '-d'),
      update: SETTLE_MS + (await timeCompose(fleet, changed, 'up', '-d', '--force-recreate', 'web')),
    };
    docker('rm', '-f', ...listContainers());

    const row = (
      bench: string,
      oursMs: number,
      peer: string,
      peerMs: number,
      budget: number | null,
      note: string,
    ): Row => ({
      bench,
      kind: 'command',
      stacks: size,
      peer: `docker compose ${peer}`,
      ...compareTimes(oursMs, peerMs, budget),
      note,
    });
    const repeat = (...args: readonly string[]): number =>
      median(Array.from({ length: RUNS }, () => timeWindlass(fleet, ...args)));

    const validateMs = timeWindlass(fleet, 'validate');
    const firstMs = timeWindlass(fleet, 'apply', '--yes', '--settle', `${FIRST_SETTLE_MS}ms`);
    const firstFloor = (peer.validate + peer.first + FIRST_SETTLE_MS) / peer.first;
    // The exit code fails the benchmark unless the plan is empty.
    const planMs = repeat('plan', '--detailed-exitcode');
    const before = new Set(listContainers());
    fleet.commit(writeEach(changed, 'conf', () => 'changed'));
    const updateMs = timeWindlass(fleet, 'apply', '--yes', '--settle', `${SETTLE_MS}ms`);
    const recreated = listContainers().filter((id) => !before.has(id)).length;
    if (recreated !== changed.length) throw new Error(`${recreated} containers were recreated, not ${changed.length}`);
    const onceMs = repeat('run', '--once');
    return [
      row('validate', validateMs, 'config -q', peer.validate, 1, 'with an empty state'),
      row(
        'apply-first',
        firstMs,
        'up -d',
        peer.first,
        FIRST_BUDGET,
        `settle 1 s; the floor of one config and one up per stack and the settle time is ${Math.round(100 * firstFloor)} %`,
      ),
      row('plan-noop', planMs, 'up -d', peer.noop, 0.1, `median of ${RUNS}`),
      row(
        'apply-changed',
        updateMs,
        'up -d --force-recreate',
        peer.update,
        1.25,
        `${changed.length} stacks changed; both include one settle window of 10 s`,
      ),
      row('run-once-noop', onceMs, 'up -d', peer.noop, null, `a full resync from cron or a timer; median of ${RUNS}`),
      await benchScheduledResync(fleet, peer.noop),
    ];
  } finally {
    await fleet.dispose();
  }
}
