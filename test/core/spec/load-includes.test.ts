// How the loader follows `include` and `extends`.
import { expect, it } from 'vitest';
import { locatePath } from '../../../src/core/spec/load/compose/follow.ts';
import { type Files, loadFiles } from './load-files.ts';

const load = (files: Files) => loadFiles(files).fleet;
const listFiles = (files: Files): string[] | undefined =>
  load(files)
    .stacks.get('a')
    ?.files.map(({ path }) => path);

it.each<[string, string, string | null]>([
  ['../lib/x.yaml', 'a', 'lib/x.yaml'],
  ['../../x.yaml', 'a', null],
  ['/tree/a/../lib', 'b', 'lib'],
  ['/tree/..', 'a', null],
  ['/treetop/x', 'a', '/treetop/x'],
  ['../x.env', '/srv/shop', '/srv/x.env'],
])('locates %s from %s at %s', (text, base, path) => expect(locatePath(text, base, '/tree')).toBe(path));

/** Each service of the project extends its own service of one other file. */
function extendServices(count: number): Files {
  const names = Array.from({ length: count }, (_, index) => `s${index}`);
  return {
    'a/compose.yaml': `services:\n${names.map((name) => `  ${name}: {extends: {file: b.yaml, service: ${name}}}\n`).join('')}`,
    'a/b.yaml': 'services: {}',
  };
}

it('loads a project that extends several hundred services', () =>
  expect(load(extendServices(250)).stacks.has('a')).toBe(true));

it('refuses a project that reads Compose files more than 1,000 times', () =>
  expect(load(extendServices(1_000)).broken.get('a')).toMatchObject([{ code: 'COMPOSE_TOO_MANY_FILES' }]));

it.each(['c', '{service: c}'])('follows `extends: %s` within an extended file', (value) =>
  expect(
    listFiles({
      'a/compose.yaml': 'services: {web: {extends: {file: ../lib/base.yaml, service: b}}}',
      'lib/base.yaml': `services: {b: {extends: ${value}}, c: {env_file: c.env}}`,
      'lib/c.env': '',
    }),
  ).toContain('lib/c.env'),
);

it('leaves an `extends` without a service for Compose to report', () =>
  expect(
    listFiles({
      'a/compose.yaml': 'services: {web: {extends: {file: ../lib/base.yaml}}}',
      'lib/base.yaml': 'services: {web: {image: x}}',
    }),
  ).toEqual(['a/compose.yaml']));

// These settings are hashed into a container's labels, so another order would recreate containers.
it('applies the `x-windlass` settings of included files after those of the top-level files', () =>
  expect(
    load({
      'a/compose.yaml': 'include: [part.yaml]',
      'a/compose.override.yaml': 'services: {web: {x-windlass: {onFileChange: ignore}}}',
      'a/part.yaml': 'services: {web: {image: x, x-windlass: {onFileChange: restart}}}',
    }).stacks.get('a')?.extensions['web'],
  ).toEqual({ onFileChange: { kind: 'restart' } }));
