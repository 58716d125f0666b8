// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are Compose templates

import { expect, it } from 'vitest';
import { evaluateEnvFile, formatEnvFile } from '../../../src/core/render/interpolation.ts';
import { encodeToken } from '../../../src/core/render/secrets/token.ts';
import { inferValues, listOpenVariables } from '../../../src/core/takeover/infer-values.ts';
import { describeSwarmService } from '../../../src/core/takeover/running-service.ts';
import { listTemplates } from '../../../src/core/takeover/templates.ts';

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

it.each([
  [{ healthcheck: { test: 'ping -a $X' } }, { healthcheck: { test: ['CMD-SHELL', 'ping -a k'] } }, 'k'],
  [{ command: 'sh -c "serve $X"' }, { command: ['sh', '-c', 'serve k'] }, 'k'],
  [{ labels: ['routers.$X.tls=true'] }, { labels: { 'routers.shop.tls': 'true', a: 'true' } }, 'shop'],
  [{ ports: [{ target: 80, published: '$X' }] }, { ports: [{ target: '80', published: '81' }] }, '81'],
  [{ extra_hosts: { db: '$X' } }, { extra_hosts: ['db:10.0.0.5'] }, '10.0.0.5'],
  [{ dns: ['10.0.0.1', '$X'] }, { dns: ['10.0.0.1', '10.0.0.2'] }, '10.0.0.2'],
  [{ volumes: ['$X/db:/db'] }, { binds: [{ source: './data/db', target: '/db' }] }, './data'],
  [{ volumes: ['${X:-./data/}:/db'] }, { binds: [{ source: './data', target: '/db' }] }, undefined],
  [{ mem_limit: '$X' }, { others: { mem_limit: 2 ** 29 } }, '512m'],
  [{ mem_limit: '${X:-0.5GB}' }, { others: { mem_limit: 2 ** 29 } }, undefined],
  [{ stop_grace_period: '${X:-1m}' }, { others: { stop_grace_period: 60e9 } }, undefined],
  [{ stop_grace_period: '${X:-1m}' }, { others: { stop_grace_period: 5e9 } }, '5s'],
])('reads X of %j from %j', (fields, running, expected) => {
  expect(infer(fields, running)).toEqual({ X: expected });
});

it('names the variables that no container shows, but not one that was empty', () => {
  const parts = [
    {
      fields: { environment: { A: '$EMPTY' }, build: { args: ['A=$OPEN', 'B=${OTHER:-b}'] } },
      lookup: () => undefined,
    },
  ];
  expect(listOpenVariables(parts, listTemplates(parts, { binds: [], environment: { A: '' } }), new Map())).toEqual([
    'OPEN',
  ]);
});
