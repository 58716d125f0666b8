// A commit that stops tracking a file and ignores it, as after `git rm --cached`, says that the file is data. Under a
// writable mount, such a file is handed over to the service instead of being deleted.
import { posix } from 'node:path';
import { runInNewContext } from 'node:vm';
import type { Ignore, Options } from 'ignore';
import { Fault } from '../../core/fault.ts';
import type { Listing } from '../../core/state/listing.ts';
import type { Source } from '../../ports/source.ts';

const MAX_RULES_BYTES = 1024 * 1024;
/** The rules become regular expressions, and a pull request can write one that takes hours to match. */
const MATCH_TIMEOUT_MS = 5_000;

/** Selects the repository paths that the commit does not track and that its `.gitignore` files, at any level, ignore. */
export async function selectIgnored(
  source: Pick<Source, 'blob'>,
  { entries }: Listing,
  paths: readonly string[],
): Promise<readonly string[]> {
  if (paths.length === 0) return [];
  const tracked = new Set(entries.map(({ path }) => path));
  const untracked = paths.filter((path) => !tracked.has(path));
  const files = entries
    .filter(({ path, mode }) => posix.basename(path) === '.gitignore' && mode.startsWith('100'))
    .map(({ path, oid }) => ({ folder: path.slice(0, -'.gitignore'.length), oid }))
    .filter(({ folder }) => untracked.some((path) => path.startsWith(folder)))
    .sort((a, b) => a.folder.length - b.folder.length);
  if (files.length === 0) return [];
  // The package's types describe its default export differently for Node.js and for a bundler.
  const ignore = (await import('ignore')).default as unknown as (options: Options) => Ignore;
  // One list, in which a deeper file comes later, lets `!` in a subfolder overrule the root as it does in git.
  const rules = ignore({ ignorecase: false, allowRelativePaths: true });
  for (const { folder, oid } of files) {
    const lines = new TextDecoder().decode(await source.blob(oid, MAX_RULES_BYTES)).split(/\r?\n/);
    rules.add(lines.filter((line) => line.trim() !== '' && !line.startsWith('#')).map((line) => anchor(line, folder)));
  }
  const match = (): readonly string[] => untracked.filter((path) => rules.ignores(path));
  try {
    return runInNewContext('match()', { match }, { timeout: MATCH_TIMEOUT_MS });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ERR_SCRIPT_EXECUTION_TIMEOUT') throw error;
    throw new Fault('GIT_TOO_LARGE', `the rules in .gitignore take more than ${MATCH_TIMEOUT_MS / 1000} s to match`);
  }
}

/** Rewrites a rule of the `.gitignore` in `folder`, which ends with a slash, so that it starts at the repository's root. */
function anchor(line: string, folder: string): string {
  if (folder === '') return line;
  const sign = line.startsWith('!') ? '!' : '';
  const pattern = line.slice(sign.length);
  const matchesAtAnyDepth = !pattern.trimEnd().slice(0, -1).includes('/');
  return `${sign}/${folder.replace(/[\\*?[]/g, '\\$&')}${matchesAtAnyDepth ? '**/' : ''}${pattern.replace(/^\//, '')}`;
}
