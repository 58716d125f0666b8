// Restores an archive as a drill does, and keeps the copy running beside the live stack until it is closed.
//
// Retention learns of an opened archive from the temporary stack's record. A mark on the archive itself would be
// overwritten when the archive is opened twice.

import { describeUncoveredData } from '../../../core/archive/partial.ts';
import { listAskedServices } from '../../../core/ask/settings.ts';
import { Fault } from '../../../core/fault.ts';
import { selectOperationPhases } from '../../../core/hook/select-phases.ts';
import { describePublicName } from '../../../core/opened-backup/opened-site.ts';
import { assignService, listOtherPorts, type PortRequest } from '../../../core/opened-backup/ports.ts';
import { formatStackId, getProjectName } from '../../../core/state/stack-id.ts';
import { publishEvent } from '../../../state/event-bus.ts';
import { isLeaseLost } from '../../../state/lease-scope.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext, Readiness } from '../../context.ts';
import { withStackAccess } from '../../guards/with-stack-run.ts';
import { findNeighbours } from '../../links/neighbours.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import {
  archiveStatelessNeighbours,
  assertNamesFree,
  type CopyOptions,
  createIsolatedContext,
  listMembers,
  type Member,
  removeCopies,
  restoreCopies,
} from '../drill/copies.ts';
import { findRecoveryArchive } from '../drill/drill.ts';
import { toOpenLease } from '../drill/drill-lease.ts';
import { ReadinessWatch } from '../drill/readiness.ts';
import { toFirstBootName } from '../first-boot.ts';
import { type ArchiveChoice, chooseArchives } from './choose-archives.ts';
import { type DatabaseClient, listDatabaseClients } from './database-clients.ts';
import { type OpenedPort, PortForwarder } from './port-forwarder.ts';

/** How many copies of one stack can be open at a time. */
const MAX_COPIES = 9;
/**
 * The longest stack name that leaves room for `-open9` and the suffix of a first boot. If a suffix were cut off, two
 * copies could get the same name.
 */
const MAX_BASE_NAME = 51;
/** How many published ports get an address by default, since a stack may publish a range of thousands. */
const MAX_PUBLISHED_PORTS = 100;

export interface OpenInput extends ArchiveChoice {
  readonly stack: string;
  /** Further ports to forward, in addition to those that the archived version publishes. */
  readonly ports: readonly PortRequest[];
  /** Counts from the moment at which the copy is ready. */
  readonly durationMs: number;
}

export interface OpenedCopy {
  readonly stack: string;
  /** The ID of the temporary stack. */
  readonly copy: string;
  readonly archive: string;
  readonly madeAtMs: number;
}

export interface OpenedBackup extends OpenedCopy {
  readonly untilMs: number;
  /** The copies of the stacks that this one needs. */
  readonly others: readonly OpenedCopy[];
  readonly ports: readonly OpenedPort[];
  readonly databases: readonly DatabaseClient[];
  /** What the copy lacks, and where it may lead to the live site. */
  readonly warnings: readonly string[];
}

export interface OpenOptions extends Omit<CopyOptions, 'note'> {
  readonly note: (line: string) => void;
  /** Who has opened the backup, for the event. */
  readonly trigger: string;
  readonly onOpened: (opened: OpenedBackup) => void;
}

interface Session {
  readonly id: string;
  readonly members: readonly Member[];
  readonly toName: (stack: string) => string;
  readonly forwarder: PortForwarder;
  /** The ports that the user has named. */
  readonly ports: readonly OpenedPort[];
}

/**
 * Returns once the copy is removed. If the signal aborts before `onOpened`, this throws its reason. After that, the
 * signal only closes the backup.
 */
export async function openBackup(
  parent: OperationContext,
  input: OpenInput,
  options: OpenOptions,
): Promise<OpenedBackup> {
  const { stack } = input;
  const { note, signal } = options;
  const ctx = parent.forStack(stack);
  const { deps } = ctx;
  requireArchiveTools(deps);
  const choose = await chooseArchives(deps, stack, input, note);
  const neighbours = await findNeighbours(ctx, stack, signal);
  await archiveStatelessNeighbours(ctx, neighbours, signal);
  const findOther = (name: string) => findRecoveryArchive(deps, name);
  const members = await listMembers(deps, stack, () => {}, {}, neighbours, findOther, choose);
  const forwarder = new PortForwarder(ctx, note);
  try {
    // Listen before the restore, so that a wrong or taken port fails at once.
    const ports = await listenOnRequested(forwarder, members.at(-1)!, input.ports);
    if (ports.length === 0 && deps.store.applied(stack)?.desired.services.every(({ ports }) => ports.length === 0))
      note(`${stack} publishes no port; to reach one of its services, start again with --port SERVICE:PORT`);
    await removeCopies(ctx, note);
    return await withFreeNames(ctx, members, signal, (toName, signal) =>
      keepOpen(ctx, { id: deps.clock.id(), members, toName, forwarder, ports }, input, { ...options, signal }),
    );
  } finally {
    await forwarder.close();
  }
}

async function listenOnRequested(
  forwarder: PortForwarder,
  { manifest }: Member,
  requests: readonly PortRequest[],
): Promise<readonly OpenedPort[]> {
  const services = manifest.images.map(({ service }) => service);
  const databases = (manifest.databases ?? []).map(({ service }) => service);
  const ports: OpenedPort[] = [];
  for (const request of requests) ports.push(await forwarder.listen(assignService(request, services, databases)));
  return ports;
}

/**
 * Runs `work` under the leases of the first free names among `STACK-open`, `STACK-open2` and so on. It does not take the
 * node's drill lease, for which drills and rehearsals would wait for hours.
 */
async function withFreeNames<T>(
  ctx: OperationContext,
  members: readonly Member[],
  signal: AbortSignal,
  work: (toName: Session['toName'], signal: AbortSignal) => Promise<T>,
): Promise<T> {
  for (let number = 1; ; number++) {
    const toName = (stack: string): string =>
      formatStackId(
        `${getProjectName(stack).slice(0, MAX_BASE_NAME)}-open${number === 1 ? '' : number}`,
        ctx.node.name,
      );
    const copies = members.map(({ stack }) => toName(stack));
    const leases = [...new Set(copies)].flatMap((copy) => [toFirstBootName(copy), copy]).map(toOpenLease);
    let hasStarted = false;
    try {
      return await withStackAccess(ctx.deps, [], { leases, signal, exclusive: true }, async (signal) => {
        await assertNamesFree(ctx, copies);
        hasStarted = true;
        return work(toName, signal);
      });
    } catch (error) {
      const isTaken = !hasStarted && error instanceof Fault && (error.code === 'LOCK_HELD' || error.code === 'USAGE');
      if (!isTaken || isLeaseLost(error) || number === MAX_COPIES) throw error;
    }
  }
}

async function keepOpen(
  ctx: OperationContext,
  session: Session,
  { stack, durationMs }: OpenInput,
  options: OpenOptions,
): Promise<OpenedBackup> {
  const { deps } = ctx;
  const { signal, note, trigger } = options;
  const copy = session.toName(stack);
  let opened: OpenedBackup;
  try {
    const started = await startCopies(ctx, session, options);
    signal.throwIfAborted();
    opened = { ...started, untilMs: deps.clock.nowMs() + durationMs };
    const message = `${trigger} opened archive ${opened.archive.slice(0, 12)} as ${copy}`;
    publishEvent(deps, { stack, level: 'info', reason: 'BackupOpened', message, revision: '' });
    options.onOpened(opened);
    await deps.clock.sleep(durationMs, signal).then(
      () => note('the time limit has passed'),
      () => {},
    );
  } finally {
    await session.forwarder.close();
    await removeCopies(ctx, note);
  }
  if (deps.state.archive.activeDrills.get(session.id) === null) return opened;
  throw new Fault('ENGINE_REFUSED', `cannot remove ${copy}`, {
    data: { cure: 'the controller retries automatically, and so does the next drill or `windlass backups open`' },
  });
}

async function startCopies(
  ctx: OperationContext,
  session: Session,
  options: OpenOptions,
): Promise<Omit<OpenedBackup, 'untilMs'>> {
  const { id, members, toName } = session;
  const subject = members.at(-1)!;
  const copy = toName(subject.stack);
  const warnings = describeUncoveredData(subject.manifest).map((gap) => `the archive is partial: ${gap}`);
  const warn = (line: string): void => void warnings.push(line);
  const isolatedCtx = createIsolatedContext(ctx);
  isolatedCtx.readiness = watchReadiness(ctx);
  // A service that needs the Internet to become healthy must not keep anyone from the database.
  const purpose = { subjects: session.ports.map(({ service }) => service), keepsBroken: true };
  const request = { id, members, purpose, opened: { toName } };
  const { evaluated, fault, failures } = await restoreCopies(ctx, isolatedCtx, request, options);
  if (fault) warn(`${copy} runs only in part: ${fault.message}; see \`windlass logs ${copy}\``);
  for (const [name, failure] of failures) warn(`cannot open ${name}, which ${subject.stack} uses: ${failure}`);
  const running = members.filter(({ stack }) => !failures.has(stack));
  const databases: DatabaseClient[] = [];
  for (const member of running.toReversed()) {
    const applied = ctx.deps.store.applied(toName(member.stack));
    if (applied) databases.push(...(await listDatabaseClients(isolatedCtx, applied, member, { ...options, warn })));
  }
  const describe = ({ stack, archive, manifest }: Member): OpenedCopy => ({
    stack,
    copy: toName(stack),
    archive,
    madeAtMs: manifest.madeAtMs,
  });
  const ports = await forwardPorts(session, evaluated, warn);
  return { ...describe(subject), others: running.slice(0, -1).map(describe), ports, databases, warnings };
}

/** An opened backup proves nothing by staying up. Its hooks still get the settle time, because they are not tried again. */
function watchReadiness(ctx: OperationContext): Readiness {
  const watch = new ReadinessWatch(ctx);
  const { after: phases } = selectOperationPhases('restore');
  return {
    isReady: async (copy, ...sample) =>
      !phases.some((phase) => copy.stack.hooks[phase]?.length) && watch.isReady(copy, ...sample),
  };
}

/** Returns only the ports whose service can be reached. */
async function forwardPorts(
  { forwarder, ports: requested }: Session,
  { stack, resolved: { desired: copy } }: EvaluatedStack,
  warn: (line: string) => void,
): Promise<readonly OpenedPort[]> {
  const publicNames = new Map(Object.entries(copy.sandbox?.hosts ?? {}));
  for (const { name, host } of listAskedServices(stack, copy)) if (host !== null) publicNames.set(name, host);
  forwarder.start(copy, publicNames);
  const published = listOtherPorts(copy.sandbox?.ports ?? {}, requested);
  if (published.length > MAX_PUBLISHED_PORTS)
    warn(`only ${MAX_PUBLISHED_PORTS} of ${published.length} published ports get an address; name others with --port`);
  const unreachable = new Set<string>();
  for (const service of new Set([...requested, ...published].map((port) => port.service))) {
    const obstacle = await forwarder.findObstacle(service);
    if (obstacle === null) continue;
    unreachable.add(service);
    warn(`the ports of ${service} get no address: ${obstacle}`);
  }
  const isReachable = ({ service }: { readonly service: string }): boolean => !unreachable.has(service);
  const ports = requested.filter(isReachable);
  for (const port of published.filter(isReachable).slice(0, MAX_PUBLISHED_PORTS))
    ports.push(await forwarder.listen(port));
  for (const [service, name] of publicNames)
    if (ports.some((port) => port.service === service)) warn(describePublicName(service, name));
  return ports;
}
