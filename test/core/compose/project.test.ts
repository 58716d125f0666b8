// Tests the typed view of Compose's model.

import { expect, it } from 'vitest';
import { withReplicas } from '../../../src/core/compose/edit-model.ts';
import { listMounts, listServiceFiles, parseProject } from '../../../src/core/compose/project.ts';

const text = JSON.stringify({
  name: 'shop',
  services: {
    web: {
      scale: 1,
      deploy: { replicas: 1 },
      volumes: [
        { type: 'bind', source: '/srv/a$$$$b', target: '/a', read_only: true },
        { type: 'volume', source: 'data', target: '/data', volume: { subpath: 'web' } },
        { type: 'volume', target: '/cache' },
      ],
      configs: [{ source: 'site', target: 'site.conf' }],
      secrets: [{ source: 'key' }],
    },
    db: { volumes: [{ type: 'volume', source: 'old', target: '/db' }] },
  },
  volumes: { data: null, old: { name: 'legacy', external: true } },
  configs: { site: { content: '$$host' } },
  secrets: { key: { file: '/etc/key' } },
});

it('lists mounts with their real paths and the names of their volumes', () => {
  const sources = listMounts(parseProject(text)).map(({ source, named }) => named?.name ?? source);
  expect(sources).toEqual(['/srv/a$$b', 'shop_data', '', 'legacy']);
  expect(listMounts(parseProject(text), 'db')).toMatchObject([{ service: 'db', named: { external: true } }]);
  expect(listMounts(parseProject('{}'))).toEqual([]);
});

it('places configs below / and secrets below /run/secrets', () => {
  expect(listServiceFiles(parseProject(text), 'web')).toMatchObject([
    { path: '/site.conf', definition: { content: '$host' } },
    { path: '/run/secrets/key', definition: { file: '/etc/key' } },
  ]);
});

it('changes both replica counts, and keeps every dollar sign', () => {
  expect(withReplicas({ text }, 'web', 3).text).toBe(text.replaceAll(':1', ':3'));
});
