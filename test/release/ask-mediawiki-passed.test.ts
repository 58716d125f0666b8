// Opens a backup of MediaWiki, and tests that a rehearsal passes harmless updates. The tests share the stack, and run
// in order.
import { expect, it } from 'vitest';
import { openInBackground } from '../e2e/opened-backup.ts';
import { expectServing, HOST, port, stack, useMediaWiki } from './asked-mediawiki.ts';
import { curl, expectAnswer, NEW_VERSION, waitForText } from './asked-stack.ts';

useMediaWiki('wlt-ask-wiki-passed');

it('keeps a browser in an opened backup of the wiki', async () => {
  const { ports, warnings } = await openInBackground(stack.name, '--port', 'web:80', '--state', stack.fleet.state);
  const browse = (path: string) =>
    fetch(`http://${ports[0]?.address}${path}`, { redirect: 'manual', headers: { accept: 'text/html' } });
  const readRedirect = async () => (await browse('/')).headers.get('location');
  await expect.poll(readRedirect, { timeout: 120_000, interval: 1_000 }).toMatch(/^\/index\.php.*Main_Page$/);
  const page = await (await browse('/index.php?title=Main_Page')).text();
  expect(page).toContain('MediaWiki has been installed');
  expect(page).not.toContain(`href="https://${HOST}`);
  expect(warnings).toEqual([expect.stringContaining(HOST)]);
});

it('passes a new image, and sends MariaDB no request', async () => {
  const REQUEST = /user: 'unauthenticated'/;
  const image = stack.buildImage('web', NEW_VERSION);
  const log = await stack.readLogAfter('db', async () =>
    expectAnswer(await stack.expectPassed({ web: { image } }), { verdict: 'same', after: { port: 80, status: 200 } }),
  );
  expect(log).not.toMatch(REQUEST);
  await expectServing();
  stack.sendRequest('db', 3306);
  expect(await stack.readLog('db')).toMatch(REQUEST);
});

it('passes a database that starts late, so that the wiki first answers 500', async () => {
  const command = ['sh', '-c', 'sleep 15; exec docker-entrypoint.sh mariadbd'];
  expectAnswer(await stack.expectPassed({ db: { command } }), { verdict: 'same' });
  await expectServing();
});

it('passes a wiki that now asks its readers to sign in', async () => {
  const rehearsal = await stack.expectPassed({ web: { environment: { IS_PRIVATE: '1' } } });
  expectAnswer(rehearsal, { after: { status: 200 } });
  await waitForText(() => curl(port, '/index.php?title=Main_Page', '-H', `Host: ${HOST}`), 'Login required');
});
