// The settings that apps get on Swarm.
import { resolve } from 'node:path';
import { expect, it } from 'vitest';
import { parse } from 'yaml';
import { adaptToSwarm } from '../../../../src/core/render/app/adapt-to-swarm.ts';
import { renderApp } from '../../../../src/core/render/app/render-app.ts';
import { loadFiles, readFolderFiles } from '../../spec/load-files.ts';

const bundled = readFolderFiles(resolve(import.meta.dirname, '../../../../apps'));

function renderGitea(runtime: string) {
  const head = `apiVersion: windlass/v1\nkind: Stack\nruntime: ${runtime}\n`;
  const { fleet } = loadFiles(
    {
      'stacks/pg.yaml': `${head}app: postgres\n`,
      'stacks/git.yaml': `${head}app: gitea\nvars: { url: "https://git.example.org/" }\nintegrate: { database: pg }\n`,
    },
    { bundled },
  );
  return parse(renderApp({ stack: fleet.stacks.get('git')!, fleet: fleet.stacks }).text);
}

it('keeps a bundled app with its data, and turns its tmpfs into a mount', () => {
  const { services, networks } = renderGitea('swarm');
  expect(services.gitea.deploy).toEqual({
    endpoint_mode: 'dnsrr',
    placement: { constraints: ['node.role == manager'] },
  });
  expect(services.gitea).not.toHaveProperty('tmpfs');
  expect(services.gitea.volumes[0]).toBe('data:/var/lib/gitea:rw,nocopy');
  expect(services.gitea.volumes.at(-1)).toEqual({ type: 'tmpfs', target: '/etc/gitea', tmpfs: {} });
  expect(networks).toEqual({ database: { name: 'pg_default', external: true }, default: { attachable: true } });
});

it('changes nothing on Compose', () => {
  expect(renderGitea('compose').services.gitea).not.toHaveProperty('deploy');
});

it("keeps the template's own settings, the virtual IP of published ports, and shared volumes free to move", () => {
  const deploy = { endpoint_mode: 'vip', placement: { constraints: ['node.hostname == db1'] } };
  const { services } = adaptToSwarm(
    {
      services: { db: { volumes: ['data:/data'], deploy }, web: { ports: ['80:80'], volumes: ['shared:/srv'] } },
      volumes: { data: null, shared: { driver_opts: { type: 'nfs' } } },
    },
    [],
  );
  expect([services.db.deploy, services.web.deploy]).toEqual([deploy, {}]);
});
