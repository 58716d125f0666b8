// Remembers which version of the shop the operator last asked for. It learns only from the steps, never from Windlass.
import { isDeepStrictEqual } from 'node:util';
import type { Release } from './release.ts';

/** After `git`, the newest commit runs as soon as its window allows. The others keep it out. */
export type Decision = 'git' | 'rollback' | 'held rollback' | 'restore';

/** These settings of a release change no container. */
const SETTINGS = {
  hasBackupHooks: false,
  declaresDatabase: false,
  safeUpdates: false,
  isFrozen: false,
  hasSlowTest: false,
};

const APP_CHANGES = { version: 0, schema: 0, connections: 0 };

const isSameExcept = (left: Release, right: Release, ignored: Partial<Record<keyof Release, unknown>>): boolean =>
  isDeepStrictEqual({ ...left, ...SETTINGS, ...ignored }, { ...right, ...SETTINGS, ...ignored });

export class Decisions {
  last: Decision = 'git';
  /** Whether `wanted` came from an archive, so that a later rollback has no known way back to it. */
  #isRestored = false;
  /** The release that must serve. The ones before it are those that rollbacks return to, one after another. */
  #releases: Release[] = [];

  get wanted(): Release {
    return this.#releases.at(-1)!;
  }

  get canGoBack(): boolean {
    return this.#releases.length > 1;
  }

  /** `isOnlyCandidate` is false if a commit in between may have been deployed too, so that the way back is unknown. */
  recordDeploy(release: Release, isOnlyCandidate: boolean): void {
    const before = this.#releases.at(-1);
    const isKnown = before !== undefined && isOnlyCandidate && !this.#isRestored;
    // No operator would go back past a conversion of the data, and the client sees only the version of the app.
    const isStep = isKnown && release.version > before.version && isSameExcept(before, release, APP_CHANGES);
    if (isKnown && isSameExcept(before, release, {})) this.#releases.pop();
    else if (!isStep) this.#releases = [];
    this.#releases.push(release);
    this.#isRestored = false;
    this.last = 'git';
  }

  /** After a failed deploy, the rollback returns to the last good release. Otherwise it rejects the one that runs. */
  recordRollback({ isHeld, followsFailure }: { readonly isHeld: boolean; readonly followsFailure: boolean }): void {
    if (!followsFailure) this.#releases.pop();
    this.last = isHeld ? 'held rollback' : 'rollback';
  }

  recordRestore(release: Release): void {
    this.#releases = [release];
    this.#isRestored = true;
    this.last = 'restore';
  }
}
