// An error that quotes the request must not show whether the quoted value is a secret.
import { expect, it } from 'vitest';
import { spareEchoes } from '../../../src/server/errors.ts';
import { serveFleet } from './served-fleet.ts';

it('answers a right guess of a secret like a wrong one', async () => {
  const { sim, server } = await serveFleet();
  const paths = [
    '/stacks/guess-1',
    '/stacks/shop@guess-1',
    `/stacks/guess-1${'!'.repeat(300)}`,
    '/stacks?node=guess-1',
    `/stacks?guess-1${'x'.repeat(300)}=1`,
    '/stacks/shop/logs?service=guess-1',
    '/stacks/shop/logs?service=guess-1&follow=true',
    '/backups/timeline?stack=guess-1',
    '/cli/ready?stack=guess-1',
  ];
  const readAll = () => sim.run(Promise.all(paths.map(async (path) => (await server.fetch(`/api/v1${path}`)).text())));
  const wrong = await readAll();
  sim.deps.hide('guess-1');
  expect(await readAll()).toEqual(wrong);
});

it('still redacts a secret of which the request holds only a part', () => {
  const redact = spareEchoes((text) => text.replaceAll('hunter2', '[redacted]'), 'http://localhost/hunt?er=2');
  expect(redact('no stack hunt: hunter2')).toBe('no stack hunt: [redacted]');
});
