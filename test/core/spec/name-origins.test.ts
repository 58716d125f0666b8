// "Declared twice" says where each of the two names comes from.
import { expect, it } from 'vitest';
import { loadFiles } from './load-files.ts';

const COMPOSE = 'services: { web: { image: web } }\n';
const STACK = 'apiVersion: windlass/v1\nkind: Stack\n';

it.each([
  ['`name:` in b/compose.yaml', { 'b/compose.yaml': `name: a\n${COMPOSE}` }],
  ['`name:` in b/compose.override.yaml', { 'b/compose.override.yaml': 'name: a\n' }],
  ['`name:` in b/stack.yaml', { 'b/stack.yaml': `${STACK}name: a\n` }],
  ['COMPOSE_PROJECT_NAME in b/.env', { 'b/.env': 'COMPOSE_PROJECT_NAME=a\n' }],
  ['the folder stacks/a', { 'stacks/a/compose.yaml': COMPOSE }],
])('names %s', (origin, files) => {
  const { fleet } = loadFiles({ 'a/compose.yaml': COMPOSE, 'b/compose.yaml': COMPOSE, ...files });
  const [diagnostic] = fleet.broken.get('a') ?? [];
  expect(diagnostic?.code).toBe('STACK_TWICE');
  expect(diagnostic?.summary).toContain('the folder a');
  expect(diagnostic?.summary).toContain(origin);
});
