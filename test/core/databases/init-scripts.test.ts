// Tests that the server of a replay sees no init scripts.
import { expect, it } from 'vitest';
import { withoutInitScripts } from '../../../src/core/databases/init-scripts.ts';

const FOLDER = '/docker-entrypoint-initdb.d';
const DATA = { type: 'volume', source: 'data', target: '/var/lib/mysql' } as const;
const SCRIPT = { type: 'bind', source: '/srv/init.sql', target: `${FOLDER}/init.sql` } as const;

it('puts an empty folder in the place of mounted scripts and those of the image', () => {
  const service = withoutInitScripts({
    volumes: [DATA, SCRIPT],
    configs: [{ source: 'seed', target: `${FOLDER}/2.sql` }],
  });
  expect(service.volumes).toEqual([DATA, { type: 'tmpfs', target: FOLDER }]);
  expect(service.configs).toEqual([]);
});

it('keeps the folder for a server that reads a file in it on every start', () => {
  const service = { command: ['--init-file', SCRIPT.target], volumes: [DATA, SCRIPT] };
  expect(withoutInitScripts(service)).toEqual(service);
});
