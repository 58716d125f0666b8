// Tests that a rehearsal passes harmless updates of Gitea. The tests share the stack, and run in order.
import { expect, it } from 'vitest';
import { expectServing, port, stack, useGitea } from './asked-gitea.ts';
import { expectAnswer, NEW_VERSION } from './asked-stack.ts';

useGitea('wlt-ask-gitea-passed');

it('passes a new image, and sends its SSH port no request', async () => {
  const REQUEST = /Failed connection from/;
  const image = stack.buildImage('server', NEW_VERSION);
  const log = await stack.readLogAfter('server', async () =>
    expectAnswer(await stack.expectPassed({ server: { image } }), { verdict: 'same', after: { port: 3000 } }),
  );
  expect(log).not.toMatch(REQUEST);
  await expectServing();
  stack.sendRequest('server', 2222);
  expect(await stack.readLog('server')).toMatch(REQUEST);
});

it('passes another port', async () => {
  const server = { environment: { GITEA__server__HTTP_PORT: '3001' }, ports: [`127.0.0.1:${port}:3001`] };
  expectAnswer(await stack.expectPassed({ server }), { verdict: 'changed', after: { port: 3001 } });
  await expectServing();
});

it('passes a front page that now leads to the sign-in page', async () => {
  const rehearsal = await stack.expectPassed({ server: { environment: { GITEA__server__LANDING_PAGE: 'login' } } });
  expectAnswer(rehearsal, { verdict: 'changed', after: { status: 200, path: '/user/login' } });
  await expectServing();
});
