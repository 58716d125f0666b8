// Tests how a build's inputs are found: the rules of .dockerignore, and the images that a Dockerfile names.
import { expect, it } from 'vitest';
import { listDockerfileImages } from '../../../src/core/render/dockerfile.ts';
import { parseDockerignore } from '../../../src/core/render/mounts/dockerignore.ts';

it.each([
  ['*.md', 'README.md', true],
  ['*.md', 'docs/a.md', false],
  ['*', '.env', true],
  ['**/*.md', 'a.md', true],
  ['**/*.md', 'a/b/c.md', true],
  ['**.md', 'a/b.md', true],
  ['a/**/z', 'a/z', true],
  ['a/**/z', 'a/b/c/z/file', true],
  ['a/**/z', 'a/bz', false],
  ['a/**', 'a', false],
  ['a/**', 'a/b/c', true],
  ['/./docs/\r', 'docs/a', true],
  ['doc', 'docs/a', false],
  ['a?c', 'a/c', false],
  ['[^a-c].txt', 'd.txt', true],
  ['[^a-c].txt', 'b.txt', false],
  ['{a,b}', 'a', false],
  ['\\*', 'a', false],
  ['# a', '# a', false],
  ['*\n!src\nsrc/*.tmp', 'src/main.c', false],
  ['*\n!src\nsrc/*.tmp', 'src/a.tmp', true],
  [`${'*a'.repeat(50)}b`, 'a'.repeat(200), false],
])('%j ignores %j: %s', (dockerignore, path, isIgnored) => {
  expect(parseDockerignore(dockerignore)(path)).toBe(isIgnored);
});

it('lists the images of a Dockerfile, but not its stages', () => {
  const dockerfile = [
    'ARG NAME=base',
    'ARG TAG="1"',
    'from --platform=linux/amd64 \\',
    '  # a comment',
    '  $NAME:$TAG AS Tools',
    'FROM tools',
    'COPY --from=assets /a /a',
    'RUN --mount=type=bind,from=compiler,target=/c true',
  ].join('\n');
  expect(listDockerfileImages(dockerfile, { TAG: '2', NAME: null })).toEqual(['base:2', 'assets', 'compiler']);
});
