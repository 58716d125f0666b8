// Finds the services with `quiesce: auto` that a backup must stop even if their files hold still. It looks at what runs
// in their containers and at what earlier stops have shown, so the name of an image does not matter.
import { forEachConcurrently } from '../../core/async/concurrency.ts';
import { HEADER_BYTES, isInWalMode } from '../../core/databases/file-formats.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import type { QuiesceSetting } from '../../core/spec/kinds/backup.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { ContainerEngine } from '../../ports/container-engine.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import type { OperationContext } from '../context.ts';
import {
  type FileSearch,
  KNOWN_SERVERS,
  type KnownServer,
  runsOnlyKnownPrograms,
  selectCommandLines,
} from '../lifecycle/known-servers.ts';
import { listRunningContainers, type RunningContainer } from '../lifecycle/running-containers.ts';
import type { ServerFacts } from '../lifecycle/server-settings.ts';
import type { BackupSource, DataLocation, LacksNames } from './capture/data-location.ts';
import { describeExitSave, listWrittenMounts, readStopEvidence } from './stop-evidence.ts';

export interface ServerQuery {
  readonly stack: string;
  readonly desired: Desired;
  readonly locations: readonly DataLocation[];
  readonly captured: readonly BackupSource[];
  readonly modes: ReadonlyMap<string, QuiesceSetting>;
  readonly signal: AbortSignal;
}

const SERVICES_AT_ONCE = 4;
const SEARCH_MINUTES = 5;
/** Matches an exclusion such as `*-wal` or `app.db-*`. */
const LOG_EXCLUSION = /[-.]wal\*?$|\.(?:db|sqlite3?)-\*$/;
const UNPROVEN = 'no stop has shown yet that it saves nothing on exit';
const OUTDATED = 'no recent stop has shown that it saves nothing on exit';

/** On Swarm, the `payloads` port of `ctx` must reach the node of each source. */
export class ServerInspector {
  readonly #ctx: OperationContext;
  readonly #query: ServerQuery;
  #containers: Promise<readonly RunningContainer[]> | undefined;
  #lacksNames: LacksNames = () => false;
  readonly #reasons = new Map<string, string | null>();
  readonly #processes = new Map<RunningContainer, Promise<readonly string[]>>();
  readonly #unproven = new Map<string, string>();
  /** The services whose processes do not tell whether they need a stop. */
  readonly #unknown = new Set<string>();

  constructor(ctx: OperationContext, query: ServerQuery) {
    this.#ctx = ctx;
    this.#query = query;
  }

  /**
   * Returns the reason for each service that needs a stop. A service that cannot be inspected needs one too, and so
   * does one without evidence. A second call adds to the result of the first.
   */
  async findServersToStop(lacksNames: LacksNames = () => false): Promise<ReadonlyMap<string, string>> {
    const { modes, signal } = this.#query;
    const services = [...modes.keys()].filter(
      (service) => modes.get(service) === 'auto' && !this.#reasons.get(service),
    );
    // An engine that does not answer fails the backup, and is no reason for a stop.
    await this.#listContainers(services);
    this.#lacksNames = lacksNames;
    await forEachConcurrently(services, SERVICES_AT_ONCE, async (service) => {
      try {
        this.#reasons.set(service, await this.#findReason(service));
      } catch (error) {
        if (signal.aborted || !(error instanceof Fault) || isLeaseLost(error)) throw error;
        this.#reasons.set(service, `it could not be checked for data that it saves only on exit: ${error.message}`);
      }
    });
    return this.reasons;
  }

  /** The reasons that were found so far, by service. */
  get reasons(): ReadonlyMap<string, string> {
    const found = new Map<string, string>();
    for (const service of this.#query.modes.keys()) {
      const reason = this.#reasons.get(service) ?? this.#unproven.get(service);
      if (reason) found.set(service, this.#ctx.deps.redact(reason));
    }
    return found;
  }

  /** Whether the only reason to stop the service is that no stop has shown yet what it saves. */
  isUnproven(service: string): boolean {
    return !this.#reasons.get(service) && this.#unproven.has(service);
  }

  /** Lists the containers of those `services` whose fate depends on what their stop shows. */
  listCandidates(services: readonly string[]): Promise<readonly RunningContainer[]> {
    return this.#listContainers(services.filter((name) => this.#unknown.has(name) && !this.#reasons.get(name)));
  }

  /** Describes the side effects of stopping the services. A container that cannot be inspected is left out. */
  async listStopWarnings(services: readonly string[]): Promise<readonly string[]> {
    const warnings = new Set<string>();
    for (const container of await this.#listContainers(services)) {
      const processes = (await this.#listProcesses(container).catch(ignoreFault)) ?? [];
      for (const server of KNOWN_SERVERS) {
        const commandLines = selectCommandLines(server, processes);
        if (commandLines.length === 0) continue;
        const warning = await server.findStopWarning?.(this.#getFacts(container, commandLines)).catch(ignoreFault);
        if (warning) warnings.add(`service ${container.service}: ${warning}`);
      }
    }
    return [...warnings];
  }

  async #listContainers(services: readonly string[]): Promise<readonly RunningContainer[]> {
    if (services.length === 0) return [];
    const { desired, signal } = this.#query;
    this.#containers ??= listRunningContainers(this.#ctx, desired.project, desired.swarm !== undefined, signal);
    return (await this.#containers).filter(({ service }) => services.includes(service));
  }

  /** Returns null if nothing says that the service needs a stop. */
  async #findReason(service: string): Promise<string | null> {
    const sources = this.#query.captured.filter(({ services }) => services.includes(service));
    for (const container of await this.#listContainers([service])) {
      const reason = (await this.#judgeProcesses(container, sources)) ?? (await this.#judgeLogs(container, sources));
      if (reason !== null) return reason;
      if (!runsOnlyKnownPrograms(await this.#listProcesses(container))) this.#unknown.add(service);
    }
    return this.#unknown.has(service) ? this.#judgeEvidence(service) : null;
  }

  #judgeEvidence(service: string): string | null {
    const { stack, locations } = this.#query;
    const evidence = readStopEvidence(this.#ctx.deps, stack, service);
    const targets = listWrittenMounts(locations, service).map(({ target }) => target);
    const lack = evidence?.proven && evidence.unchanged.length === 0 ? OUTDATED : UNPROVEN;
    if (!targets.every((target) => evidence?.unchanged.includes(target)))
      this.#unproven.set(service, evidence?.doubt ? `${lack}; at its last stop, ${evidence.doubt}` : lack);
    return describeExitSave(evidence, targets);
  }

  async #judgeProcesses(container: RunningContainer, sources: readonly BackupSource[]): Promise<string | null> {
    const processes = await this.#listProcesses(container);
    for (const server of KNOWN_SERVERS) {
      const commandLines = selectCommandLines(server, processes);
      if (commandLines.length === 0 || !(await this.#needsStop(server, container, commandLines))) continue;
      if (!server.onlyWith) return server.reason;
      for (const source of sources) if (await this.#findFile(source, server.onlyWith)) return server.reason;
    }
    return null;
  }

  /**
   * Only a stop gets the rows of a write-ahead log that the archive lacks into the database's file. A stop cannot be
   * trusted to show that, because the log may happen to be empty.
   */
  async #judgeLogs(container: RunningContainer, sources: readonly BackupSource[]): Promise<string | null> {
    const { locations, signal } = this.#query;
    const glob = sources.flatMap(({ exclude }) => exclude).find((glob) => LOG_EXCLUSION.test(glob));
    if (glob !== undefined) return `\`backup.exclude\` leaves out ${glob}, where a database has its latest rows`;
    const mounts = listWrittenMounts(locations, container.service);
    for (const { target, source } of mounts) {
      if (source.kind !== 'file' || mounts.some((other) => other.target === `${target}-wal`)) continue;
      const file = await requireEngine(container).readFileStart(container.id, target, HEADER_BYTES, signal);
      if (file && isInWalMode(file.bytes))
        return `the SQLite file ${target} is mounted without its log, which has its latest rows; mount its folder instead`;
    }
    return null;
  }

  async #needsStop(server: KnownServer, container: RunningContainer, commandLines: readonly string[]) {
    return (await server.needsStop?.(this.#getFacts(container, commandLines))) ?? true;
  }

  #getFacts(container: RunningContainer, commandLines: readonly string[]): ServerFacts {
    const { signal } = this.#query;
    const engine = requireEngine(container);
    return {
      commandLines,
      readSettings: async () => (await engine.readSettings(container.id, signal)).container,
      readFile: (path: string) => engine.readFile(container.id, path, signal),
    };
  }

  async #listProcesses(container: RunningContainer): Promise<readonly string[]> {
    const { signal } = this.#query;
    const listing = this.#processes.get(container) ?? requireEngine(container).listProcesses(container.id, signal);
    this.#processes.set(container, listing);
    return await listing;
  }

  async #findFile({ source }: BackupSource, { names, depth }: FileSearch): Promise<string | null> {
    if (source.kind === 'file' || names.length === 0 || this.#lacksNames(source, names)) return null;
    const { payloads } = requireArchiveTools(this.#ctx.deps);
    const timeout = AbortSignal.timeout(SEARCH_MINUTES * 60_000);
    const signal = AbortSignal.any([this.#query.signal, timeout]);
    return payloads.findFile(source, names, depth, signal).catch((error: unknown) => {
      if (!timeout.aborted) throw error;
      throw new Fault('PAYLOAD_STALLED', `a search of its data took more than ${SEARCH_MINUTES} minutes`);
    });
  }
}

function requireEngine({ service, id, engine }: RunningContainer): ContainerEngine {
  if (engine && id !== '') return engine;
  throw new Fault('ENGINE_UNREACHABLE', `the container of a task of service ${service} cannot be reached`);
}
