// Turns a configured source address and ref into the repository and branch to read.

import { existsSync, readFileSync, statSync } from 'node:fs';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { omitUndefined } from '../../core/json.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { locateRepository } from '../../core/submodules/prefixes.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { DependencyOptions } from '../options.ts';
import { resolvePaths } from './paths.ts';

type SourceAccess = NonNullable<DependencyOptions['access']>;

/** An empty ref leaves the choice to the source. `HEAD` means the branch that a local repository has checked out. */
export function resolveSource(
  name: string,
  url: string,
  ref: string | undefined,
  detached: boolean,
): DependencyOptions['source'] {
  if (ref === '') throw new UsageError('--ref is empty: name a branch or tag');
  if (ref !== 'HEAD') return { name, url, ref: ref ?? '' };
  const repository = url.startsWith('/') ? findGitDir(url) : null;
  if (!repository) return { name, url, ref: '' };
  const head = readCurrentBranch(repository);
  if (head === null && detached) return { name, url, ref: 'HEAD' };
  if (head === null)
    throw new UsageError(
      `${url} has no branch checked out\n  help     choose one with --ref, or create one: git switch -c here`,
    );
  return { name, url, ref: head };
}

/** Returns the root of the clone that contains a folder, or the folder itself if it is not in a clone. */
export function findEnclosingClone(folder: string): string {
  for (let directory = resolve(folder); ; directory = dirname(directory)) {
    if (existsSync(join(directory, '.git'))) return directory;
    if (dirname(directory) === directory) return resolve(folder);
  }
}

export const isInRepository = (folder: string): boolean => findGitDir(findEnclosingClone(folder)) !== null;

/** Returns null if `path` is not a repository. */
function findGitDir(path: string): string | null {
  const dotGit = join(path, '.git');
  const gitDir = !existsSync(dotGit)
    ? path
    : statSync(dotGit).isDirectory()
      ? dotGit
      : resolve(path, readFirstLine(dotGit).replace(/^gitdir: /, ''));
  return existsSync(join(gitDir, 'HEAD')) ? gitDir : null;
}

function readCurrentBranch(gitDir: string): string | null {
  return /^ref: refs\/heads\/(\S+)/.exec(readFirstLine(join(gitDir, 'HEAD')))?.[1] ?? null;
}

const readFirstLine = (file: string): string => readFileSync(file, 'utf8').split('\n')[0] ?? '';

/** Makes the path of a local repository absolute. The source adapter validates all other addresses. */
export function resolveAddress(url: string): string {
  const remote = /^[a-z][a-z0-9+.-]*:\/\//i.test(url) || (/^[^/\s]+@?[^/\s]*:/.test(url) && !existsSync(url));
  return remote || isAbsolute(url) ? url : resolve(url);
}

/** The credentials apply only to the repository in windlass.yaml, and must never be sent to another. */
export function parseAccess(
  source: NonNullable<Controller['sources']>[number] | undefined,
): Pick<DependencyOptions, 'access' | 'submodules'> {
  if (!source) return {};
  const submodules = source.submodules?.map(({ prefix, ...access }, index) => {
    const problem = findPrefixProblem(prefix, access);
    if (problem) throw new UsageError(`windlass.yaml: sources[0].submodules[${index}].${problem}`);
    return { prefix, ...resolveAccess(access) };
  });
  return { access: resolveAccess(source), ...(submodules && { submodules }) };
}

function findPrefixProblem(prefix: string, access: SourceAccess): string | null {
  const transport = locateRepository(prefix)?.transport;
  if (transport === undefined)
    return 'prefix must be the start of a repository URL, such as https://git.example.org/acme/';
  if (/^https?:\/\/[^/]*@/i.test(prefix)) return 'prefix must not contain a login; set username and passwordFile';
  const http = ['username', 'passwordFile'];
  const used = { http, https: [...http, 'caFile'], ssh: ['sshKeyFile', 'knownHostsFile'] }[transport] ?? [];
  const unused = Object.keys(access).find((key) => !used.includes(key));
  if (unused) return `${unused} does not apply to a prefix that uses ${transport}; remove it`;
  return access.username && !access.passwordFile ? 'username needs a passwordFile next to it' : null;
}

function resolveAccess({ username, passwordFile, sshKeyFile, knownHostsFile, caFile }: SourceAccess): SourceAccess {
  return { ...omitUndefined({ username }), ...resolvePaths({ passwordFile, sshKeyFile, knownHostsFile, caFile }) };
}
