// Checks the rules for host access against the schema of Compose 5.5. The slow suite runs the engine contract with it.
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { findComposeProgram } from '../../src/adapters/docker/compose/find-compose.ts';
import { listHostAccess } from '../../src/core/host-access/compose-access.ts';
import { useCompose } from '../versions/compose.ts';

useCompose(5);

// conda-forge's build reports its version as `dev`, so the test reads the module path that Go embeds.
test('runs on Compose 5', async () => {
  const { program } = await findComposeProgram(process.env);
  expect(readFileSync(program).includes('mod\tgithub.com/docker/compose/v5')).toBe(true);
});

/** Reads the schema of the Compose file, which the program embeds as indented JSON. */
function readSchema(program: string) {
  const bytes = readFileSync(program);
  const start = bytes.lastIndexOf('{', bytes.indexOf('"$id": "compose_spec.json"'));
  return JSON.parse(bytes.toString('utf8', start, bytes.indexOf('\n}', start) + 2));
}

// The copy of a rehearsal drops each key that has no rule, and its result is then inconclusive.
test('has a rule for every key of the Compose file', async () => {
  const { $defs } = readSchema((await findComposeProgram(process.env)).program);
  const setAll = ({ properties }) => Object.fromEntries(Object.keys(properties).map((key) => [key, 'set']));
  const build = $defs.service.properties.build.oneOf.find(({ type }) => type === 'object');
  const service = {
    ...setAll($defs.service),
    build: setAll(build),
    volumes: [],
    pre_start: [setAll($defs.pre_start_hook)],
    post_start: [setAll($defs.service_hook)],
    a_later_key: 'set',
  };
  const others = ['volume', 'network', 'config', 'secret'].map((kind) => [`${kind}s`, { one: setAll($defs[kind]) }]);
  const model = { services: { one: service }, ...Object.fromEntries(others) };
  const unknown = listHostAccess(model, { project: 'shop', folders: [] }).filter(({ kind }) => kind === 'unknown');
  expect(Object.keys(service).length).toBeGreaterThan(80);
  expect(unknown.map(({ key }) => key.join('.'))).toEqual(['services.one.a_later_key']);
});
