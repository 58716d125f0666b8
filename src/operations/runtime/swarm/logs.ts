// Reads the logs of a Swarm stack's tasks through the manager, whichever nodes run them.
import { forEachConcurrently } from '../../../core/async/concurrency.ts';
import { asFault, Fault } from '../../../core/fault.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import type { ObservedSwarm, SwarmService, SwarmTask } from '../../../core/swarm/objects.ts';
import {
  getHostname,
  getNamespace,
  getTaskName,
  isOnLostNode,
  listServices,
  listTasksBySlot,
  reportService,
} from '../../../core/swarm/service-report.ts';
import { getServiceKey, hasEnded } from '../../../core/swarm/stack-objects.ts';
import type { OperationContext } from '../../context.ts';
import type { LogRequest } from '../control-types.ts';

const POLL_MS = 2_000;
const MAX_PARALLEL_READS = 8;
/** A task that starts while the logs are followed is shown from its first line, up to this many lines back. */
const NEW_TASK_TAIL = 10_000;

interface LogSource {
  readonly name: string;
  readonly task: SwarmTask;
}

/** Includes the ended tasks that Swarm still keeps, because they explain a crash loop. */
export async function readSwarmLogs(ctx: OperationContext, request: LogRequest): Promise<boolean> {
  const observed = await ctx.observer.observeSwarm();
  const services = selectServices(observed, request);
  if (services.length === 0) return false;
  const all = listSources(observed, request);
  const sources = all.filter(({ task }) => !isOnLostNode(observed, task));
  for (const { name, task } of all)
    if (isOnLostNode(observed, task))
      request.note(`cannot read the log of ${name}: its node ${getHostname(observed, task.NodeID ?? '')} is down`);
  if (request.follow) await followLogs(ctx, request, sources);
  else if (sources.length === 0) throw createNoLogsFault(observed, services, request);
  else await readAll(ctx, request, sources, request.tail);
  return true;
}

const selectServices = (observed: ObservedSwarm, { stack, service }: LogRequest): readonly SwarmService[] =>
  listServices(observed, getProjectName(stack)).filter(
    (candidate) => service === undefined || getServiceKey(candidate, getNamespace(candidate)) === service,
  );

const listSources = (observed: ObservedSwarm, request: LogRequest): readonly LogSource[] =>
  selectServices(observed, request).flatMap((service) =>
    listTasksBySlot(observed, service)
      .filter(({ Status }) => Status.ContainerStatus?.ContainerID)
      .map((task) => ({ name: getTaskName(service, task), task })),
  );

function createNoLogsFault(observed: ObservedSwarm, services: readonly SwarmService[], request: LogRequest): Fault {
  const tasks = services.flatMap((service) => reportService(observed, service).tasks);
  const reason = tasks.find(({ error }) => error)?.error ?? 'Swarm deletes the logs of a service that is scaled to 0';
  const subject = `${request.service ? `service ${request.service} of ` : ''}stack ${request.stack}`;
  return new Fault('NOT_FOUND', `${subject} has no task with a log: ${reason}`);
}

/** One unreadable task does not hide the others. Its error is thrown at the end. */
async function readAll(
  ctx: OperationContext,
  request: LogRequest,
  sources: readonly LogSource[],
  tail: number,
): Promise<void> {
  const faults: Fault[] = [];
  await forEachConcurrently(sources, MAX_PARALLEL_READS, async (source) => {
    const fault = await readLog(ctx, request, source, { tail, follow: false, signal: request.signal });
    // Swarm may have deleted an old task since it was listed.
    if (fault && !(hasEnded(source.task) && fault.data['status'] === 404)) faults.push(fault);
  });
  if (faults[0]) throw faults[0];
}

async function readLog(
  { deps }: OperationContext,
  { onLine }: LogRequest,
  { name, task }: LogSource,
  options: { readonly tail: number; readonly follow: boolean; readonly signal: AbortSignal },
): Promise<Fault | null> {
  try {
    for await (const { text } of deps.swarm.taskLogs(task.ID, options)) onLine(name, text);
    return null;
  } catch (error) {
    if (options.signal.aborted) return null;
    const { code, message, data } = asFault(error, 'ENGINE_REFUSED');
    return new Fault(code, `cannot read the log of ${name}: ${message}`, { data, cause: error });
  }
}

/** Swarm replaces tasks instead of restarting them, so new ones are looked for until the request ends. */
async function followLogs(ctx: OperationContext, request: LogRequest, first: readonly LogSource[]): Promise<void> {
  const { clock } = ctx.deps;
  const streams = new Map<string, AbortController>();
  let [sources, tail] = [first, request.tail];
  try {
    for (;;) {
      for (const source of sources) {
        if (streams.has(source.task.ID)) continue;
        const stream = new AbortController();
        streams.set(source.task.ID, stream);
        const options = { tail, follow: !hasEnded(source.task), signal: stream.signal };
        void readLog(ctx, request, source, options).then((fault) => fault && request.note(fault.message));
      }
      await clock.sleep(POLL_MS, request.signal);
      const observed = await ctx.observer.observeSwarm();
      sources = listSources(observed, request).filter(({ task }) => !isOnLostNode(observed, task));
      tail = NEW_TASK_TAIL;
      // The manager keeps the stream of a deleted task open.
      for (const [id, stream] of streams)
        if (!sources.some(({ task }) => task.ID === id)) {
          stream.abort();
          streams.delete(id);
        }
    }
  } catch (error) {
    if (!request.signal.aborted) throw error;
  } finally {
    for (const stream of streams.values()) stream.abort();
  }
}
