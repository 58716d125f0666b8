import { expect, it } from 'vitest';
import { loadFiles } from '../spec/load-files.ts';
import { type Files, init, planFiles, WEB } from './plan-files.ts';

const stack = (name: string, config: string, fields = ''): string =>
  `[[stack]]\nname = "${name}"\n${fields}\n[stack.config]\n${config}\n`;
const listLoaded = (files: Files): string[] => [
  ...loadFiles({ ...files, ...Object.fromEntries(planFiles(files)!.files) }).fleet.stacks.keys(),
];

it('imports names, files, env files and the order, also where stacks share a file', () => {
  const files = {
    'sync/stacks.toml':
      stack('Edge', 'server = "one"\nrun_directory = "./edge/"') +
      stack(
        'north',
        `server = "one"
project_name = "edge-north"
run_directory = "edge"
file_paths = "compose.yaml, north/extra.yaml"
additional_env_files = [{ path = "../common.env", track = false }]`,
        'after = ["Edge"]',
      ),
    'common.env': '',
    'edge/compose.yaml': WEB,
    'edge/north/extra.yaml': WEB,
    'spare/compose.yaml': WEB,
  };
  const { written, suspended, nodes, unsupported } = init(files);
  expect(written['stacks/edge-north.yaml']).toMatchObject({
    files: ['../edge/compose.yaml', '../edge/north/extra.yaml'],
    envFiles: ['../common.env'],
    dependsOn: ['edge'],
  });
  expect([suspended, nodes, unsupported]).toEqual([['spare'], [], []]);
  expect(listLoaded(files)).toEqual(['edge', 'edge-north', 'spare']);
});

it('copies the plain variables, and names the others without their values', () => {
  const environment = `environment = """
  # A comment
  TZ = [[ZONE]] # another
  - "SITE=north"
  TITLE: "a \${SITE} b"
  VERSION=1.10
  TOKEN_FILE=/run/token
  DOMAIN=[[ONLY_IN_KOMODO]]
  URL=https://\${DOMAIN}
  HIDDEN=[[MARKED]]
  DB_PASSWORD=hunter2
  DSN=\${DB_PASSWORD}@db
  PROXY=http://me:hunter2@proxy
  LOCAL=\${UNTRACKED:-x}
"""`;
  const report = init(
    {
      'komodo.toml': stack('app', `run_directory = "app"\n${environment}`),
      'vars.toml':
        '[[variable]]\nname = "ZONE"\nvalue = "UTC"\n[[variable]]\nname = "MARKED"\nvalue = "hunter2"\nis_secret = true',
      'app/compose.yaml': WEB,
    },
    { 'app/.env': 'UNTRACKED=hunter2' },
  );
  expect(report.written['app/stack.yaml'].vars).toEqual({
    TZ: 'UTC',
    SITE: 'north',
    TITLE: 'a north b',
    VERSION: '1.10',
    TOKEN_FILE: '/run/token',
  });
  expect(report.unsupported).toMatchObject([{ field: 'environment', place: { line: 6 } }]);
  expect(report.notes).toMatchObject([{ stack: 'app' }]);
  expect(JSON.stringify(report)).not.toContain('hunter2');
});

it('turns several servers into nodes, which also name the folders of their hosts', () => {
  const files = {
    'komodo.toml':
      stack('a', 'server = "Local"\nfile_paths = ["hosts/vps/a/compose.yaml"]') +
      stack('b', 'server_id = "NAS 1"\nfiles_on_host = true\nrun_directory = "/srv/lab/hosts/nas/b"') +
      stack('c', 'swarm = "herd"\nrun_directory = "c"'),
    'hosts/vps/a/compose.yaml': 'services: { web: { image: nginx, deploy: { mode: global } } }',
    'hosts/nas/b/compose.yaml': WEB,
    'c/compose.yaml': WEB,
  };
  expect(init(files).stacks.map(({ swarm }) => swarm !== undefined)).toEqual([false, false, true]);
  expect(listLoaded(files)).toEqual(['a', 'b@nas-1', 'c@herd']);
  expect(init(files, {}, { singleNode: true }).names).toEqual(['a', 'b', 'c']);
});

it('reports what it cannot carry over', () => {
  const { unsupported, names, suspended } = init({
    'komodo.toml': [
      stack('app', 'repo = "Team/Infra"\nbranch = "main"\nrun_directory = "app"\npre_deploy.command = "true"'),
      stack('next', 'linked_repo = "next"\nrun_directory = "app"\nauto_update = false'),
      stack('foreign', 'repo = "team/other"\nrun_directory = "app"'),
      stack('inline', 'file_contents = "services: {}"'),
      stack('lost', 'run_directory = "../lost"'),
      stack('pattern', 'run_directory = "app"', 'template = true'),
      '[[repo]]\nname = "next"\n[repo.config]\nrepo = "team/infra"\nbranch = "next"',
    ].join(''),
    'app/compose.yaml': WEB,
    'buildpack.toml': '[[stacks]]\nid = "*"',
  });
  expect(unsupported.map(({ field }) => field)).toEqual(['repo', 'file_contents', 'file_paths', 'pre_deploy']);
  expect([names, suspended]).toEqual([['app', 'next'], ['next']]);
});

it('reads a file from Windows', () => {
  const text = stack('shop', 'run_directory = "app"\nenvironment = """\nA=b\n"""').replaceAll('\n', '\r\n');
  const { written } = init({ 'komodo.toml': text, 'app/compose.yaml': WEB });
  expect(written['app/stack.yaml']).toMatchObject({ name: 'shop', vars: { A: 'b' } });
});

it("refuses a file of resources that is not UTF-8, whatever its name, and ignores another tool's", () => {
  const comment = '# M\uFFFDnchen\n';
  const files = {
    'resources.toml': comment + stack('shop', 'run_directory = "app"'),
    'traefik.toml': `${comment}[api]`,
    'app/compose.yaml': WEB,
  };
  expect(planFiles(files)!.report.errors).toMatchObject([
    { code: 'TEXT_UNREADABLE', place: { file: 'resources.toml' } },
  ]);
});

it.each(['run_directory = "hunter2', 'run_directory = 1', 'environment = "hunter2"'])(
  'refuses `%s` with its position',
  (line) => {
    const { errors } = planFiles({ 'komodo.toml': stack('app', line), 'app/compose.yaml': WEB })!.report;
    expect(errors).toMatchObject([{ code: 'SPEC_INVALID', place: { file: 'komodo.toml', line: 5 } }]);
    expect(JSON.stringify(errors)).not.toContain('hunter2');
  },
);
