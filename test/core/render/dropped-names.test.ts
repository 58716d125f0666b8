// Tests that a copy without container names reaches its own services, and never those of its original.
import { expect, it } from 'vitest';
import { dropContainerNames, findMisleadingName } from '../../../src/core/render/dropped-names.ts';
import type { Desired } from '../../../src/core/state/desired.ts';

const MODEL = JSON.stringify({
  name: 'copy',
  networks: { default: { name: 'copy_default' }, proxy: { name: 'proxy', external: true }, fixed: { name: 'fixed' } },
  services: {
    db: { container_name: 'wiki-db', networks: { default: null, proxy: null, fixed: null } },
    cron: { container_name: 'copy-cron', network_mode: 'container:wiki-db', pid: 'container:other' },
    dump: { volumes_from: ['container:wiki-db:ro'], networks: { default: null } },
  },
});

it("drops only the original's names, and keeps them as host names on the copy's own networks", () => {
  const { db, cron } = JSON.parse(dropContainerNames(MODEL, ['wiki-db', 'wiki-cron']) ?? '').services;
  expect(db).toEqual({ networks: { default: { aliases: ['wiki-db'] }, proxy: null, fixed: null } });
  expect(cron.container_name).toBe('copy-cron');
  expect(dropContainerNames(MODEL, ['unused'])).toBeNull();
});

it("turns references to the original's containers into references to the copy's services", () => {
  const { cron, dump } = JSON.parse(dropContainerNames(MODEL, ['wiki-db']) ?? '').services;
  expect(cron.network_mode).toBe('service:db');
  expect(cron.pid).toBe('container:other');
  expect(dump.volumes_from).toEqual(['db:ro']);
});

it('objects only if another service shares a network with the original on which the name is known', () => {
  const original = (...dbNetworks: string[]) =>
    ({
      project: 'wiki',
      networks: [{ name: 'wiki_default' }, { name: 'proxy', external: true }],
      services: [
        { name: 'app', replicas: 1, networks: [{ name: 'wiki_default' }, { name: 'proxy' }] },
        { name: 'db', replicas: 1, networks: dbNetworks.map((name) => ({ name })) },
      ],
    }) as unknown as Desired;
  expect(findMisleadingName(original('wiki_default'), ['app', 'db'])).toBeNull();
  expect(findMisleadingName(original('proxy'), [])).toBeNull();
  expect(findMisleadingName(original('proxy'), ['db'])).not.toBeNull();
});
