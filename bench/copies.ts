// Times a drill, a rehearsal and a restore of much data, with the settings of `protect`, through each interface that
// offers them, against the same work by hand. WINDLASS_BENCH_COPY_MIB sets the size of `copies-large-files`, and
// WINDLASS_BENCH_COPY_FILES that of `copies-many-files`.
//
// The volume is in `backup.bulk`, where `protect` puts 1 GiB of photos or more, so a copy gets only a sample. By hand,
// that is as many files from one folder. The rows that end in `whole` are for data that is not in `backup.bulk`. There is
// no settle time, which would add the same wait to both sides. Each row is one run. The rehearsal of a pull request is
// left out, because it needs a forge. The controller's log goes to standard error.
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseDocument } from 'yaml';
import { BULK_LIMITS } from '../src/core/archive/bulk-selection.ts';
import { ByHand } from './copies-by-hand.ts';
import { docker } from './fleet.ts';
import { FIRST_FILE, type Library, LibraryFleet, readCount, writeLibrary } from './library-fleet.ts';
import { getEnvironment, getProgram, runWindlass } from './program.ts';
import { compareTimes, measureMs, type Row } from './rig.ts';
import { followLog } from './soak.ts';
import { runInClone } from './trust.ts';
import { MIB } from './volume-data.ts';

const BUDGET = 1.5;
const LARGE_FILE_MIB = 4;
const SMALL_FILE_BYTES = 16 * 1024;
const MINUTE_MS = 60_000;
/** The time that the controller gets to accept a schedule before it is due. */
const SCHEDULE_LEAD_MS = 5_000;
const WAIT_MS = 60 * MINUTE_MS;
const API = '127.0.0.1:28470';

interface Controller {
  /** Waits for a line of the log that comes after this call. */
  waitFor(pattern: RegExp): Promise<void>;
  call(method: 'GET' | 'POST', path: string): Promise<string>;
}

/** No measurement must pay for the writes or deletions of the one before. */
function time(work: () => unknown): Promise<number> {
  execFileSync('sync');
  return measureMs(work);
}

class CopyBench {
  readonly rows: Row[] = [];
  readonly #prefix: string;
  readonly #library: Library;
  readonly #stack: LibraryFleet;
  readonly #byHand: ByHand;
  #version = 0;

  constructor(prefix: string, library: Library, stack: LibraryFleet) {
    this.#prefix = prefix;
    this.#library = library;
    this.#stack = stack;
    this.#byHand = new ByHand(stack);
  }

  async run(): Promise<void> {
    const { fleet, name } = this.#stack;
    const { files, fileBytes } = this.#library;
    this.#protect();
    const sampled = Math.min(files, BULK_LIMITS.sampleFiles, BULK_LIMITS.sampleBytes / fileBytes);
    const sample = Array.from({ length: sampled }, (_, index) => `0/${index}.jpg`);
    const drillMs = await time(() => this.#byHand.drill(sample));
    const rehearsalMs = await time(() => this.#byHand.rehearse([FIRST_FILE]));
    const updateMs = await time(() => this.#byHand.update([FIRST_FILE]));

    this.#add('drill-command', 'command', await time(() => runWindlass(fleet, 'backups', 'drill', name)), drillMs);
    this.#stack.commitUpdate(++this.#version);
    this.#add('rehearse-command', 'command', await time(() => runWindlass(fleet, 'rehearse', name)), rehearsalMs);
    this.#add('update-apply', 'command', await this.#timeUpdate(() => runWindlass(fleet, 'apply', '--yes')), updateMs);
    await this.#withController(async (controller) => {
      const { waitFor, call } = controller;
      this.#add('update-push', 'controller', await this.#timeUpdate(() => waitFor(/Deployed/)), updateMs);
      await call('POST', `stacks/${name}/suspend`);
      const resume = (): Promise<unknown> => Promise.all([waitFor(/Deployed/), call('POST', `stacks/${name}/resume`)]);
      this.#add('update-api', 'controller', await this.#timeUpdate(resume), updateMs);
      this.#add('drill-schedule', 'controller', await this.#timeScheduledDrill(controller), drillMs);
    });

    this.#commitSetting(['bulk'], []);
    runWindlass(fleet, 'apply', '--yes');
    const wholeDrillMs = await time(() => runWindlass(fleet, 'backups', 'drill', name));
    this.#add('drill-whole', 'command', wholeDrillMs, await time(() => this.#byHand.drill(null)));
    this.#stack.commitUpdate(++this.#version);
    const wholeRehearsalMs = await time(() => runWindlass(fleet, 'rehearse', name));
    this.#add('rehearse-whole', 'command', wholeRehearsalMs, await time(() => this.#byHand.rehearse(null)));
    runWindlass(fleet, 'apply', '--yes', '--skip-rehearsal', name);

    const restoreMs = await this.#timeRestoreByHand();
    const onceMs = await this.#timeRestore('once', () => runWindlass(fleet, 'run', '--once'));
    this.#add('restore-once', 'command', onceMs, restoreMs);
    await this.#withController(async ({ call }) => {
      const finish = async (): Promise<void> => {
        while (!/"state":"(?:succeeded|failed)"/.test(await call('GET', 'requests/live').catch(String)))
          await sleep(500);
      };
      this.#add('restore-request', 'controller', await this.#timeRestore('live', finish), restoreMs);
    });
  }

  #protect(): void {
    const { fleet, name } = this.#stack;
    this.#stack.deploy();
    writeLibrary(this.#stack.locate('/photos'), this.#library, 0);
    const args = ['protect', '--yes', '--config', join(fleet.dir, 'windlass.yaml')];
    execFileSync(getProgram(), args, { env: getEnvironment(fleet), cwd: fleet.repo, stdio: 'pipe' });
    fleet.commit({});
    runWindlass(fleet, 'apply', '--yes');
    runWindlass(fleet, 'backup', name);
    this.#byHand.backUp();
  }

  #add(step: string, kind: Row['kind'], oursMs: number, byHandMs: number): void {
    const { files, fileBytes } = this.#library;
    process.stderr.write(`bench: ${step} took ${Math.round(oursMs)} ms, and by hand ${Math.round(byHandMs)} ms\n`);
    this.rows.push({
      bench: `${this.#prefix}-${step}`,
      kind,
      stacks: 1,
      peer: 'restic and Compose by hand',
      ...compareTimes(oursMs, byHandMs, BUDGET),
      note: `${Math.round((files * fileBytes) / MIB)} MiB in ${files} files`,
    });
  }

  #commitSetting(path: readonly string[], value: unknown): void {
    const { fleet, name } = this.#stack;
    const file = `stacks/${name}/stack.yaml`;
    const document = parseDocument(readFileSync(join(fleet.repo, file), 'utf8'));
    document.setIn(['backup', ...path], value);
    fleet.commit({ [file]: String(document) });
  }

  /** Returns the time from a commit until its live container has started, after a rehearsal and a backup. */
  async #timeUpdate(deploy: () => unknown): Promise<number> {
    const { fleet, name } = this.#stack;
    execFileSync('sync');
    this.#stack.commitUpdate(++this.#version);
    const startedAtMs = Date.now();
    await deploy();
    const elapsedMs = Date.parse(docker('inspect', '-f', '{{.State.StartedAt}}', `${name}-app-1`)) - startedAtMs;
    const events = runWindlass(fleet, 'events', name, '--since', new Date(startedAtMs).toISOString(), '-o', 'json');
    if (elapsedMs < 0 || !events.includes('Rehearsed')) throw new Error(`the update was not rehearsed:\n${events}`);
    return elapsedMs;
  }

  /** Ends when the copy is gone, as the command does. */
  async #timeScheduledDrill({ waitFor }: Controller): Promise<number> {
    const due = new Date(Math.ceil((Date.now() + SCHEDULE_LEAD_MS) / MINUTE_MS) * MINUTE_MS);
    this.#commitSetting(['drill', 'schedule'], `${due.getUTCMinutes()} ${due.getUTCHours()} * * *`);
    await waitFor(/Drilled/);
    while (docker('volume', 'ls', '-q', '--filter', `name=${this.#stack.name}-drill`) !== '') await sleep(100);
    return Date.now() - due.getTime();
  }

  async #timeRestoreByHand(): Promise<number> {
    let undo = (): void => {};
    const elapsedMs = await time(() => {
      undo = this.#byHand.restore();
    });
    undo();
    return elapsedMs;
  }

  /** Returns the time from a signed request until the restore has ended, with its safety archive. */
  async #timeRestore(id: string, finish: () => unknown): Promise<number> {
    const { fleet, name } = this.#stack;
    const lost = join(this.#stack.locate('/photos'), FIRST_FILE);
    const archive = runWindlass(fleet, 'backup', name).trim();
    rmSync(lost);
    execFileSync('sync');
    const request = ['--archive', archive, '--id', id, '--reason', 'bench', '--approve', '--yes'];
    runInClone(fleet, 'request', 'restore', name, ...request);
    const elapsedMs = await measureMs(finish);
    if (!existsSync(lost)) throw new Error(`the restore did not run: ${runWindlass(fleet, 'requests')}`);
    // The replaced data would take the room of the next restore.
    docker('volume', 'rm', ...docker('volume', 'ls', '-q', '--filter', `name=${name}_photos_before`).split('\n'));
    return elapsedMs;
  }

  async #withController(work: (controller: Controller) => Promise<void>): Promise<void> {
    const { fleet } = this.#stack;
    const token = randomBytes(32).toString('hex');
    const env = { ...getEnvironment(fleet), WINDLASS_API_TOKEN: token };
    const child = spawn(getProgram(), ['run', '--listen', API], { cwd: fleet.dir, env });
    const exited = once(child, 'exit');
    const log = followLog(child);
    child.stderr.pipe(process.stderr);
    const call: Controller['call'] = async (method, path) => {
      const response = await fetch(`http://${API}/api/v1/${path}`, {
        method,
        headers: { authorization: `Bearer ${token}` },
      });
      const text = await response.text();
      if (!response.ok) throw new Error(`${method} ${path} failed: ${text}`);
      return text;
    };
    try {
      await log.waitFor(/ready/);
      await work({ waitFor: (pattern) => log.waitFor(pattern, log.lines.length, WAIT_MS), call });
    } finally {
      child.kill();
      await exited;
    }
  }
}

async function benchCopies(prefix: string, library: Library): Promise<readonly Row[]> {
  const stack = new LibraryFleet();
  try {
    const bench = new CopyBench(prefix, library, stack);
    await bench.run();
    return bench.rows;
  } finally {
    await stack.dispose();
  }
}

export const benchCopiesOfLargeFiles = (): Promise<readonly Row[]> =>
  benchCopies('copies-large-files', {
    files: Math.ceil(readCount('WINDLASS_BENCH_COPY_MIB', 10_240) / LARGE_FILE_MIB),
    fileBytes: LARGE_FILE_MIB * MIB,
  });

export const benchCopiesOfManyFiles = (): Promise<readonly Row[]> =>
  benchCopies('copies-many-files', {
    files: readCount('WINDLASS_BENCH_COPY_FILES', 100_000),
    fileBytes: SMALL_FILE_BYTES,
  });
