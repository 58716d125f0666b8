// Replaces the stack addresses on a command line (`root`, `NAME@NODE`, bare names) with stack IDs before the command
// runs.
import type { SharedServices } from '../app/remote/shared-services.ts';
import type { AddressOptions } from '../app/stacks/address.ts';
import { Fault } from '../core/fault.ts';
import { parseStackAddress, STACK_ADDRESS } from '../core/state/stack-address.ts';
import { formatStackId } from '../core/state/stack-id.ts';
import { UsageError } from '../core/usage-error.ts';
import { type Command, type Flags, type OpenedApp, type RequiredResources, textFlag } from './command.ts';

interface CommandInput {
  readonly flags: Flags;
  readonly args: readonly string[];
}

export interface AddressSources {
  readonly open: (flags: Flags, needs: RequiredResources) => Promise<OpenedApp>;
  /** Whether the settings have a node besides `local`. If not, a bare name is an ID and nothing is opened for it. */
  readonly hasNodes?: (flags: Flags) => Promise<boolean>;
}

const SCOPE_PREFIX = 'stack/';
const SELECTS_COPIES = ['plan', 'apply', 'reconcile', 'wait', 'vault set'];

export const takesStack = ({ usage }: Command): boolean => /^\[?STACK/.test(usage);

export async function resolveStackArguments(
  command: Command,
  { flags, args }: CommandInput,
  sources: AddressSources,
  remote: SharedServices | null = null,
): Promise<CommandInput> {
  // A request keeps the stack address as written, because it is often signed away from the controller. Only `root`, the
  // alias of the project in the repository's root folder, is looked up in the controller's state.
  const isRequest = command.path[0] === 'request';
  let opened: Promise<OpenedApp | null> | undefined;
  let hasNodes: Promise<boolean> | undefined;
  const selectedNode = isRequest ? undefined : textFlag(flags, 'node');
  const resolve = async (written: string): Promise<readonly string[]> => {
    if (!STACK_ADDRESS.test(written)) return [written];
    const address = selectedNode === undefined || written.includes('@') ? written : `${written}@${selectedNode}`;
    const { name, node } = parseStackAddress(address);
    const literal = isRequest || node === null ? address : formatStackId(name, node);
    if (remote && (name === 'root' || node === null))
      return remote.stacks.resolveAddress({ address, ...chooseOptions(command, flags) });
    if (name !== 'root') {
      if (isRequest || node !== null) return [literal];
      hasNodes ??= sources.hasNodes?.(flags) ?? Promise.resolve(false);
      if (!(await hasNodes)) return [literal];
    }
    opened ??= sources.open(flags, isRequest ? 'source' : 'state').catch(ignoreReportedError);
    const stacks = (await opened)?.app.stacks;
    if (!stacks) return [literal];
    if (isRequest) return [await stacks.resolveRootAlias({ address, deployedOnly: true })];
    return stacks.resolveAddress({ address, ...chooseOptions(command, flags) });
  };
  const resolveAll = async (addresses: readonly string[]): Promise<string[]> => {
    const ids: string[] = [];
    for (const address of addresses) ids.push(...(await resolve(address)));
    return ids;
  };

  try {
    const resolvedFlags = { ...flags };
    for (const [name, flag] of Object.entries(command.flags ?? {})) {
      const value = flags[name];
      if (name === 'stack' && Array.isArray(value)) resolvedFlags[name] = await resolveAll(value);
      if (flag.value === 'SCOPE' && typeof value === 'string' && value.startsWith(SCOPE_PREFIX)) {
        const scopes = (await resolve(value.slice(SCOPE_PREFIX.length))).map((id) => SCOPE_PREFIX + id);
        resolvedFlags[name] = scopes.length === 1 ? scopes[0] : scopes;
      }
    }
    const isFile = args[0] !== undefined && (await command.isFileArgument?.(args[0]));
    const count = isFile || !takesStack(command) ? 0 : /^\[?STACK…/.test(command.usage) ? args.length : 1;
    return { flags: resolvedFlags, args: [...(await resolveAll(args.slice(0, count))), ...args.slice(count)] };
  } finally {
    await (await opened)?.close();
  }
}

/**
 * Ignores a failure to open the state directory or the repository. If the command needs them, it reports the same
 * failure itself.
 */
function ignoreReportedError(error: unknown): null {
  if (error instanceof Fault || error instanceof UsageError) return null;
  throw error;
}

function chooseOptions({ path }: Command, flags: Flags): AddressOptions {
  if (SELECTS_COPIES.includes(path.join(' '))) return { selectsCopies: true, alsoIn: 'git' };
  if (path[0] === 'backups') return { alsoIn: 'archives', store: textFlag(flags, 'store') };
  if (path[0] === 'vault') return { alsoIn: 'vault' };
  if (path[1] === 'save-values') return { alsoIn: 'git' };
  return ['render', 'diff', 'hook', 'hooks'].includes(path[0] ?? '') ? { alsoIn: 'git' } : {};
}
