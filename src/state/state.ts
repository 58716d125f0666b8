// Typed access to the controller's state. A process creates one `State` for its store.

import { Fault } from '../core/fault.ts';
import type { HookJournal } from '../ports/hooks.ts';
import type { StateStore } from '../ports/store.ts';
import { attempts } from './attempts.ts';
import { fenceStore } from './fence.ts';
import { createHookJournal } from './hook-journal.ts';
import { ReconcileTriggers } from './reconcile-triggers.ts';
import type { PlainComposeOutput } from './records/resolve.ts';
import { bufferValues, type ValueStore } from './repository.ts';
import { RunResults } from './run-results.ts';
import { type ActivityScope, defineActivityScope } from './scopes/activity.ts';
import { type ArchiveScope, defineArchiveScope } from './scopes/archive.ts';
import { type ControllerScope, defineControllerScope } from './scopes/controller.ts';
import { defineNotifyScope, type NotifyScope } from './scopes/notify.ts';
import { defineRequestScope, type RequestScope } from './scopes/request.ts';
import { defineSourceScope, type SourceScope } from './scopes/source.ts';
import { defineStackScope, type StackScope } from './scopes/stack.ts';
import { defineVolumeScope, type VolumeScope } from './scopes/volume.ts';
import { createScratchStore } from './scratch-store.ts';
import type { StackLease } from './stack-lease.ts';
import type { ClearOccasion } from './stack-repository.ts';

export class State {
  readonly stack: StackScope;
  readonly activity: ActivityScope;
  readonly source: SourceScope;
  readonly volume: VolumeScope;
  readonly archive: ArchiveScope;
  readonly request: RequestScope;
  readonly controller: ControllerScope;
  readonly notify: NotifyScope;
  readonly hookJournal: HookJournal;
  readonly runResults: RunResults;
  /** The leases that this process holds, by stack. */
  readonly heldLeases = new Map<string, StackLease>();
  /** The stacks that a deploy or upgrade of this process is checking or healing beside its own work. */
  readonly healingStacks = new Set<string>();

  /** The IDs of the restores that run in this process. Leases identify only the process, not the operation. */
  readonly runningRestores = new Set<string>();
  /**
   * Caches the digest of a file (null if absent) at a signed commit or tag, by object ID and path. Git objects are
   * immutable, and each lookup lists a whole tree.
   */
  readonly statementFileDigests = new Map<string, string | null>();
  /** By object ID, until when the search for rejections and withdrawals skips a statement that it has examined. */
  readonly skippedStatements = new Map<string, number>();
  /** The latest outputs of Compose, by a digest of their input, oldest first. */
  readonly recentComposeOutputs = new Map<string, PlainComposeOutput>();
  readonly #store: StateStore;
  /** The changes to `notify` that the disk has not taken yet. */
  readonly #unsavedNotify = new Map<string, unknown>();

  constructor(unfenced: StateStore) {
    const store = fenceStore(unfenced);
    this.#store = store;
    this.stack = defineStackScope(store);
    this.activity = defineActivityScope(store);
    this.source = defineSourceScope(store);
    this.volume = defineVolumeScope(store);
    this.archive = defineArchiveScope(store);
    this.request = defineRequestScope(store);
    this.controller = defineControllerScope(store);
    this.notify = defineNotifyScope(
      bufferValues(store, this.#unsavedNotify, (key, value) => this.#writeNotify(new Map([[key, value]]))),
    );
    this.hookJournal = createHookJournal(this.stack);
    this.runResults = new RunResults(store);
  }

  /**
   * Atomically deletes the stack's deployment, holds and status, and the values that scopes/stack.ts declares for the
   * occasion. Its events and history stay.
   */
  clearStack(name: string, occasion: ClearOccasion): void {
    const keys = Object.values(this.stack).flatMap((repository) => repository.selectKeysToClear(name, occasion));
    this.#store.deleteStack(name, keys);
  }

  /**
   * Deletes what describes a deployment that was lost with its host. The holds stay, as do the stack's backups, its
   * rollbacks, its external networks, its past secrets and the places of its mounts. The deployment's own record goes
   * last, so that a crash does not hide the rest.
   */
  forgetDeployment(name: string): void {
    const {
      installing,
      overlayPins,
      mountRoots,
      externalNetworks,
      rollbacks,
      rejectedImages,
      lastBackups,
      lastDrills,
      lastPassedDrills,
      pastSecrets,
      proxyTrust,
      proxyTrustOfData,
      ...lost
    } = this.stack;
    for (const repository of Object.values(lost)) repository.deleteAllOf(name);
    attempts(this.#store, name).abandon();
    this.#store.putWritten(name, {});
    this.#store.putConditions(name, []);
    installing.delete(name);
    this.#store.deleteApplied(name);
  }

  /** Stores all that `change` writes in one transaction. */
  updateValues(change: (values: ValueStore) => void): void {
    const written = new Map<string, unknown>();
    change(bufferValues(this.#store, written));
    this.#store.putValues(written);
  }

  /** Stores all that `change` writes to the given scope in one transaction, or nothing if it throws. */
  updateNotify<T>(change: (scope: NotifyScope) => T): T {
    const written = new Map<string, unknown>();
    const result = change(defineNotifyScope(bufferValues(bufferValues(this.#store, this.#unsavedNotify), written)));
    this.#writeNotify(written);
    return result;
  }

  /** Tries again to store the changes to the notification state that could not be written to disk. */
  flushNotify(): void {
    if (this.#unsavedNotify.size > 0) this.#writeNotify(new Map());
  }

  /**
   * Stores changes to the notification state. If the write fails they stay in memory, because a full disk is when
   * notifications matter most.
   */
  #writeNotify(written: ReadonlyMap<string, unknown>): void {
    try {
      this.#store.putValues(new Map([...this.#unsavedNotify, ...written]));
      this.#unsavedNotify.clear();
    } catch (error) {
      if (!(error instanceof Fault) || error.code !== 'FILES_FAILED') throw error;
      for (const [key, value] of written) this.#unsavedNotify.set(key, value);
    }
  }

  /** Returns a view of this state whose changes are never stored. */
  openScratchCopy(): { readonly store: StateStore; readonly state: State } {
    const store = createScratchStore(this.#store);
    return { store, state: new State(store) };
  }

  /** Each reader needs its own instance, which remembers the changes that it has seen. */
  openReconcileTriggers(): ReconcileTriggers {
    return new ReconcileTriggers(this.#store, this.controller);
  }
}
