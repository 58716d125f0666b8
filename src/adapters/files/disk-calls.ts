// Limits the file calls outside the state directory, where a disk may hang. Such a call cannot be cancelled, and keeps
// one thread of the pool that all file access, DNS and compression share. So its caller gives up after a time, and the
// calls for one path, folder and disk get only a part of the threads.
//
// The timeout has an error code of its own. Some callers go on without a file that they are not allowed to read. If
// they treated a timeout alike, they would compute another digest and see a change that nobody made.
import { setMaxListeners } from 'node:events';
import type { Dir, Dirent } from 'node:fs';
import { access } from 'node:fs/promises';
import { dirname } from 'node:path';
import { Semaphore } from '../../core/async/concurrency.ts';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';

const LIMIT_SECONDS = 10;
const THREADS = Number(process.env['UV_THREADPOOL_SIZE']) || 4;
const MAX_CALLS = Math.max(1, Math.floor(THREADS * 0.75));
const MAX_CALLS_PER_DISK = Math.min(MAX_CALLS, Math.floor(THREADS / 2) + 1);
const MAX_CALLS_PER_FOLDER = 2;

/**
 * Limits the concurrent file calls for one path, folder or disk, or for all disks. While the calls in all of its slots
 * hang, further calls fail at once.
 */
class Lane {
  readonly key: string;
  users = 0;
  readonly #size: number;
  readonly #slots: Semaphore;
  #hung = 0;
  #blocked = createBlock();

  constructor(key: string, size: number) {
    this.key = key;
    this.#size = size;
    this.#slots = new Semaphore(size);
  }

  /** Rejects with the path of a call that hangs. */
  acquire(): Promise<() => void> {
    return this.#slots.acquire(this.#blocked.signal);
  }

  addHung(path: string): void {
    if (++this.#hung === this.#size) this.#blocked.abort(path);
  }

  removeHung(): void {
    if (this.#hung-- === this.#size) this.#blocked = createBlock();
  }
}

function createBlock(): AbortController {
  const block = new AbortController();
  setMaxListeners(0, block.signal);
  return block;
}

const lanes = new Map<string, Lane>();
let stateDirectory: string | null = null;

/** Windlass cannot work without its state, so calls there need no limit and may be synchronous. */
export function setStateDirectory(directory: string): void {
  stateDirectory = directory;
}

export const getStateDirectory = (): string | null => stateDirectory;
export const isInStateDirectory = (path: string): boolean => stateDirectory !== null && isWithin(path, stateDirectory);

export const isDiskTimeout = (error: unknown): error is Fault =>
  error instanceof Fault && error.code === 'DISK_TIMEOUT';

/**
 * Runs `read`, which makes its file calls one at a time, and throws DISK_TIMEOUT if it stalls. A stalled `read` goes on
 * in the background, so it must change nothing. Long work calls `onProgress`, which restarts the time limit. `read`
 * must not call this function, because it would wait for its own slot.
 */
export async function readFromDisk<Result>(
  path: string,
  read: (onProgress: () => void) => Promise<Result>,
  limitSeconds = LIMIT_SECONDS,
): Promise<Result> {
  if (isInStateDirectory(path)) return read(() => {});
  const { entered, leave } = await enterLanes(path);
  return new Promise((resolve, reject) => {
    let isHung = false;
    // Counting ticks, unlike one long timer, does not blame the disk for time in which this process was busy.
    let seconds = 0;
    const timer = setInterval(() => {
      if (++seconds < limitSeconds) return;
      clearInterval(timer);
      isHung = true;
      for (const lane of entered) lane.addHung(path);
      reject(createTimeoutFault(path, `for ${limitSeconds} s`));
    }, 1_000);
    void Promise.try(read, () => {
      seconds = 0;
    })
      .finally(() => {
        clearInterval(timer);
        if (isHung) for (const lane of entered) lane.removeHung();
        leave();
      })
      .then(resolve, reject);
  });
}

/**
 * Reports whether the path exists. As with `existsSync`, a path that may not be accessed counts as missing. Throws
 * DISK_TIMEOUT.
 */
export const pathExists = (path: string, mode?: number): Promise<boolean> =>
  readFromDisk(path, () =>
    access(path, mode).then(
      () => true,
      () => false,
    ),
  );

interface Handle {
  close(): Promise<void>;
}

/** Closes a handle without waiting, because closing waits for the handle's pending calls, which may hang. */
export const closeInBackground = (handle: Handle | null): void => void handle?.close().catch(() => {});

/** Like `readFromDisk`, for a call that opens a handle. A handle that arrives after the timeout is closed. */
export async function openFromDisk<Opened extends Handle | null>(
  path: string,
  open: () => Promise<Opened>,
): Promise<Opened> {
  let opening: Promise<Opened> | undefined;
  try {
    return await readFromDisk(path, () => (opening = open()));
  } catch (error) {
    opening?.then(closeInBackground, () => {});
    throw error;
  }
}

/** Yields the entries of an open directory, each within the time limit. The caller must close the directory. */
export async function* listFromDisk(directory: Dir): AsyncIterable<Dirent> {
  const readEntry = (): Promise<Dirent | null> => readFromDisk(directory.path, () => directory.read());
  for (let entry = await readEntry(); entry !== null; entry = await readEntry()) yield entry;
}

async function enterLanes(path: string): Promise<{ readonly entered: readonly Lane[]; leave(): void }> {
  const limits = [
    [`path ${path}`, 1],
    [`folder ${dirname(path)}`, MAX_CALLS_PER_FOLDER],
    // The first two path components stand for the disk, because asking for the real mount point could hang too. Disks
    // are usually mounted at places such as /mnt/nas.
    [`disk ${path.split('/', 3).join('/')}`, MAX_CALLS_PER_DISK],
    ['all', MAX_CALLS],
  ] as const;
  const entered: Lane[] = [];
  const releases: (() => void)[] = [];
  const leave = (): void => {
    for (const release of releases) release();
    for (const lane of entered) if (--lane.users === 0) lanes.delete(lane.key);
  };
  try {
    for (const [key, size] of limits) {
      const lane = lanes.get(key) ?? new Lane(key, size);
      lanes.set(key, lane);
      lane.users++;
      entered.push(lane);
      releases.push(await lane.acquire());
    }
  } catch (hungPath) {
    leave();
    throw createTimeoutFault(path, `for ${LIMIT_SECONDS} s${hungPath === path ? '' : ` at ${hungPath}`}`);
  }
  return { entered, leave };
}

const createTimeoutFault = (path: string, detail: string): Fault =>
  new Fault('DISK_TIMEOUT', `cannot read ${path}: the disk has not answered ${detail}`, { data: { path } });
