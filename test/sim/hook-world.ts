// In-memory hook ports with scripted jobs, a simulated clock, and a journal that survives a crash at any call.

import { Fault } from '../../src/core/fault.ts';
import type { HookAction } from '../../src/core/hook/action.ts';
import { type JobSpec, toJobSpec } from '../../src/core/hook/job.ts';
import type { HookPhase } from '../../src/core/hook/phase.ts';
import { planActions } from '../../src/core/hook/plan-actions.ts';
import type { HookRun, HookState } from '../../src/core/hook/run-state.ts';
import type { Action as Declared } from '../../src/core/spec/kinds/hooks.ts';
import type { Job } from '../../src/core/spec/kinds/job.ts';
import type { HookResult } from '../../src/hooks/result.ts';
import { type HookHandle, resumeHooks, startHook } from '../../src/hooks/run.ts';
import type { HookDeps, HookLimits } from '../../src/hooks/session.ts';
import type { LogLine } from '../../src/ports/container-engine.ts';
import type { HookJournal, HookPorts, JobRequest, OnceRecord, StoredActionLog } from '../../src/ports/hooks.ts';
import { createClusterResolver } from '../../src/refs/cluster.ts';
import { createDnsResolver } from '../../src/refs/dns.ts';
import { resolveHookRef } from '../../src/refs/hook.ts';
import { createNodeResolver } from '../../src/refs/node.ts';
import { createRefs } from '../../src/refs/registry.ts';
import { createStackResolver } from '../../src/refs/stack.ts';
import { waitForRealWork } from './real-work.ts';
import { SimulatedClock } from './simulated-clock.ts';

/** Simulates a crash. It is not a Fault, because a crashed process cannot handle errors. */
export class CrashError extends Error {
  override readonly name = 'CrashError';
}

export interface JobScript {
  readonly lines?: readonly string[] | Iterable<string>;
  readonly exitCode?: number;
  readonly durationMs?: number;
  /** The lines that the job prints when it is killed. */
  readonly shutdownLines?: readonly string[];
  /** A kill has no effect. */
  readonly unkillable?: boolean;
  /** A side effect that runs when the job exits. */
  readonly effect?: (world: FakeWorld) => void;
}

interface FakeContainer {
  readonly name: string;
  readonly owner: string;
  readonly job: string;
  readonly script: JobScript;
  readonly environment: Readonly<Record<string, string>>;
  state: 'created' | 'running' | 'ended';
  exitCode: number;
  endsAtMs: number;
}

export const stdoutLine = (text: string): LogLine => ({ stream: 'stdout', text });

export class FakeWorld {
  readonly clock = new SimulatedClock({ seed: 1 });
  /** The running replicas of each service. Like the other state here, they survive a controller crash. */
  readonly counts = new Map<string, number>();
  /** The number of containers of each service, including stopped ones. */
  readonly containerCounts = new Map<string, number>();
  readonly containers = new Map<string, FakeContainer>();
  readonly runs = new Map<string, string>();
  readonly ran = new Map<string, OnceRecord>();
  readonly logs = new Map<string, StoredActionLog>();
  /** The observable effects, in order. */
  readonly effects: string[] = [];
  readonly scripts = new Map<string, JobScript | ((world: FakeWorld, request: JobRequest) => JobScript)>();
  reachable = true;
  unhealthy: string[] = [];
  /** Makes a scale call fail if it returns a Fault. */
  scaleFault: ((service: string, count: number) => Fault | null) | null = null;
  removeFault: ((service: string) => Fault | null) | null = null;
  exec: (command: readonly string[], signal: AbortSignal) => Promise<number> | number = () => 0;
  /** When the command that a crashed process left behind ends. */
  execEndsAtMs = 0;
  httpStatus = 200;
  /** Runs before each call takes effect, so that a test can inject manual changes and outages. */
  onCall: (name: string) => void = () => {};
  calls = 0;
  /** The phase that was planned most recently. */
  phase: HookPhase = 'post_install';
  process = new FakeProcess(this, null);

  constructor(counts: Readonly<Record<string, number>> = {}) {
    for (const [service, count] of Object.entries(counts)) {
      this.counts.set(service, count);
      this.containerCounts.set(service, count);
    }
  }

  /** Replaces the process with a new one, which crashes before or after call number `crash.at`. */
  restart(crash: { readonly at: number; readonly when: 'before' | 'after' } | null = null): FakeProcess {
    this.process.hasCrashed = true;
    this.process = new FakeProcess(this, crash);
    return this.process;
  }

  settle(): void {
    for (const container of this.containers.values())
      if (container.state === 'running' && container.endsAtMs <= this.clock.nowMs()) {
        container.state = 'ended';
        container.exitCode = container.script.exitCode ?? 0;
        this.effects.push(`${container.job} ended ${container.exitCode}`);
        container.script.effect?.(this);
      }
  }

  running(): readonly string[] {
    this.settle();
    return [...this.containers.values()]
      .filter((container) => container.state === 'running')
      .map((container) => container.job);
  }

  journaled(): readonly HookState[] {
    return [...this.runs.values()].map((text) => JSON.parse(text) as HookState);
  }

  /** Advances the clock until the work finishes, and throws if it stalls. */
  async run<T>(work: Promise<T>): Promise<T> {
    let ended = false;
    const end = () => {
      ended = true;
    };
    work.then(end, end);
    for (let turns = 0; ; turns++) {
      await waitForRealWork(() => ended);
      if (ended) return work;
      const next = this.clock.nextWakeMs();
      if (next === null && turns > 50) throw new Error('the work stalled with no pending timers');
      if (next !== null) {
        turns = 0;
        await this.clock.advance(Math.max(0, next - this.clock.nowMs()));
      }
    }
  }

  /** Works like `run`, but returns null if the process crashes. */
  async runUntilCrash<T>(work: Promise<T>): Promise<T | null> {
    const { process } = this;
    const crash = new Promise<null>((resolve) => {
      process.onCrash = () => resolve(null);
    });
    const alive = work.catch((error: unknown) => {
      if (error instanceof CrashError) return null;
      throw error;
    });
    return this.run(Promise.race([alive, crash]));
  }

  jobs(declared: Readonly<Record<string, Partial<Job>>>): ReadonlyMap<string, JobSpec> {
    return new Map(
      Object.entries(declared).map(([name, job]) => [
        name,
        toJobSpec(name, { apiVersion: 'windlass/v1', kind: 'Job', service: 'app', ...job } as Job),
      ]),
    );
  }

  plan(phase: HookPhase, list: readonly Declared[], jobs: Readonly<Record<string, Partial<Job>>> = {}) {
    this.phase = phase;
    return planActions({ phase, lists: [list], jobs: this.jobs(jobs) });
  }

  start(actions: readonly HookAction[], options: StartOptions = {}): HookHandle {
    return startHook(this.process.deps(options.limits), {
      run: { ...RUN, phase: this.phase, ...options.run },
      revision: 'abc',
      actions,
      ...(options.signal ? { signal: options.signal } : {}),
    });
  }

  resume(): Promise<readonly HookResult[]> {
    return resumeHooks(this.process.journal.all(), () => this.process.deps());
  }
}

export interface StartOptions {
  readonly run?: Partial<HookRun>;
  readonly signal?: AbortSignal;
  readonly limits?: Partial<HookLimits>;
}

export const RUN: HookRun = {
  stack: 'sso',
  project: 'sso',
  home: '/state/stacks',
  operation: 'install',
  phase: 'post_install',
  digest: 'd1',
  attempt: 1,
};

/** One controller process, from its start to its crash. */
export class FakeProcess {
  readonly world: FakeWorld;
  readonly crash: { readonly at: number; readonly when: 'before' | 'after' } | null;
  hasCrashed = false;
  calls = 0;
  onCrash: () => void = () => {};
  readonly notes: string[] = [];

  constructor(world: FakeWorld, crash: { readonly at: number; readonly when: 'before' | 'after' } | null) {
    this.world = world;
    this.crash = crash;
  }

  kill(): void {
    this.hasCrashed = true;
    this.onCrash();
  }

  #throwCrash(): never {
    this.kill();
    throw new CrashError('the process has crashed');
  }

  enter(name: string): () => void {
    if (this.hasCrashed) throw new CrashError('the process has crashed');
    this.calls++;
    this.world.calls++;
    this.world.settle();
    this.world.onCall(name);
    if (this.hasCrashed) throw new CrashError('the process has crashed');
    const isHere = this.crash?.at === this.calls;
    if (isHere && this.crash?.when === 'before') this.#throwCrash();
    return () => {
      if (this.hasCrashed) throw new CrashError('the process has crashed');
      if (isHere) this.#throwCrash();
    };
  }

  async #call<T>(name: string, signal: AbortSignal, effect: () => T | Promise<T>): Promise<T> {
    await Promise.resolve();
    const leave = this.enter(name);
    if (signal.aborted) throw new Fault('CANCELLED', 'cancelled', { cause: signal.reason });
    if (!this.world.reachable) throw new Fault('ENGINE_UNREACHABLE', 'no engine connection');
    const result = await effect();
    leave();
    return result;
  }

  readonly journal: HookJournal = {
    load: (key) => {
      const text = this.world.runs.get(key);
      return text === undefined ? null : (JSON.parse(text) as HookState);
    },
    save: (key, state) => {
      const leave = this.enter('save');
      this.world.runs.set(key, JSON.stringify(state));
      leave();
    },
    clear: (key) => void this.world.runs.delete(key),
    all: () => this.world.journaled(),
    ranOnce: (key) => this.world.ran.get(key) ?? null,
    saveRanOnce: (key, ran) => {
      const leave = this.enter('saveRanOnce');
      this.world.ran.set(key, ran);
      leave();
    },
    saveLog: (run, log) => {
      const leave = this.enter('saveLog');
      this.world.logs.set(`${run.phase}/${log.id}`, log);
      leave();
    },
    clearLogs: () => {
      const leave = this.enter('clearLogs');
      this.world.logs.clear();
      leave();
    },
    logs: () => [...this.world.logs.values()],
  };

  readonly ports: HookPorts = {
    hasFinished: (_service, signal) => this.#call('hasFinished', signal, () => false),
    replicas: (service, signal) => this.#call('replicas', signal, () => this.world.counts.get(service) ?? 0),
    scale: (service, count, signal) =>
      this.#call('scale', signal, () => {
        const fault = this.world.scaleFault?.(service, count);
        if (fault) throw fault;
        if (this.world.counts.get(service) !== count) this.world.effects.push(`${service} ${count}`);
        this.world.counts.set(service, count);
        this.world.containerCounts.set(service, Math.max(count, this.world.containerCounts.get(service) ?? 0));
      }),
    numbers: (service, signal) =>
      this.#call('numbers', signal, () =>
        Array.from({ length: this.world.containerCounts.get(service) ?? 0 }, (_, index) => index + 1),
      ),
    removeOthers: (service, numbers, signal) =>
      this.#call('removeOthers', signal, () => {
        const fault = this.world.removeFault?.(service);
        if (fault) throw fault;
        this.world.containerCounts.set(service, Math.max(...numbers, this.world.counts.get(service) ?? 0));
      }),
    unhealthy: (_services, signal) => this.#call('unhealthy', signal, () => this.world.unhealthy),
    startJob: (request, signal) =>
      this.#call('startJob', signal, () => {
        const { containers, scripts, clock, effects: story } = this.world;
        if (containers.has(request.name)) return;
        for (const [name, container] of containers) if (container.owner === request.owner) containers.delete(name);
        const configured = scripts.get(request.job.name) ?? {};
        const script = typeof configured === 'function' ? configured(this.world, request) : configured;
        story.push(`${request.job.name} started`);
        containers.set(request.name, {
          name: request.name,
          owner: request.owner,
          job: request.job.name,
          environment: request.job.environment,
          script,
          state: 'running',
          exitCode: 0,
          endsAtMs: clock.nowMs() + (script.durationMs ?? 100),
        });
      }),
    watchJob: (name, onLine, signal) =>
      this.#call('watchJob', signal, async () => {
        const found = this.world.containers.get(name);
        if (!found) throw new Fault('ENGINE_REFUSED', `no such container ${name}`);
        for (const line of found.script.lines ?? []) onLine(stdoutLine(line));
        while (found.state !== 'ended') {
          await this.world.clock.sleep(Math.min(1_000, Math.max(1, found.endsAtMs - this.world.clock.nowMs())), signal);
          if (this.hasCrashed) throw new CrashError('the process has crashed');
          if (!this.world.reachable) throw new Fault('ENGINE_UNREACHABLE', 'no engine connection');
          this.world.settle();
        }
        if (found.exitCode === 137) for (const line of found.script.shutdownLines ?? []) onLine(stdoutLine(line));
        return found.exitCode;
      }),
    findJob: (name, signal) =>
      this.#call('findJob', signal, () => {
        const found = this.world.containers.get(name);
        if (!found) return { kind: 'absent' } as const;
        return found.state === 'ended'
          ? ({ kind: 'ended', exitCode: found.exitCode } as const)
          : ({ kind: found.state } as const);
      }),
    killJob: (name, signal) =>
      this.#call('killJob', signal, async () => {
        const found = this.world.containers.get(name);
        if (!found || found.state === 'ended') return;
        if (found.script.unkillable) {
          await this.world.clock.sleep(1_000, signal);
          throw new Fault('ENGINE_REFUSED', 'it does not end');
        }
        found.state = 'ended';
        found.exitCode = 137;
        this.world.effects.push(`${found.job} killed`);
      }),
    removeJob: (name, signal) =>
      this.#call('removeJob', signal, () => {
        this.world.effects.push(`${this.world.containers.get(name)?.job} removed`);
        this.world.containers.delete(name);
      }),
    exec: (request, onLine, signal) =>
      this.#call('exec', signal, async () => {
        this.world.effects.push(`exec ${request.command.join(' ')}`);
        onLine(stdoutLine('hello'));
        return this.world.exec(request.command, signal);
      }),
    loadJobSecrets: (_job, signal) => this.#call('loadJobSecrets', signal, () => {}),
    isExecRunning: (_request, signal) =>
      this.#call('isExecRunning', signal, () => this.world.clock.nowMs() < this.world.execEndsAtMs),
    endExec: ({ service }, signal) =>
      this.#call('endExec', signal, () => void this.world.effects.push(`exec in ${service} ended`)),
    http: (call, signal) =>
      this.#call('http', signal, () => {
        this.world.effects.push(`${call.method} ${call.url}`);
        return { status: this.world.httpStatus, body: 'answer' };
      }),
    backup: (_reason, signal) => this.#call('backup', signal, () => void this.world.effects.push('backup')),
  };

  deps(limits: Partial<HookLimits> = {}): HookDeps {
    return {
      ports: this.ports,
      journal: this.journal,
      clock: this.world.clock,
      refs: createRefs({
        hook: resolveHookRef,
        node: createNodeResolver(() => ({ ip: '10.0.0.7' })),
        cluster: createClusterResolver(() => ({ 'node-count': 3 })),
        dns: createDnsResolver(async () => ['10.0.0.9']),
        stack: createStackResolver({ exists: (name) => name === 'pg', revision: () => 'rev', containerId: () => null }),
      }),
      redact: (text) => text.replaceAll('hunter2', '[redacted]'),
      note: (line) => this.notes.push(line),
      limits: { restoreMs: 60_000, killMs: 10_000, ...limits },
    };
  }
}
