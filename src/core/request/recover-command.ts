// Builds the command that repeats a recovery for some of its stacks, with the same archives and settings.
import type { Recover } from '../spec/kinds/request.ts';
import { formatStackAddress } from '../state/stack-address.ts';
import { formatRequestCommand, type PublishFlag } from './commands.ts';

interface CommandOptions {
  /** Set it in a fleet with several nodes, because a bare name may match several stacks there. */
  readonly namesNodes: boolean;
  readonly nowMs: number;
  readonly reason?: string;
  readonly publish?: PublishFlag | null;
}

export function formatRecoverCommand(
  request: Recover,
  stacks: readonly string[],
  { namesNodes, nowMs, reason = 'recover the remaining stacks', publish = '--push' }: CommandOptions,
): string {
  const address = (stack: string): string => (namesNodes ? formatStackAddress(stack) : stack);
  const select = <T>(byStack: Readonly<Record<string, T>> = {}): (readonly [string, T])[] =>
    Object.entries(byStack).flatMap(([stack, value]) => (stacks.includes(stack) ? [[address(stack), value]] : []));
  return formatRequestCommand(['recover'], {
    stacks: stacks.map(address).join(),
    archive: [request.archive, ...(request.moreArchives ?? [])].join(),
    node: request.node,
    from: select(request.from).map(([stack, origin]) => `${stack}=${origin.stack}:${origin.archive}`),
    hold: request.hold
      ?.filter((stack) => stacks.includes(stack))
      .map(address)
      .join(),
    'archived-secret': select(request.archivedSecrets).flatMap(([stack, keys]) => keys.map((key) => `${stack}=${key}`)),
    rename: select(request.rename).map(([stack, name]) => `${stack}=${name}`),
    port: select(request.ports).flatMap(([stack, services]) =>
      Object.entries(services).flatMap(([service, ports]) => ports.map((port) => `${stack}.${service}=${port}`)),
    ),
    integrate: select(request.integrate).flatMap(([stack, plugs]) =>
      Object.entries(plugs).map(([plug, provider]) => `${stack}.${plug}=${provider}`),
    ),
    'skip-integration': request.skipIntegration,
    images: request.images,
    'no-isolation': request.isolated === false,
    replay: request.replay,
    safety: request.safety,
    // biome-ignore lint/suspicious/noThenProperty: `then` is a key of the request format
    then: request.then,
    // The flag refuses a time that has passed.
    'not-before': Date.parse(request.notBefore ?? '') > nowMs ? request.notBefore : undefined,
    hooks: request.hooks,
    reason,
    pr: publish === '--pr',
    push: publish === '--push',
  });
}
