// A repository with the projects of a batch, and the controller that follows it.
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { isIdle } from '../histories/judges/judge.ts';
import { Violation, waitFor } from '../histories/judges/violation.ts';
import { addSettings, protectStacks, type Settings } from '../histories/system/protection.ts';
import { Repository } from '../histories/system/repository.ts';
import { SLOWDOWN } from '../histories/system/slowdown.ts';
import { findCondition, type StackStatus, Windlass } from '../histories/system/windlass.ts';
import type { Version } from './project.ts';
import type { Subject } from './subject.ts';

/** The stacks of a batch take turns for rehearsals and requests, so one may have to wait for all the others. */
const BOUND_MS = 300_000;
/** Longer than the pause between the first retries. */
const STALL_MS = 30_000;
const POLL_MS = 1_000;

export class Fleet {
  readonly repository: Repository;
  readonly windlass: Windlass;
  /** The clone in which plain Compose has started the projects before a takeover. */
  readonly checkout: string;
  head = '';
  readonly #folder: string;
  #findProtection: ((stack: string) => Settings) | null = null;

  constructor(folder: string) {
    mkdirSync(folder);
    this.#folder = folder;
    this.repository = new Repository(join(folder, 'fleet'), '');
    this.windlass = new Windlass(folder);
    this.checkout = join(folder, 'checkout');
  }

  async create(defaults: object): Promise<void> {
    await this.repository.create(join(this.#folder, 'anna'));
    const fleet = { apiVersion: 'windlass/v1', kind: 'Fleet', defaults };
    writeFileSync(join(this.repository.path, 'fleet.yaml'), stringify(fleet));
  }

  /** Commits this version of the subjects, and removes all other projects. */
  async commit(subjects: readonly Subject[], version: Version): Promise<void> {
    const { path } = this.repository;
    for (const entry of readdirSync(path)) if (entry.startsWith('wll')) rmSync(join(path, entry), { recursive: true });
    for (const subject of subjects) {
      subject.writeVersion(path, version);
      const settings = this.#findProtection?.(subject.site.name);
      const text = 'apiVersion: windlass/v1\nkind: Stack\n';
      if (settings) subject.writeFiles(path, { 'stack.yaml': addSettings(text, settings) });
    }
    await this.repository.git('add', '--all');
    await this.repository.git('commit', '-q', '--allow-empty', '-m', `Deploy version ${version}`);
    this.head = await this.repository.readHead();
  }

  /** Commits a policy with one signer, and starts the controller. */
  async startController(hostRoot: string, settings: object = {}): Promise<void> {
    const { repository, windlass } = this;
    const signer = `anna=${join(this.#folder, 'anna.pub')}`;
    const anchor = await windlass.runIn(repository.path, 'trust', 'init', '--admin', signer);
    this.head = await repository.readHead();
    windlass.configure(
      {
        sources: [{ url: repository.path, ref: 'main' }],
        archives: { directory: join(this.#folder, 'archives'), hostRoots: [hostRoot] },
        reconcile: { settle: '1s', timeout: `${10 * SLOWDOWN}m`, pruneLimit: 100, concurrency: 8 },
        ...settings,
      },
      anchor,
    );
    windlass.start();
  }

  /** Runs `protect`. All later commits have its settings. */
  async protect(): Promise<void> {
    this.#findProtection = await protectStacks(this.windlass, this.repository);
  }

  readStatus({ site }: Subject): Promise<StackStatus | null> {
    return this.windlass.readStatus(site.name);
  }

  /** Waits until `test` accepts the status. Gives up early if the stack is not Ready and the controller does nothing. */
  waitForStatus(subject: Subject, expectation: string, test: (status: StackStatus) => unknown): Promise<StackStatus> {
    let lastBusyMs = performance.now();
    const failedRuns = new Set<string>();
    return this.waitFor(expectation, async () => {
      const status = await this.readStatus(subject);
      if (status && isIdle(status) && (await test(status))) return status;
      const ready = findCondition(status, 'Ready');
      if (status?.lastRun?.outcome === 'failed') failedRuns.add(JSON.stringify(status.lastRun));
      if (!isIdle(status) || ready?.status !== 'False' || ready.revision !== this.head) lastBusyMs = performance.now();
      if (failedRuns.size > 2 || performance.now() - lastBusyMs > STALL_MS * SLOWDOWN)
        throw new Violation('G5', `expected that ${expectation}, but it is ${ready?.reason}: ${ready?.message}`);
      return null;
    });
  }

  waitForReady(subject: Subject): Promise<StackStatus> {
    return this.waitForStatus(subject, 'the stack is Ready', (status) => {
      const ready = findCondition(status, 'Ready');
      return ready?.status === 'True' && ready.revision === this.head;
    });
  }

  waitFor<Result>(expectation: string, probe: () => Promise<Result | false | null | undefined>): Promise<Result> {
    return waitFor('G5', expectation, probe, BOUND_MS, POLL_MS);
  }
}
