// Lets the stages before a rehearsal's update go on once their services are seen to be ready. Those stages run versions
// that have already settled on the live stack, so only the update has to wait out the settle time. An opened backup
// goes on in the same way.
import { listDatabases } from '../../../core/databases/declared.ts';
import { listProjectContainers } from '../../../core/diff/containers.ts';
import { ignoreFault } from '../../../core/fault.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import type { Health } from '../../../core/status/health.ts';
import { readHealthTimes } from '../../../core/status/health-times.ts';
import { FIRST_RANDOM_PORT, findLiveStack } from '../../ask/first-answers.ts';
import type { AskedStack } from '../../ask/service-client.ts';
import type { OperationContext, Readiness } from '../../context.ts';
import { findServer } from '../../databases/find-server.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { listRunningContainers } from '../../runtime/running-containers.ts';

/** Looking for readiness may start helper containers, which would take about as long as this settle time. */
const SHORT_SETTLE_MS = 2_000;
const PROBE_TIMEOUT_MS = 10_000;

export class ReadinessWatch implements Readiness {
  /** Set once a stage has ended before its settle time. */
  hasCutShort = false;
  /** The services whose healthcheck has passed after the update, before the engine's own first check. */
  checkedEarly: readonly string[] = [];
  readonly #ctx: OperationContext;
  #isActive: boolean;
  /** Since when the update has waited only for first healthchecks, and with which containers. */
  #stable: { readonly starts: string; readonly sinceMs: number } | null = null;
  /** By `STACK SERVICE`, the ports on which the live service listens. */
  readonly #livePorts = new Map<string, readonly number[]>();
  /** The container starts that were seen to be ready, so that each is probed only until then. */
  readonly #ready = new Set<string>();

  constructor(ctx: OperationContext, isActive = true) {
    this.#ctx = ctx;
    this.#isActive = isActive && ctx.deps.settings.settleMs > SHORT_SETTLE_MS;
  }

  /** Makes all further deploys wait out the settle time. */
  end(): void {
    this.#isActive = false;
  }

  async isReady(copy: EvaluatedStack, { problems, roles }: Health, stop: AbortSignal): Promise<boolean> {
    const { desired } = copy.resolved;
    const containers = desired.swarm ? [] : listProjectContainers(copy.index, desired.project);
    const starting = containers.filter(({ state, health }) => state === 'running' && health === 'starting');
    const awaitsOnlyChecks = problems.every(({ containerId }) => starting.some(({ id }) => id === containerId));
    const signal = AbortSignal.any([stop, AbortSignal.timeout(PROBE_TIMEOUT_MS)]);
    if (!this.#isActive) {
      if (!this.#hasSettled(containers, awaitsOnlyChecks ? starting : [])) return false;
      const checks = starting.map(({ service, id }) => this.#passesHealthcheck(copy, service, id, signal));
      const isReady = await haveAllPassed(checks, signal);
      if (isReady) this.checkedEarly = starting.map(({ service }) => service);
      return isReady;
    }
    if (!awaitsOnlyChecks) return false;
    const running = desired.services.filter(({ name, replicas }) => replicas > 0 && roles[name] !== 'completed');
    const probes = running.map(async ({ name, hasHealthcheck, oneShot }): Promise<boolean> => {
      if (oneShot) return false;
      if (desired.swarm) return hasHealthcheck || this.#isServing(copy, name, signal);
      for (const container of containers.filter(({ service }) => service === name)) {
        const [{ id, health }, start] = [container, toStartKey(container)];
        if (health === 'healthy' || this.#ready.has(start)) continue;
        const probe =
          health === 'none' ? this.#isServing(copy, name, signal) : this.#passesHealthcheck(copy, name, id, signal);
        if (!(await probe)) return false;
        this.#ready.add(start);
      }
      return true;
    });
    const isReady = await haveAllPassed(probes, signal);
    // The servers that only take a dump are judged by its replay, which proves more than the settle time.
    const replayed = this.#findVariant(copy)?.only?.unchecked ?? [];
    this.hasCutShort ||= isReady && running.some(({ name }) => !replayed.includes(name));
    return isReady;
  }

  /**
   * Whether the update has waited the settle time for the first check of the `awaited` containers, and has left them running.
   * One that it has started must pass the engine's own check, because the live deploy fails on a crash before that.
   */
  #hasSettled(containers: readonly ObservedContainer[], awaited: readonly ObservedContainer[]): boolean {
    const { clock, settings } = this.#ctx.deps;
    if (awaited.length === 0 || awaited.some((container) => !this.#ready.has(toStartKey(container)))) {
      this.#stable = null;
      return false;
    }
    const starts = containers.map(toStartKey).sort().join();
    if (this.#stable?.starts !== starts) this.#stable = { starts, sinceMs: clock.nowMs() };
    return clock.nowMs() - this.#stable.sinceMs >= settings.settleMs;
  }

  #findVariant({ snapshot }: EvaluatedStack) {
    return this.#ctx.deps.state.archive.syntheticCommits.get(snapshot.revision.commit);
  }

  /** Runs the healthcheck of the Compose file or the image at once, because the engine first waits for its interval. */
  async #passesHealthcheck(copy: EvaluatedStack, service: string, id: string, signal: AbortSignal): Promise<boolean> {
    const { engine, clock } = this.#ctx.deps;
    const settings = await engine.readSettings(id, signal);
    const [kind, ...words] = settings.container.healthcheck?.test ?? [];
    if (kind !== 'CMD' && kind !== 'CMD-SHELL') return false;
    const command = kind === 'CMD' ? words : ['/bin/sh', '-c', ...words];
    const deadlineMs = clock.nowMs() + (readHealthTimes(settings).timeoutMs || Infinity);
    const { exitCode } = await engine.exec(id, { command, signal, onLine: () => {} });
    // After the update, the engine would fail a check that takes this long.
    if (!this.#isActive && clock.nowMs() > deadlineMs) return false;
    // A database also passes many healthchecks while its image is still initializing it.
    return exitCode === 0 && ((await this.#acceptsQueries(copy, service, signal)) ?? true);
  }

  /** Returns null unless the service is a declared database. Throws if its server refuses the query. */
  async #acceptsQueries(copy: EvaluatedStack, name: string, signal: AbortSignal): Promise<boolean | null> {
    const database = listDatabases(copy.stack).find(({ service }) => service === name);
    if (!database) return null;
    const server = await findServer(this.#ctx, copy.resolved.desired, database, signal);
    await server?.waitUntilReady(0);
    return server !== null;
  }

  /** Whether the service is a database that takes queries, or listens on all the ports on which the live one does. */
  async #isServing(copy: EvaluatedStack, service: string, signal: AbortSignal): Promise<boolean> {
    const acceptsQueries = await this.#acceptsQueries(copy, service, signal);
    if (acceptsQueries !== null) return acceptsQueries;
    const original = this.#findVariant(copy)?.imitation?.original;
    const live = original && findLiveStack(this.#ctx, original);
    if (!live) return false;
    const key = `${original} ${service}`;
    const expected = this.#livePorts.get(key) ?? (await listFixedPorts(live, service, signal));
    this.#livePorts.set(key, expected);
    if (expected.length === 0) return false;
    const open = await listFixedPorts({ ctx: this.#ctx, desired: copy.resolved.desired }, service, signal);
    return expected.every((port) => open.includes(port));
  }
}

const toStartKey = ({ id, detail }: ObservedContainer): string => `${id} ${detail?.startedAt}`;

async function haveAllPassed(probes: readonly Promise<boolean>[], signal: AbortSignal): Promise<boolean> {
  const ignore = (error: unknown) => (signal.aborted ? null : ignoreFault(error));
  return (await Promise.all(probes.map((probe) => probe.catch(ignore)))).every(Boolean);
}

async function listFixedPorts({ ctx, desired }: AskedStack, service: string, signal: AbortSignal): Promise<number[]> {
  const [container] = await listRunningContainers(ctx, desired, service, signal);
  if (!container) return [];
  const { relay } = (await container.findContext(`runs service ${service}`)).deps;
  const ports = await relay.listPorts(container.id, false, signal);
  return ports.filter((port) => port < FIRST_RANDOM_PORT);
}
