// Lets `root` address the project in the repository's root folder in every command that takes a stack.
import { Fault } from '../core/fault.ts';
import { UsageError } from '../core/usage-error.ts';
import { type Command, type Flags, listFlag, type OpenedApp, type RequiredResources } from './command.ts';

interface CommandInput {
  readonly flags: Flags;
  readonly args: readonly string[];
}

export async function expandRootAlias(
  command: Command,
  input: CommandInput,
  open: (flags: Flags, needs: RequiredResources) => Promise<OpenedApp>,
): Promise<CommandInput> {
  const { flags, args } = input;
  const [firstParameter = ''] = command.usage.split(' ');
  const isAlias = (arg: string, index: number): boolean =>
    arg === 'root' && firstParameter.includes('STACK') && (index === 0 || firstParameter.includes('…'));
  const stackFlags = listFlag(flags, 'stack');
  if (!args.some(isAlias) && !stackFlags.includes('root')) return input;

  // Requests are often written away from the controller, and the repository alone does not show under which name a
  // stack was deployed.
  const deployedOnly = command.path[0] === 'request';
  let opened: OpenedApp | undefined;
  try {
    opened = await open(flags, deployedOnly ? 'source' : 'state');
    const name = await opened.app.stacks.resolveRootAlias({ deployedOnly });
    return {
      args: args.map((arg, index) => (isAlias(arg, index) ? name : arg)),
      flags:
        stackFlags.length === 0
          ? flags
          : { ...flags, stack: stackFlags.map((stack) => (stack === 'root' ? name : stack)) },
    };
  } catch (error) {
    // The command reports the same failure if it needs the state directory or the repository.
    if (error instanceof Fault || error instanceof UsageError) return input;
    throw error;
  } finally {
    await opened?.close();
  }
}
