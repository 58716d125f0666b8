// Tests what is left of a project for the replay of a dump.
import { expect, it } from 'vitest';
import { parseProject } from '../../../src/core/compose/project.ts';
import { keepServices } from '../../../src/core/render/only-services.ts';

const healthcheck = { test: ['CMD', 'true'] };
const MODEL = JSON.stringify({
  name: 'shop-boot1',
  services: {
    web: { depends_on: { db: { condition: 'service_healthy' } } },
    db: { healthcheck, depends_on: { owner: {} }, networks: { shared: null } },
    owner: { network_mode: 'host' },
  },
  networks: { shared: { name: 'backend', external: true } },
  volumes: { logs: { name: 'fixed' } },
});
const keep = (...services: string[]) => parseProject(keepServices(MODEL, { services, unchecked: ['db'] }));

it('keeps the dependencies of a server, and none of its clients', () => {
  expect(Object.keys(keep('db').services)).toEqual(['db', 'owner']);
});

it('shares no network or volume name with the live stack', () => {
  const { networks, volumes, services } = keep('db');
  expect(networks).toEqual({ shared: {} });
  expect(volumes).toEqual({ logs: { name: 'shop-boot1_logs' } });
  expect(services['owner']).toEqual({});
});

it('keeps a health check only for a service that waits for it', () => {
  expect(keep('db').services['db']?.healthcheck).toEqual({ disable: true });
  expect(keep('web').services['db']?.healthcheck).toEqual(healthcheck);
});
