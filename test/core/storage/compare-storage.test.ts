// The storage comparison, from a resolved model and observed containers to findings.

import { describe, expect, it } from 'vitest';
import { parseProject } from '../../../src/core/compose/project.ts';
import { compareStorage } from '../../../src/core/storage/compare-storage.ts';
import { formatLocation, type Location, readBacking } from '../../../src/core/storage/location.ts';
import { listModelUses, type ModelContext, type Use } from '../../../src/core/storage/uses.ts';

const ANONYMOUS = 'a'.repeat(64);
const path = (path: string, node = 'local'): Location => ({ kind: 'path', node, path });
const volume = (name: string, rest = {}): Location => ({ kind: 'volume', node: 'local', name, ...rest });
const use = (location: Location, rest: Partial<Use> = {}): Use => ({
  service: 'db',
  target: '/data',
  location,
  isWritable: true,
  ...rest,
});
const summarise = (...input: Parameters<typeof compareStorage>) =>
  compareStorage(...input).map(
    ({ kind, use, replacement, except }) =>
      `${kind} ${formatLocation(use.location)}${replacement ? ` → ${formatLocation(replacement.location)}` : ''}${except.map((path) => ` except ${path}`).join('')}`,
  );

describe('compareStorage', () => {
  it.each<[string, Use[], Use[]]>([
    ['an unchanged mount', [use(volume('v'))], [use(volume('v'))]],
    ['a renamed service', [use(volume('v'))], [use(volume('v'), { service: 'postgres' })]],
    ['another target', [use(volume('v'))], [use(volume('v'), { target: '/srv' })]],
    ['a mount of the parent', [use(path('/a/data'), { target: '/app/data' })], [use(path('/a'), { target: '/app' })]],
    ['a folder that becomes a bind volume', [use(path('/a'))], [use(volume('v', { device: '/a' }))]],
    [
      'a share on another node',
      [use(volume('v', { share: 'n:/x' }))],
      [use(volume('w', { share: 'n:/x', node: 'b' }))],
    ],
  ])('finds nothing for %s', (_name, before, after) => {
    expect(summarise(before, after)).toEqual([]);
  });

  it.each<[Use[], Use[], string[]]>([
    [[use(path('/a'))], [use(path('/b'))], ['left-behind /a → /b']],
    [[use(path('/a'))], [use(path('/a', 'edge'))], ['left-behind /a → /a']],
    [[use(path('/a'))], [use(path('/a/db'))], ['left-behind /a → /a/db except db']],
    [[use(path('/a/db'))], [use(path('/a'))], ['replaced /a/db → /a']],
    [[use(volume('v'))], [], ['left-behind volume v']],
    [[use(volume('v'))], [use(volume('w'), { service: 'postgres' })], ['left-behind volume v → volume w']],
    [[use(volume('v'))], [use(volume('w')), use(volume('v'), { service: 'b' })], ['replaced volume v → volume w']],
    [
      [use(volume('v', { subpath: 'a' }))],
      [use(volume('v', { subpath: 'b' }))],
      ['left-behind a in volume v → b in volume v'],
    ],
    [
      [use(volume('v', { swarmNode: 'one' }))],
      [use(volume('v', { swarmNode: 'two' }))],
      ['left-behind volume v on one → volume v on two'],
    ],
    [
      [use(volume(''), { isEphemeral: true })],
      [use(volume(''))],
      ['deleted an anonymous volume → an anonymous volume'],
    ],
  ])('finds data that is cut off (%#)', (before, after, expected) => {
    expect(summarise(before, after)).toEqual(expected);
  });

  it('follows carried data, and names its other writers', () => {
    const carried = [{ from: path('/a'), to: path('/b', 'edge') }];
    const before = [use(path('/a/db'))];
    expect(summarise(before, [use(path('/b/db', 'edge'))], carried)).toEqual([]);
    expect(summarise(before, [use(path('/a/db', 'edge'))], carried)).toEqual(['left-behind /a/db → /a/db']);
    expect(summarise([], [], carried, [use(path('/a/x')), use(path('/a'), { isWritable: false })])).toEqual([
      'second-writer /a/x',
    ]);
  });

  it('counts a mount of another stack only if it is of the same location', () => {
    expect(summarise([use(path('/a/db'))], [], [], [use(path('/a/db'))])).toEqual([]);
    expect(summarise([use(path('/a/db'))], [], [], [use(path('/a'))])).toEqual(['left-behind /a/db']);
  });
});

describe('listModelUses', () => {
  const list = (services: object, context: Partial<ModelContext> = {}, volumes = {}) =>
    listModelUses(parseProject(JSON.stringify({ name: 'p', services, volumes })), { node: 'local', ...context }).map(
      ({ service, target, location, isWritable }) =>
        `${service}:${target} ${formatLocation(location)}${isWritable ? '' : ' ro'}`,
    );

  it('leaves out memory and sockets, and follows volumes_from', () => {
    const volumes = [
      { type: 'bind', source: '/srv/a$$b/', target: '/a' },
      { type: 'bind', source: '/var/run/docker.sock', target: '/s' },
      { type: 'volume', source: 'ram', target: '/ram' },
      { type: 'tmpfs', target: '/tmp' },
    ];
    const declared = { ram: { name: 'p_ram', driver_opts: { type: 'tmpfs' } } };
    expect(list({ db: { volumes }, copy: { volumes_from: ['db:ro'] } }, {}, declared)).toEqual([
      'db:/a /srv/a$b',
      'copy:/a /srv/a$b ro',
    ]);
  });

  it('passes on an anonymous volume as Compose does', () => {
    const inherited = [use(volume(ANONYMOUS))];
    const kept = [`db:/data anonymous volume ${ANONYMOUS}`];
    const listImageVolumes = () => [];
    expect(list({ db: {} }, { inherited })).toEqual(kept);
    expect(list({ db: {} }, { inherited, listImageVolumes })).toEqual([]);
    expect(list({ db: { volumes: [{ type: 'volume', target: '/data' }] } }, { inherited, listImageVolumes })).toEqual(
      kept,
    );
    expect(list({ db: { tmpfs: ['/data:size=1m'] } }, { inherited })).toEqual([]);
    expect(list({ renamed: {} }, { inherited })).toEqual([]);
  });
});

it('keeps the credentials of a share out of its location', () => {
  const options = { type: 'cifs', device: '//me:secret@nas/photos', o: 'username=me,password=secret' };
  expect(readBacking('local', options)).toEqual({ share: '//nas/photos' });
});
