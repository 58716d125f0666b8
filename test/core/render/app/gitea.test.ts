// The rendered Compose file of the bundled gitea app.
import { resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { renderApp } from '../../../../src/core/render/app/render-app.ts';
import { replaceTokens } from '../../../../src/core/render/secrets/token.ts';
import type { LoadedStack } from '../../../../src/core/spec/loaded.ts';
import { loadFiles, readFolderFiles } from '../../spec/load-files.ts';

const bundled = readFolderFiles(resolve(import.meta.dirname, '../../../../apps'));
const stack = (body: string): string => `apiVersion: windlass/v1\nkind: Stack\n${body}`;

function render(vars = '{}') {
  const files = {
    'stacks/pg.yaml': stack('app: postgres\n'),
    'stacks/git.yaml': stack(`app: gitea\nvars: ${vars}\nintegrate: { database: pg }\n`),
  };
  const { fleet } = loadFiles(files, { bundled });
  const { text, diagnostics } = renderApp({ stack: fleet.stacks.get('git') as LoadedStack, fleet: fleet.stacks });
  const readService = () =>
    parse(
      replaceTokens(text, (ref) => `<${ref}>`),
      { merge: true },
    ).services.gitea;
  return { diagnostics, readService };
}

describe('the bundled app gitea', () => {
  it('runs the rootless image on the database of its plug, with secrets from the vault', () => {
    expect(render().readService()).toMatchObject({
      image: 'docker.gitea.com/gitea:1.25-rootless',
      environment: {
        GITEA__database__HOST: 'pg:5432',
        GITEA__database__PASSWD: '<ref+vault://stack/pg/password>',
        GITEA__security__SECRET_KEY: '<ref+vault://stack/git/secretKey>',
        GITEA__service__DISABLE_REGISTRATION: 'true',
      },
    });
  });

  it('encodes section names and lets settings override the defaults', () => {
    const settings = '{ service: { DISABLE_REGISTRATION: false }, repository.pull-request: { A: "x: \\"y\\"" } }';
    const { environment } = render(`{ settings: ${settings} }`).readService();
    expect(String(environment.GITEA__service__DISABLE_REGISTRATION)).toBe('false');
    expect(environment.GITEA__repository_0X2E_pull_0X2D_request__A).toBe('x: "y"');
  });

  it.each(['{ database: { HOST: other } }', '{ APP_NAME: outside a section }'])(
    'rejects the settings %s',
    (settings) => {
      expect(render(`{ settings: ${settings} }`).diagnostics).toMatchObject([{ severity: 'error' }]);
    },
  );
});
