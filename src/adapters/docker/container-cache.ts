// Caches container details and tracks manual stops. It holds data only while an event stream can invalidate it.
import type { ContainerDetail } from '../../core/state/observed.ts';

export interface CacheEvent {
  readonly kind: 'container' | 'network' | 'volume' | 'image';
  readonly action: string;
  /** For a network event, this is the container that was connected or disconnected. */
  readonly containerId: string;
  readonly signal: string;
  readonly atMs: number;
}

// An exit within this time after a signal is attributed to the signal. It exceeds a typical stop grace period.
const SIGNAL_WINDOW_MS = 60_000;
// The events caused by an API call can arrive this long after its response.
const DEFAULT_EVENT_LAG_MS = 500;
const STOP_SIGNALS = new Set(['2', '3', '9', '15', 'SIGINT', 'SIGQUIT', 'SIGKILL', 'SIGTERM']);

export class ContainerCache {
  readonly #nowMs: () => number;
  readonly #eventLagMs: number;
  readonly #details = new Map<string, ContainerDetail>();
  /** Incremented on each event for a container, so that the result of a concurrent inspect is not cached. */
  readonly #versions = new Map<string, number>();
  readonly #signalledAtMs = new Map<string, number>();
  readonly #manuallyStopped = new Set<string>();
  readonly #ownOperations = new Map<string, { calls: number; untilMs: number }>();
  readonly #projects = new Map<string, string>();
  #epoch = 0;
  #streams = 0;

  constructor(nowMs: () => number, eventLagMs = DEFAULT_EVENT_LAG_MS) {
    this.#nowMs = nowMs;
    this.#eventLagMs = eventLagMs;
  }

  streamOpened(): void {
    this.#streams += 1;
  }

  /** Clears the cache when the last stream closes, because later changes would go unnoticed. */
  streamClosed(): void {
    this.#streams -= 1;
    if (this.#streams > 0) return;
    this.#epoch += 1;
    this.#details.clear();
    this.#versions.clear();
    this.#signalledAtMs.clear();
    this.#manuallyStopped.clear();
  }

  getDetail(id: string): ContainerDetail | null {
    return this.#details.get(id) ?? null;
  }

  /** Call this before an inspect, and pass the version to `putDetail` with the result. */
  getVersion(id: string): string {
    return `${this.#epoch}.${this.#versions.get(id) ?? 0}`;
  }

  putDetail(id: string, version: string, detail: ContainerDetail): void {
    if (this.#streams > 0 && version === this.getVersion(id)) this.#details.set(id, detail);
  }

  invalidate(id: string): void {
    this.#details.delete(id);
    if (this.#streams > 0) this.#versions.set(id, (this.#versions.get(id) ?? 0) + 1);
  }

  invalidateProject(project: string): void {
    for (const [id, owner] of this.#projects) if (owner === project) this.invalidate(id);
  }

  /** Takes the project of each listed container, by ID. After a complete list, it evicts all other containers. */
  syncContainers(containers: ReadonlyMap<string, string>, isComplete = true): void {
    if (isComplete) this.#projects.clear();
    for (const [id, project] of containers) this.#projects.set(id, project);
    if (!isComplete) return;
    for (const collection of [this.#details, this.#versions, this.#signalledAtMs, this.#manuallyStopped]) {
      for (const id of collection.keys()) if (!containers.has(id)) collection.delete(id);
    }
  }

  getProject(id: string): string {
    return this.#projects.get(id) ?? '';
  }

  wasStoppedManually(id: string): boolean {
    return this.#manuallyStopped.has(id);
  }

  /** Stops of this container or project do not count as manual while `work` runs, or shortly afterwards. */
  async runOwnOperation<T>(idOrProject: string, work: () => Promise<T>): Promise<T> {
    const entry = this.#ownOperations.get(idOrProject) ?? { calls: 0, untilMs: 0 };
    entry.calls += 1;
    this.#ownOperations.set(idOrProject, entry);
    try {
      return await work();
    } finally {
      const nowMs = this.#nowMs();
      entry.calls -= 1;
      entry.untilMs = nowMs + this.#eventLagMs;
      for (const [key, { calls, untilMs }] of this.#ownOperations)
        if (calls === 0 && untilMs <= nowMs) this.#ownOperations.delete(key);
    }
  }

  recordEvent(event: CacheEvent, project: string): void {
    const id = event.containerId;
    if (id === '') return;
    this.invalidate(id);
    if (event.kind !== 'container') return;
    switch (event.action) {
      case 'kill':
        if (STOP_SIGNALS.has(event.signal) && !this.#isCausedByWindlass(id, project))
          this.#signalledAtMs.set(id, event.atMs);
        break;
      case 'die': {
        const signalledAtMs = this.#signalledAtMs.get(id);
        this.#signalledAtMs.delete(id);
        if (signalledAtMs !== undefined && event.atMs - signalledAtMs <= SIGNAL_WINDOW_MS)
          this.#manuallyStopped.add(id);
        break;
      }
      case 'stop':
        if (!this.#isCausedByWindlass(id, project)) this.#manuallyStopped.add(id);
        break;
      case 'start':
        this.#manuallyStopped.delete(id);
        this.#signalledAtMs.delete(id);
        break;
      case 'destroy':
        this.#manuallyStopped.delete(id);
        this.#signalledAtMs.delete(id);
        this.#projects.delete(id);
        this.#details.delete(id);
        break;
    }
  }

  #isCausedByWindlass(id: string, project: string): boolean {
    return this.#hasOwnOperation(id) || (project !== '' && this.#hasOwnOperation(project));
  }

  #hasOwnOperation(key: string): boolean {
    const entry = this.#ownOperations.get(key);
    return entry !== undefined && (entry.calls > 0 || entry.untilMs > this.#nowMs());
  }
}
