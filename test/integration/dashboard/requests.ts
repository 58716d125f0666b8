// The requests page.
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { describe, expect, it } from 'vitest';
import type { RequestReviews } from '../../../src/app/requests/review.ts';
import type { Dashboard } from '../../browser/dashboard.ts';
import { MARKUP, REQUESTS } from '../../browser/sample-fleet.ts';

const withReviews = (change: (reviews: RequestReviews) => RequestReviews) => (page: Page) =>
  page.route('**/request-reviews', async (route) =>
    route.fulfill({ json: change(await (await route.fetch()).json()) }),
  );

export function describeRequests(ui: Dashboard): void {
  describe('the requests page', () => {
    it('shows signatures, losses and the command to approve, with the reason as text', async () => {
      const page = await ui.open('/requests');
      const card = page.getByRole('region', { name: 'Open' }).getByRole('article', { name: REQUESTS.waiting });
      await card.getByText('1 of 2 approvals').waitFor();
      const signatures = await card.getByRole('list', { name: 'Signatures' }).getByRole('listitem').allTextContents();
      expect(signatures).toEqual(['anna requested', 'bert approved', 'cleo can still sign']);
      expect(await card.textContent()).toContain(`An import overwrote the orders ${MARKUP}`);
      expect(await card.textContent()).toMatch(new RegExp(`Data written since .*in volume ${ui.sample.names.db}_data`));
      const file = readFileSync(join(ui.sample.folder, `clone/requests/${REQUESTS.waiting}.yaml`));
      const digest = createHash('sha256').update(file).digest('hex').slice(0, 16);
      await card.getByText(`windlass approve ${REQUESTS.waiting} --push --sha256 ${digest}`, { exact: true }).waitFor();
      // Even an operator gets no button but those that copy.
      const commands = await card.locator('code', { hasText: /^windlass / }).count();
      expect(await card.getByRole('button').count()).toBe(commands);
      expect(await card.getByRole('button', { name: 'Copy the command' }).count()).toBe(commands);
      await ui.checkLayout(page, 'requests');
      await page.getByRole('button', { name: 'Switch to the dark theme' }).click();
      await page.setViewportSize({ width: 375, height: 740 });
      await ui.checkLayout(page, 'requests-phone-dark');
    });

    it('shows the outcome of a finished request', async () => {
      const page = await ui.open('/requests', { token: 'readOnly', theme: 'dark' });
      await page
        .getByRole('region', { name: 'Finished' })
        .getByRole('link', { name: REQUESTS.succeeded })
        .press('Enter');
      const card = page.getByRole('article', { name: REQUESTS.succeeded });
      await card.getByRole('heading', { name: 'What was lost' }).waitFor();
      expect(await card.textContent()).toContain(`restored ${ui.sample.names.shop} from archive`);
      expect(await card.textContent()).not.toContain('windlass approve');
      await page.getByRole('region', { name: 'History' }).getByText('executing').first().waitFor();
      await ui.checkLayout(page, 'request-finished');
    });

    it('shows a blocked request in red, with the command that withdraws it', async () => {
      const blocked = { state: 'scheduled', reason: 'waits', detail: 'the archive is damaged', isBlocked: true };
      const prepare = withReviews((reviews) => ({
        ...reviews,
        requests: [{ ...reviews.requests[0]!, ...blocked, headline: 'Approved, but blocked', commands: null }],
      }));
      const page = await ui.open('/requests', { prepare });
      const card = page.getByRole('article', { name: REQUESTS.waiting });
      await card.getByRole('alert').getByText('the archive is damaged').waitFor();
      expect(await card.getAttribute('data-tone')).toBe('bad');
      await card.getByRole('button', { name: 'Copy the command' }).last().click();
      await card.getByRole('button', { name: 'Copied' }).waitFor();
      expect(await page.evaluate<string>('navigator.clipboard.readText()')).toMatch(/^windlass withdraw \S+ --push/);
      await ui.checkLayout(page, 'request-blocked');
    });

    it('links a pull request only if its address is a web page', async () => {
      const urls = ['https://forge.example.test/pulls/1', 'javascript:alert(1)'];
      const prepare = withReviews((reviews) => ({
        ...reviews,
        requests: urls.map((url, index) => ({ ...reviews.requests[0]!, pullRequest: { number: index + 1, url } })),
      }));
      const page = await ui.open('/requests', { prepare });
      await page.getByText('#2, not merged yet').waitFor();
      expect(await page.getByRole('link', { name: 'not merged yet' }).getAttribute('href')).toBe(urls[0]);
    });

    it.each([
      ['Signing is not set up', { hasAnchor: false }],
      ['No requests', {}],
      ['the repository is unreadable', { problems: ['the repository is unreadable'] }],
    ])('says "%s" instead of showing an empty list', async (text, fields) => {
      const page = await ui.open('/requests', { prepare: withReviews((all) => ({ ...all, requests: [], ...fields })) });
      await page.getByText(text, { exact: true }).waitFor();
      expect(await page.getByText('No requests', { exact: true }).count()).toBe(text === 'No requests' ? 1 : 0);
    });
  });
}
