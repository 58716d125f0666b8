// The check that keeps Compose inside the scratch folder of a preview.
import { expect, it } from 'vitest';
import { assertComposeConfined } from '../../../src/core/preview/confine-compose.ts';
import { ScratchTree } from '../../../src/core/preview/scratch-tree.ts';

type Files = Readonly<Record<string, string>>;

const DIRECTORY = '/scratch/tree/shop';

/** A content that starts with `-> ` is a link. */
function check(text: string, files: Files = {}, environment: Files = {}): void {
  const tree = new ScratchTree('/scratch');
  for (const [path, content] of Object.entries({ 'compose.yaml': text, ...files }))
    tree.add(`${DIRECTORY}/${path}`, Buffer.from(content.replace(/^-> /, '')), content.startsWith('-> '));
  assertComposeConfined({ directory: DIRECTORY, files: [`${DIRECTORY}/compose.yaml`], environment }, tree);
}

const service = (fields: string): string => `services: { a: { ${fields} } }`;
const doubling = Array.from({ length: 30 }, (_, n) => `V${n + 1}=$V${n}$V${n}`).join('\n');

it.each<[string, string, Files?, Files?]>([
  ['a git include', 'include: ["git@git.invalid:a/b.git"]'],
  ['a GitHub include', 'include: [github.com/a/b]'],
  ['an HTTP extends', service('extends: { file: "https://git.invalid/a.git", service: a }')],
  ['an interpolated include', 'include: [$A]'],
  [
    'a nested include',
    'include: [b/c.yaml]',
    { 'b/c.yaml': 'include: [d.yaml]', 'b/d.yaml': 'include: ["oci://a.invalid"]' },
  ],
  ['a nested extends', service('extends: { file: b.yaml, service: a }'), { 'b.yaml': service('env_file: /host') }],
  ['an include in a second document', 'services: {}\n---\ninclude: [/host]'],
  ['an include key in capitals', 'include: [{ PATH: /host }]'],
  ["an include's env file", 'include: [{ path: b.yaml, env_file: /host }]'],
  ["an include's directory", 'include: [{ path: b.yaml, project_directory: /host }]'],
  ['an escaping env file', service('env_file: [{ path: ../../../host }]')],
  ['a label file in the home folder', service('label_file: ~/host')],
  ['a merged key', `x-a: &a { env_file: /host }\n${service('<<: *a')}`],
  ['a quoted merge key', service('"<<": { env_file: /host }')],
  ['a reset value', service('env_file: !reset /host')],
  ['a binary key', '!!binary aW5jbHVkZQ==: [/host]'],
  ['a line break that only Compose sees', 'services: {} # \u2028include: [/host]'],
  ['an absolute link', service('env_file: a'), { a: '-> /host' }],
  ['a linked .env', 'services: {}', { '.env': '-> ../../../host' }],
  ['a chain of links', service('env_file: b/host'), { a: '-> ../..', b: '-> a/..' }],
  ['an escaped variable name', service('image: "$\\x48OME"')],
  ["the controller's variable in .env", 'services: {}', { '.env': 'A=$DOCKER_HOST' }],
  ['a tracing endpoint', 'services: {}', {}, { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://traces.invalid' }],
  ['variables that double', 'services: {}', { '.env': `V0=a\n${doubling}` }],
])('refuses %s', (_, text, files, environment) => {
  expect(() => check(text, files, environment)).toThrow(expect.objectContaining({ code: 'NOT_PREVIEWED' }));
});

it.each<[string, string, Files?]>([
  ['local includes', 'include: [./db/compose.yaml]', { 'db/compose.yaml': service('env_file: [.env, ../../a.env]') }],
  ['a file that extends itself', service('extends: { file: compose.yaml, service: b }')],
  ['a link inside the repository', service('env_file: .env'), { '.env': '-> ../.env' }],
  ['anchors and Compose tags', `x-a: &a { user: $USER }\n${service('<<: *a, ports: !reset [], dns: !override [a]')}`],
  ['an escaped dollar sign', service('command: echo $$HOME')],
])('accepts %s', (_, text, files) => {
  expect(() => check(text, files)).not.toThrow();
});
