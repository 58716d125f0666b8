// Tests that a rehearsal holds bad updates of MediaWiki. The tests share the stack, and run in order.
import { expect, it } from 'vitest';
import { expectServing, stack, useMediaWiki } from './asked-mediawiki.ts';
import { expectAnswer } from './asked-stack.ts';

/** An update that stays broken would otherwise be asked for a minute. */
const SHORT_WAIT = { ask: { web: { wait: '20s' } } };

useMediaWiki('wlt-ask-wiki-held');

it('holds a wrong database password', async () => {
  const rehearsal = await stack.expectHeld({ web: { environment: { DB_PASSWORD: 'wrong' } } }, SHORT_WAIT);
  expectAnswer(rehearsal, { verdict: 'failed', before: { status: 200 }, after: { status: 500 } });
  await expectServing();
});

it('holds an image without the database driver', async () => {
  const image = stack.buildImage('web', 'RUN rm /usr/lib/php/*/mysqli.so');
  expectAnswer(await stack.expectHeld({ web: { image } }, SHORT_WAIT), { verdict: 'failed', after: { status: 500 } });
  await expectServing();
});

it('holds a database whose data path has moved', async () => {
  const instruction = 'RUN mkdir -p /srv/db; sed -i s,/var/lib/mysql,/srv/db,g /usr/local/bin/*.sh';
  const image = stack.buildImage('db', `${instruction}; echo datadir=/srv/db >>/etc/mysql/my.cnf`);
  expect(await stack.expectHeld({ db: { image } })).toMatchObject({ outcome: 'failed', code: 'ROWS_DIFFER' });
  await expectServing();
});

it('holds an image that looks for the settings elsewhere, and offers its installer', async () => {
  const image = stack.buildImage('web', 'ENV MW_CONFIG_FILE=/config/LocalSettings.php');
  expectAnswer(await stack.expectHeld({ web: { image } }, SHORT_WAIT), { verdict: 'failed', after: { status: 200 } });
  await expectServing();
});
