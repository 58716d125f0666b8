// Talks to a remote of the operator's clone with the operator's credentials, for the CloneRemote port. It fetches into
// a private ref namespace, and pushes the signed commits and tags about requests and policies.

import { Fault } from '../../../core/fault.ts';
import { hasWording } from '../../../core/wording.ts';
import type { CloneRemote, PushInput, PushResult, RemoteRef } from '../../../ports/clone-remote.ts';
import { FETCHED } from '../../../ports/clone-remote.ts';
import { redactor } from '../../process/redact.ts';
import { ProcessError, type RunOutput } from '../../process/run.ts';
import { GIT_WORDINGS } from '../git-wordings.ts';
import { type CloneGit, type CloneOptions, tailGitOutput } from './run-git.ts';

const NETWORK_MS = 5 * 60_000;
const CREDENTIAL_MS = 20_000;
const TAGS = 'refs/tags/windlass/';
/** The remote refs to fetch, and their folders below FETCHED. GitLab names pull requests differently. */
const SOURCES = [
  ['refs/heads/*', 'branch/*'],
  [`${TAGS}*`, 'tag/windlass/*'],
  ['refs/pull/*/head', 'pull/*/head'],
  ['refs/merge-requests/*/head', 'pull/*/merge-request'],
] as const;
/**
 * Transports and credential helpers read arbitrary variables, so git inherits all except Windlass's own and those that
 * select another repository.
 */
const WITHHELD_VARIABLE = /^(?:WINDLASS_|GIT_(?:DIR|WORK_TREE|INDEX_FILE|COMMON_DIR|OBJECT_DIRECTORY|NAMESPACE)$)/;

/** Leaves out the login of a URL, which may be a token. */
export const describeRemote = (target: string): string => target.replace(/^(https?:\/\/)[^/]*@/i, '$1');

interface LocalClone {
  readonly git: CloneGit;
  readonly system: CloneOptions;
  isShallow(): Promise<boolean>;
}

/** `wanted` is a name, URL or path, and defaults to `origin`, or to the only remote. Returns null if the clone has none. */
export async function openRemote(clone: LocalClone, wanted?: string): Promise<CloneRemote | null> {
  const { git } = clone;
  const names = (await git.run(['remote'])).stdout.split('\n').filter((line) => line !== '');
  if (wanted === undefined && names.length === 0) return null;
  const name = wanted ?? (names.length === 1 ? names[0]! : 'origin');
  if (!names.includes(name) && /[/:]/.test(name)) return new GitRemote(name, name, clone);
  if (!names.includes(name))
    throw new Fault(
      'CLONE_REFUSED',
      `this clone has no remote ${name}; pass --remote with a URL or one of: ${names.join(', ')}`,
    );
  const url = (await git.run(['remote', 'get-url', '--', name])).stdout.trim();
  return new GitRemote(name, url, clone);
}

class GitRemote implements CloneRemote {
  readonly name: string;
  readonly url: string;
  readonly isConfigured: boolean;
  readonly #target: string;
  readonly #git: CloneGit;
  readonly #system: CloneOptions;
  readonly #isShallow: () => Promise<boolean>;

  constructor(target: string, url: string, { git, system, isShallow }: LocalClone) {
    this.name = describeRemote(target);
    this.isConfigured = target !== url;
    this.#target = target;
    this.url = url;
    this.#git = git;
    this.#system = system;
    this.#isShallow = isShallow;
  }

  async fetch(): Promise<readonly RemoteRef[]> {
    const isShallow = await this.#isShallow();
    const { exitCode, stderr } = await this.#transfer([
      'fetch',
      '--quiet',
      '--prune',
      '--no-prune-tags',
      '--no-tags',
      '--no-recurse-submodules',
      '--no-write-fetch-head',
      '--no-auto-gc',
      '--refmap=',
      ...(isShallow ? ['--unshallow'] : []),
      '--',
      this.#target,
      ...SOURCES.map(([source, folder]) => `+${source}:${FETCHED}/${folder}`),
    ]);
    if (exitCode !== 0)
      throw new Fault('REMOTE_FAILED', `cannot fetch from ${this.name}, so nothing was signed or published`, {
        data: { log: tailGitOutput(stderr) },
      });
    const refs = await this.#listFetched();
    await this.#copyTags(refs.filter(({ kind }) => kind === 'tag'));
    return refs;
  }

  async push({ tags, branch, options = [] }: PushInput): Promise<PushResult> {
    const refspecs = [
      ...(branch === undefined ? [] : [`${branch.commit}:refs/heads/${branch.name}`]),
      ...tags.map((tag) => `refs/tags/${tag}:refs/tags/${tag}`),
    ];
    const { exitCode, stderr } = await this.#transfer([
      'push',
      '--no-follow-tags',
      '--recurse-submodules=no',
      ...(refspecs.length > 1 ? ['--atomic'] : []),
      ...options.map((option) => `--push-option=${option}`),
      '--',
      this.#target,
      ...refspecs,
    ]);
    if (exitCode !== 0 && options.length > 0 && hasWording(GIT_WORDINGS.noPushOptions, stderr))
      return this.push({ tags, ...(branch === undefined ? {} : { branch }) });
    return { isPushed: exitCode === 0, log: tailGitOutput(stderr) };
  }

  async findPassword(url: string): Promise<string | null> {
    const { exitCode, stdout } = await this.#runGit(['-c', 'credential.interactive=false', 'credential', 'fill'], {
      input: `url=${url}\n\n`,
      deadlineMs: CREDENTIAL_MS,
      // An empty value stops git from falling back to any askpass program.
      env: { GIT_ASKPASS: '' },
    });
    const password = exitCode === 0 ? /^password=(.+)$/m.exec(stdout)?.[1] : undefined;
    if (password !== undefined) redactor.add(password);
    return password ?? null;
  }

  async #listFetched(): Promise<readonly RemoteRef[]> {
    const format = '--format=%(refname:lstrip=3) %(objectname) %(objecttype) %(*objectname) %(*objecttype)';
    const { stdout } = await this.#git.run(['for-each-ref', format, `${FETCHED}/`]);
    return stdout.split('\n').flatMap((line): RemoteRef[] => {
      const [ref = '', oid = '', type, target = '', targetType] = line.split(' ');
      const [kind, ...parts] = ref.split('/');
      if (kind !== 'branch' && kind !== 'pull' && kind !== 'tag') return [];
      if (type !== 'commit' && targetType !== 'commit') return [];
      const name = kind === 'pull' ? (parts[0] ?? '') : parts.join('/');
      return [{ kind, name, oid, commit: type === 'commit' ? oid : target }];
    });
  }

  /**
   * Copies the fetched `windlass/` tags to refs/tags. They are not fetched there directly, because `fetch --prune`
   * would delete local tags that are not yet pushed.
   */
  async #copyTags(tags: readonly RemoteRef[]): Promise<void> {
    const local = new Set((await this.#git.run(['for-each-ref', '--format=%(refname)', TAGS])).stdout.split('\n'));
    const commands = tags.flatMap(({ name, oid }) =>
      local.has(`refs/tags/${name}`) ? [] : [`update refs/tags/${name} ${oid}\n`],
    );
    if (commands.length > 0) await this.#git.run(['update-ref', '--stdin'], commands.join(''));
  }

  /**
   * Runs a fetch or push. Git cannot ask for a password here, so `findLogin` supplies one if the operator has none
   * stored. If the operator's own login is refused, no other is tried.
   */
  async #transfer(args: readonly string[]): Promise<Pick<RunOutput, 'exitCode' | 'stderr'>> {
    const result = await this.#runGit(args);
    const lacksLogin = result.exitCode !== 0 && hasWording(GIT_WORDINGS.noLogin, result.stderr);
    const env = lacksLogin ? await this.#system.findLogin?.(this.url) : null;
    return env ? this.#runGit(args, { env }) : result;
  }

  async #runGit(
    args: readonly string[],
    overrides: { readonly input?: string; readonly deadlineMs?: number; readonly env?: Record<string, string> } = {},
  ): Promise<Pick<RunOutput, 'exitCode' | 'stdout' | 'stderr'>> {
    const { folder, run, env } = this.#system;
    const inherited = Object.entries(env).flatMap(([name, value]) =>
      value === undefined || WITHHELD_VARIABLE.test(name) ? [] : [[name, value] as const],
    );
    try {
      return await run({
        program: 'git',
        args,
        cwd: folder,
        deadlineMs: NETWORK_MS,
        ...overrides,
        // Git runs in its own process session, where it cannot prompt on the terminal.
        env: { ...Object.fromEntries(inherited), LC_ALL: 'C', GIT_TERMINAL_PROMPT: '0', ...overrides.env },
      });
    } catch (error) {
      if (!(error instanceof ProcessError)) throw error;
      return { exitCode: -1, stdout: '', stderr: `${error.stderr}\n${error.message}` };
    }
  }
}
