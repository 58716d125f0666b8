// Tests which changes count as a bump of images, and may therefore be rehearsed without an approval.
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are Compose variables
import { expect, it } from 'vitest';
import { isImageBump } from '../../../src/core/preview/image-bump.ts';

const [A, B] = ['a', 'b'].map((digit) => `@sha256:${digit.repeat(64)}`);
const file = (text, mode = '100644') => ({ mode, text });
/** `«old|new»` marks each difference. */
const change = (text, path = 'shop/compose.yaml') => ({
  path,
  before: file(text.replace(/«(.*?)\|.*?»/gs, '$1')),
  after: file(text.replace(/«.*?\|(.*?)»/gs, '$1')),
});
const service = (line) => `services:\n  db:\n    ${line}\n    restart: always\n`;
const BUMP = change(service('image: postgres:«15|16»'));

it.each([
  'image: postgres:«15|16.1-alpine»',
  'image: postgres«|:16»',
  'image: "postgres:«15|16»"',
  "'image': 'postgres:«15|16»'",
  'image: &db postgres:«15|16»',
  `image: postgres:«15${A}|16${B}»`,
  `image: postgres:15«|${A}»`,
  `image: postgres«${A}|${B}»`,
  'image: registry.test:5000/team/app:«1|2»',
  'image: postgres:${TAG:-«15|16»}',
  'image: postgres:${TAG-«15|16»}-alpine',
  `image: postgres:\${TAG:-«15|16${A}»}`,
  'image: ${IMAGE:-registry.test:5000/app:«1|2»}',
  'image: ${REGISTRY:-registry.test:5000}/app:«1|2»',
  'image: $REGISTRY/app:«1|2»',
  'image: postgres:«15|16» # {unchanged}',
  `image: postgres«${A} # 15.1|${B} # 15.2»`,
  'image: postgres:«15|16»\r',
])('accepts %j', (line) => expect(isImageBump([change(service(line))])).toBe(true));

it.each([
  ['a.yml', 'services: { db: { image: postgres:«15|16», init: true }, b: {image: "b:«1|2»"} }'],
  ['a.yaml', '{"services":{"db":{"image":"postgres:«15|16»"}}}'],
  ['a.yaml', 'x-db: &db postgres:«15|16»\nservices: { db: { image: *db } }'],
  ['shop/migrate.job.yaml', 'kind: Job\nimage: flyway/flyway:«9|10»'],
  [
    'apps/a/compose.yaml',
    'services:\n{% if vars.db %}\n  db:\n    user: {{ vars.user }}\n    image: a:«1|2»\n{% endif %}\n',
  ],
  ['apps/a/compose.yaml', service('image: "{{ vars.registry }}/app:«1|2»"')],
  ['shop/Dockerfile', `FROM node:«22|24${A}» AS node\nRUN x\nfrom --platform=$BUILDPLATFORM nginx:«1|2»\r\n`],
  ['shop/api.Dockerfile', 'FROM node«|:24»'],
  ['Containerfile.prod', 'FROM registry.test:5000/base:«1|2»\n'],
])('accepts in %s: %j', (path, text) => expect(isImageBump([BUMP, change(text, path)])).toBe(true));

it.each([
  'image: «postgres|evil/postgres»:15',
  'image: «postgres:15|mysql:15»',
  'image: registry.test:«5000|5001»/app:1',
  'image: registry.test«|:5001»/app',
  'image: «app:1|app:1/evil»',
  'image: registry.test:«5000|5001»${PATH}',
  'image: registry.test:${PORT:-«5000|5001»}/app',
  'image: ${REGISTRY:-registry.test:«5000|5001»}/app',
  'image: ${IMAGE:-«postgres|evil»}',
  'image: postgres:«15|${PASSWORD}»',
  'image: postgres:«15|$PASSWORD»',
  'image: postgres:${«TAG|PASSWORD»:-15}',
  'image: postgres:${TAG:-«15|${PASSWORD}»}',
  'image: "postgres:«15|{{ vars.password }}»"',
  'image: postgres:«15|16\n    privileged: true»',
  'image: postgres:«15|16\n      more»',
  'image: postgres:15«|@sha256:abc»',
  'image: «postgres:15|"postgres:16"»',
  'image: postgres:15 # «old|{{ vars.password }}»',
  'image: postgres:15 # «old|\u00c2\u0085    privileged: true»',
  'image: postgres:15 # «old|\r    privileged: true»',
  'image: «&a|&b» postgres:15',
  'image: «*a|*b»',
  '# image: postgres:«15|16»',
  'user: «|\u001f»',
  'base_image: postgres:«15|16»',
  'command: "run image: postgres:«15|16»"',
  'command: |\n      image: postgres:«15|16»',
  'user: &user root:«1|0»',
  'x: { image: registry.test:«5000|5001»{{ vars.path }} }',
])('refuses %j', (line) => expect(isImageBump([change(service(line))])).toBe(false));

it.each([
  ['another base', change('FROM «node|evil»:22\n', 'Dockerfile')],
  ['an instruction', change('FROM node:«22|24\nRUN x»\n', 'Dockerfile')],
  ['a stage', change('FROM node:22 AS base\nFROM base«|:1»\n', 'Dockerfile')],
  ['a continued line', change('RUN echo \\\n  FROM a:«1|2»\n', 'Dockerfile')],
  ['an argument', change('ARG BASE=node:«22|24»\nFROM $BASE\n', 'Dockerfile')],
  ['an env file', change('TAG=«15|16»\n', 'shop/.env')],
  ['a script', change('image: a:«1|2»\n', 'shop/run.sh')],
  ['a changed mode', { ...BUMP, after: file(BUMP.after.text, '100755') }],
  ['a link', { ...BUMP, before: file(BUMP.before.text, '120000'), after: file(BUMP.after.text, '120000') }],
  ['an added or renamed file', { ...BUMP, before: null }],
  ['a removed file', { ...BUMP, after: null }],
])('refuses %s, also beside a bump', (_what, other) => expect(isImageBump([BUMP, other])).toBe(false));
