// Which paths a .dockerignore file keeps out of a build context. The file may come from an untrusted branch, so patterns
// are matched without backtracking.
import { posix } from 'node:path';

/** Maps the ascending positions in a path at which a part of a pattern may start to those at which it may end. */
type Part = (path: string, starts: readonly number[]) => number[];

const PART = /\*\*\/?|\[[^\]]{1,256}\]|\\?./gs;

const matchCharacter =
  (accepts: (character: string) => boolean): Part =>
  (path, starts) =>
    starts.filter((start) => start < path.length && accepts(path.charAt(start))).map((start) => start + 1);

const matchAnything: Part = (path, [first = path.length + 1]) =>
  Array.from({ length: path.length + 1 - first }, (_, index) => first + index);

const matchFolders: Part = (path, starts) => {
  const own = new Set(starts);
  return matchAnything(path, starts).filter((end) => own.has(end) || path[end - 1] === '/');
};

const matchWithinName: Part = (path, starts) => {
  const ends: number[] = [];
  for (const start of starts)
    for (let end = start; end > (ends.at(-1) ?? -1) && end <= path.length; end++) {
      ends.push(end);
      if (path[end] === '/') break;
    }
  return ends;
};

function compilePart(text: string, index: number, all: readonly string[]): Part {
  if (text.startsWith('**')) {
    // Docker reads `**.md` as a suffix, but `**` before another wildcard as whole folders.
    const isSuffix = index === 0 && text === '**' && all.slice(1).every((part) => /^[^*?]$/.test(part));
    return isSuffix || index === all.length - 1 ? matchAnything : matchFolders;
  }
  if (text === '*') return matchWithinName;
  if (text === '?') return matchCharacter((character) => character !== '/');
  if (!/^\[.+\]$/s.test(text)) return matchCharacter((character) => character === text.at(-1));
  try {
    const range = new RegExp(text);
    return matchCharacter((character) => range.test(character));
  } catch {
    // The builder reports an invalid range.
    return () => [];
  }
}

function matches(parts: readonly Part[], path: string): boolean {
  let ends = [0];
  for (const part of parts) {
    ends = part(path, ends);
    if (ends.length === 0) return false;
  }
  return ends.some((end) => end === path.length || path[end] === '/');
}

/** Returns a test for paths relative to the context. The last pattern that matches a path or a parent folder decides. */
export function parseDockerignore(text: string): (path: string) => boolean {
  const rules = text
    .split('\n')
    .filter((line) => line.trim() !== '' && !line.startsWith('#'))
    .map((line) => line.trim())
    .map((line) => {
      const pattern = posix.normalize(line.replace(/^!\s*/, '')).replace(/^\/|\/$/g, '');
      return { isException: line.startsWith('!'), parts: [...(pattern.match(PART) ?? [])].map(compilePart) };
    });
  return (path) => rules.findLast(({ parts }) => matches(parts, path))?.isException === false;
}
