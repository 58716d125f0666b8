// The fleet overview, the nodes and the events.
import type { Page } from 'playwright-core';
import { describe, expect, it } from 'vitest';
import type { NodeStatus } from '../../../src/app/nodes/list.ts';
import type { StackSummary } from '../../../src/app/stacks/status.ts';
import type { Dashboard } from '../../browser/dashboard.ts';
import { MARKUP } from '../../browser/sample-fleet.ts';
import { failing, ready, unreachable } from '../../dashboard/summaries.ts';

const POLL = { timeout: 120_000 };

export const findRow = (page: Page, name: string) =>
  page.getByRole('row').filter({ has: page.getByRole('link', { name, exact: true }) });

const listNames = (page: Page) => page.getByRole('table', { name: 'Stacks' }).getByRole('link').allTextContents();

/** Replaces the controller's stacks, for states that the sample does not have. */
const withStacks = (json: readonly StackSummary[]) => async (page: Page) => {
  await page.route(/\/api\/v1\/stacks\?/, (route) => route.fulfill({ json }));
  await page.route(/\/events\/stream\?/, (route) => route.continue({ url: `${route.request().url()}&stacks=false` }));
};

export function describeOverview(ui: Dashboard): void {
  describe('the overview', () => {
    it('lists problems first, with their reason as text', async () => {
      const { billing, wiki, db, proxy } = ui.sample.names;
      const page = await ui.open('/');
      await findRow(page, billing)
        .getByText(/^Hook failed/)
        .waitFor();
      await findRow(page, ui.sample.names.shop).getByText('web:2', { exact: true }).waitFor();
      expect(await findRow(page, wiki).textContent()).toContain(MARKUP);
      const names = await listNames(page);
      expect(names.filter((name) => [db, wiki, billing].includes(name))).toEqual([billing, wiki, db]);
      expect(await findRow(page, billing).locator('.stack-backup').textContent()).toBe('failing');
      expect(await findRow(page, proxy).locator('.stack-backup').textContent()).toBe('no data');
      await page.getByRole('region', { name: 'Recent events' }).waitFor();
      await ui.checkLayout(page, 'overview');
      await page.getByRole('button', { name: 'Switch to the dark theme' }).click();
      await ui.checkLayout(page, 'overview-dark');
      await page.setViewportSize({ width: 375, height: 740 });
      await ui.checkLayout(page, 'overview-phone');
    });

    it('keeps the search and the filters in the address', { tags: 'release-only' }, async () => {
      const { wiki, shop } = ui.sample.names;
      const page = await ui.open('/');
      await page.getByRole('button', { name: 'On hold 1' }).click();
      await expect.poll(() => listNames(page), POLL).toEqual([wiki]);
      await page.getByRole('button', { name: 'Clear filters' }).click();
      await page.getByRole('searchbox').pressSequentially('shop');
      await page.getByLabel('Health', { exact: true }).selectOption('healthy');
      expect(new URL(page.url()).hash).toBe('#/?q=shop&health=healthy');
      await page.reload();
      await expect.poll(() => listNames(page), POLL).toEqual([shop]);
      await page.getByLabel('Sync', { exact: true }).selectOption('drifted');
      await page.getByText('No stack matches the filters').waitFor();
    });

    it('updates a row without loading the list again', async () => {
      const { mailer } = ui.sample.names;
      const page = await ui.open('/');
      await findRow(page, mailer).getByText('Ready', { exact: true }).waitFor();
      const paths: string[] = [];
      page.on('request', (request) => paths.push(new URL(request.url()).pathname));
      await ui.sample.windlass('suspend', mailer, '--reason', 'the queue is being drained');
      try {
        await findRow(page, mailer).getByText('the queue is being drained').waitFor();
        await page.getByRole('button', { name: 'On hold 2' }).waitFor();
      } finally {
        await ui.sample.windlass('resume', mailer);
      }
      await findRow(page, mailer).getByText('Ready', { exact: true }).waitFor();
      expect(paths).not.toContain('/api/v1/stacks');
    });

    it('offers to reconcile only to an operator', async () => {
      const viewer = await ui.open('/', { token: 'readOnly' });
      await viewer.getByRole('banner').getByText('read-only').waitFor();
      expect(await viewer.getByRole('button', { name: 'Reconcile all' }).count()).toBe(0);
      const operator = await ui.open('/');
      await operator.getByRole('button', { name: 'Reconcile all' }).click();
      await operator.getByRole('status').getByText('Reconcile triggered').waitFor();
    });

    it('renders only a part of 1,000 stacks, below the problems of the source and of nodes', {
      tags: 'release-only',
    }, async () => {
      const fleet = ready('@fleet');
      const outage = { status: 'False', reason: 'SourceUnreachable', message: `git fetch failed ${MARKUP}` } as const;
      const stacks = [
        { ...fleet, conditions: [{ ...fleet.conditions[0]!, ...outage }] },
        ...Array.from({ length: 997 }, (_, index) => ready(`app-${index}`)),
        ...[unreachable('cache@edge'), unreachable('proxy@edge'), failing('shop')],
      ];
      const page = await ui.open('/', { prepare: withStacks(stacks) });
      await page.getByRole('button', { name: 'All 1,000' }).waitFor();
      const [source, node] = await page.getByRole('alert').allTextContents();
      expect(source).toContain(outage.message);
      expect(node).toContain('Node edge is not ready, which affects 2 stacks');
      await findRow(page, 'shop').waitFor();
      const names = await listNames(page);
      expect(names.slice(0, 4)).toEqual(['shop', 'cache@edge', 'proxy@edge', 'app-0']);
      expect(names.length).toBeLessThan(50);
      await page.getByRole('region', { name: 'Recent events' }).scrollIntoViewIfNeeded();
      await findRow(page, 'app-996').waitFor();
      await page.getByLabel('Node', { exact: true }).selectOption('edge');
      await expect.poll(() => listNames(page), POLL).toEqual(['cache@edge', 'proxy@edge']);
      await ui.checkLayout(page, 'overview-outage');
    });

    it("says on a stack's page too that the source cannot be fetched", async () => {
      const { shop } = ui.sample.names;
      const fleet = ready('@fleet');
      const outage = { status: 'False', reason: 'SourceUnreachable', message: 'git fetch failed' } as const;
      const stacks = [{ ...fleet, conditions: [{ ...fleet.conditions[0]!, ...outage }] }, ready(shop)];
      const page = await ui.open(`/stacks/${shop}`, { prepare: withStacks(stacks) });
      const banner = page.getByRole('alert').filter({ hasText: 'The source cannot be fetched' });
      expect(await banner.textContent()).toContain('New commits are not deployed');
    });

    it('shows a failed load as an error, and an empty fleet as empty', { tags: 'release-only' }, async () => {
      const json = { error: { code: 'STATE_DAMAGED', message: 'cannot read the state' } };
      const page = await ui.open('/', {
        allowErrors: /status of 500/,
        prepare: (opened) => opened.route(/\/api\/v1\/stacks\?/, (route) => route.fulfill({ status: 500, json })),
      });
      await page.getByText('STATE_DAMAGED: cannot read the state').waitFor();
      expect(await page.getByText('No stacks yet').count()).toBe(0);
      await withStacks([])(page);
      await page.getByText('No stacks yet').waitFor();
      await ui.checkLayout(page, 'overview-empty');
    });

    it('shows the nodes, unreachable ones first, and links to their stacks', async () => {
      const edge: NodeStatus = {
        name: 'edge',
        address: 'ssh://deploy@edge.example.org',
        state: 'Unreachable',
        engine: null,
        recordedEngineId: null,
        stacks: [],
        error: { code: 'ENGINE_UNREACHABLE', message: `connection refused ${MARKUP}` },
        warning: null,
      };
      const nodes: NodeStatus[] = JSON.parse(await ui.sample.windlass('nodes', '-o', 'json'));
      const page = await ui.open('/nodes');
      const local = page.getByRole('region', { name: 'local' });
      await local.getByText(nodes[0]!.engine!.id).waitFor();
      await page.route('**/api/v1/nodes', (route) => route.fulfill({ json: [...nodes, edge] }));
      await page.getByRole('button', { name: 'Check now' }).click();
      await page.getByRole('region').first().getByText(edge.error!.message).waitFor();
      await ui.checkLayout(page, 'nodes');
      await local.getByRole('link', { name: '6 stacks' }).click();
      expect(await page.getByLabel('Node', { exact: true }).inputValue()).toBe('local');
    });

    it('filters the events, and shows markup in them as text', async () => {
      const page = await ui.open('/events');
      const events = page.getByRole('list', { name: 'Events' });
      await events.getByText(MARKUP).first().waitFor();
      await page.getByLabel('Level').selectOption('problems');
      await expect.poll(() => events.getByRole('img', { name: 'info' }).count(), POLL).toBe(0);
      await ui.checkLayout(page, 'events');
      await page.getByRole('searchbox').fill('HookFailed');
      const stacks = async () => [...new Set(await events.getByRole('link').allTextContents())];
      await expect.poll(stacks, POLL).toEqual([ui.sample.names.billing]);
    });
  });
}
