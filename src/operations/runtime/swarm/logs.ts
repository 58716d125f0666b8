// Reads the logs of a Swarm stack's tasks through the manager, whichever nodes run them.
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
import { hideKeptSecrets } from '../../resolve/kept-secrets.ts';
import type { LogRequest } from '../control-types.ts';
import { LogMerger, type LogSource } from '../merge-logs.ts';

const POLL_MS = 2_000;

interface LoggedTask {
  readonly name: string;
  readonly task: SwarmTask;
}

/**
 * Reads the logs of the stack's tasks, including the ended ones that Swarm keeps, because they explain a crash loop.
 */
export async function readSwarmLogs(ctx: OperationContext, request: LogRequest): Promise<boolean> {
  const observed = await ctx.observer.observeSwarm();
  const services = selectServices(observed, request);
  if (services.length === 0) return false;
  const all = listSources(observed, request);
  const sources = all.filter(({ task }) => !isOnLostNode(observed, task));
  for (const { name, task } of all)
    if (isOnLostNode(observed, task))
      request.note(`cannot read the log of ${name}: its node ${getHostname(observed, task.NodeID ?? '')} is down`);
  if (sources.length === 0 && !request.follow) throw createNoLogsFault(observed, services, request);
  const merger = new LogMerger(request);
  const faults: Fault[] = [];
  await merger.readPast(sources.map((source) => toLogSource(ctx, source, (fault) => faults.push(fault))));
  if (request.follow) {
    for (const { message } of faults) request.note(message);
    await followLogs(ctx, request, merger, sources);
  } else if (faults[0]) throw faults[0];
  return true;
}

const selectServices = (observed: ObservedSwarm, { stack, service }: LogRequest): readonly SwarmService[] =>
  listServices(observed, getProjectName(stack)).filter(
    (candidate) => service === undefined || getServiceKey(candidate, getNamespace(candidate)) === service,
  );

const listSources = (observed: ObservedSwarm, request: LogRequest): readonly LoggedTask[] =>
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

/** Reads the log of one task. A failure goes to `onFault`, so that one unreadable log does not hide the others. */
const toLogSource = (
  { deps }: OperationContext,
  { name, task }: LoggedTask,
  onFault: (fault: Fault) => void,
): LogSource => ({
  name,
  async *read(options) {
    try {
      yield* deps.swarm.taskLogs(task.ID, options);
    } catch (error) {
      const { code, message, data } = asFault(error, 'ENGINE_REFUSED');
      // Swarm may have deleted an old task since it was listed.
      if (options.signal?.aborted || (hasEnded(task) && data['status'] === 404)) return;
      onFault(new Fault(code, `cannot read the log of ${name}: ${message}`, { data, cause: error }));
    }
  },
});

/** Swarm replaces tasks instead of restarting them, so new ones are looked for until the request ends. */
async function followLogs(
  ctx: OperationContext,
  request: LogRequest,
  merger: LogMerger,
  first: readonly LoggedTask[],
): Promise<void> {
  const { clock } = ctx.deps;
  const streams = new Map<string, AbortController>();
  let sources = first;
  try {
    for (;;) {
      // Load the secrets to redact again, because another process may have deployed the new tasks with other secrets.
      await hideKeptSecrets(ctx.deps, request.stack);
      for (const source of sources) {
        if (streams.has(source.task.ID)) continue;
        const stream = new AbortController();
        streams.set(source.task.ID, stream);
        const options = { isNew: sources !== first, follow: !hasEnded(source.task), signal: stream.signal };
        const log = toLogSource(ctx, source, ({ message }) => request.note(message));
        if (options.isNew || options.follow) void merger.follow(log, options).catch(() => stream.abort());
      }
      await clock.sleep(POLL_MS, request.signal);
      const observed = await ctx.observer.observeSwarm();
      sources = listSources(observed, request).filter(({ task }) => !isOnLostNode(observed, task));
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
