// The rendered Compose file and hook jobs of the bundled keycloak app.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { resolve } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { parse } from 'yaml';
import type { HookPhase } from '../../../../src/core/hook/phase.ts';
import { renderApp } from '../../../../src/core/render/app/render-app.ts';
import { renderHooks } from '../../../../src/core/render/hooks.ts';
import { replaceTokens } from '../../../../src/core/render/secrets/token.ts';
import type { LoadedStack } from '../../../../src/core/spec/loaded.ts';
import { loadFiles, readFolderFiles } from '../../spec/load-files.ts';

const APPS = resolve(import.meta.dirname, '../../../../apps');
const bundled = readFolderFiles(APPS);
const stack = (body: string): string => `apiVersion: windlass/v1\nkind: Stack\n${body}`;

function load(vars = '{}') {
  const { fleet } = loadFiles(
    {
      'stacks/pg.yaml': stack('app: postgres\n'),
      'stacks/sso.yaml': stack(`app: keycloak\nvars: ${vars}\nintegrate: {database: pg}\n`),
    },
    { bundled },
  );
  expect([...fleet.broken.values()].flat().map((diagnostic) => diagnostic.summary)).toEqual([]);
  const sso = fleet.stacks.get('sso') as LoadedStack;
  const shown = replaceTokens(renderApp({ stack: sso, fleet: fleet.stacks }).text, (ref) => `<${ref}>`);
  const sequence = (phase: HookPhase) => renderHooks(sso, fleet.stacks, phase);
  return { model: parse(shown), sequence };
}

describe('the bundled app keycloak', () => {
  it('runs the real Keycloak on the database of its plug, with both passwords from the vault', () => {
    const { keycloak } = load().model.services;
    expect(keycloak.image).toBe('quay.io/keycloak/keycloak:26.3');
    expect(keycloak.environment).toMatchObject({
      KC_DB_URL: 'jdbc:postgresql://pg:5432/app',
      KC_DB_PASSWORD: '<ref+vault://stack/pg/password>',
      KC_BOOTSTRAP_ADMIN_USERNAME: 'admin',
      KC_BOOTSTRAP_ADMIN_PASSWORD: '<ref+vault://stack/sso/adminPassword>',
      KC_HOSTNAME_STRICT: 'false',
    });
    expect(keycloak.environment).not.toHaveProperty('KC_PROXY_HEADERS');
    expect(load().model.networks.database).toEqual({ name: 'pg_default', external: true });
  });

  it.each([
    [200, 0],
    [503, 1],
  ])('answers the status %i with the health code %i, although one check is up', async (status, code) => {
    const server = createServer((_, response) => response.writeHead(status).end('{"checks": [{"status": "UP"}]}\n'));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void server.close());
    const script = load().model.services.keycloak.healthcheck.test.at(-1).replaceAll('$$', '$');
    const check = spawn('bash', ['-c', script.replace('9000', (server.address() as AddressInfo).port)]);
    expect((await once(check, 'exit'))[0]).toBe(code);
  });

  it('takes another image and a public address', () => {
    const { keycloak } = load('{image: "example.org/kc:1", hostname: "https://login.example.org"}').model.services;
    expect(keycloak.image).toBe('example.org/kc:1');
    expect(keycloak.environment).toMatchObject({
      KC_HOSTNAME: 'https://login.example.org',
      KC_PROXY_HEADERS: 'xforwarded',
    });
    expect(keycloak.environment).not.toHaveProperty('KC_HOSTNAME_STRICT');
  });

  it.each<HookPhase>(['post_install', 'post_update', 'post_restore'])(
    'reconciles the administrator password in %s',
    (phase) => {
      const { actions, diagnostics } = load().sequence(phase);
      expect(diagnostics).toEqual([]);
      expect(actions.map((action) => action.name)).toEqual([
        'job keycloak-init',
        'scale keycloak to 0',
        'job keycloak-bootstrap-admin',
        'scale keycloak to ref+hook://previous',
        'job keycloak-recover-admin',
      ]);
      expect(actions.filter((action) => action.onFailure !== 'abort')).toEqual([]);
    },
  );

  it('has valid shell scripts that pass no password as an argument, where any host user could read it', () => {
    const jobs = load()
      .sequence('post_install')
      .actions.flatMap((action) => (action.kind === 'job' && action.job.context === 'container' ? [action.job] : []));
    expect(jobs).toHaveLength(3);
    for (const { command } of jobs) {
      const script = command?.at(-1) ?? '';
      expect(script).not.toMatch(/--(?:new-)?password\b(?!:env)| -p /);
      execFileSync('/bin/sh', ['-n'], { input: script });
    }
  });

  it('defines a shell function in the same way in every job that has it', () => {
    const jobs = Object.entries(bundled).filter(([path]) => /^keycloak\/[^/]+\.job\.yaml$/.test(path));
    const definitions = jobs.flatMap(([, text]) => parse(text).script.match(/^\w+\(\) \{(?: .*|[\s\S]*?^\})$/gm) ?? []);
    const names = [...new Set<string>(definitions)].map((definition) => definition.split('(')[0]);
    expect(names).toContain('call_as');
    expect(names).toEqual([...new Set(names)]);
  });

  it('connects each job only to the network that it needs', () => {
    const networks = load()
      .sequence('post_install')
      .actions.flatMap((action) =>
        action.kind === 'job' && action.job.context === 'container' ? [[action.job.name, action.job.networks]] : [],
      );
    expect(Object.fromEntries(networks)).toEqual({
      'keycloak-init': ['default'],
      'keycloak-bootstrap-admin': ['database'],
      'keycloak-recover-admin': ['default'],
    });
  });
});
