// Tests which changes of an env file may be resolved with real secrets before anyone has reviewed them.
import { expect, it } from 'vitest';
import { listChangedVariables, setsOnlyVersions } from '../../../src/core/preview/env-bump.ts';

function mayResolve(before, after, texts) {
  const version = (text) => ({ mode: '100644', text });
  const variables = listChangedVariables({ path: '.env', before: version(before), after: version(after) });
  return variables?.every((variable) => setsOnlyVersions(variable, new Map(Object.entries(texts)))) ?? false;
}

it.each([
  ['V=1', 'V=2', 'image: app:$V'],
  ['V="1" # pinned\r\n', 'V="2" # pinned\r\n', `image: "app:\${V:?set it}-alpine"`],
  ['export V=app:1', `export V=app:2@sha256:${'a'.repeat(64)}`, `image: \${V}`],
])('accepts %j to %j in %j', (before, after, compose) => {
  expect(mayResolve(before, after, { 'compose.yaml': compose })).toBe(true);
});

it.each([
  ['V=app:1', 'V=other:1', 'image: $V'],
  ['V=1', 'V=5000/other', 'image: app:$V'],
  ['V=1', 'V=$PASSWORD', 'image: app:$V'],
  ['V=1', 'V=2\nW=1', 'image: app:$V'],
  ['V=1', 'W=1', 'image: app:$V'],
  ['V=1', 'V=2', 'image: app:1'],
  ['V=1', 'V=2', 'image: app:$V\ninclude: [$V.yaml]'],
  ['V=1', 'V=2', `image: app:$V\ncommand: \${V:-\${W}}`],
  ['COMPOSE_FILE=a', 'COMPOSE_FILE=b', 'image: app:$COMPOSE_FILE'],
])('refuses %j to %j in %j', (before, after, compose) => {
  expect(mayResolve(before, after, { 'compose.yaml': compose })).toBe(false);
});

it('refuses a variable from which another is made', () => {
  expect(mayResolve('V=1', 'V=2', { 'compose.yaml': 'image: app:$V', '.env': 'V=1\nFILE=$V.yaml' })).toBe(false);
});
