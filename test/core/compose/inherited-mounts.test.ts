// The mounts that a service declares in place of a `volumes_from` whose provider has no container.
import { describe, expect, it } from 'vitest';
import { withInheritedMounts } from '../../../src/core/compose/inherited-mounts.ts';
import type { Use } from '../../../src/core/storage/uses.ts';

const volume = (source: string, target: string) => ({ type: 'volume', source, target });
const inherit = (services: object, present: readonly string[], recorded: readonly Use[] = []) => {
  const containers = present.map((service) => ({ service }));
  return JSON.parse(withInheritedMounts({ text: JSON.stringify({ services }) }, containers, recorded).text);
};

describe('withInheritedMounts', () => {
  it('leaves providers with a container to Compose', () => {
    const services = {
      app: { volumes_from: ['store:ro', 'container:other'] },
      store: { volumes: [volume('a', '/a')] },
    };
    expect(inherit(services, ['store']).services).toEqual(services);
  });

  it('prefers own mounts to shared ones, and later providers to earlier ones', () => {
    const services = {
      app: { volumes: [volume('own', '/a')], volumes_from: ['gone', 'kept'] },
      gone: { volumes: [volume('x', '/a'), volume('y', '/b'), volume('z', '/c')] },
      kept: { volumes: [volume('b', '/b')] },
    };
    const { app } = inherit(services, ['kept']).services;
    expect(app.volumes).toMatchObject([volume('own', '/a'), volume('z', '/c')]);
    expect(app.volumes_from).toEqual(['kept']);
  });

  it('follows a chain of providers', () => {
    const services = {
      app: { volumes_from: ['near'] },
      near: { volumes_from: ['far', 'kept'] },
      far: { volumes: [volume('a', '/a')] },
      kept: {},
    };
    const { app } = inherit(services, ['kept']).services;
    expect(app.volumes).toMatchObject([volume('a', '/a')]);
    expect(app.volumes_from).toEqual(['kept']);
  });

  it('mounts the anonymous volume that the provider had', () => {
    const name = 'a'.repeat(64);
    const location = { kind: 'volume', node: 'local', name } as const;
    const services = { app: { volumes_from: ['store'] }, store: { volumes: [{ type: 'volume', target: '/a' }] } };
    const project = inherit(services, [], [{ service: 'store', target: '/a', location, isWritable: true }]);
    expect(project.services.app.volumes).toHaveLength(1);
    expect(project.volumes[project.services.app.volumes[0].source]).toEqual({ name, external: true });
  });
});
