// A Vitest reporter that saves the result of each test file as soon as the file ends.
import { relative } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import type { Reporter, TestModule, Vitest } from 'vitest/node';
import { Inputs } from './inputs.ts';
import { type FileResult, hasPassed, readResult, saveResult } from './results.ts';

/** Vitest prints the failures only when the run ends, so after a kill the saved text is all there is. */
const MAX_FAILURE_LENGTH = 20_000;

interface TestError {
  readonly message?: string;
  /** For an error outside any test, such as an unhandled rejection, the file in whose process it happened. */
  readonly VITEST_TEST_PATH?: string;
}

interface StartedFile extends Pick<FileResult, 'inputs' | 'hasFailedBefore'> {
  readonly file: string;
  readonly sinceMs: number;
  /** Set once the file has ended. */
  seconds?: number;
}

const describeFailure = (title: string, errors: readonly TestError[]): string =>
  stripVTControlCharacters(`${title}: ${errors.map(({ message }) => message).join(' ')}`).slice(0, MAX_FAILURE_LENGTH);

export class ResultRecorder implements Reporter {
  readonly #root: string;
  readonly #inputs: Inputs;
  readonly #untouched: Inputs;
  readonly #started = new Map<string, StartedFile>();
  #vitest: Vitest | undefined;
  #isCancelled = false;

  /** `inputs` is the working tree from before anything was built for this run. */
  constructor(root: string, inputs: Inputs) {
    this.#root = root;
    this.#inputs = inputs;
    this.#untouched = new Inputs(root, { includesTimes: true });
  }

  onInit(vitest: Vitest): void {
    this.#vitest = vitest;
  }

  onTestRunStart(): void {
    // A cancelled file ends as passed, with its remaining tests skipped.
    this.#vitest?.onCancel(() => {
      this.#isCancelled = true;
    });
  }

  onTestModuleQueued({ moduleId }: TestModule): void {
    const file = relative(this.#root, moduleId);
    const inputs = this.#inputs.digestTest(file);
    const earlier = readResult(this.#root, file, inputs);
    const hasFailedBefore = earlier !== null && (!hasPassed(earlier) || earlier.hasFailedBefore);
    this.#started.set(moduleId, { file, inputs, hasFailedBefore, sinceMs: performance.now() });
  }

  onTestModuleEnd(module: TestModule): void {
    const started = this.#started.get(module.moduleId);
    if (!started) return;
    started.seconds = Math.ceil((performance.now() - started.sinceMs) / 1000);
    const errors = (this.#vitest?.state.getUnhandledErrors() ?? []) as readonly TestError[];
    this.#save(
      module,
      errors.filter((error) => error.VITEST_TEST_PATH === module.moduleId),
    );
  }

  /**
   * An error that names no file is blamed on the files that did not end, as when their process crashed. If all have ended,
   * it is blamed on all, or the next run would pass without running anything.
   */
  onTestRunEnd(modules: readonly TestModule[], errors: readonly TestError[]): void {
    const unfinished = modules.filter(({ moduleId }) => this.#started.get(moduleId)?.seconds === undefined);
    const suspects = unfinished.length > 0 ? unfinished : modules;
    for (const module of modules) {
      const own = errors.filter(({ VITEST_TEST_PATH: path }) =>
        path && this.#started.has(path) ? path === module.moduleId : suspects.includes(module),
      );
      if (own.length > 0) this.#save(module, own);
    }
  }

  #save(module: TestModule, strayErrors: readonly TestError[]): void {
    const started = this.#started.get(module.moduleId);
    if (!started || this.#isCancelled) return;
    const { file, inputs, hasFailedBefore, seconds = 0 } = started;
    // After an edit during the run, nobody can tell which version was tested.
    if (new Inputs(this.#root, { includesTimes: true }).digestTest(file) !== this.#untouched.digestTest(file)) return;
    const { children } = module;
    const failures = [...children.allTests('failed')].map((test) =>
      describeFailure(test.fullName, test.result().errors ?? []),
    );
    const suiteErrors = [...children.allSuites()].flatMap((suite) => suite.errors());
    const errors = [...module.errors(), ...suiteErrors, ...strayErrors];
    const isIncomplete = failures.length === 0 && (!module.ok() || [...children.allTests('pending')].length > 0);
    if (errors.length > 0 || isIncomplete) failures.push(describeFailure('the file', errors));
    const passed = [...children.allTests('passed')].length;
    const notRun = [...children.allTests('skipped')];
    const leftToCi = module.project.config.tagsFilter ? notRun.filter(({ tags }) => tags.length === 0).length : 0;
    const skipped = notRun.length - leftToCi;
    saveResult(this.#root, file, { inputs, seconds, passed, skipped, leftToCi, failures, hasFailedBefore });
  }
}
