// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are the variables of scripts
import { describe, expect, it } from 'vitest';
import { init, planFiles, WEB } from './plan-files.ts';

const withDeploy = (deploy: string): string => `services:\n  web: { image: nginx, deploy: { ${deploy} } }\n`;
const GLOBAL = withDeploy('mode: global');
const listSwarmStacks = ({ stacks }: ReturnType<typeof init>): string[] =>
  stacks.filter(({ swarm }) => swarm).map(({ name }) => name);

describe('Swarm files', () => {
  it('tells them from Compose files that use `deploy`', () => {
    const report = init({
      'global/compose.yaml': GLOBAL,
      'placed/compose.yaml': withDeploy('placement: { constraints: [node.role == manager] }'),
      'routed/compose.yaml': withDeploy('labels: [a=b]'),
      'meshed/compose.yaml': `${WEB}networks: { mesh: { driver: overlay } }\n`,
      'sealed/compose.yaml': `${WEB}secrets: { key: { external: true } }\n`,
      'named/docker-stack.yml': WEB,
      'plain/compose.yaml': withDeploy('replicas: 2, resources: {}, update_config: { order: start-first }'),
    });
    expect(listSwarmStacks(report)).toEqual(['global', 'meshed', 'named', 'placed', 'routed', 'sealed']);
    expect(report.written['global/stack.yaml']).toMatchObject({ name: 'global', runtime: 'swarm' });
    expect(report.written['plain/stack.yaml']).toBeUndefined();
  });

  it.each([
    ['a bridge network', `${GLOBAL}networks: { inner: { driver: bridge } }`],
    ['a service without an image', `${withDeploy('placement: { constraints: [a == b] }')}  app: { build: . }`],
    ['a data folder', `${GLOBAL}  db: { image: db, volumes: ["./data:/data"] }`],
    [
      'several keys of Compose',
      `${withDeploy('labels: [a=b]')}  db: { image: db, container_name: db, profiles: [db] }`,
    ],
  ])('keeps a project with a stray key and %s on Compose', (_sign, text) => {
    expect(listSwarmStacks(init({ 'app/compose.yaml': text }))).toEqual([]);
  });

  it('believes a script, and the other projects, more than a stray key', () => {
    expect(listSwarmStacks(init({ 'app/compose.yaml': GLOBAL, 'app/up.sh': 'docker compose up -d' }))).toEqual([]);
    const sloppy = `${GLOBAL}  db: { image: db, container_name: db }`;
    const report = init({ 'a/compose.yaml': GLOBAL, 'b/compose.yaml': GLOBAL, 'c/compose.yaml': sloppy });
    expect(listSwarmStacks(report)).toEqual(['a', 'b', 'c']);
  });

  it('names a stack after its file, unless that name is generic', () => {
    const report = init({
      'stacks/traefik.yml': GLOBAL,
      'stacks/uptime-kuma.stack.yml': GLOBAL,
      'shop/stack.yml': GLOBAL,
    });
    expect(listSwarmStacks(report)).toEqual(['shop', 'traefik', 'uptime-kuma']);
    expect(report.stacks.filter(({ suspended }) => suspended)).toEqual([]);
  });

  it('leaves out the files that only Compose reads', () => {
    const { stacks, reasons, written } = init({
      'vote/docker-compose.yml': 'services:\n  web: { build: . }\n',
      'vote/docker-stack.yml': WEB,
      'shop/compose.yaml': GLOBAL,
      'shop/compose.override.yaml': 'services:\n  web: { ports: [80] }\n',
    });
    expect(stacks.map(({ files }) => files)).toEqual([['shop/compose.yaml'], ['vote/docker-stack.yml']]);
    expect(reasons).toEqual({ 'vote/docker-compose.yml': 'development', 'shop/compose.override.yaml': 'override' });
    expect(written['shop/stack.yaml'].files).toEqual(['compose.yaml']);
  });

  it('takes names and files from `docker stack deploy` commands', () => {
    const report = init({
      Makefile:
        'up:\n\tdocker stack deploy --resolve-image never \\\n\t -c a/compose.yaml --compose-file=a/prod.yaml shop\n',
      'a/compose.yaml': WEB,
      'a/prod.yaml': 'services:\n  web: { ports: [80] }\n',
      'b/compose.yaml': GLOBAL,
      'b/README.md': 'Run `docker stack deploy -c compose.yaml agent`.',
      'c/compose.yaml': WEB,
      'c/README.md': 'Or run `docker stack deploy -c compose.yaml other`.',
      'd/compose.yaml': WEB,
      'd/up.sh': '# docker stack deploy -c compose.yaml old\ndocker stack deploy -c ./compose.yaml "$NAME"\n',
    });
    expect(listSwarmStacks(report)).toEqual(['agent', 'd', 'shop']);
    expect(report.written['a/stack.yaml'].files).toEqual(['compose.yaml', 'prod.yaml']);
    expect(report.reasons).toEqual({});
  });
});

describe('a script that chooses its files when it runs', () => {
  const projects = { 'units/a/compose.yaml': WEB, 'units/b/compose.yaml': WEB, 'other/compose.yaml': WEB };

  it.each([
    ['units/up.sh', 'for d in */; do docker stack deploy -c "${d}compose.yaml" "${d%/}"; done'],
    ['units/up.sh', 'for d in *; do (cd $d && docker stack deploy -c compose.yaml $d); done'],
    ['units/up.sh', 'docker compose -f $1 config | docker stack deploy -c - $2'],
    ['bin/up', '#!/bin/sh\nDIR=units\ndocker stack deploy "${d##*/}" -c "$ROOT/$DIR/$(basename $d)/compose.yaml"'],
    ['Makefile', 'up:\n\tdocker stack deploy -c ./units/$$s/compose.yaml $$s'],
    ['.github/workflows/up.yml', 'run: docker stack deploy -c units/${{ matrix.unit }}/compose.yaml x'],
  ])('suspends what it may deploy: %s with %j', (path, script) => {
    const report = init({ ...projects, [path]: script });
    expect(listSwarmStacks(report)).toEqual(['a', 'b']);
    expect(report.suspended).toEqual(['a', 'b']);
  });

  it('suspends nothing if a variable has only one value', () => {
    const report = init({ ...projects, 'up.sh': 'FILE=units/a/compose.yaml\ndocker stack deploy -c $FILE a' });
    expect(listSwarmStacks(report)).toEqual(['a']);
    expect(report.suspended).toEqual([]);
  });
});

describe('SwarmCD', () => {
  const REPOS =
    'infra: { url: "https://bot:hunter22@example.org/team/infra.git" }\nother: { url: "https://example.org/a/b" }\n';
  const entry = (name: string, fields: string): string => `${name}: { repo: infra, branch: main, ${fields} }\n`;
  const listFields = ({ unsupported }: ReturnType<typeof init>) =>
    unsupported.map(({ tool, field, place }) => [tool, field, place.line]);

  it('imports its stacks under their names, and suspends the rest', () => {
    const report = init(
      {
        'cd/stacks.yaml':
          entry('Shop', 'compose_file: /web/compose.yaml, sops_secrets_discovery: true') +
          entry('blog', 'compose_file: sites/blog.yaml'),
        'web/compose.yaml': WEB,
        'sites/blog.yaml': WEB,
        'cd/compose.yaml': GLOBAL,
      },
      { 'cd/repos.yaml': REPOS },
    );
    expect(report.written['web/stack.yaml']).toEqual({
      apiVersion: 'windlass/v1',
      kind: 'Stack',
      name: 'shop',
      runtime: 'swarm',
    });
    expect(report.written['sites/stack.yaml']).toMatchObject({ name: 'blog', runtime: 'swarm', files: ['blog.yaml'] });
    expect(report.stacks.filter(({ suspended }) => suspended).map(({ name }) => name)).toEqual(['cd']);
    expect(report.unsupported).toEqual([]);
  });

  it('reports what it cannot carry over, without credentials', () => {
    const report = init({
      'repos.yaml': REPOS,
      'stacks.yaml': [
        entry('web', 'compose_file: web/compose.yaml, sops_files: [web/key], prune: true'),
        'staging: { repo: infra, branch: develop, compose_file: web/compose.yaml }\n',
        'foreign: { repo: other, branch: main, compose_file: web/compose.yaml }\n',
        entry('lost', 'compose_file: lost.yaml'),
      ].join(''),
      'web/compose.yaml': WEB,
      'web/key': '{"data": "ENC[AES256_GCM,data:x]", "sops": {"pgp": []}}',
    });
    expect(report.stacks.map(({ name, suspended }) => [name, suspended !== null])).toEqual([
      ['staging', true],
      ['web', false],
    ]);
    expect(listFields(report)).toEqual([
      ['SwarmCD', 'prune', 1],
      ['SwarmCD', 'repo', 3],
      ['SwarmCD', 'compose_file', 4],
      ['SwarmCD', 'sops_files', 1],
      ['SwarmCD', 'branch', 2],
    ]);
    expect(JSON.stringify(report)).not.toContain('hunter22');
  });

  it('turns the values of a template into variables, and suspends its stack', () => {
    const report = init({
      'stacks.yaml': entry('web', 'compose_file: web/compose.yaml, values_file: web/values.yaml'),
      'web/compose.yaml':
        'services:\n  web:\n    image: nginx:{{ .Values.image.tagName }}\n    {{- if .Values.debug }}\n    tty: true\n    {{- end }}\n',
      'web/values.yaml': 'image: { tagName: "1.10" }\ndebug: true\n',
    });
    expect(report.written['web/stack.yaml'].vars).toEqual({ IMAGE_TAG_NAME: '1.10' });
    expect(report.written['web/stack.yaml'].suspend).toBeDefined();
    expect(report.unsupported.map(({ field }) => field)).toEqual(['values_file', 'values_file']);
  });

  it('reads stacks from config.yaml', () => {
    const report = init({
      'config.yaml': `update_interval: 30\nstacks:\n  ${entry('shop', 'compose_file: web/compose.yaml')}`,
      'web/compose.yaml': WEB,
    });
    expect(listSwarmStacks(report)).toEqual(['shop']);
    expect(listFields(report)).toEqual([['SwarmCD', 'update_interval', 1]]);
  });

  it('refuses a broken entry with its position', () => {
    const stacks = `${entry('web', 'compose_file: compose.yaml')}db: { repo: infra }\n`;
    expect(planFiles({ 'stacks.yaml': stacks, 'compose.yaml': WEB })?.report.errors).toMatchObject([
      { code: 'SPEC_INVALID', place: { file: 'stacks.yaml', line: 2 } },
    ]);
  });
});
