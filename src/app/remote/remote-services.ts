// Implements the services that work with `--server` by calling a remote controller. Each method only sends requests to
// its API, and leaves the rules to the controller.

import { toSafeLine } from '../../core/escape-text.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { formatStackAddress } from '../../core/state/stack-address.ts';
import { isPseudoStack } from '../../core/state/stack-id.ts';
import type { RunRecord, StackEvent } from '../../core/status/event.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { ApiConnection, ApiRequest } from '../../ports/api-connection.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ArchiveDescription } from '../backups/list.ts';
import type { Detailed } from '../call.ts';
import type { DiffResult } from '../deployments/diff.ts';
import type { PlanResult } from '../deployments/plan-result.ts';
import type { RollbackPlan } from '../deployments/rollback-plan.ts';
import type { RequestView } from '../requests/list.ts';
import type { EventsInput } from '../stacks/events.ts';
import type { Suspension } from '../stacks/holds.ts';
import type { JobOutput, JobRunResult } from '../stacks/jobs.ts';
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

const MAX_EVENTS_PER_PAGE = 1_000;

const formatTime = (ms: number | undefined): string | undefined =>
  ms === undefined ? undefined : new Date(ms).toISOString();

const withExactStack = (input: EventsInput): EventsInput =>
  input.stack === undefined || isPseudoStack(input.stack)
    ? input
    : { ...input, stack: formatStackAddress(input.stack) };

const toMinorVersion = (version: string): string => version.split('.', 2).join('.');

/** The `/cli/` routes are internal, so only a patch release is sure to leave their parameters and results as they are. */
function assertFittingVersion(reported: unknown, own: string): void {
  const version = typeof reported === 'string' ? toSafeLine(reported.slice(0, 40)) : 'an unknown version';
  if (toMinorVersion(version) !== toMinorVersion(own))
    throw new Fault('CONTROLLER_VERSION', `the controller runs ${version}, but this command is Windlass ${own}`);
}

/** Checks the address, the token and the controller's version first. `stop` cancels the methods that take no `Call`. */
export async function connectServices(
  connection: ApiConnection,
  clock: Clock,
  version: string,
  stop: AbortSignal,
): Promise<SharedServices> {
  const client = new ApiClient(connection);
  const get = <Result>(path: readonly string[], query: Query = {}): Promise<Result> =>
    client.call({ method: 'GET', path, query }, stop);
  const below = (stack: string | undefined, name: string): string[] =>
    stack === undefined ? [name] : ['stacks', stack, name];
  // The API takes no limit of 0, but the request still reports an unknown stack.
  const getList = async <Item>(path: readonly string[], limit: number, query: Query = {}): Promise<Item[]> =>
    (await get<Item[]>(path, { ...query, limit: Math.max(limit, 1) })).slice(0, limit);
  const listEvents = async ({ limit, beforeSeq, sinceMs, untilMs, ...filter }: EventsInput): Promise<StackEvent[]> => {
    const query = { ...filter, before: beforeSeq, since: formatTime(sinceMs), until: formatTime(untilMs) };
    const page = await getList<StackEvent>(['events'], Math.min(limit, MAX_EVENTS_PER_PAGE), query);
    if (page.length === limit || page.length < MAX_EVENTS_PER_PAGE) return page;
    const older = { ...filter, sinceMs, untilMs, beforeSeq: page[0]?.seq, limit: limit - page.length };
    return [...(await listEvents(older)), ...page];
  };
  // The ID of a stack on the local node is a bare name, which as an address also selects the same stack on other nodes.
  // So the node is added, unless the controller has yet to fetch the stack and its node is unknown.
  const toExactAddress = async (id: string): Promise<string> => {
    const matches = await get<string[]>(['cli', 'addresses', id], { alsoIn: 'git' }).catch(ignoreCodes('USAGE'));
    return matches?.[0] === id ? id : formatStackAddress(id);
  };

  const session = await get<{ readonly nowMs?: unknown; readonly version?: unknown } | null>(['session']);
  if (typeof session?.nowMs !== 'number')
    throw new Fault('API_BAD_RESPONSE', 'the server did not answer as a Windlass controller does');
  assertFittingVersion(session.version, version);
  // Ages and `--until` refer to the controller's clock.
  const offsetMs = session.nowMs - clock.nowMs();

  return {
    stacks: {
      list: ({ node, removed } = {}) => get(['stacks'], { node, removed }),
      get: ({ stack, removed }) => get(['stacks', stack], { removed }),
      resolveAddress: ({ address, ...options }) => get(['cli', 'addresses', address], options),
      history: ({ stack, limit, maxBackups }) => getList<RunRecord>(below(stack, 'history'), limit, { maxBackups }),
      events: (input) => listEvents(withExactStack(input)),
      followEvents(input, call) {
        const filter = withExactStack(input);
        return followRemoteEvents(client, clock, { filter, listRecent: () => listEvents(filter) }, call);
      },
      async wait({ stacks, type, timeoutMs, revision, failFast }, call) {
        // Reads never fetch, so `head` could be an older commit than the one just pushed.
        if (revision === 'head')
          throw new UsageError(
            '--revision head does not work with --server\n  help     give the ID of the commit, or run `windlass reconcile STACK --wait`, which fetches first',
          );
        const query = { stack: stacks, for: type, timeoutMs, failFast, revision: revision ?? undefined };
        return client.call({ method: 'GET', path: ['cli', 'wait'], query }, call.stop, call.note);
      },
      async logs({ stack, sinceMs, ...input }, { stop, note, onItem }) {
        const query = { ...input, since: formatTime(sinceMs) };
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
      async suspend({ stack, reason, untilMs }) {
        const body = { reason, ...(untilMs > 0 ? { until: new Date(untilMs).toISOString() } : {}) };
        const result = await client.call<Suspension>({ method: 'POST', path: below(stack, 'suspend'), body }, stop);
        // The history lists a deploy's rehearsal before the deploy, so rehearsals, jobs and commands are skipped to
        // find the active run.
        const runs = await getList<RunRecord>(below(stack, 'history'), 20);
        const last = runs.find(({ operation }) => !['rehearsal', 'job', 'exec'].includes(operation));
        return { result, details: { activeRun: last?.outcome === 'running' ? last : null } };
      },
      resume: ({ stack }) => client.call({ method: 'POST', path: below(stack, 'resume') }, stop),
      restart: ({ stack, service, recreate }, { signal, note }) =>
        client.call({ method: 'POST', path: below(stack, 'restart'), body: { service, recreate } }, signal, note),
      cancel: ({ stack }, call) =>
        client.call({ method: 'POST', path: below(stack, 'cancel') }, call.signal, call.note),
      acknowledge: ({ stack, ...body }) =>
        client.call({ method: 'POST', path: below(stack, 'acknowledge'), body }, stop),
    },
    deployments: {
      async plan({ stacks, node, steps }) {
        const query = { stack: stacks, node, steps };
        const { result, details } = await get<Detailed<PlanResult, PlanDetailsJson>>(['cli', 'plan'], query);
        return { result, details: decodePlanDetails(details) };
      },
      async diff({ stack, withFiles }) {
        const query = { files: withFiles };
        const { result, details } = await get<Detailed<DiffResult, DiffDetailsJson>>(
          ['cli', ...below(stack, 'diff')],
          query,
        );
        return { result, details: decodeDiffDetails(details) };
      },
      async rollback({ stack, to, hold }, { onPreview, confirm, stop }) {
        const path = below(stack, 'rollback');
        const plan = await get<RollbackPlan>(path, { to });
        onPreview(plan);
        await confirm();
        const body = { to, digest: plan.digest, hold };
        return { result: await client.call({ method: 'POST', path, body }, stop), details: null };
      },
      awaitRollback: ({ stack, ...query }, { stop, note }) =>
        client.call({ method: 'GET', path: ['cli', ...below(stack, 'rollback')], query }, stop, note),
      async reconcile({ stacks: named = [], wait, timeoutMs, failFast, checkImages, ...input }, call) {
        const { skipRehearsal, withoutData, acceptLoss } = input;
        // Not every route that is posted to below has this parameter.
        const body = checkImages ? { checkImages } : {};
        const stacks: string[] = [];
        for (const stack of named.length > 0 ? named : [undefined]) {
          const address = stack && (await toExactAddress(stack));
          const post = (route: string, fields = {}) =>
            client.call<{ stacks: string[] }>(
              { method: 'POST', path: below(address, route), body: { ...body, ...fields } },
              call.stop,
              call.note,
            );
          let reply = withoutData || acceptLoss ? await post('accept', { withoutData, acceptLoss }) : null;
          if (skipRehearsal) reply = await post('skip-rehearsal');
          stacks.push(...(reply ?? (await post('reconcile'))).stacks);
        }
        call.note('reconcile triggered on the controller');
        if (!wait) return { result: { by: 'controller', stacks }, details: null };
        const query = { stack: stacks, timeoutMs, checkImages, failFast };
        const request = { method: 'GET', path: ['cli', 'ready'], query } as const;
        return { result: await client.call(request, call.stop, call.note), details: null };
      },
    },
    hooks: {
      show: ({ stack, phase }) => get(below(stack, 'hooks'), { phase }),
      graph: ({ stack, phase }) => get([...below(stack, 'hooks'), 'graph'], { phase }),
      logs: ({ stack, phase, action }) => get([...below(stack, 'hooks'), 'log'], { phase, action }),
    },
    jobs: {
      async run({ stack, job }, { signal, note, onItem }) {
        const request = { method: 'POST', path: ['stacks', stack, 'jobs', job, 'run'] } as const;
        for await (const { event, data } of client.stream(request, signal, note))
          if (event === 'output') onItem(data as JobOutput);
          else if (event === 'result') return data as JobRunResult;
        throw createEndedEarlyFault();
      },
      log: ({ stack, job }) => get(['stacks', stack, 'jobs', job, 'log']),
    },
    backups: {
      create: ({ stack, full }, call) =>
        client.call(
          { method: 'POST', path: ['cli', ...below(stack, 'backups')], query: { full } },
          call.signal,
          call.note,
        ),
      list: ({ stack, store, allStores }) => get(['backups'], { stack, store, allStores }),
      coverage: ({ stack }) => get(['backups', 'coverage'], { stack }),
      replicas: () => get(['backups', 'replicas']),
      async show({ id, store, allFiles }) {
        const { result, details } = await get<Detailed<ArchiveDescription, ArchiveDetailsJson>>(
          ['cli', 'backups', id],
          { store, allFiles },
        );
        return { result, details: decodeArchiveDetails(details, result) };
      },
    },
    requests: {
      async list({ id } = {}) {
        if (id === undefined) return get(['requests']);
        const view = await get<RequestView>(['requests', id]).catch(ignoreCodes('NOT_FOUND'));
        return view ? [view] : [];
      },
      receipt: ({ id }) => get(['cli', 'requests', id, 'receipt']),
    },
    trust: { checkTip: () => get(['cli', 'denied-tip']) },
    nodes: { list: () => get(['nodes']) },
    // A controller is always reported as running, because the server that has answered runs inside it.
    system: { nowMs: () => clock.nowMs() + offsetMs, controller: async () => session },
  };
}
