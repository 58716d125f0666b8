// The mounts that a service declares in place of a `volumes_from` whose provider has no container.
import { describe, expect, it } from 'vitest';
import { withAnonymousVolumes, withInheritedMounts } from '../../../src/core/compose/inherited-mounts.ts';
import type { Use } from '../../../src/core/storage/uses.ts';

const KEPT = 'a'.repeat(64);
const volume = (source: string, target: string) => ({ type: 'volume', source, target });
const inherit = (services: object, present: readonly string[], recorded: readonly Use[] = []) => {
  const containers = present.map((service) => ({ service }));
  const named = withAnonymousVolumes({ text: JSON.stringify({ services }) }, containers, recorded, new Set([KEPT]));
  return JSON.parse(withInheritedMounts(named, containers).text);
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

  const inheritAnonymous = (name: string) => {
    const location = { kind: 'volume', node: 'local', name } as const;
    const services = { app: { volumes_from: ['store'] }, store: { volumes: [{ type: 'volume', target: '/a' }] } };
    return inherit(services, [], [{ service: 'store', target: '/a', location, isWritable: true }]);
  };

  it('mounts the anonymous volume that the provider had', () => {
    const { services, volumes } = inheritAnonymous(KEPT);
    expect(services.app.volumes).toHaveLength(1);
    expect(volumes[services.app.volumes[0].source]).toEqual({ name: KEPT, external: true });
  });

  it('does not ask for an anonymous volume that is gone', () => {
    expect(inheritAnonymous('b'.repeat(64)).services.app.volumes).toEqual([{ type: 'volume', target: '/a' }]);
  });
});
