// The shared services of a remote controller. Each method is a request to its API, and holds no rule of its own.
import { Fault } from '../../core/fault.ts';
import type { StackEvent } from '../../core/status/event.ts';
import type { ApiConnection, ApiRequest } from '../../ports/api-connection.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ArchiveDescription } from '../backups/list.ts';
import type { Detailed } from '../call.ts';
import type { DiffResult } from '../deployments/diff.ts';
import type { PlanResult } from '../deployments/plan-result.ts';
import type { HistoryInput } from '../stacks/history.ts';
import type { ContainerLogLine } from '../stacks/logs.ts';
import { ApiClient, createEndedEarlyFault } from './api-client.ts';
import {
  type ArchiveDetailsJson,
  type DiffDetailsJson,
  decodeArchiveDetails,
  decodeDiffDetails,
  decodePlanDetails,
  type PlanDetailsJson,
} from './details.ts';
import { followRemoteEvents } from './follow-events.ts';
import type { SharedServices } from './shared-services.ts';

type Query = NonNullable<ApiRequest['query']>;

/** Checks the address and the token first. `stop` cancels the methods that take no `Call`. */
export async function connectServices(
  connection: ApiConnection,
  clock: Clock,
  stop: AbortSignal,
): Promise<SharedServices> {
  const client = new ApiClient(connection);
  const get = <Result>(path: readonly string[], query: Query = {}): Promise<Result> =>
    client.call({ method: 'GET', path, query }, stop);
  const below = (stack: string | undefined, name: string): string[] =>
    stack === undefined ? [name] : ['stacks', stack, name];
  const listEvents = ({ stack, limit }: HistoryInput): Promise<readonly StackEvent[]> =>
    get(['events'], { stack, limit });

  const session = await get<{ readonly nowMs?: unknown } | null>(['session']);
  if (typeof session?.nowMs !== 'number')
    throw new Fault('API_BAD_RESPONSE', 'the server did not answer as a Windlass controller does');
  // Ages and `--until` refer to the controller's clock.
  const offsetMs = session.nowMs - clock.nowMs();

  return {
    stacks: {
      list: ({ node } = {}) => get(['stacks'], { node }),
      get: ({ stack }) => get(['stacks', stack]),
      resolveAddress: ({ address, ...options }) => get(['addresses', address], options),
      history: ({ stack, limit }) => get(below(stack, 'history'), { limit }),
      events: listEvents,
      followEvents: (input, call) =>
        followRemoteEvents(client, clock, { stack: input.stack, listRecent: () => listEvents(input) }, call),
      wait({ stack, type, timeoutMs, revision }, call) {
        const query = { for: type, timeoutMs, revision: revision ?? undefined, progress: true };
        return client.call({ method: 'GET', path: below(stack, 'wait'), query }, call.stop, call.note);
      },
      async logs({ stack, ...query }, { stop, note, onItem }) {
        try {
          for await (const { event, data } of client.stream(
            { method: 'GET', path: below(stack, 'logs'), query },
            stop,
            note,
          )) {
            if (event === 'log') onItem(data as ContainerLogLine);
            if (event === 'result') for (const line of data as ContainerLogLine[]) onItem(line);
            if (event === 'result' || event === 'end') return;
          }
          throw createEndedEarlyFault();
        } catch (error) {
          if (!(query.follow && stop.aborted)) throw error;
        }
      },
      suspend({ stack, reason, untilMs }) {
        const body = { reason, ...(untilMs > 0 ? { until: new Date(untilMs).toISOString() } : {}) };
        return client.call({ method: 'POST', path: below(stack, 'suspend'), query: { details: true }, body }, stop);
      },
      resume: ({ stack }) => client.call({ method: 'POST', path: below(stack, 'resume') }, stop),
    },
    deployments: {
      async plan({ stacks, node, steps }) {
        const query = { stack: stacks, node, steps, details: true };
        const { result, details } = await get<Detailed<PlanResult, PlanDetailsJson>>(['plan'], query);
        return { result, details: decodePlanDetails(details) };
      },
      async diff({ stack, withFiles }) {
        const query = { files: withFiles, details: true };
        const { result, details } = await get<Detailed<DiffResult, DiffDetailsJson>>(below(stack, 'diff'), query);
        return { result, details: decodeDiffDetails(details) };
      },
      async reconcile({ stacks = [], wait, timeoutMs }, call) {
        const body = { stacks, wait, timeoutMs };
        const request = { method: 'POST', path: ['reconcile'], query: { progress: true }, body } as const;
        return { result: await client.call(request, call.stop, call.note), details: null };
      },
    },
    hooks: {
      show: ({ stack, phase }) => get(below(stack, 'hooks'), { phase }),
      graph: ({ stack, phase }) => get([...below(stack, 'hooks'), 'graph'], { phase }),
      logs: ({ stack, phase, action }) => get([...below(stack, 'hooks'), 'log'], { phase, action }),
    },
    backups: {
      create: ({ stack }, call) =>
        client.call(
          { method: 'POST', path: below(stack, 'backups'), query: { progress: true } },
          call.signal,
          call.note,
        ),
      list: ({ stack, store }) => get(['backups'], { stack, store }),
      coverage: ({ stack }) => get(['backups', 'coverage'], { stack }),
      replicas: () => get(['backups', 'replicas']),
      async show({ id, store }) {
        // Any other text could name a route, such as `coverage`.
        if (!/^[0-9a-f]+$/i.test(id)) throw new Fault('NOT_FOUND', `${id} is not an archive ID`);
        const query = { store, details: true };
        const { result, details } = await get<Detailed<ArchiveDescription, ArchiveDetailsJson>>(['backups', id], query);
        return { result, details: decodeArchiveDetails(details, result) };
      },
    },
    requests: {
      list: ({ id } = {}) => get(['requests'], { name: id }),
      receipt: ({ id }) => get(['requests', id, 'receipt']),
    },
    trust: { checkTip: () => get(['trust', 'denied-tip']) },
    nodes: { list: () => get(['nodes']) },
    // The server runs inside the controller.
    system: { nowMs: () => clock.nowMs() + offsetMs, controller: async () => session },
  };
}
