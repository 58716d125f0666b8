// What all pages share: signing in, the keyboard, the theme and the live connection.
import { describe, expect, it } from 'vitest';
import type { Dashboard } from '../../browser/dashboard.ts';
import { findRow } from './overview.ts';

export function describeFrame(ui: Dashboard): void {
  describe('the frame', () => {
    it('signs in to the page that was asked for, stays signed in in a new tab, and signs out', async () => {
      const { readOnly } = ui.sample.tokens;
      const page = await ui.open('/nodes', { token: 'none', allowErrors: /status of 40[13]/ });
      const submit = async (token: string): Promise<void> => {
        await page.getByLabel('API token').fill(token);
        await page.keyboard.press('Enter');
      };
      await submit('not-the-right-token');
      await page.getByRole('alert').getByText('does not accept').waitFor();
      await submit(` ${readOnly} `);
      await page.getByRole('heading', { name: 'Nodes' }).waitFor();
      const tab = await page.context().newPage();
      await tab.goto(`${ui.sample.url}/#/events`);
      await tab.getByRole('heading', { name: 'Events' }).waitFor();
      await tab.close();
      expect(await page.evaluate('document.cookie')).toBe('');
      await page.getByRole('button', { name: 'Sign out' }).click();
      await page.getByLabel('API token').waitFor();
      expect(await page.evaluate('JSON.stringify([sessionStorage, localStorage])')).not.toContain(readOnly);
      expect(await page.context().cookies()).toEqual([]);

      await page.goto(`${ui.sample.url}/#token=a-token-that-was-revoked`);
      await page.getByRole('alert').getByText('does not accept').waitFor();
      expect(page.url()).toBe(`${ui.sample.url}/#/`);
    });

    it('works by keyboard, and remembers the theme', { tags: 'release-only' }, async () => {
      const { proxy } = ui.sample.names;
      const page = await ui.open('/', { theme: 'dark' });
      await findRow(page, proxy).waitFor();
      await page.keyboard.press('Tab');
      expect(await page.locator(':focus').textContent()).toBe('Skip to content');
      await page.keyboard.press('Enter');
      await page.locator('main:focus').waitFor();

      await page.getByRole('button', { name: 'Switch to the light theme' }).press('Enter');
      await page.goto(`${ui.sample.url}/#/no-such-page`);
      await page.reload();
      await page.getByRole('heading', { name: 'Page not found' }).waitFor();
      expect(await page.locator('html').getAttribute('data-mantine-color-scheme')).toBe('light');

      await page.getByRole('status', { name: 'Connection' }).getByText('Live').waitFor();
      await page.keyboard.type(`/${proxy}`);
      expect(await page.getByRole('searchbox').inputValue()).toBe(proxy);
      await findRow(page, proxy).getByRole('link').press('Enter');
      await page.getByRole('heading', { level: 1, name: proxy }).waitFor();
    });

    it('frees its connection in a background tab, and reloads when it is shown again', {
      tags: 'release-only',
    }, async () => {
      const page = await ui.open('/events');
      await page.getByRole('status', { name: 'Connection' }).getByText('Live').waitFor();
      await page.getByRole('list', { name: 'Events' }).waitFor();
      const setHidden = (value: boolean) =>
        page.evaluate(`Object.defineProperty(document, 'hidden', { value: ${value}, configurable: true });
          document.dispatchEvent(new Event('visibilitychange'))`);
      const closed = page.waitForEvent('requestfailed', (request) => request.url().includes('/events/stream'));
      await Promise.all([closed, setHidden(true)]);
      const [response] = await Promise.all([page.waitForResponse(/\/events\?limit=/), setHidden(false)]);
      expect(response.status()).toBe(200);
    });

    it('marks the data as stale while the controller is down, and catches up afterwards', {
      tags: 'release-only',
    }, async () => {
      const { mailer } = ui.sample.names;
      const page = await ui.open('/', { allowErrors: /net::ERR_|status of 503/ });
      const connection = page.getByRole('status', { name: 'Connection' });
      await connection.getByText('Live').waitFor();
      await ui.sample.stopController();
      try {
        await page.getByRole('alert').getByText('may be out of date').waitFor();
        await page.locator('[data-stale]').getByRole('link', { name: mailer }).first().waitFor();
        await ui.checkLayout(page, 'disconnected');
        await ui.sample.windlass('suspend', mailer, '--reason', 'changed during the outage');
      } finally {
        await ui.sample.startController();
      }
      try {
        await connection.getByText('Live').waitFor();
        await findRow(page, mailer).getByText('changed during the outage').waitFor();
        expect(await page.locator('[data-stale]').count()).toBe(0);
      } finally {
        await ui.sample.windlass('resume', mailer);
      }
      await findRow(page, mailer).getByText('Ready', { exact: true }).waitFor();
    });
  });
}
