import { describe, expect, it } from 'vitest';
import type { Kind } from '../../../../src/core/spec/kinds/registry.ts';
import { checkText } from '../../../../src/core/spec/validate/check-document.ts';

const diagnose = (kind: Kind, body: string, head = `apiVersion: windlass/v1\nkind: ${kind}\n`): string[] =>
  checkText(kind, 'x.yaml', head + body).diagnostics.map((diagnostic) =>
    [
      `${diagnostic.place?.line}:${diagnostic.place?.column} ${diagnostic.code} ${diagnostic.summary}`,
      diagnostic.detail ?? '',
      diagnostic.help ?? '',
    ].join(' | '),
  );
const firstDiagnostic = (kind: Kind, body: string): string => diagnose(kind, body)[0] ?? 'nothing';

describe('a valid Stack document', () => {
  it('is returned without diagnostics', () => {
    const text = `apiVersion: windlass/v1
kind: Stack
name: sso
app: keycloak
version: "26.0"
group: identity
vars: { adminPassword: "@secret!", hostname: sso.example.org, smtp: "ref+vault://smtp-password" }
integrate: { database: pg }
ports: { web: ["8443:8443"] }
replicas: { web: 2 }
node: edge-1
runtime: compose
suspend: { reason: "moving house", until: 2026-12-01T00:00:00Z }
drift: heal
prune: true
onFailure: hold
backup: { schedule: "0 3 * * *", keep: { last: 7, daily: 14, weekly: 8 } }
windows: [ { allow: "0 22 * * *", duration: 4h, timezone: Europe/Berlin } ]
timeout: 10m
hooks:
  post_install: &reconcile
    - job: keycloak-init
    - scale: { keycloak: 0 }
    - job: keycloak-bootstrap-admin
    - scale: { keycloak: "ref+hook://previous" }
    - { wait-healthy: keycloak, timeout: 2m, on_failure: continue, weight: -5, retries: 2, once: revision }
    - if: { value: "ref+hook://outputs/NAME", equals: "yes" }
      then: [ { halt: "done" } ]
      else: [ { exec: { service: keycloak, command: [ls] } }, { sleep: 5s }, { backup: true } ]
    - http: { url: "https://example.org/hook", method: POST, status: [200, 204] }
  post_update: *reconcile
`;
    const checked = checkText('Stack', 'x.yaml', text);
    expect(checked.diagnostics).toEqual([]);
    expect(checked.value?.integrate).toEqual({ database: 'pg' });
  });
});

describe('an invalid document is reported with its position, the expected value and a suggestion', () => {
  it.each([
    ['an unknown key', 'replica: {web: 2}\n', /^3:1 SPEC_INVALID .*`replica` \| .*replicas.* \| .*`replicas`/],
    ['a key in another case style', 'on_failure: hold\n', /^3:1 SPEC_INVALID .*`onFailure`/],
    ['an unknown enum value', 'drift: heel\n', /^3:8 SPEC_INVALID .*`drift`.*heal, warn, off.*"heel" \| .*`heal`/],
    ['a number for a string', 'version: 26.0\n', /^3:10 SPEC_INVALID .*`version`.*a string.* 26 \| .*"26"/],
    ['a string for a boolean', 'prune: yes\n', /^3:8 SPEC_INVALID .*`true` or `false`/],
    ['a string for a list', 'ports: {web: "80:80"}\n', /^3:14 SPEC_INVALID .*`ports.web`.*a list.* \| .*\["80:80"\]/],
    ['an invalid name', 'vars: {a-b: 1}\n', /^3:8 SPEC_INVALID `a-b`.*`vars`.*identifier/],
    ['an invalid duration', 'timeout: 10 minutes\n', /^3:10 SPEC_INVALID .*duration/],
    ['an unknown phase', 'hooks: {post_instal: []}\n', /^3:9 SPEC_INVALID .*`post_instal`.*`hooks`.*`post_install`/],
    [
      'plain strings as actions',
      'hooks: {post_install: [warm-up]}\n',
      /^3:24 SPEC_INVALID .*"warm-up".*`- job: warm-up`$/,
    ],
    [
      'an action in quotes',
      'hooks: {post_install: ["job: j", "wait-healthy: true"]}\n',
      /^3:24 SPEC_INVALID .*"job: j".*`job: j`.*`- job: j`, without quotes/,
    ],
    [
      'an unknown action',
      'hooks: {post_install: [{scael: {a: 1}}]}\n',
      /^3:25 SPEC_INVALID .*`scael` \| .*job, .* \| .*`scale`/,
    ],
    ['an action without a verb', 'hooks: {post_install: [{timeout: 5m}]}\n', /^3:24 SPEC_INVALID .*no action/],
    [
      'two actions in one item',
      'hooks: {post_install: [{job: a, scale: {b: 1}}]}\n',
      /^3:33 SPEC_INVALID several actions.*`scale`.*`job`/,
    ],
    [
      'an unknown key of an action',
      'hooks: {post_install: [{job: a, on_failur: abort}]}\n',
      /^3:33 SPEC_INVALID .*`on_failur`.*`on_failure`/,
    ],
    [
      'an unknown failure policy',
      'hooks: {post_install: [{job: a, on_failure: retry}]}\n',
      /^3:45 SPEC_INVALID .*`hooks.post_install\[0\].on_failure`.*abort, continue/,
    ],
    ['a fractional weight', 'hooks: {post_install: [{job: a, weight: 1.5}]}\n', /^3:41 SPEC_INVALID .*integer/],
    ['a negative count', 'hooks: {post_install: [{scale: {a: -1}}]}\n', /^3:36 SPEC_INVALID .* -1/],
    [
      'a secret as a replica count',
      'hooks: {post_install: [{scale: {a: "ref+vault://x"}}]}\n',
      /^3:36 SPEC_INVALID .*runtime ref/,
    ],
    [
      'an error inside `then`',
      'hooks: {post_install: [{if: {value: x, equals: 1}, then: [{jobb: a}]}]}\n',
      /^3:60 SPEC_INVALID .*`jobb`.*`job`/,
    ],
    [
      'two conditions in one',
      'hooks: {post_install: [{if: {value: x, equals: 1, empty: true}, then: []}]}\n',
      /^3:29 SPEC_INVALID .*number of entries/,
    ],
    ['an unknown ref scheme', 'vars: {a: "ref+valt://x"}\n', /^3:11 REF_SCHEME_UNKNOWN .*`valt`.*`vault`/],
    ['a ref without a path', 'vars: {a: "ref+vault://"}\n', /^3:11 REF_INVALID .*no path/],
    ['a secret that is too short', 'vars: {a: "@secret(3)!"}\n', /^3:11 SECRET_INVALID .*8 to 1024/],
    ['an unknown secret alphabet', 'vars: {a: "@secret(32,emoji)!"}\n', /^3:11 SECRET_INVALID .*alnum, hex, ascii/],
    ['a misspelled required key', 'suspend: {reson: x}\n', /^3:10 SPEC_INVALID `reason`.* \| .*`reson`.*`reason`/],
  ])('%s', (_, body, expected) => expect(firstDiagnostic('Stack', body)).toMatch(expected));

  it.each([
    ['no apiVersion', 'kind: Stack\n', /API_VERSION_UNKNOWN .*missing/],
    [
      'another version',
      'apiVersion: windlass/v2\nkind: Stack\n',
      /^1:13 API_VERSION_UNKNOWN .*"windlass\/v2".*windlass\/v1/,
    ],
    ['an unknown kind', 'apiVersion: windlass/v1\nkind: Stak\n', /^2:7 KIND_UNKNOWN .*"Stak".*`Stack`/],
    ['another kind', 'apiVersion: windlass/v1\nkind: App\n', /^2:7 KIND_UNKNOWN kind App .*Stack/],
    ['a Compose file', 'services: {}\n', /API_VERSION_UNKNOWN .*stacks\/NAME\/compose.yaml/],
    ['a list', '- a\n', /^1:1 SPEC_INVALID .*not a map/],
  ])('%s', (_, text, expected) => expect(diagnose('Stack', text, '')[0]).toMatch(expected));

  it('collects all errors, sorted by position', () => {
    const lines = diagnose('Stack', 'drift: no\nprune: 1\nnode: UP\nextra: 1\n');
    expect(lines.map((line) => line.slice(0, 3))).toEqual(['3:8', '4:8', '5:7', '6:1']);
  });

  it('reports an error once when an alias repeats it', () => {
    expect(diagnose('Stack', 'hooks:\n  pre_update: &a [{jobb: x}]\n  post_update: *a\n')).toHaveLength(1);
  });

  it('limits the number of reported errors', () => {
    const body = `hooks:\n  pre_update:\n${'    - x\n'.repeat(4_000)}`;
    expect(diagnose('Stack', body).length).toBeLessThanOrEqual(110);
  });
});

describe('other kinds', () => {
  it.each([
    ['Fleet', 'discover: ["*/", "!old/"]\ndefaults: {drift: warn, prune: false}\ngroups: {data: [pg, "redis-*"]}\n'],
    [
      'App',
      'version: "1"\nvars: {a: {type: integer, default: 3}}\nplugs: {db: {interface: postgres, optional: true}}\nprovides: {http: {port: 80}}\n',
    ],
    ['Job', 'service: web\ncommand: [a, b]\ndelete_policy: [succeeded, failed]\nttl: 1h\n'],
    ['Job', 'context: http\nhttp: {url: "http://127.0.0.1/x"}\n'],
    [
      'Controller',
      'state: /var/lib/windlass\nsources: [{url: "ssh://git@example.org/fleet.git", ref: main}]\nnodes: {local: {host: "unix:///var/run/docker.sock"}}\nreconcile: {interval: 5m, concurrency: 4, pruneLimit: 30, settle: 10s}\napi: {listen: "127.0.0.1:8470"}\n',
    ],
    ...['/srv/restic', './restic', 'sftp:backup@host:/srv/r', 'rest:https://host:8000/', 's3:https://host/bucket'].map(
      (location) =>
        ['Controller', `archives: {restic: {repository: "${location}", passwordFile: ./password}}\n`] as const,
    ),
    ['Stack', 'backup: {restic: ["**"]}\n'],
    ['Backup', 'restic: [media, ./uploads]\n'],
  ] as const)('%s accepts %j', (kind, body) => expect(diagnose(kind, body)).toEqual([]));

  it.each([
    [
      'Job',
      'context: exec\nimage: x\nttl: 1h\n',
      [
        /needs `service`/,
        /needs `command` or `script`/,
        /^4:1 SPEC_INVALID `image`.*exec/,
        /^5:1 SPEC_INVALID `ttl`.*exec/,
      ],
    ],
    ['Job', 'service: a\ncommand: b\nscript: c\n', [/both `command` and `script`/]],
    ['App', 'version: 16\n', [/quotes: "16"/]],
    ['Stack', 'backup: {drill: never}\n', [/its keys are schedule$/]],
    ['Controller', 'archives: {replicas: [{name: a, uploadLimit: 2000}]}\n', [/a rate such as .*found 2000 \| $/]],
    ['Job', 'service: a\ntimeout: 5\n', [/unit: 5s$/]],
    ['App', 'version: "1"\nhooks: {test: [{sleep: 10}]}\n', [/unit: 10s$/]],
    ['Fleet', 'discover: [/abs]\n', [/expected a glob/]],
    ['Controller', 'reconcile: {pruneLimit: "30%"}\n', [/expected an integer/]],
    [
      'Controller',
      'archives: {restic: {repository: "rest:https://me:secret@host/", passwordFile: ./password}}\n',
      [/SPEC_INVALID .*`archives.restic.repository`.*without a password/],
    ],
    ['Controller', 'archives: {restic: {repository: /srv/restic}}\n', [/passwordFile/]],
  ] as const)('%s rejects %j', (kind, body, expected) => {
    const lines = diagnose(kind, body);
    for (const [index, pattern] of expected.entries()) expect(lines[index]).toMatch(pattern);
    expect(lines).toHaveLength(expected.length);
  });
});
