// Tells whether this process waits for work that takes real time: files, cryptography, compression, a program or
// an adapter's pause. Simulated time stands still meanwhile, or the machine's speed would decide which deadlines expire.
// Sockets do not count, because an answer that is slow looks like one that a test withholds.
import type { ChildProcess } from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import { syncBuiltinESMExports } from 'node:module';
import type { Transform, TransformCallback } from 'node:stream';
import timers, { setTimeout as sleep } from 'node:timers/promises';
import { getCallSites } from 'node:util';
import { createGzip } from 'node:zlib';
import { CatFileReader } from '../../src/adapters/git/objects/cat-file-reader.ts';

/** Unfinished work. Each entry tells whether it can go on without help from this process. */
type Work = Set<() => boolean>;

/** The number of event loop turns that woken code gets to start its next sleep or its next real work. */
const QUIET_TURNS = 3;

/** These adapters pause until other work ends, which may itself be waiting for the clock. */
const WAITS_FOR_OTHER_WORK = /\/(heartbeat|markers|repository-driver)\.ts$/;

function watchPromises(work: Work, prototype: object, methods: readonly string[], isWork = () => true): void {
  for (const name of methods) {
    const original = Reflect.get(prototype, name);
    Reflect.set(prototype, name, function (this: unknown, ...args: unknown[]) {
      const result: Promise<unknown> = original.apply(this, args);
      if (!isWork()) return result;
      const isRunning = () => true;
      work.add(isRunning);
      return result.finally(() => work.delete(isRunning));
    });
  }
}

function watchCompression(work: Work): void {
  // The streams of all formats share a base class that is not exported.
  let base: Transform = createGzip().destroy();
  while (!Object.hasOwn(base, '_transform')) base = Object.getPrototypeOf(base);
  const { _transform: transform } = base;
  base._transform = function (this: Transform, chunk: unknown, encoding: BufferEncoding, done: TransformCallback) {
    // With a full buffer, the stream waits for its reader, which may be waiting for the clock.
    const isRunning = () => this.readableLength < this.readableHighWaterMark;
    const end = () => work.delete(isRunning);
    work.add(isRunning);
    this.once('close', end);
    transform.call(this, chunk, encoding, (...result) => {
      this.off('close', end);
      end();
      done(...result);
    });
  };
  // A call such as `gzip(buffer, callback)` bypasses the stream, and stores its callback in this field.
  Object.defineProperty(base, 'cb', {
    set(callback: (...result: unknown[]) => void) {
      const isRunning = () => true;
      work.add(isRunning);
      const value = (...result: unknown[]): void => {
        work.delete(isRunning);
        callback(...result);
      };
      Object.defineProperty(this, 'cb', { value, writable: true });
    },
  });
}

function watchPrograms(work: Work): void {
  subscribe('child_process', (message) => {
    // A program that a test starts itself may be a server, which never ends.
    if (!getCallSites(20).some(({ scriptName }) => scriptName.endsWith('/src/adapters/process/run.ts'))) return;
    const child = (message as { process: ChildProcess }).process;
    const isRunning = () => {
      const { pid, stdin, stdout } = child;
      const isUnread = stdout && stdout.readableLength >= stdout.readableHighWaterMark;
      return pid !== undefined && !stdin?.writable && !isUnread;
    };
    work.add(isRunning);
    child.once('close', () => work.delete(isRunning));
  });
  // This program keeps its input open between requests.
  watchPromises(work, CatFileReader.prototype, ['read']);
}

/** Adapters have no clock, so they pause in real time, for example between two attempts to lock the archive store. */
function watchPauses(work: Work): void {
  watchPromises(work, timers, ['setTimeout', 'setImmediate'], () => {
    const caller = getCallSites(3)[2]?.scriptName ?? '';
    return caller.includes('/src/adapters/') && !WAITS_FOR_OTHER_WORK.test(caller);
  });
  syncBuiltinESMExports();
}

/** Node.js lists its pending file calls, but none of these. */
function watchWork(): Work {
  const work: Work = new Set();
  const subtleMethods = Object.getOwnPropertyNames(SubtleCrypto.prototype).filter((name) => name !== 'constructor');
  watchPromises(work, SubtleCrypto.prototype, subtleMethods);
  watchCompression(work);
  watchPrograms(work);
  watchPauses(work);
  return work;
}

const shared = globalThis as { realWork?: Work; __vitest_worker__?: { resolvingModules: ReadonlySet<string> } };
// Each test file of a shared process loads this module anew.
shared.realWork ??= watchWork();
const work = shared.realWork;
let hungFileCalls = 0;

/** Lets time pass during a file call that a test has made hang. */
export function ignoreFileCall<T>(call: Promise<T>): Promise<T> {
  hungFileCalls++;
  return call.finally(() => hungFileCalls--);
}

export const hasRealWork = (): boolean =>
  work.values().some((isRunning) => isRunning()) ||
  // Under Vite, another process answers a dynamic import.
  Boolean(shared.__vitest_worker__?.resolvingModules.size) ||
  process.getActiveResourcesInfo().filter((name) => /^FSReq|^CloseReq/.test(name)).length > hungFileCalls;

/** Returns when only the passing of time can make anything go on, or as soon as `isDone`. */
export async function waitForRealWork(isDone: () => boolean = () => false): Promise<void> {
  for (let quietTurns = 0; quietTurns < QUIET_TURNS;) {
    await new Promise((resolve) => setImmediate(resolve));
    if (isDone()) return;
    quietTurns = hasRealWork() ? 0 : quietTurns + 1;
    // Polling at full speed would take a core from that work.
    if (quietTurns === 0) await sleep(1);
  }
}
