// Finds git tree entries that are unsafe to check out: escaping links, submodules, `.git` aliases and case collisions.
import { isWithin } from '../../paths.ts';
import type { TreeEntry } from '../../state/listing.ts';
import { createError, type Diagnostic } from '../diagnostic.ts';
import type { Reading } from '../load/batch-reads.ts';
import type { LoadRequest, Text, UnusableEntry } from '../loaded.ts';
import { dirname, resolvePath } from '../repository-path.ts';

const MAX_REFUSALS = 20;
const MAX_LINK_BYTES = 4096;

const refuse = (path: string, summary: string, detail: string, help: string): Diagnostic =>
  createError('TREE_REFUSED', { file: path, line: 0, column: 0 }, summary, detail, help);

const quoted = (path: string): string => JSON.stringify(path);

/**
 * Some file systems treat these as `.git`: other case, trailing dots or spaces, the 8.3 name, NTFS streams and
 * ignorable characters.
 */
function isGitName(name: string): boolean {
  const bare = name
    .replace(/[\u200b-\u200f\u202a-\u202e\u2060-\u206f\ufeff]/g, '')
    .replace(/:.*$/, '')
    .replace(/[. ]+$/, '')
    .toLowerCase();
  return bare === '.git' || bare === 'git~1';
}

function checkFileName(path: string): string | null {
  for (const name of path.split('/')) {
    if (name === '' || name === '.' || name === '..') return `${quoted(name)} is not a valid file name`;
    if (isGitName(name)) return `${quoted(name)} can refer to the .git folder`;
    if (/[\\\u0000-\u001f\u007f]/.test(name)) return `${quoted(name)} contains a backslash or a control character`;
    if (Buffer.byteLength(name) > 255) return 'a name is longer than 255 bytes';
  }
  return null;
}

/**
 * Resolves a link's target, or returns why it is unsafe. `..` is only allowed at the start, because an earlier
 * component could be another link.
 */
export function resolveLinkTarget(path: string, text: string): { readonly path: string } | { readonly error: string } {
  if (text === '') return { error: 'its target is empty' };
  if (Buffer.byteLength(text) > MAX_LINK_BYTES) return { error: `its target is longer than ${MAX_LINK_BYTES} bytes` };
  if (/[\\\u0000-\u001f\u007f]/.test(text)) return { error: 'its target contains a backslash or a control character' };
  if (text.startsWith('/')) return { error: `it points to the absolute path ${quoted(text)}` };
  const parts = text.split('/').filter((part) => part !== '' && part !== '.');
  const firstName = parts.findIndex((part) => part !== '..');
  if (firstName >= 0 && parts.slice(firstName).includes('..'))
    return { error: `its target ${quoted(text)} has \`..\` after a folder name` };
  const target = resolvePath(dirname(path), text);
  if (target === null) return { error: `it points out of the repository, to ${quoted(text)}` };
  if (target.split('/').some(isGitName)) return { error: `it points into the .git folder, to ${quoted(text)}` };
  return { path: target };
}

export interface TreeInspection {
  readonly refusals: readonly Diagnostic[];
  /** The complete list, whereas `refusals` is truncated for display. */
  readonly unusable: readonly UnusableEntry[];
  /** The links and where they lead, as repository paths. */
  readonly targets: readonly { readonly link: string; readonly target: string }[];
}

/** Inspects the entries of a stack's folder. It reads only the contents of links. */
export function* inspectTreeEntries(entries: readonly TreeEntry[]): Reading<TreeInspection> {
  const refusals: Diagnostic[] = [];
  const links = entries.filter((entry) => entry.mode === '120000');
  const texts: ReadonlyMap<LoadRequest, Text> = links.length === 0 ? new Map() : yield links.map((link) => link.path);
  const targets: { link: string; target: string }[] = [];
  for (const entry of entries) {
    const problem = checkFileName(entry.path);
    if (problem !== null)
      refusals.push(
        refuse(entry.path, `${quoted(entry.path)} is refused: ${problem}`, 'expected a plain name', 'rename it'),
      );
    if (entry.mode === '160000')
      refusals.push(
        refuse(
          entry.path,
          `${quoted(entry.path)} is refused: it is a submodule`,
          'its files are not available',
          'copy the files into the repository',
        ),
      );
  }
  for (const link of links) {
    const text = texts.get(link.path);
    const target =
      typeof text === 'string'
        ? resolveLinkTarget(link.path, text)
        : { error: `its target cannot be read (${text?.refused ?? 'missing'})` };
    if ('error' in target)
      refusals.push(
        refuse(
          link.path,
          `the link ${quoted(link.path)} is refused: ${target.error}`,
          'expected a relative link that stays inside the repository',
          'point it to a file in the repository, or replace the link with the file',
        ),
      );
    else targets.push({ link: link.path, target: target.path });
  }
  refusals.push(...findCaseCollisions(entries));
  const unusable = refusals.map((diagnostic) => ({ path: diagnostic.place?.file ?? '', diagnostic }));
  return { refusals: refusals.slice(0, MAX_REFUSALS), unusable, targets };
}

/** Finds paths that collide on a case-insensitive file system. */
function findCaseCollisions(entries: readonly TreeEntry[]): Diagnostic[] {
  const diagnostics: Diagnostic[] = [];
  const byFoldedPath = new Map<string, string>();
  let last = '';
  for (const { path } of entries) {
    for (let prefix = path; prefix !== '' && !(last !== '' && isWithin(last, prefix)); prefix = dirname(prefix)) {
      const folded = prefix.normalize('NFC').toLowerCase();
      const other = byFoldedPath.get(folded);
      if (other === undefined) byFoldedPath.set(folded, prefix);
      else if (other !== prefix) {
        diagnostics.push(
          refuse(
            prefix,
            `${quoted(prefix)} is refused: it differs from ${quoted(other)} only in case`,
            'they are the same file on a case-insensitive file system',
            'rename one of them',
          ),
        );
        break;
      }
    }
    last = path;
  }
  return diagnostics;
}
