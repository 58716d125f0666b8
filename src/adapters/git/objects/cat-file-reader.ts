// Reads objects through `git cat-file --batch`. The process starts on demand, stops when idle and restarts after a
// crash.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import type { ProgramInput, Programs, StreamedChild } from '../../process/run.ts';
import { buildMirrorCommand } from '../git-command.ts';
import { BatchParser, type BatchResponse } from './batch-parser.ts';
import {
  createDamagedObjectFault,
  createMissingObjectFault,
  createOversizedObjectFault,
  type GitObject,
  isOid,
  type ObjectReader,
  requireOid,
  verifyObjectHash,
} from './object-reader.ts';

const IDLE_MS = 30_000;
/** A read that takes longer than this is treated as hung. */
export const RESPONSE_TIMEOUT_MS = 60_000;

interface PendingRead {
  readonly oid: string;
  readonly maxBytes: number;
  readonly resolve: (object: GitObject) => void;
  readonly reject: (error: unknown) => void;
  /** Counts the attempts, because a read is retried when git exits before responding. */
  attempts: number;
}

type Session = Promise<StreamedChild>;

export function buildReadCommand(gitDir: string, args: readonly string[]): ProgramInput {
  const command = buildMirrorCommand(gitDir, args);
  // `trust verify` reads untrusted repositories, which must not supply global settings or trigger a fetch.
  const env = { ...command.env, HOME: '/dev/null', GIT_CONFIG_GLOBAL: '/dev/null', GIT_ALLOW_PROTOCOL: '' };
  return { ...command, env, graceMs: 500 };
}

export class CatFileReader implements ObjectReader {
  readonly #gitDir: string;
  readonly #programs: Programs;
  readonly #idleMs: number;
  #session: Session | null = null;
  #waiting: PendingRead[] = [];
  #idleTimer: NodeJS.Timeout | undefined;
  #responseTimer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(gitDir: string, programs: Programs, idleMs = IDLE_MS) {
    this.#idleMs = idleMs;
    this.#gitDir = gitDir;
    this.#programs = programs;
  }

  read(oid: string, maxBytes: number): Promise<GitObject> {
    requireOid(oid);
    if (this.#closed) return Promise.reject(new Error('the reader is closed'));
    return new Promise((resolve, reject) => this.#send({ oid, maxBytes, resolve, reject, attempts: 0 }));
  }

  async findByPrefix(prefix: string): Promise<readonly string[]> {
    const command = buildReadCommand(this.#gitDir, ['rev-parse', `--disambiguate=${prefix}`]);
    const { exitCode, stdout, stderr } = await this.#programs.run({ ...command, deadlineMs: RESPONSE_TIMEOUT_MS });
    if (exitCode !== 0) throw new Fault('GIT_UNREACHABLE', `cannot expand the object ID ${prefix}: ${stderr}`);
    return stdout.split('\n').filter(isOid);
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#stop();
  }

  #send(request: PendingRead): void {
    request.attempts += 1;
    clearTimeout(this.#idleTimer);
    this.#session ??= this.#start();
    const session = this.#session;
    session.then(
      (child) => {
        // Git exited before this read was queued, so it was not retried with the others.
        if (this.#session !== session) return this.#retry(request);
        this.#waiting.push(request);
        if (this.#waiting.length === 1) this.#resetTimers();
        child.stdin.write(`${request.oid}\n`);
      },
      (error: unknown) => {
        if (this.#session === session) this.#session = null;
        request.reject(error);
      },
    );
  }

  #retry(request: PendingRead): void {
    const { oid } = request;
    if (this.#closed) request.reject(new Fault('GIT_UNREACHABLE', `git exited while reading object ${oid}`));
    else if (request.attempts > 2)
      request.reject(
        new Fault(
          'GIT_UNREACHABLE',
          `git exited repeatedly while reading object ${oid} from the mirror ${this.#gitDir}; unless another process is killing git, the mirror is damaged: stop Windlass and remove that folder to fetch it again`,
        ),
      );
    else this.#send(request);
  }

  #start(): Session {
    const parser = new BatchParser(
      () => this.#waiting[0]?.maxBytes ?? 0,
      (response) => this.#handleResponse(response),
      () => void this.#stop(),
    );
    const session = this.#spawn(parser);
    const onExit = (): void => {
      if (this.#session === session) this.#dropSession();
    };
    session.then(
      (child) => child.exited.then(onExit),
      () => {},
    );
    return session;
  }

  async #spawn(parser: BatchParser): Promise<StreamedChild> {
    const child = await this.#programs.spawnStream(buildReadCommand(this.#gitDir, ['cat-file', '--batch']));
    child.stdout.on('data', (chunk: Buffer) => parser.write(chunk));
    child.stdout.resume();
    return child;
  }

  #handleResponse(response: BatchResponse): void {
    const request = this.#waiting.shift();
    this.#resetTimers();
    if (request === undefined) return void this.#stop();
    try {
      if (response.kind === 'missing')
        throw this.#isLoose(request.oid)
          ? createDamagedObjectFault(request.oid)
          : createMissingObjectFault(request.oid);
      if (response.kind === 'too-large')
        throw createOversizedObjectFault(request.oid, response.sizeBytes, request.maxBytes);
      request.resolve(verifyObjectHash(request.oid, response.type, response.bytes));
    } catch (error) {
      request.reject(error);
    }
  }

  /** Git also reports an object as missing when its loose file exists but is unreadable. */
  #isLoose(oid: string): boolean {
    return existsSync(join(this.#gitDir, 'objects', oid.slice(0, 2), oid.slice(2)));
  }

  /** Starts the response timer if reads are pending, and the idle timer otherwise. */
  #resetTimers(): void {
    clearTimeout(this.#responseTimer);
    clearTimeout(this.#idleTimer);
    if (this.#waiting.length > 0)
      this.#responseTimer = setTimeout(() => void this.#stop(), RESPONSE_TIMEOUT_MS).unref();
    else this.#idleTimer = setTimeout(() => void this.#stop(), this.#idleMs).unref();
  }

  async #stop(): Promise<void> {
    const session = this.#session;
    if (session === null) return;
    this.#dropSession();
    const child = await session.catch(() => null);
    // Git exits when its input closes. The kill covers a process that hangs.
    child?.stdin.end();
    await child?.kill();
  }

  #dropSession(): void {
    clearTimeout(this.#responseTimer);
    clearTimeout(this.#idleTimer);
    this.#session = null;
    const lost = this.#waiting;
    this.#waiting = [];
    for (const request of lost) this.#retry(request);
  }
}
