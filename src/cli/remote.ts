// Decides whether a command talks to a controller's HTTP API, and refuses what cannot work there, so that
// nothing acts on this machine by mistake.
import { UsageError } from '../core/usage-error.ts';
import { type Command, type Flags, type ServerOptions, textFlag } from './command.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

/**
 * The flags that --server refuses. They choose the state, the source or the engine, which a remote controller has
 * chosen itself.
 */
const LOCAL_FLAGS = ['source', 'ref', 'state', 'overlay', 'config', 'host', 'settle'];
/** No flag takes the token itself, because other users can see a command's arguments. */
export const SERVER_FLAGS = ['server', 'token-file', 'ca-file'];
/**
 * The commands that ignore WINDLASS_SERVER. They only print built-in text, and shell profiles run them with that
 * variable set.
 */
const STATELESS_COMMANDS = ['completion', 'explain', 'schema'];

/** Returns the address of the server, or null if the command runs locally. */
export function selectServer(command: Command, flags: Flags, env: Environment): string | null {
  const name = command.path.join(' ');
  const flag = textFlag(flags, 'server');
  // An unset shell variable in `--server "$URL"` must not make the command run on this machine.
  if (flag === '') throw new UsageError('--server takes an address such as https://windlass.example.org');
  const address = flag ?? (STATELESS_COMMANDS.includes(name) ? '' : (env['WINDLASS_SERVER'] ?? ''));
  if (address === '') {
    const unused = SERVER_FLAGS.find((candidate) => flags[candidate] !== undefined);
    if (unused) throw new UsageError(`--${unused} has no effect without --server or WINDLASS_SERVER`);
    return null;
  }
  const origin = flag === undefined ? 'WINDLASS_SERVER' : '--server';
  const runLocally = `${flag === undefined ? 'unset' : 'omit'} ${origin}`;
  if (!command.remote)
    throw new UsageError(
      `windlass ${name} does not work with ${origin}; nothing was done\n  help     ${runLocally} to run it on this machine`,
    );
  const refused = [...LOCAL_FLAGS, ...(command.localFlags ?? [])].find((candidate) => flags[candidate] !== undefined);
  if (refused)
    throw new UsageError(
      `--${refused} does not work with ${origin}; nothing was done\n  help     omit --${refused}, or ${runLocally} to run the command on this machine`,
    );
  return address;
}

const MAX_TOKEN_BYTES = 4_096;
const MAX_CA_BYTES = 1024 * 1024;

/** Reads the token and the certificate authorities. A flag takes precedence over the environment. */
export async function readCredentials(flags: Flags, env: Environment): Promise<Pick<ServerOptions, 'token' | 'ca'>> {
  const { readBounded } = await import('./read-bounded.ts');
  const tokenFile = textFlag(flags, 'token-file') ?? (env['WINDLASS_API_TOKEN_FILE'] || undefined);
  const caFile = textFlag(flags, 'ca-file') ?? (env['WINDLASS_CA_FILE'] || undefined);
  const text =
    tokenFile === undefined ? env['WINDLASS_API_TOKEN'] : await readBounded(tokenFile, MAX_TOKEN_BYTES, 'a token');
  const token = String(text ?? '').trim();
  if (token === '')
    throw new UsageError(
      `${tokenFile === undefined ? 'the server needs a token' : `${tokenFile} is empty`}\n  help     pass --token-file FILE, or set WINDLASS_API_TOKEN_FILE or WINDLASS_API_TOKEN`,
    );
  if (caFile === undefined) return { token };
  return { token, ca: String(await readBounded(caFile, MAX_CA_BYTES, 'a CA file')) };
}
