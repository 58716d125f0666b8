// Builds the command that repeats a restore, with the same archive and settings.
import { parseJson } from '../json.ts';
import type { Restore } from '../spec/kinds/request.ts';
import { formatStackAddress } from '../state/stack-address.ts';
import { formatRequestCommand } from './commands.ts';

/** `--var` reads its value as JSON if it can, so a string that looks like JSON needs quotes. */
const formatVarValue = (value: unknown): string =>
  typeof value === 'string' && (parseJson(value) ?? null) === null ? value : JSON.stringify(value);

/** In a fleet with several nodes, set `namesNodes`, because a bare name may match several stacks there. */
export function formatRepeatedRestore(request: Restore, { namesNodes }: { readonly namesNodes: boolean }): string {
  const address = (stack: string): string => (namesNodes ? formatStackAddress(stack) : stack);
  const { target, node, vars = {}, ports = {}, integrate = {} } = request;
  return formatRequestCommand(['restore', address(request.stack)], {
    archive: request.archive,
    target: target === undefined || node !== undefined ? target : address(target),
    node,
    only: request.only,
    'keep-secret': request.keepSecrets,
    'archived-secret': request.archivedSecrets,
    var: Object.entries(vars).map(([name, value]) => `${name}=${formatVarValue(value)}`),
    port: Object.entries(ports).flatMap(([service, mappings]) => mappings.map((port) => `${service}=${port}`)),
    integrate: Object.entries(integrate).map(([plug, provider]) => `${plug}=${provider}`),
    'skip-integration': request.skipIntegration,
    images: request.images,
    'no-isolation': request.isolated === false,
    replay: request.replay,
    safety: request.safety,
    // biome-ignore lint/suspicious/noThenProperty: `then` is a key of the request format
    then: request.then,
    hooks: request.hooks,
    'allow-blocked': request.allowBlocked,
    reason: request.reason,
  });
}
