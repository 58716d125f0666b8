// Reads the logs of a Compose project's containers.
import { waitAtMost } from '../../../core/async/race.ts';
import { selectOwnContainers } from '../../../core/diff/observed-index.ts';
import { Fault } from '../../../core/fault.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import type { OperationContext } from '../../context.ts';
import type { LogRequest } from '../control-types.ts';
import { LogMerger, type LogSource } from '../merge-logs.ts';

const POLL_MS = 2_000;

export async function readComposeLogs(ctx: OperationContext, request: LogRequest): Promise<boolean> {
  const index = await ctx.observer.observe('known');
  const containers = selectService(index.containers.get(getProjectName(request.stack)) ?? [], request);
  const merger = new LogMerger(request);
  try {
    await merger.readPast(containers.map((container) => toLogSource(ctx, container)));
    if (request.follow) await followLogs(ctx, request, merger, containers);
  } catch (error) {
    if (!request.signal.aborted) throw error;
  }
  return containers.length > 0;
}

const selectService = (
  containers: readonly ObservedContainer[],
  { service }: LogRequest,
): readonly ObservedContainer[] =>
  containers.filter((container) => service === undefined || container.service === service);

const toLogSource = ({ deps }: OperationContext, { id, name }: ObservedContainer): LogSource => ({
  name,
  read: (options) => deps.engine.logs(id, options),
});

/** The engine ends a container's stream at its exit, so each later start gets a new one, until no container runs. */
async function followLogs(
  ctx: OperationContext,
  request: LogRequest,
  merger: LogMerger,
  first: readonly ObservedContainer[],
): Promise<void> {
  const { engine, clock } = ctx.deps;
  const project = getProjectName(request.stack);
  const ended = new AbortController();
  const signal = AbortSignal.any([request.signal, ended.signal]);
  const streams = new Map<string, Promise<unknown>>();
  /** By container, the start that its last stream was opened for. */
  const starts = new Map<string, string>();
  const isFirst = ({ id }: ObservedContainer): boolean => !starts.has(id) && first.some((one) => one.id === id);

  function follow(container: ObservedContainer, startedAt: string): void {
    const later = isFirst(container) ? {} : { isNew: true, startedAtMs: Date.parse(startedAt) };
    const stream = merger.follow(toLogSource(ctx, container), { signal, ...later }).catch((error: unknown) => {
      // A deploy may have replaced the container since it was listed.
      if (!(error instanceof Fault && error.data['status'] === 404)) ended.abort(error);
    });
    starts.set(container.id, startedAt);
    streams.set(
      container.id,
      stream.finally(() => streams.delete(container.id)),
    );
  }

  try {
    for (;;) {
      const listed = selectService(selectOwnContainers(await engine.observeProject(project, signal), project), request);
      const due = listed.filter(
        ({ id, state, detail }) =>
          detail && state !== 'created' && !streams.has(id) && starts.get(id) !== detail.startedAt,
      );
      if (due.some((container) => !starts.has(container.id) && !isFirst(container))) await request.hideSecrets();
      for (const container of due) follow(container, container.detail!.startedAt);
      if (streams.size === 0) return;
      await waitAtMost(clock, POLL_MS, Promise.all(streams.values()));
      signal.throwIfAborted();
    }
  } finally {
    ended.abort();
  }
}
