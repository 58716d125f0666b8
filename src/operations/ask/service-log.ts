// Reads the logs of the services that were asked, because their pages are never shown.
import { Fault, ignoreFault } from '../../core/fault.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { hideKeptSecrets } from '../resolve/kept-secrets.ts';
import { listRunningContainers } from '../runtime/running-containers.ts';
import type { AskedStack } from './service-client.ts';

const ERROR_LINE = /(?:error|exception)\b|\b(?:fatal|panic|critical|emerg)\b/i;

async function readServiceLog(
  { ctx, desired }: AskedStack,
  stack: LoadedStack | string,
  service: string,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const [container] = (await listRunningContainers(ctx, desired, service, signal).catch(ignoreFault)) ?? [];
  if (!container) return [];
  const name = typeof stack === 'string' ? stack : stack.name;
  await hideKeptSecrets(ctx.forStack(name).deps, name);
  const { id: containerId, taskId } = container;
  const problem = { service, containerId, ...(taskId && { taskId }), code: 'SERVICE_UNHEALTHY', message: '' } as const;
  return ctx.runtimeFor(stack).readLogTail(problem);
}

export async function withServiceLog(
  asked: AskedStack,
  stack: LoadedStack,
  fault: Fault,
  signal: AbortSignal,
): Promise<Fault> {
  const log = await readServiceLog(asked, stack, String(fault.data['service']), signal);
  return log.length > 0 ? new Fault(fault.code, fault.message, { data: { ...fault.data, log } }) : fault;
}

/** Returns the errors at the end of the services' logs, each after the name of its service. */
export async function readLoggedErrors(
  asked: AskedStack,
  stack: LoadedStack | string,
  services: readonly { readonly name: string }[],
  signal: AbortSignal,
  pattern: RegExp = ERROR_LINE,
): Promise<readonly string[]> {
  const reading = services.map(async ({ name }) => {
    const log = await readServiceLog(asked, stack, name, signal);
    return log.filter((line) => pattern.test(line)).map((line) => `${name}: ${line}`);
  });
  return (await Promise.all(reading)).flat();
}

/** Lines count as the same if they differ only in words with digits, such as times and IDs. */
export function listNewErrors(before: readonly string[], after: readonly string[]): readonly string[] {
  const toPattern = (line: string): string => line.replace(/\b\w*\d\w*/g, '');
  const errors = new Map(after.map((line) => [toPattern(line), `new in ${line}`]));
  for (const line of before) errors.delete(toPattern(line));
  return [...errors.values()];
}
