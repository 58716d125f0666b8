// Finds out how the services of an isolated copy answer, without knowing their ports or protocols.

import { isServerError, isStarting, type ServiceAnswer } from '../../core/ask/compare.ts';
import type { AskedService } from '../../core/ask/settings.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import type { Desired, DesiredService } from '../../core/state/desired.ts';
import { isPassingFailure } from '../../core/status/circumstance.ts';
import type { OperationContext } from '../context.ts';
import { observeProjectContainers } from '../runtime/project-containers.ts';
import { type AskedStack, listServicePorts, withClient } from './service-client.ts';
import { Patience } from './waiting.ts';

/** How long to wait for a port on which the live service listens. */
const LISTEN_WAIT_MS = 2 * 60_000;
/** These waits are short, because a service that needs the internet uses them up in every copy. */
const STARTING_WAIT_MS = 30_000;
const ERROR_WAIT_MS = 10_000;
/** From here on, Linux chooses the ports, so they differ between the live service and its copy. */
export const FIRST_RANDOM_PORT = 32_768;

export interface FirstAnswers {
  readonly answers: readonly ServiceAnswer[];
  /** By running service, the ports on which the live service listens and the copy does not. */
  readonly missingPorts: ReadonlyMap<string, readonly number[]>;
  /** By service, why it could not be asked. */
  readonly obstacles: ReadonlyMap<string, string>;
}

export interface FirstQuestion {
  /** The stack that the copy was made from. Its ports show what to wait for. It gets no request. */
  readonly live: AskedStack | null;
  /** The answers of earlier copies. A slow response on one of their ports is not mistaken for another protocol. */
  readonly known: readonly ServiceAnswer[];
  /** False if the copy is known to be broken, so that waiting would only delay a fix. */
  readonly waits: boolean;
  readonly signal: AbortSignal;
  readonly note?: ((line: string) => void) | undefined;
}

export async function readFirstAnswers(
  copy: AskedStack,
  services: readonly AskedService[],
  question: FirstQuestion,
): Promise<FirstAnswers> {
  const missingPorts = new Map<string, readonly number[]>();
  const obstacles = new Map<string, string>();
  const answers = await Promise.all(
    services.map(async (service) => {
      try {
        const found = await askUntilStarted(copy, service, question);
        if (found) missingPorts.set(service.name, found.missing);
        return found?.answers ?? [];
      } catch (error) {
        if (!(error instanceof Fault) && !question.signal.aborted) throw error;
        // An engine that fails for a while must not let an update pass unasked.
        if (error instanceof Fault && isPassingFailure(error)) throw error;
        if (error instanceof Fault) obstacles.set(service.name, copy.ctx.deps.redact(error.message));
        return [];
      }
    }),
  );
  question.signal.throwIfAborted();
  return { answers: answers.flat(), missingPorts, obstacles };
}

/** Returns null if the service has no running container. */
function askUntilStarted(
  copy: AskedStack,
  service: AskedService,
  { live, known, waits, signal, note }: FirstQuestion,
): Promise<{ readonly answers: readonly ServiceAnswer[]; readonly missing: readonly number[] } | null> {
  const patience = new Patience(copy.ctx.deps.clock, signal, () => note?.(`waiting for ${service.name} to answer`));
  let livePorts: readonly number[] | undefined;
  return withClient(copy, service, signal, async (client) => {
    for (;;) {
      const ports = await patience.retry(() => client.listPorts());
      if (!ports) return null;
      const spoken = known.flatMap(({ service: name, answer }) =>
        waits && name === service.name && ports.includes(answer.port) ? answer : [],
      );
      const answers = await patience.retry(() => client.askCopy('search', spoken, ports));
      const errors = answers
        .map(({ answer }) => answer)
        .filter((one) => isServerError(one) || isStarting(one) || one.isErrorPage);
      // A port that users reach may open long after another one, such as that for metrics.
      const isAwaited = (port: number): boolean => answers.length === 0 || service.routedPorts.includes(port);
      if (live && (answers.length === 0 || service.routedPorts.some((port) => !ports.includes(port))))
        livePorts ??= (await listServicePorts(live, service, signal).catch(ignoreFault)) ?? [];
      const missing = (livePorts ?? []).filter((port) => port < FIRST_RANDOM_PORT && !ports.includes(port));
      const limitMs = Math.max(
        missing.some(isAwaited) ? (service.waitMs ?? LISTEN_WAIT_MS) : 0,
        errors.some(isStarting) ? (service.waitMs ?? STARTING_WAIT_MS) : 0,
        errors.length > 0 ? Math.min(service.waitMs ?? Infinity, ERROR_WAIT_MS) : 0,
      );
      if (!waits || client.hasStopped || !(await patience.wait(limitMs))) return { answers, missing };
    }
  });
}

/** Returns null if the stack is not deployed. */
export function findLiveStack(ctx: OperationContext, stack: string): AskedStack | null {
  const applied = ctx.deps.store.applied(stack);
  return applied && { ctx: ctx.forStack(stack), desired: applied.desired };
}

export const describeObstacles = ({ obstacles }: Pick<FirstAnswers, 'obstacles'>): readonly string[] =>
  [...obstacles].map(([service, reason]) => `service ${service} was not asked for a page: ${reason}`);

/** Lists the services of a copy that has come up whose healthcheck, from the Compose file or the image, has passed. */
export async function listHealthchecks(ctx: OperationContext, desired: Desired): Promise<readonly string[]> {
  const containers = desired.swarm ? [] : await observeProjectContainers(ctx, desired.project);
  const hasPassed = ({ name, hasHealthcheck, oneShot, replicas }: DesiredService): boolean =>
    desired.swarm
      ? hasHealthcheck && !oneShot && replicas > 0
      : containers.some(
          ({ service, state, health }) => service === name && state === 'running' && health === 'healthy',
        );
  return desired.services.filter(hasPassed).map(({ name }) => name);
}
