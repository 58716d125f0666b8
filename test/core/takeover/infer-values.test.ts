// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are Compose templates
import { expect, it } from 'vitest';
import { evaluateEnvFile, formatEnvFile } from '../../../src/core/render/interpolation.ts';
import { encodeToken } from '../../../src/core/render/secrets/token.ts';
import { inferValues } from '../../../src/core/takeover/infer-values.ts';
import { describeSwarmService, listTemplates } from '../../../src/core/takeover/templates.ts';

function infer(fields: object, running: object, known = {}, secrets = {}) {
  const templates = listTemplates([{ fields, lookup: (name) => known[name] }], { binds: [], ...running });
  return Object.fromEntries(inferValues(templates, new Map(Object.entries(secrets))));
}

it.each([
  [['A'], { A: 'one' }, { A: 'one' }],
  [{ A: '${X:-changeme}' }, { A: 'one' }, { X: 'one' }],
  [{ A: '${X:-changeme}' }, { A: 'changeme' }, {}],
  [{ A: 'pg://$USER:${PASS:?}@db' }, { A: 'pg://app:a@b@db' }, { USER: 'app', PASS: 'a@b' }],
  [{ A: '$X:$Y' }, { A: 'a:b:c' }, {}],
  [
    { A: '$X:$Y', B: '$X' },
    { A: 'a:b:c', B: 'a:b' },
    { X: 'a:b', Y: 'c' },
  ],
  [{ A: 'literal' }, { A: 'other' }, {}],
])('reads the variables of %j from %j', (environment, running, expected) => {
  expect(infer({ environment }, { environment: running })).toEqual(expected);
});

it('reads images, commands, ports and mounts', () => {
  const fields = {
    image: 'app:${TAG:-latest}',
    command: 'serve --key $KEY',
    ports: ['${PORT:-80}:80', '443:443'],
    volumes: ['${MEDIA}/films:/films:ro'],
  };
  const running = {
    image: 'app:2',
    command: ['serve', '--key', 'k'],
    ports: [8080, 443].map((port) => ({ published: String(port), target: port === 443 ? 443 : 80 })),
    binds: [{ source: '/mnt/films', target: '/films' }],
  };
  expect(infer(fields, running)).toEqual({ TAG: '2', KEY: 'k', PORT: '8080', MEDIA: '/mnt' });
});

it('replaces a value that the shell overrode, and keeps the others', () => {
  expect(infer({ user: '$UID:$GID' }, { user: '1000:50' }, { UID: '1', GID: '50' })).toEqual({ UID: '1000' });
});

it('finds a secret that the vault lacks, and leaves one that it has', () => {
  const known = { A: encodeToken('a'), B: encodeToken('b') };
  const spec = { Name: 'web', TaskTemplate: { ContainerSpec: { Image: 'app', Env: ['A=one', 'B=two'] } } };
  expect(infer({ environment: ['A', 'B'] }, describeSwarmService(spec), known, { b: 'two' })).toEqual({
    [known.A]: 'one',
  });
});

it('writes env files that give the same values', () => {
  const values = new Map(Object.entries({ A: 'plain', B: 'a $b "c" \'d\' \\n\n#e\\', C: '' }));
  expect(evaluateEnvFile(formatEnvFile(values, false), () => undefined)).toEqual(values);
});
