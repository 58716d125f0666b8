// Takes a batch of projects through their life, and declares one test for each. test/README.md describes it.
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, it, vi } from 'vitest';
import { Violation } from '../histories/judges/violation.ts';
import { getService } from '../histories/system/engine.ts';
import { SLOWDOWN } from '../histories/system/slowdown.ts';
import { useCompose } from '../versions/compose.ts';
import { type PrivateEngine, startPrivateEngine } from '../versions/private-engine.ts';
import { Fleet } from './fleet.ts';
import { type Batch, IMAGE } from './project.ts';
import * as steps from './steps.ts';
import { Subject } from './subject.ts';

type Step = readonly [name: string, run: (scene: steps.Scene) => Promise<void>];

const LOG_LINES = 12;

function listSteps({ livesOnFrom, isProtected }: Batch): Step[] {
  // Plain Compose runs version 1 only as the start of the takeover, so an install before that has version 3.
  const starts: Record<Batch['livesOnFrom'], Step[]> = {
    install: [
      ['takeover', steps.takeOver],
      ['install', (scene) => steps.install(scene, 1)],
    ],
    takeover: [
      ['install', (scene) => steps.install(scene, 3)],
      ['takeover', steps.takeOver],
    ],
  };
  const protection: Step[] = isProtected ? [['protect', steps.protect]] : [];
  return [
    ['plain Compose', steps.runPlainCompose],
    ...starts[livesOnFrom],
    ['failed deploy and retry', steps.failAndRetry],
    ...protection,
    ['update', steps.update],
    ['heal', steps.heal],
    ['prune', steps.prune],
    ['backup', steps.backUp],
    ['drill', steps.drill],
    ['restore', steps.restore],
    ['removal', steps.remove],
  ];
}

class Life implements steps.Scene {
  readonly folder = realpathSync(mkdtempSync(join(tmpdir(), 'wll-')));
  readonly hostRoot = join(this.folder, 'host');
  readonly backups: steps.Scene['backups'] = new Map();
  /** What went wrong, by the name of the project. */
  readonly failures = new Map<string, string>();
  readonly #batch: Batch;
  readonly #all: readonly Subject[];
  readonly #fleets: Fleet[] = [];
  readonly #ended = new Set<Subject>();
  #step = '';

  constructor(batch: Batch) {
    this.#batch = batch;
    this.#all = batch.projects.map((project) => new Subject(project, this.hostRoot));
  }

  get subjects(): Subject[] {
    return this.#all.filter((subject) => !this.#ended.has(subject));
  }

  get fleet(): Fleet {
    return this.#fleets.at(-1)!;
  }

  async replaceFleet(defaults: object): Promise<void> {
    await this.#fleets.at(-1)?.windlass.kill();
    this.#fleets.push(new Fleet(join(this.folder, String(this.#fleets.length))));
    await this.fleet.create(defaults);
  }

  readonly atOnce: steps.Scene['atOnce'] = async (action) => {
    await Promise.all(this.subjects.map((subject) => action(subject).catch((error) => this.#fail(subject, error))));
  };

  readonly inTurn: steps.Scene['inTurn'] = async (action) => {
    for (const subject of this.subjects) await action(subject).catch((error) => this.#fail(subject, error));
  };

  async run(): Promise<ReadonlyMap<string, string>> {
    const times: string[] = [];
    for (const [name, takeStep] of listSteps(this.#batch)) {
      if (this.subjects.length === 0) break;
      const startMs = performance.now();
      this.#step = name;
      await takeStep(this).catch((error) => this.atOnce(() => Promise.reject(error)));
      for (const subject of this.#all) for (const fault of subject.faults.splice(0)) this.#report(subject, fault);
      times.push(`${name} ${Math.round((performance.now() - startMs) / 1000)} s`);
    }
    console.log(times.join(', '));
    await this.#close();
    return this.failures;
  }

  async #fail(subject: Subject, error: Error): Promise<void> {
    const fleet = this.#fleets.at(-1);
    const status = await fleet?.readStatus(subject).catch(() => null);
    const containers = await subject.listContainers().catch(() => []);
    const log = (fleet?.windlass.readLog() ?? '').split('\n').filter((line) => line.includes(subject.site.name));
    const report = [
      error instanceof Violation ? error.message : error.stack,
      ...(status?.conditions ?? []).map(
        ({ type, status, reason, message }) => `  ${type}=${status} ${reason} ${message}`,
      ),
      ...containers.map((container) => `  ${getService(container)}: ${container.Status}`),
      ...log.slice(-LOG_LINES).map((line) => `  ${line}`),
    ].join('\n');
    this.#ended.add(subject);
    this.#report(subject, report);
  }

  #report({ project: { name } }: Subject, fault: string): void {
    const report = `${name} failed at the step "${this.#step}":\n${fault}\n`;
    this.failures.set(name, (this.failures.get(name) ?? '') + report);
    // The tests end only with the whole batch, which may take minutes more.
    console.log(report);
  }

  async #close(): Promise<void> {
    await this.#fleets.at(-1)?.windlass.kill();
    if (process.env.WINDLASS_KEEP && this.failures.size > 0) return console.log(`kept ${this.folder}`);
    for (const subject of this.#all) await subject.remove();
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 });
  }
}

/** The first test runs the batch, with only those projects whose tests are selected, as by `-t`. */
export function testLives(batch: Batch): void {
  let failures: Promise<ReadonlyMap<string, string>> | undefined;
  const getTitle = (name: string): string => `${name} lives as it does with plain Compose`;
  for (const { name } of batch.projects)
    it(getTitle(name), { timeout: 1_800_000 * SLOWDOWN }, async ({ task }) => {
      const selected = task.file.tasks.filter(({ mode }) => mode !== 'skip').map((test) => test.name);
      const projects = batch.projects.filter((project) => selected.includes(getTitle(project.name)));
      failures ??= new Life({ ...batch, projects }).run();
      const failure = (await failures).get(name);
      if (failure) throw new Error(failure);
    });
}

/**
 * Like `testLives`, on an engine of the file's own. The containerd store takes about 15 ms to list each container, so
 * batches that shared an engine would slow each other down.
 */
export function testLivesOn(pair: 'classic' | 'newest', batch: Batch): void {
  let engine: PrivateEngine | undefined;
  useCompose(pair === 'classic' ? 2 : 5);
  beforeAll(async () => {
    engine = await startPrivateEngine({ pair, images: [IMAGE, 'windlass-test/busybox:2'] });
    vi.stubEnv('DOCKER_HOST', engine.host);
  });
  afterAll(() => engine?.stop());
  testLives({ ...batch, projects: batch.projects.filter(({ needsNewest }) => pair === 'newest' || !needsNewest) });
}
