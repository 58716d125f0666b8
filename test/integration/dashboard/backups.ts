// The backups of the fleet, of one stack and of one archive.
import { execFileSync } from 'node:child_process';
import type { Page } from 'playwright-core';
import { describe, expect, it } from 'vitest';
import type { BackupTimelines } from '../../../src/app/backups/timeline.ts';
import type { Dashboard } from '../../browser/dashboard.ts';
import { findRow } from './overview.ts';

const findPanel = (page: Page, name: string) => page.getByRole('region', { name, exact: true });

export function describeBackups(ui: Dashboard): void {
  describe('the backups page', () => {
    it('lists problems first, the data in no backup, and the replicas', async () => {
      const { billing, wiki, db, proxy } = ui.sample.names;
      const page = await ui.open('/backups', { token: 'readOnly' });
      await findRow(page, proxy).getByText('No data').waitFor();
      const names = await findPanel(page, 'Stacks').getByRole('link').allTextContents();
      const expected = [billing, wiki, db, proxy];
      expect(names.filter((name) => expected.includes(name))).toEqual(expected);
      expect(await findRow(page, billing).textContent()).toContain('Failing');
      expect(await findRow(page, wiki).textContent()).toContain('Partial');
      await findRow(page, db).getByRole('img', { name: 'Backup; Drill passed; Backup', exact: true }).waitFor();
      const gaps = findPanel(page, 'Data in no backup').getByRole('listitem');
      // The coverage loads after the table.
      await gaps.first().waitFor();
      expect(await gaps.allTextContents()).toEqual([
        expect.stringContaining(`${wiki}-mediaUncovered`),
        expect.stringContaining(`${billing}_invoicesNo backup yet`),
        expect.stringContaining('_cacheExcluded'),
      ]);
      await findPanel(page, 'Replicas').getByText('nas').waitFor();
      await ui.checkLayout(page, 'backups');
      await page.getByRole('button', { name: 'Switch to the dark theme' }).click();
      await page.setViewportSize({ width: 375, height: 740 });
      await ui.checkLayout(page, 'backups-phone-dark');
    });

    it("leads by keyboard from a stack's timeline to a restore command that survives a shell", async () => {
      const { db } = ui.sample.names;
      const page = await ui.open(`/backups?q=${db}`);
      await findRow(page, db).getByRole('link').press('Enter');
      await findPanel(page, 'Coverage').getByText('Captured').waitFor();
      await ui.checkLayout(page, 'backups-stack');
      const [archive] = JSON.parse(await ui.sample.windlass('backups', 'list', db, '-o', 'json')) as { id: string }[];
      await findPanel(page, 'Timeline').getByRole('link').first().press('Enter');
      const reason = `it's "$HOME" \`id\`; * <b>`;
      await page.getByLabel('Reason').fill(reason);
      await page.getByRole('button', { name: 'Copy the command' }).press('Enter');
      await page.getByRole('button', { name: 'Copied' }).waitFor();
      const command = await page.evaluate<string>('navigator.clipboard.readText()');
      const words = execFileSync('sh', ['-c', `printf '%s\\n' ${command}`], { encoding: 'utf8' })
        .trimEnd()
        .split('\n');
      expect(words).toEqual([
        'windlass',
        'request',
        'restore',
        db,
        '--archive',
        archive?.id,
        '--reason',
        reason,
        '--pr',
      ]);
      await findPanel(page, 'Details').getByText('Replicas').waitFor();
      await ui.checkLayout(page, 'archive');
      await page.setViewportSize({ width: 375, height: 740 });
      await ui.checkLayout(page, 'archive-phone');
    });

    it('marks an archive that has failed its drill, and leaves an empty reason out of its command', async () => {
      const [archive] = JSON.parse(await ui.sample.windlass('backups', 'list', ui.sample.names.db, '-o', 'json'));
      const failedDrill = { atMs: 1, code: 'HOOK_FAILED', message: 'no orders; see `windlass hooks db`' };
      const prepare = (page: Page) =>
        page.route(/\/api\/v1\/backups(?:\?|\/[0-9a-f]+$)/, async (route) => {
          const found = await (await route.fetch()).json();
          const mark = (one: object) => ({ ...one, failedDrill });
          await route.fulfill({ json: Array.isArray(found) ? found.map(mark) : mark(found) });
        });
      const page = await ui.open(`/backups/archives/${archive.id}`, { prepare });
      await page.getByText('Backup, failed its drill').waitFor();
      await page.getByRole('alert').getByRole('button', { name: 'Copy the command' }).click();
      await page.getByRole('button', { name: 'Copied' }).waitFor();
      expect(await page.evaluate<string>('navigator.clipboard.readText()')).toBe('windlass hooks db');
      await findPanel(page, 'Request a restore').getByText(`--archive ${archive.id} --pr`).waitFor();
      await ui.checkLayout(page, 'archive-failed-drill');
    });

    it('takes a backup for an operator, and shows its failure', async () => {
      const { billing } = ui.sample.names;
      const page = await ui.open('/backups', { allowErrors: /status of [45]\d\d/ });
      await findRow(page, billing).getByRole('button', { name: 'Back up' }).click();
      await page.getByRole('dialog').getByRole('button', { name: 'Back up' }).click();
      await findRow(page, billing).getByRole('status').getByText('Failed at ').waitFor();
      await ui.checkLayout(page, 'backups-operator');
      expect(await page.getByRole('main').textContent()).not.toContain('`');
    });

    it('shows a failed backup, an overdue one and an unreadable store', { tags: 'release-only' }, async () => {
      const { billing } = ui.sample.names;
      const prepare = (page: Page) =>
        page.route('**/backups/timeline?*', async (route) => {
          const { stacks } = (await (await route.fetch()).json()) as BackupTimelines;
          const status = {
            state: 'overdue',
            overdueSinceMs: 1,
            schedule: '0 3 * * *',
            nextMs: null,
            last: null,
            failing: null,
          };
          const fault = { code: 'STORE_UNREACHABLE', message: 'the store does not answer', help: 'check it' };
          await route.fulfill({ json: { stacks: [{ ...stacks[0], status }], otherArchives: [], fault } });
        });
      const page = await ui.open(`/backups/stacks/${billing}`, { theme: 'dark', prepare });
      await findPanel(page, 'Coverage').getByText(`${billing}_invoices`).waitFor();
      expect(await page.getByRole('main').getByRole('alert').allTextContents()).toEqual([
        expect.stringContaining('the store does not answer'),
        expect.stringContaining('The last backup failed'),
        expect.stringContaining('overdue'),
        expect.stringContaining('Never backed up'),
      ]);
      await ui.checkLayout(page, 'backups-problems');
    });

    it('explains a stack without backups, and an archive that does not exist', { tags: 'release-only' }, async () => {
      const page = await ui.open(`/backups/stacks/${ui.sample.names.proxy}`, { allowErrors: /status of 4\d\d/ });
      await page.getByText('No backups yet').waitFor();
      await page.goto(`${ui.sample.url}/#/backups/archives/${'0'.repeat(12)}`);
      await page.getByRole('alert').getByText('ARCHIVE_MISSING').waitFor();
      expect(await page.getByLabel('Reason').count()).toBe(0);
    });
  });
}
