// Runs git in the operator's clone, with their configuration and signing agents. Only those agents may prompt.

import { fstatSync, globSync, statSync } from 'node:fs';
import { Fault } from '../../../core/fault.ts';
import { hasWording, type Wording } from '../../../core/wording.ts';
import { ProcessError, type Run, type RunInput, type RunOutput } from '../../process/run.ts';
import { SSH_WORDINGS } from '../../process/ssh-wordings.ts';
import { GIT_WORDINGS } from '../git-wordings.ts';

/**
 * The variables that signing needs. Windlass's secrets are excluded, as are GIT_DIR and others that select a
 * repository.
 */
const INHERITED_VARIABLES = [
  'PATH',
  'HOME',
  'USER',
  'LOGNAME',
  'LANG',
  'LC_ALL',
  'LC_CTYPE',
  'TERM',
  'TMPDIR',
  'XDG_CONFIG_HOME',
  'XDG_RUNTIME_DIR',
  'DBUS_SESSION_BUS_ADDRESS',
  'DISPLAY',
  'WAYLAND_DISPLAY',
  'XAUTHORITY',
  'SSH_AUTH_SOCK',
  'SSH_AGENT_PID',
  'SSH_ASKPASS',
  'SSH_ASKPASS_REQUIRE',
  'SSH_SK_PROVIDER',
  // macOS selects its git with DEVELOPER_DIR, and WSL needs WSL_INTEROP to start a signing program of Windows.
  'DEVELOPER_DIR',
  'WSL_INTEROP',
  'GNUPGHOME',
  'GPG_TTY',
  'GPG_AGENT_INFO',
  'PINENTRY_USER_DATA',
  // Under sudo, git trusts the repositories of the user that this names.
  'SUDO_UID',
  'GIT_CONFIG_GLOBAL',
  'GIT_CONFIG_SYSTEM',
  'GIT_CONFIG_NOSYSTEM',
  'GIT_AUTHOR_NAME',
  'GIT_AUTHOR_EMAIL',
  'GIT_COMMITTER_NAME',
  'GIT_COMMITTER_EMAIL',
];

const READ_MS = 60_000;
/** Leaves time for the operator to find a security key or type a passphrase. */
const SIGN_MS = 5 * 60_000;
const MAX_OUTPUT_BYTES = 64 * 1024 * 1024;

export interface CheckoutOwner {
  readonly name: string;
  readonly uid: number;
  readonly gid: number;
  readonly groups: readonly number[];
  /** Whether the owner started this process with sudo. Only then may the owner's programs see root's secrets. */
  readonly isCaller: boolean;
}

export interface CloneOptions {
  /** Any folder inside the working tree. */
  readonly folder: string;
  readonly run: Run;
  /** The operator's environment. `openCloneGit` passes on only the variables that signing needs. */
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Set if this process is root and `run` starts programs as this account. See `actAsOwner`. */
  readonly owner?: CheckoutOwner | undefined;
  /** Returns variables that log git in at this URL, for an operator who has stored no password for it. */
  readonly findLogin?: (url: string) => Promise<Record<string, string> | null>;
}

export interface CloneGit {
  readonly owner: CheckoutOwner | undefined;
  /** Returns the result for any exit code. */
  tryRun(args: readonly string[], input?: string | Uint8Array): Promise<RunOutput>;
  /** Throws CLONE_REFUSED with git's error output if the exit code is not 0. */
  run(args: readonly string[], input?: string | Uint8Array): Promise<RunOutput>;
  /** Returns the output, or null for exit code 1, which means "not found". Throws on other failures. */
  find(args: readonly string[]): Promise<string | null>;
  readBytes(args: readonly string[], input?: string, maxBytes?: number): Promise<RunOutput<Uint8Array>>;
  /** Creates a commit or tag. A failure is SIGNING_FAILED if `isSigned` is set, and CLONE_REFUSED otherwise. */
  sign(args: readonly string[], message: string, isSigned: boolean): Promise<RunOutput>;
  /** Overrides git's configuration for the later calls of `sign`. Each setting is `NAME=VALUE`. */
  configureSigning(settings: readonly string[]): void;
  /** Returns a runner that uses a separate index file and leaves the operator's index alone. */
  withIndex(file: string): CloneGit;
}

export function buildOperatorEnvironment(env: Readonly<Record<string, string | undefined>>): Record<string, string> {
  const inherited: Record<string, string> = {};
  for (const name of INHERITED_VARIABLES) {
    const value = env[name];
    if (value !== undefined) inherited[name] = value;
  }
  // Git runs in its own process session, where gpg cannot find the terminal without GPG_TTY.
  const tty = inherited['GPG_TTY'] === undefined && process.stdin.isTTY ? findTerminal() : null;
  return {
    ...inherited,
    ...(tty === null ? {} : { GPG_TTY: tty }),
    GIT_NO_REPLACE_OBJECTS: '1',
    GIT_OPTIONAL_LOCKS: '0',
    GIT_TERMINAL_PROMPT: '0',
  };
}

/** Looks for the device of standard input under the names that Linux and macOS give terminals. */
function findTerminal(): string | null {
  try {
    const { rdev } = fstatSync(0);
    const isInput = (path: string): boolean => statSync(path, { throwIfNoEntry: false })?.rdev === rdev;
    return globSync(['/dev/pts/*', '/dev/tty?*', '/dev/console']).find(isInput) ?? null;
  } catch {
    return null;
  }
}

export function openCloneGit(options: CloneOptions & { readonly index?: string }): CloneGit {
  const { folder, run, index, owner } = options;
  let signingOptions: readonly string[] = [];
  const buildInput = (args: readonly string[], overrides: Partial<RunInput>): RunInput => ({
    program: 'git',
    // The operator's pager, hooks and fsmonitor must not affect what is read or committed.
    args: [
      '--no-pager',
      '-c',
      'core.hooksPath=/dev/null',
      '-c',
      'core.fsmonitor=false',
      '-c',
      'core.quotePath=false',
      ...args,
    ],
    cwd: folder,
    env: { ...buildOperatorEnvironment(options.env), ...(index === undefined ? {} : { GIT_INDEX_FILE: index }) },
    deadlineMs: READ_MS,
    maxOutputBytes: MAX_OUTPUT_BYTES,
    ...overrides,
  });
  const asFault = (error: unknown): never => {
    if (error instanceof ProcessError)
      throw new Fault('CLONE_REFUSED', error.message, { cause: error, data: { log: tailGitOutput(error.stderr) } });
    throw error;
  };
  const toCommandFault = (args: readonly string[], { stderr }: { readonly stderr: string }): Fault =>
    new Fault('CLONE_REFUSED', `git ${args.find((arg) => !arg.startsWith('-') && !arg.includes('=')) ?? ''} failed`, {
      data: { log: tailGitOutput(stderr) },
    });
  const attempt = async (args: readonly string[], input?: string | Uint8Array): Promise<RunOutput> =>
    run(buildInput(args, input === undefined ? {} : { input })).catch(asFault);
  return {
    owner,
    tryRun: attempt,
    async run(args, input) {
      const result = await attempt(args, input);
      if (result.exitCode !== 0) throw toCommandFault(args, result);
      return result;
    },
    async find(args) {
      const result = await attempt(args);
      if (result.exitCode === 1) return null;
      if (result.exitCode !== 0) throw toCommandFault(args, result);
      return result.stdout.replace(/\n$/, '');
    },
    async readBytes(args, input, maxBytes = MAX_OUTPUT_BYTES) {
      const result = await run({
        ...buildInput(args, { maxOutputBytes: maxBytes, ...(input === undefined ? {} : { input }) }),
        encoding: 'buffer',
      }).catch(asFault);
      if (result.exitCode !== 0) throw toCommandFault(args, result);
      return result;
    },
    async sign(args, message, isSigned) {
      const result = await run(buildInput([...signingOptions, ...args], { input: message, deadlineMs: SIGN_MS })).catch(
        asFault,
      );
      if (result.exitCode === 0) return result;
      throw toCommitFault(result.stderr, isSigned);
    },
    configureSigning(settings) {
      signingOptions = settings.flatMap((setting) => ['-c', setting]);
    },
    withIndex: (file) => openCloneGit({ ...options, index: file }),
  };
}

export const tailGitOutput = (text: string): readonly string[] => text.trimEnd().split('\n').slice(-12);

/** Advice for common commit and signing errors. The first matching wording wins. */
const ERROR_ADVICE: readonly (readonly [readonly Wording[], string])[] = [
  [
    GIT_WORDINGS.noIdentity,
    'no git identity is configured; run git config user.name NAME and git config user.email ADDRESS',
  ],
  [
    GIT_WORDINGS.noSigningKey,
    'no signing key is configured; run git config gpg.format ssh, then git config user.signingkey FILE.pub',
  ],
  [SSH_WORDINGS.wrongPassphrase, 'the SSH signing key has a passphrase; add the key to your agent with ssh-add FILE'],
  [SSH_WORDINGS.noKeyInAgent, 'cannot use the SSH signing key; add it to your agent with ssh-add FILE'],
  [GIT_WORDINGS.noGpgKey, 'gpg cannot find the secret signing key; check gpg --list-secret-keys'],
  [
    GIT_WORDINGS.noGpgPrompt,
    'gpg could not ask for the passphrase; run export GPG_TTY=$(tty), or unlock the key in gpg-agent first',
  ],
];

export function toCommitFault(stderr: string, isSigned: boolean): Fault {
  const advice = ERROR_ADVICE.find(([wordings]) => hasWording(wordings, stderr))?.[1];
  const code = isSigned ? 'SIGNING_FAILED' : 'CLONE_REFUSED';
  return new Fault(code, advice ?? (isSigned ? 'git could not sign' : 'git could not commit'), {
    data: { log: tailGitOutput(stderr) },
  });
}
