// Tests how the loader places stacks on nodes and links them across nodes.
import { describe, expect, it } from 'vitest';
import type { LoadedFleet, LoadInput } from '../../../src/core/spec/loaded.ts';
import { type Files, loadFiles } from './load-files.ts';

const compose = 'services:\n  web:\n    image: web\n';
const stack = (body: string): string => `apiVersion: windlass/v1\nkind: Stack\n${body}`;
const fleet = (body: string): string => `apiVersion: windlass/v1\nkind: Fleet\n${body}`;
const app = (body: string): string => `apiVersion: windlass/v1\nkind: App\nversion: "1"\n${body}`;
const HOSTS = 'nodeFolders: [hosts/*/]\n';

const project = (folder: string, settings?: string): Files => ({
  [`${folder}/compose.yaml`]: compose,
  ...(settings === undefined ? {} : { [`${folder}/stack.yaml`]: stack(settings) }),
});
const load = (files: Files, input: Partial<LoadInput> = {}): LoadedFleet =>
  loadFiles(files, { nodes: ['local', 'attic', 'cellar'], ...input }).fleet;
const deployed = (directory: string, ...names: string[]): Partial<LoadInput> => ({
  deployed: names.map((name) => ({ name, directory, isFromArchive: false })),
});
const listErrors = ({ broken }: LoadedFleet): Record<string, string[]> =>
  Object.fromEntries([...broken].map(([name, diagnostics]) => [name, diagnostics.map(({ code }) => code)]));

describe('the node of a stack', () => {
  it('comes from its document, then its innermost node folder, then the default', () => {
    const loaded = load({
      'fleet.yaml': fleet(
        `${HOSTS}defaults: {node: cellar}\nnodes: {local: {folders: [hosts/Main.lan/, hosts/attic/here/]}}`,
      ),
      ...project('shop'),
      ...project('hosts/attic'),
      ...project('hosts/attic/shop'),
      ...project('hosts/attic/stacks/wiki'),
      ...project('hosts/attic/here'),
      ...project('hosts/attic/blog', 'node: cellar'),
      ...project('hosts/Main.lan/shop'),
    });
    expect([...loaded.stacks.keys()]).toEqual([
      'attic@attic',
      'blog@cellar',
      'here',
      'shop',
      'shop@attic',
      'shop@cellar',
      'wiki@attic',
    ]);
    expect([loaded.diagnostics, listErrors(loaded)]).toEqual([[], {}]);
  });

  it('stays local in a host folder that fleet.yaml does not map, with the same digest once other nodes are added', () => {
    const files = project('hosts/attic/shop');
    const before = load({ ...files, 'fleet.yaml': fleet('discover: [hosts/*/*/]') });
    const after = load({ ...files, 'fleet.yaml': fleet('discover: [hosts/*/*/]\nnodes: {attic: {vars: {A: b}}}') });
    expect([...after.stacks.keys()]).toEqual(['shop']);
    expect(after.stacks).toEqual(before.stacks);
  });

  it('gives each of `nodes` a copy, one after another', () => {
    const loaded = load(project('shop', 'nodes: [cellar, local, attic]'));
    expect(loaded.layers).toEqual([['shop@cellar'], ['shop'], ['shop@attic']]);
    expect(loaded.layers.flat().map((id) => loaded.stacks.get(id)?.previousCopy)).toEqual([
      undefined,
      'shop@cellar',
      'shop',
    ]);
    expect(loaded.copies?.get('shop')).toEqual(['shop@cellar', 'shop', 'shop@attic']);
  });

  it('must be configured, unless the nodes are not known', () => {
    const files = project('shop', 'nodes: [cellar, atic]');
    const loaded = load(files);
    expect([...loaded.stacks.keys()]).toEqual(['shop@cellar']);
    expect(loaded.broken.get('shop@atic')).toMatchObject([
      {
        code: 'NODE_UNKNOWN',
        place: { file: 'shop/stack.yaml', line: 3, column: 17 },
        help: expect.stringContaining('attic'),
      },
    ]);
    expect([...(loaded.awaitingNode?.keys() ?? [])]).toEqual(['shop@atic']);
    expect(loadFiles(files).fleet.broken.size).toBe(0);
  });

  it('limits where a name must be unique', () => {
    const loaded = load({
      ...project('a', 'name: shop\nnodes: [attic, cellar]'),
      ...project('b', 'name: shop\nnode: attic'),
    });
    expect([...loaded.stacks.keys()]).toEqual(['shop@cellar']);
    expect(listErrors(loaded)).toEqual({ 'shop@attic': ['STACK_TWICE', 'STACK_TWICE'] });
  });

  it('cannot be smuggled in through the project name', () => {
    const loaded = load({ ...project('shop'), 'shop/.env': 'COMPOSE_PROJECT_NAME=shop@attic' });
    expect(listErrors(loaded)).toEqual({ 'shop?attic': ['NAME_INVALID'] });
  });

  it('is refused for a folder that two nodes claim', () => {
    const text = fleet('nodes: {attic: {folders: [shop/]}, cellar: {folders: ["*/"]}}');
    expect(load({ 'fleet.yaml': text, ...project('shop') })).toMatchObject({
      stacks: new Map(),
      diagnostics: [{ severity: 'error', code: 'SPEC_INVALID', place: { line: 3 } }],
    });
  });

  it('keeps a deployed name only on the node that has it', () => {
    const files = { ...project('shop', 'nodes: [attic, cellar]\nvars: {COMPOSE_PROJECT_NAME: store}') };
    const loaded = load(files, deployed('shop', 'shop@attic'));
    expect(loaded.layers).toEqual([['shop@attic'], ['store@cellar']]);
    expect(loaded.diagnostics).toMatchObject([{ code: 'NAME_KEPT' }]);
  });
});

describe('variables', () => {
  it('of a node win over the fleet, lose to the stack, and keep their spelling', () => {
    const loaded = load({
      'fleet.yaml': fleet(`${HOSTS}vars: {A: fleet, B: fleet, C: fleet}\nnodes: {attic: {vars: {B: 1.10, C: node}}}`),
      'apps/web/app.yaml': app('vars: {A: {}, B: {}, C: {}}'),
      'apps/web/compose.yaml': compose,
      'hosts/attic/site/stack.yaml': stack('app: web\nvars: {C: own}'),
      ...project('shop', 'nodes: [attic, cellar]\nvars: {C: own}'),
    });
    expect(Object.fromEntries([...loaded.stacks].map(([name, { vars }]) => [name, vars]))).toEqual({
      'shop@attic': { A: 'fleet', B: '1.10', C: 'own' },
      'shop@cellar': { A: 'fleet', B: 'fleet', C: 'own' },
      'site@attic': { A: 'fleet', B: '1.10', C: 'own' },
    });
  });

  it('of a node select the profiles of its copy', () => {
    const { stacks } = load({
      'fleet.yaml': fleet('nodes: {attic: {vars: {COMPOSE_PROFILES: gpu}}}'),
      ...project('shop', 'nodes: [attic, cellar]'),
    });
    expect([...stacks.values()].map(({ layout }) => layout)).toMatchObject([{ profiles: ['gpu'] }, { profiles: [] }]);
  });
});

describe('a declaration whose node is uncertain', () => {
  it.each([
    ['a syntax error', 'nodes: [attic, cellar'],
    ['a misspelled key', 'nods: [attic, cellar]'],
    ['a wrong type', 'nodes: 7'],
    ['both `node` and `nodes`', 'node: attic\nnodes: [attic]'],
    ['a misspelled node', 'node: atic'],
  ])('protects every deployed stack that it could be, after %s', (_, settings) => {
    const loaded = load(
      { ...project('moved', `name: shop\n${settings}`), ...project('shop') },
      deployed('moved', 'shop@attic', 'shop@cellar'),
    );
    expect([...loaded.broken.keys()]).toEqual(expect.arrayContaining(['shop@attic', 'shop@cellar']));
    expect([...loaded.stacks.keys()]).toEqual(['shop']);
  });

  it('protects the local stack that is to move to a node that is not configured', () => {
    expect(listErrors(load(project('shop', 'node: barn'), deployed('shop', 'shop')))).toEqual({
      shop: ['NODE_UNKNOWN'],
      'shop@barn': ['NODE_UNKNOWN'],
    });
  });

  it('protects the stacks of all nodes while fleet.yaml is invalid', () => {
    const loaded = load(
      { 'fleet.yaml': fleet('nodeFolders: hosts'), ...project('hosts/attic/shop') },
      deployed('hosts/attic/shop', 'shop@attic'),
    );
    expect(listErrors(loaded)).toEqual({ 'shop@attic': ['FLEET_INVALID'] });
  });
});

describe('a name in another document', () => {
  const others = {
    ...project('hosts/attic/db'),
    ...project('hosts/cellar/db'),
    ...project('hosts/cellar/mail'),
    ...project('proxy', 'nodes: [attic, cellar]'),
  };
  const loadWith = (settings: string, fleetSettings = ''): LoadedFleet =>
    load({ 'fleet.yaml': fleet(HOSTS + fleetSettings), ...others, ...project('shop', settings) });

  it('is the stack on the same node, the only one, or all copies', () => {
    expect(loadWith('node: attic\ndependsOn: [db, proxy]').stacks.get('shop@attic')?.dependsOn).toEqual([
      'db@attic',
      'proxy@attic',
    ]);
    expect(loadWith('dependsOn: [mail, proxy, db@cellar]').stacks.get('shop')?.dependsOn).toEqual([
      'mail@cellar',
      'proxy@attic',
      'proxy@cellar',
      'db@cellar',
    ]);
  });

  it('is an error at its position if it is ambiguous or unknown', () => {
    expect(loadWith('dependsOn:\n- proxy\n- db').broken.get('shop')).toMatchObject([
      { code: 'NAME_AMBIGUOUS', place: { line: 5 } },
    ]);
    expect(loadWith('dependsOn:\n- proxy\n- db@local\n- mail').broken.get('shop')).toMatchObject([
      { code: 'PROVIDER_UNKNOWN', place: { line: 5 } },
    ]);
  });

  it('cannot integrate across nodes', () => {
    expect(listErrors(loadWith('nodes: [attic, cellar]\nintegrate: {smtp: mail}'))).toEqual({
      'shop@attic': ['PROVIDER_ELSEWHERE'],
    });
  });

  it('puts all copies into a group, but never two different stacks', () => {
    const { stacks } = loadWith('', 'groups: {edge: [proxy], data: [db@attic], rest: ["*@cellar"]}');
    expect(Object.fromEntries([...stacks].map(([name, { group }]) => [name, group]))).toEqual({
      'db@attic': 'data',
      'db@cellar': 'rest',
      'mail@cellar': 'rest',
      'proxy@attic': 'edge',
      'proxy@cellar': 'edge',
      shop: null,
    });
    expect(listErrors(loadWith('', 'groups: {data: [db]}'))).toEqual({
      'db@attic': ['NAME_AMBIGUOUS'],
      'db@cellar': ['NAME_AMBIGUOUS'],
    });
  });
});
