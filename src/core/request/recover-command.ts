// Builds the command that repeats a recovery for some of its stacks, with the same archives and settings.
import type { Recover } from '../spec/kinds/request.ts';
import { formatStackAddress } from '../state/stack-address.ts';
import { quoteWord } from './commands.ts';

/** In a fleet with several nodes, set `namesNodes`, because a bare name may match several stacks there. */
export function formatRecoverCommand(
  request: Recover,
  stacks: readonly string[],
  { namesNodes, nowMs }: { readonly namesNodes: boolean; readonly nowMs: number },
): string {
  const address = (stack: string): string => (namesNodes ? formatStackAddress(stack) : stack);
  const select = <T>(byStack: Readonly<Record<string, T>> = {}): (readonly [string, T])[] =>
    Object.entries(byStack).flatMap(([stack, value]) => (stacks.includes(stack) ? [[address(stack), value]] : []));
  const flags: Readonly<Record<string, string | readonly string[] | undefined>> = {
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
    'skip-integration': request.skipIntegration,
    images: request.images,
    replay: request.replay,
    safety: request.safety,
    // biome-ignore lint/suspicious/noThenProperty: `then` is a key of the request format
    then: request.then,
    // The flag refuses a time that has passed.
    'not-before': Date.parse(request.notBefore ?? '') > nowMs ? request.notBefore : undefined,
    reason: 'recover the remaining stacks',
  };
  const words = Object.entries(flags).flatMap(([name, values]) =>
    [values || []].flat().flatMap((value) => [`--${name}`, value]),
  );
  return ['windlass', 'request', 'recover', ...words, '--push'].map(quoteWord).join(' ');
}
