// Lets root work in a checkout as its owner. Only the owner has the identity, keys and credentials that git needs there.
// As root, git would also run the programs that the checkout configures, and leave files that the owner cannot change.
import { lstat, readFile } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { cleanEnvironment, ProcessError, type Run, type RunInput } from '../../process/run.ts';
import type { CheckoutOwner, CloneOptions } from './run-git.ts';

const LOOKUP_MS = 20_000;
/** The variables with which programs find the agents of a login session, such as ssh-agent. sudo removes them. */
const SESSION_VARIABLES = ['SSH_AUTH_SOCK', 'XDG_RUNTIME_DIR', 'DBUS_SESSION_BUS_ADDRESS'];
/**
 * The variables that programs of the checkout's owner inherit if that owner is not the user who ran sudo. Any other
 * variable may hold a secret of root.
 */
const HARMLESS_VARIABLE =
  /^(?:PATH|LANG|LC_\w+|TERM|TZ|SSL_CERT_\w+|(?:https?|all|no)_proxy|GIT_(?:SSL_CAINFO|CONFIG_NOSYSTEM)|WINDLASS_STATUS_KEY)$/i;
/** How many parent processes are searched for sudo, since a launcher or a shell may stand between it and Windlass. */
const MAX_ANCESTORS = 4;

/** Returns the `.git` of the checkout that contains the folder, or null. */
export async function findDotGit(folder: string): Promise<{ readonly uid: number } | null> {
  for (let current = resolve(folder); ; current = dirname(current)) {
    const stats = await lstat(join(current, '.git')).catch(() => null);
    if (stats !== null || dirname(current) === current) return stats;
  }
}

/**
 * Returns options whose `run` starts each program as the owner of the checkout, in the owner's environment. They are
 * unchanged unless this process is root and the owner is another account that can enter the folder.
 */
export async function actAsOwner(options: CloneOptions): Promise<CloneOptions> {
  const { folder, run, env, findLogin } = options;
  const uid = process.getuid?.() === 0 ? ((await findDotGit(folder))?.uid ?? 0) : 0;
  if (uid === 0) return options;
  const [name, , , gid, , home] = (await readOutput(run, 'getent', ['passwd', String(uid)]))?.split(':') ?? [];
  if (!name || !gid || !home) return options;
  const switchUser = ['--reuid', String(uid), '--regid', gid, '--init-groups', '--'];
  if ((await readOutput(run, 'setpriv', [...switchUser, 'test', '-x', resolve(folder)])) === null) return options;
  const groups = (await readOutput(run, 'setpriv', [...switchUser, 'id', '-G']))?.match(/\d+/g) ?? [gid];

  const isCaller = env['SUDO_UID'] === String(uid);
  // Root's TMPDIR may be closed to the owner.
  const isInherited = (variable: string): boolean =>
    isCaller ? variable !== 'TMPDIR' : HARMLESS_VARIABLE.test(variable);
  const inherited = Object.fromEntries(Object.entries(env).filter(([variable]) => isInherited(variable)));
  const owner: CheckoutOwner = { name, uid, gid: Number(gid), groups: groups.map(Number), isCaller };
  const runAsOwner = (input: RunInput) =>
    run({ ...input, program: 'setpriv', args: [...switchUser, input.program, ...input.args] });
  return {
    folder,
    owner,
    // `findLogin` passes a token in git's environment, where the checkout's owner can read it. It is therefore kept
    // only for an owner who has just used sudo, and so could read the token's file as well.
    ...(isCaller && findLogin && { findLogin }),
    run: runAsOwner as Run,
    env: { ...(isCaller ? await readCallerSession() : {}), ...inherited, HOME: home, USER: name, LOGNAME: name },
  };
}

/** Returns null if the program fails or is not installed. */
async function readOutput(run: Run, program: string, args: readonly string[]): Promise<string | null> {
  try {
    const { exitCode, stdout } = await run({ program, args, cwd: '/', env: cleanEnvironment(), deadlineMs: LOOKUP_MS });
    return exitCode === 0 ? stdout : null;
  } catch (error) {
    if (error instanceof ProcessError) return null;
    throw error;
  }
}

/**
 * Reads the login session's variables from the sudo process, which still has the environment of the user who called it.
 * Only programs that run as that user get these values.
 */
async function readCallerSession(): Promise<Record<string, string>> {
  const read = (pid: number, file: string): Promise<string> => readFile(`/proc/${pid}/${file}`, 'utf8').catch(() => '');
  for (let pid = process.ppid, depth = 0; pid > 1 && depth < MAX_ANCESTORS; depth++) {
    const status = await read(pid, 'status');
    if (/^Name:\tsudo(?:-rs|\.ws)?$/m.test(status)) {
      const entries = (await read(pid, 'environ')).split('\0').map((entry) => entry.split(/=(.*)/s, 2));
      return Object.fromEntries(entries.filter(([name = '']) => SESSION_VARIABLES.includes(name)));
    }
    pid = Number(/^PPid:\t(\d+)$/m.exec(status)?.[1] ?? 0);
  }
  return {};
}
