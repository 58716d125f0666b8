// Tests that a rehearsal holds bad updates of Gitea. The tests share the stack, and run in order.
import { expect, it } from 'vitest';
import { expectServing, stack, useGitea } from './asked-gitea.ts';
import { expectAnswer } from './asked-stack.ts';

useGitea('wlt-ask-gitea-held');

// Gitea tries its database for half a minute before it exits, and does not listen meanwhile.
it('holds a wrong database password', async () => {
  const rehearsal = await stack.expectHeld({ server: { environment: { GITEA__database__PASSWD: 'wrong' } } });
  expect(rehearsal.outcome).toBe('failed');
  expect(rehearsal.log.join('\n')).toContain('password authentication failed');
  await expectServing();
});

it('holds an image without a library of git', async () => {
  const image = stack.buildImage('server', 'RUN rm /usr/lib/*/libpcre2-8.so*');
  const rehearsal = await stack.expectHeld({ server: { image } });
  expect(rehearsal.outcome).toBe('failed');
  expect(rehearsal.log.join('\n')).toContain('libpcre2');
  await expectServing();
});

it('holds an image whose data paths have moved, and which offers its installer', async () => {
  const moved = 'ENV GITEA_WORK_DIR=/data GITEA_CUSTOM=/data/custom GITEA_APP_INI=/data/app.ini';
  const image = stack.buildImage('server', `RUN mkdir /data; chown git /data\n${moved}`);
  expectAnswer(await stack.expectHeld({ server: { image } }), { verdict: 'failed', after: { status: 200 } });
  await expectServing();
});
