// Measures the time from a commit that changes one stack to its converge step, in a small fleet and in a large one.
import { type ChildProcess, fork } from 'node:child_process';
import { on, once } from 'node:events';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ControllerReport } from './commit-controller.ts';
import { BenchFleet, buildComposeFile } from './fleet.ts';
import { compareTimes, measureMs, median, type Row } from './rig.ts';

const SMALL_FLEET = 10;
const WARM_UP_RUNS = 2;
const RUNS = 7;
const REPORT_TIMEOUT_MS = 120_000;
/** Lets the resyncs that follow the engine events of a deploy end. */
const REST_MS = 400;

class RunningFleet {
  readonly #fleet: BenchFleet;
  readonly #controller: ChildProcess;
  #commit = '';
  #edits = 0;

  constructor(size: number) {
    this.#fleet = new BenchFleet(size);
    const { repo, dir } = this.#fleet;
    this.#controller = fork(join(import.meta.dirname, 'commit-controller.ts'), [repo, join(dir, 'state')]);
  }

  async waitFor(wanted: ControllerReport): Promise<void> {
    const options = { signal: AbortSignal.timeout(REPORT_TIMEOUT_MS), close: ['exit'] };
    for await (const [report] of on(this.#controller, 'message', options))
      if (JSON.stringify(report) === JSON.stringify(wanted)) return;
    throw new Error('the controller of the benchmark exited');
  }

  /** Each commit changes another stack, counted from the end of the fleet. */
  timeCommit(): Promise<number> {
    this.#edits += 1;
    const stack = this.#fleet.names.at(-(this.#edits % SMALL_FLEET) - 1)!;
    const text = buildComposeFile().replace('init: true', `init: true\n    labels: {edit: "${this.#edits}"}`);
    this.#commit = this.#fleet.commit({ [`stacks/${stack}/compose.yaml`]: text });
    return measureMs(() => this.waitFor({ converging: stack }));
  }

  async waitUntilReady(): Promise<void> {
    this.#controller.send(this.#commit);
    await this.waitFor({ ready: this.#commit });
    await sleep(REST_MS);
  }

  async dispose(): Promise<void> {
    if (this.#controller.kill()) await once(this.#controller, 'exit');
    rmSync(this.#fleet.dir, { recursive: true, force: true });
  }
}

interface Latencies {
  readonly idle: number[];
  readonly busy: number[];
}

export async function benchCommit(size: number): Promise<readonly Row[]> {
  const small: Latencies = { idle: [], busy: [] };
  const large: Latencies = { idle: [], busy: [] };
  const fleets = new Map([
    [new RunningFleet(SMALL_FLEET), small],
    [new RunningFleet(size), large],
  ]);
  try {
    await Promise.all([...fleets.keys()].map((fleet) => fleet.waitFor({ ready: '' })));
    // The fleets take turns, so that a change in the machine's load affects both.
    for (let run = 0; run < WARM_UP_RUNS + RUNS; run++)
      for (const [fleet, { idle, busy }] of fleets) {
        idle.push(await fleet.timeCommit());
        busy.push(await fleet.timeCommit());
        await fleet.waitUntilReady();
      }
  } finally {
    for (const fleet of fleets.keys()) await fleet.dispose();
  }
  const toRow = (bench: string, key: keyof Latencies, budget: number | null, subject: string): Row => ({
    bench,
    kind: 'simulated',
    stacks: size,
    peer: `the same with ${SMALL_FLEET} stacks`,
    ...compareTimes(median(large[key].slice(WARM_UP_RUNS)), median(small[key].slice(WARM_UP_RUNS)), budget),
    note: `${subject} → the converge step starts; simulated engine, real git, state store and Compose resolve; median of ${RUNS}`,
  });
  return [
    toRow('commit-to-converge', 'idle', 1.5, 'a commit that changes one stack'),
    toRow('second-commit-to-converge', 'busy', null, 'a commit made as soon as the one before it converges'),
  ];
}
