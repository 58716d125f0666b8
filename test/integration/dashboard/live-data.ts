// Finding events, outages of the controller, and the rule that no panel goes stale under "Live".
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { describe, expect, it } from 'vitest';
import { openStore } from '../../../src/adapters/sqlite/store.ts';
import type { StackEvent } from '../../../src/core/status/event.ts';
import type { Dashboard } from '../../browser/dashboard.ts';
import { createSampleFiles } from '../../browser/sample-files.ts';

const POLL = { timeout: 120_000 };
const OUTAGE_ERRORS = /net::ERR_|status of 503/;
const COMMIT = '4be1c2d9f00d4be1c2d9f00d4be1c2d9f00d4be1';

const waitForConnection = (page: Page, label: string) =>
  page.getByRole('status', { name: 'Connection' }).getByText(label).waitFor();

const openSection = (page: Page, name: string) =>
  page.getByRole('navigation', { name: 'Main' }).getByRole('link', { name }).click();

export function describeLiveData(ui: Dashboard): void {
  /** Stores events beside the controller, as a command does. */
  function appendEvents(events: readonly Partial<StackEvent>[]): void {
    const store = openStore({ directory: join(ui.sample.folder, 'state') });
    const usual = {
      atMs: Date.now(),
      stack: '@fleet',
      level: 'info',
      reason: 'ActionRequested',
      revision: '',
    } as const;
    try {
      for (const event of events) store.appendEvent({ ...usual, message: 'reconcile', ...event });
    } finally {
      store.close();
    }
  }

  describe('live data', () => {
    it('finds the old events of a stack or a commit below those of a busy stack, and loads older ones', {
      tags: 'release-only',
    }, async () => {
      const { mailer } = ui.sample.names;
      const atMs = Date.parse('2001-02-03T04:05:06Z');
      appendEvents([
        { atMs, stack: mailer, level: 'error', message: 'the restore has failed', revision: COMMIT },
        ...Array.from({ length: 320 }, () => ({ stack: `${mailer}2` })),
      ]);
      const page = await ui.open('/events');
      const events = page.getByRole('list', { name: 'Events' });
      const failure = events.getByText('the restore has failed').first();
      const expectStacks = (names: readonly string[]) =>
        expect.poll(async () => [...new Set(await events.getByRole('link').allTextContents())], POLL).toEqual(names);
      await events.waitFor();
      expect(await failure.count()).toBe(0);
      await page.getByRole('button', { name: 'Load older events' }).click();
      await failure.waitFor();
      appendEvents([{ message: 'newer than both pages' }]);
      await events.getByText('newer than both pages').first().waitFor();
      await failure.waitFor();

      await page.getByRole('searchbox').fill(mailer);
      await expectStacks([mailer]);
      await failure.waitFor();
      await page.getByRole('searchbox').fill(COMMIT);
      await events.getByText('the restore has failed (at revision 4be1c2d)').first().waitFor();
      await page.getByRole('searchbox').clear();
      await page.getByLabel('Until').fill('2001-02-03T04:06');
      await expectStacks([mailer]);
      await page.getByLabel('Since').fill('2001-02-03T04:06');
      await page.getByText('No event matches the filters').waitFor();

      const phone = await ui.open('/events', { phone: true });
      await phone.getByLabel('Stack', { exact: true }).selectOption(mailer);
      await phone.getByLabel('Level').selectOption('error');
      await phone.getByText('the restore has failed').first().waitFor();
      await ui.checkLayout(phone, 'events-phone');
    });

    it('shows the sections that were first opened while the controller was down', {
      tags: 'release-only',
    }, async () => {
      const { shop } = ui.sample.names;
      const page = await ui.open('/', { allowErrors: OUTAGE_ERRORS });
      await waitForConnection(page, 'Live');
      await ui.sample.stopController();
      try {
        await waitForConnection(page, 'Offline');
        expect(await page.getByRole('button', { name: 'Reconcile all' }).isDisabled()).toBe(true);
        await page.getByRole('table', { name: 'Stacks' }).getByRole('link', { name: shop, exact: true }).click();
        await page.getByRole('heading', { level: 1, name: shop }).waitFor();
        for (const name of ['Nodes', 'Requests', 'Events', 'Backups']) {
          await openSection(page, name);
          await page.getByRole('heading', { level: 1, name }).waitFor();
        }
        await page.getByText('cannot reach the controller').first().waitFor();
      } finally {
        await ui.sample.startController();
      }
      await waitForConnection(page, 'Live');
      await page.getByRole('region', { name: 'Data in no backup' }).getByRole('listitem').first().waitFor();
      await openSection(page, 'Events');
      await page.getByRole('list', { name: 'Events' }).waitFor();
    });

    it('stays signed in if the controller is down when the page starts', async () => {
      const page = await ui.open('/', { allowErrors: OUTAGE_ERRORS });
      await page.route(`${ui.sample.url}/session`, (route) => route.abort(), { times: 2 });
      await page.reload();
      await waitForConnection(page, 'Live');
    });

    it('does not call a frozen controller live', async () => {
      const page = await ui.open('/', { allowErrors: OUTAGE_ERRORS });
      await waitForConnection(page, 'Live');
      await ui.sample.whileFrozen(async () => {
        await openSection(page, 'Events');
        await waitForConnection(page, 'Offline');
        await page.getByText('Waiting for the controller').waitFor();
      });
      await waitForConnection(page, 'Live');
      await page.getByRole('list', { name: 'Events' }).waitFor();
    });

    it('does not call the page live while a panel cannot be refreshed', async () => {
      const page = await ui.open('/', { allowErrors: OUTAGE_ERRORS });
      await page.getByText('newest commit').waitFor();
      await page.route('**/api/v1/source', (route) => route.fulfill({ status: 503, body: '' }));
      appendEvents([{}]);
      await waitForConnection(page, 'Delayed');
      await page.unroute('**/api/v1/source');
      await waitForConnection(page, 'Live');
    });

    it('lists a host path under "Data in no backup" when it is deployed, and until it is gone', {
      tags: 'release-only',
    }, async () => {
      const { names, folder } = ui.sample;
      const file = `stacks/${names.mailer}/compose.yaml`;
      const compose = createSampleFiles(names, 2, '')[file] ?? '';
      const spool = join(folder, 'spool');
      mkdirSync(spool, { recursive: true });
      const page = await ui.open('/backups');
      const gaps = page.getByRole('region', { name: 'Data in no backup' });
      await gaps.getByRole('listitem').first().waitFor();
      await ui.sample.push({ [file]: `${compose}    volumes: ["${spool}:/spool"]\n` }, 'Keep the mail queue');
      try {
        await gaps.getByText(spool, { exact: true }).waitFor(POLL);
      } finally {
        await ui.sample.push({ [file]: compose }, 'Drop the mail queue');
      }
      await gaps.getByText(spool, { exact: true }).waitFor({ ...POLL, state: 'detached' });
    });

    it('reloads every panel of every page', { tags: 'release-only' }, async () => {
      const { shop } = ui.sample.names;
      const [{ id: archive }] = JSON.parse(await ui.sample.windlass('backups', 'list', shop, '-o', 'json'));
      const page = await ui.open('/no-such-page');
      await waitForConnection(page, 'Live');
      const counts = new Map<string, number>();
      page.on('request', (request) => {
        const path = /\/api\/v1\/(?!events\/stream|stacks\?|stacks\/[^/]+\/logs)(.*)/.exec(request.url())?.[1];
        if (path !== undefined) counts.set(path, (counts.get(path) ?? 0) + 1);
      });
      const tabs = ['services', 'diff', 'history', 'hooks', 'jobs', 'backups', 'dependencies', 'events'];
      const sections = ['/nodes', '/requests', '/backups', `/backups/archives/${archive}`, '/events', '/'];
      for (const route of [...tabs.map((tab) => `/stacks/${shop}/${tab}`), ...sections]) {
        await page.goto(`${ui.sample.url}/#/no-such-page`);
        await page.getByRole('heading', { name: 'Page not found' }).waitFor();
        counts.clear();
        await page.goto(`${ui.sample.url}/#${route}`);
        await expect.poll(() => counts.size, POLL).toBeGreaterThan(0);
        await expect.poll(() => page.getByRole('status', { name: 'Loading' }).count(), POLL).toBe(0);
        const loaded = [...counts.keys()];
        counts.clear();
        appendEvents([{ stack: shop }, { stack: '@fleet' }]);
        await expect.poll(() => loaded.filter((path) => !counts.has(path)), { ...POLL, message: route }).toEqual([]);
      }
    });

    it('names the node of a local stack in each request, because another node may have one of its name', async () => {
      const { shop } = ui.sample.names;
      const addresses = new Set<string>();
      const page = await ui.open(`/stacks/${shop}/backups`, {
        prepare: async (target) =>
          void target.on('request', (request) => {
            const { pathname, searchParams } = new URL(request.url());
            const address = /\/api\/v1\/stacks\/([^/]+)/.exec(pathname)?.[1] ?? searchParams.get('stack');
            if (address) addresses.add(address);
          }),
      });
      await page.getByRole('button', { name: 'Back up' }).first().waitFor();
      await expect.poll(() => page.getByRole('status', { name: 'Loading' }).count(), POLL).toBe(0);
      expect([...addresses]).toEqual([`${shop}@local`]);
    });

    it("shows a job's output without its colour codes", async () => {
      const text = '\u001b[32mindexed\u001b[0m 50%\r100%';
      const page = await ui.open(`/stacks/${ui.sample.names.shop}/jobs`, {
        prepare: (target) => target.route('**/jobs/*/log', (route) => route.fulfill({ json: { text } })),
      });
      await page.getByRole('button', { name: 'Output' }).click();
      expect(await page.getByRole('log').textContent()).toBe('indexed 50% 100%');
    });
  });
}
