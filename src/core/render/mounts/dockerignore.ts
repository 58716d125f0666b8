// Which paths a .dockerignore file keeps out of a build context.
import { posix } from 'node:path';

/** `path` is relative to the context. The last pattern that matches it or one of its parent folders decides. */
export function isDockerIgnored(dockerignore: string, path: string): boolean {
  // Docker's wildcards match a leading dot, and Node's do not.
  const hideDots = (text: string): string => text.replaceAll('.', '\ufdd0');
  const names = hideDots(path).split('/');
  const candidates = names.map((_, index) => names.slice(0, index + 1).join('/'));
  const deciding = dockerignore
    .split('\n')
    .filter((line) => line.trim() !== '' && !line.startsWith('#'))
    .map((line) => line.trim())
    .findLast((line) => {
      const pattern = hideDots(posix.normalize(line.replace(/^!\s*/, '')).replace(/^\/|\/$/g, ''));
      return candidates.some((candidate) => posix.matchesGlob(candidate, pattern));
    });
  return deciding !== undefined && !deciding.startsWith('!');
}
