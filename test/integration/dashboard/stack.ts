// The stack page, its tabs and its actions, and hook runs.
import type { Page } from 'playwright-core';
import { describe, expect, it } from 'vitest';
import type { PageOptions } from '../../browser/browser.ts';
import type { Dashboard } from '../../browser/dashboard.ts';
import { createSampleFiles, type StackRole } from '../../browser/sample-files.ts';
import { MARKUP } from '../../browser/sample-fleet.ts';
import { docker } from '../../e2e/fleet.ts';

const POLL = { timeout: 120_000 };

const findPanel = (page: Page, name: string) => page.getByRole('region', { name, exact: true });
const findButton = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
const findLog = (page: Page) => page.getByRole('log');
const openTab = (page: Page, name: string) =>
  page.getByRole('navigation', { name: 'Stack', exact: true }).getByRole('link', { name }).click();

/** The result of each drawn state, in the order of the sequence. */
const listResults = async (page: Page) =>
  Promise.all((await page.locator('[data-result]').all()).map((state) => state.getAttribute('data-result')));

export function describeStack(ui: Dashboard): void {
  const open = (role: StackRole, tab = '', options: PageOptions = {}) =>
    ui.open(`/stacks/${ui.sample.names[role]}${tab && `/${tab}`}`, options);

  describe('the stack page', () => {
    it('shows the commit as text, the containers, the linked dependencies, the events and the backups', async () => {
      const { shop, db, billing } = ui.sample.names;
      const page = await open('shop', '', { token: 'readOnly' });
      await page.getByText(`Release 2.4 with the new checkout ${MARKUP}`).waitFor();
      await findPanel(page, 'web').getByText(`${shop}-web-1`).waitFor();
      expect(await findPanel(page, 'web').textContent()).toMatch(/1\/1 running.*windlass-test\/web:2/);
      await findPanel(page, 'web')
        .getByText(/^CPU \d+\.\d%$/)
        .waitFor();
      expect(await page.getByRole('button', { name: /^(Reconcile|Roll back|Restart)/ }).count()).toBe(0);
      await page.getByRole('link', { name: 'Requests 1 waiting' }).waitFor();
      await ui.checkLayout(page, 'stack-services');

      await openTab(page, 'Events');
      await page.getByRole('list', { name: 'Events' }).getByText('Deployed', { exact: true }).first().waitFor();
      await openTab(page, 'Backups');
      await page.locator('main a[href^="#/backups/"]').first().waitFor();
      await ui.checkLayout(page, 'stack-backups');

      await openTab(page, 'Dependencies');
      await findPanel(page, 'Dependency graph').getByRole('link', { name: db }).click();
      await findPanel(page, 'Needed by').getByRole('link', { name: billing }).waitFor();
      expect(page.url()).toContain(`#/stacks/${db}/dependencies`);
      await ui.checkLayout(page, 'stack-dependencies');
    });

    it('shows why a stack is suspended, and its pending diff field by field', async () => {
      const page = await open('wiki', 'diff', { theme: 'dark' });
      await page.getByRole('button', { name: 'Next step: Resume' }).waitFor();
      expect(await page.getByRole('status').filter({ hasText: 'Next step' }).textContent()).toContain(MARKUP);
      await page.getByRole('deletion').getByText('windlass-test/web:1').waitFor();
      await page.getByRole('insertion').getByText('windlass-test/web:2').waitFor();
      await findPanel(page, 'Mounted files').getByText(`+Welcome to the new wiki ${MARKUP}`).waitFor();
      await ui.checkLayout(page, 'stack-diff-dark');
    });

    it('follows, filters and searches the logs', async () => {
      const { shop } = ui.sample.names;
      const page = await open('shop', 'logs?service=worker');
      await findLog(page).getByText(`processed order 1042 ${MARKUP}`).first().waitFor();
      expect(await findLog(page).textContent()).not.toContain(`${shop}-web-1`);
      docker(
        'exec',
        `${shop}-worker-1`,
        'sh',
        '-c',
        String.raw`printf '\033[31mcard\033[0m declined\n' > /proc/1/fd/1`,
      );
      await findLog(page).getByText('card declined').first().waitFor();
      const times = await Promise.all(
        (await findLog(page).locator('time').all()).map((time) => time.getAttribute('datetime')),
      );
      expect(times.length).toBeGreaterThanOrEqual(4);
      expect(Date.parse(times.at(-1) ?? '')).toBeGreaterThan(Date.parse(times[0] ?? ''));
      await page.getByRole('searchbox').fill('ORDER');
      await findLog(page).getByText('worker started').first().waitFor({ state: 'detached' });
      expect(await findLog(page).locator('mark').first().textContent()).toBe('order');
      await ui.checkLayout(page, 'stack-logs');
    });

    it('leads from the history to a past hook run, whose actions the keyboard selects', async () => {
      const page = await open('shop', 'history');
      const link = page.getByRole('link', { name: 'pre_update: succeeded' });
      await link.waitFor();
      await ui.checkLayout(page, 'stack-history');
      await link.click();
      await findLog(page).getByText(`migrating to schema 7 ${MARKUP}`).waitFor();
      expect(await listResults(page)).toEqual([
        'done',
        'done',
        'done',
        'done',
        'unreached',
        'done',
        'done',
        'succeeded',
      ]);
      await ui.checkLayout(page, 'hook-past');
      await page.getByRole('button', { pressed: true }).press('ArrowDown');
      await page.getByText('took the then branch').waitFor();
    });

    it('shows rehearsals with their logs as text, and offers no return to their commits', {
      tags: 'release-only',
    }, async () => {
      const passed = {
        stack: ui.sample.names.db,
        revision: 'a'.repeat(40),
        outcome: 'passed',
        evidence: { hasTests: false, healthchecks: [], answers: [] },
        step: null,
        log: [],
        archive: 'b'.repeat(64),
        archiveAgeMs: 3 * 3_600_000,
        migrations: [{ name: 'pre_update: job migrate', durationMs: 1_500 }],
        updateMs: 4_000,
        notExercised: [`not in the archive: ${MARKUP}`],
        atMs: Date.now(),
      };
      const failed = { ...passed, outcome: 'failed', step: 'settle', log: [`\u001b[31mduplicate order ${MARKUP}`] };
      const runs = Object.entries({ succeeded: passed, failed }).map(([outcome, rehearsal]) => ({
        ...rehearsal,
        id: outcome,
        operation: 'rehearsal',
        trigger: 'cli',
        outcome,
        startedAtMs: rehearsal.atMs,
        endedAtMs: rehearsal.atMs,
        changes: [],
        rehearsal,
      }));
      const page = await open('db', 'history', {
        async prepare(target) {
          await target.route(/\/history\b/, (route) => route.fulfill({ json: runs }));
          await target.route(`**/api/v1/stacks/${passed.stack}@local`, async (route) =>
            route.fulfill({ json: { ...(await (await route.fetch()).json()), lastRehearsal: passed } }),
          );
        },
      });
      const list = page.getByRole('list', { name: 'Runs' });
      await list.getByText(`duplicate order ${MARKUP}`, { exact: true }).waitFor();
      expect(await list.getByRole('listitem').first().textContent()).toMatch(
        /^Passedrehearsalat revision aaaaaaaon a copy.*Archiveb{12}, 3h.*Migration1\.5s, pre_update: job migrateNot exercised/,
      );
      expect(await list.getByRole('button').count()).toBe(0);
      expect(await page.locator('.stack-facts').textContent()).toMatch(
        /Last rehearsalPassedcommit aaaaaaa on a copy, [^,]+, only kept running/,
      );
      await ui.checkLayout(page, 'stack-rehearsals');
    });

    it('folds repeated attempts into one row, with the kept log as text', { tags: 'release-only' }, async () => {
      const log = { service: 'web', lines: ['listening on :8080', `\u001b[31mpanic: no such column ${MARKUP}`] };
      const page = await open('shop', 'history', {
        prepare: (target) =>
          target.route(/\/history\b/, async (route) => {
            const [last, ...older] = await (await route.fetch()).json();
            const failed = { ...last, operation: 'deploy', outcome: 'failed', message: 'web exited with 2', hooks: [] };
            const attempts = ['retry', 'nudge', 'poll'].map((trigger) => ({ ...failed, id: trigger, trigger, log }));
            await route.fulfill({ json: [...attempts, ...older] });
          }),
      });
      await page.getByText('3 attempts').click();
      expect(await page.getByText(`panic: no such column ${MARKUP}`).count()).toBe(1);
      expect(await page.getByRole('list', { name: 'Runs' }).textContent()).not.toMatch(/nudge|[0-9a-f]{64}/);
      await ui.checkLayout(page, 'stack-history-attempts');
    });

    it('shows a failed hook and every tab at phone width', { tags: 'release-only' }, async () => {
      const page = await open('billing', 'hooks', { phone: true, theme: 'dark' });
      await page
        .getByRole('link', { name: /pre_update\s*Failed/ })
        .first()
        .click();
      await findLog(page).getByText(`already exists ${MARKUP}`).waitFor();
      await expect.poll(() => listResults(page), POLL).toEqual(['failed', 'unreached', 'done', 'failed']);
      await ui.checkLayout(page, 'phone-hooks');
      await page.getByRole('switch', { name: 'Show all transitions' }).check();
      await page.getByText('Restore failed').waitFor();
      await ui.checkLayout(page, 'hook-all-transitions');
      const tabs = {
        Services: 'api',
        Dependencies: 'Deploy order',
        Diff: 'Hooks that would run',
        History: 'History',
      };
      for (const [tab, panel] of Object.entries(tabs)) {
        await openTab(page, tab);
        await findPanel(page, panel).waitFor();
        await ui.checkLayout(page, `phone-${tab.toLowerCase()}`);
      }
      await openTab(page, 'Logs');
      await findLog(page).waitFor();
      await ui.checkLayout(page, 'phone-logs');
    });

    it('follows a running hook and its log to the end', { tags: 'release-only', timeout: 180_000 }, async () => {
      const { names } = ui.sample;
      const [compose, declaration] = [`stacks/${names.mailer}/compose.yaml`, `stacks/${names.mailer}/stack.yaml`];
      const original = createSampleFiles(names, 2, MARKUP)[compose] ?? '';
      const header = 'apiVersion: windlass/v1\nkind: Stack\n';
      const script = 'echo draining the queue; until [ -e /tmp/release ]; do sleep 0.1; done';
      const drain = { name: 'drain', exec: { service: 'smtp', command: ['sh', '-c', script] } };
      const hooks = { pre_update: [{ sleep: '10ms' }, drain, { sleep: '10ms' }] };
      const waitUntilDeployed = () =>
        ui.sample.windlass('wait', names.mailer, '--for', 'Ready', '--revision', 'head', '--timeout', '60s');
      const page = await open('mailer', 'hooks', { theme: 'dark' });
      await ui.sample.push(
        {
          [compose]: `${original}    environment: { QUEUE: new }\n`,
          [declaration]: `${header}hooks: ${JSON.stringify(hooks)}\n`,
        },
        'Drain the mail queue',
      );
      try {
        await page.getByRole('status').getByText('Running action 2: drain').waitFor({ state: 'attached' });
        await findLog(page).getByText('draining the queue').waitFor();
        expect(await listResults(page)).toEqual(['done', 'running', 'pending', 'pending', 'pending']);
        expect(await page.locator('[aria-current="step"]').textContent()).toContain('drain');
        await ui.checkLayout(page, 'hook-running-dark');
        docker('exec', `${names.mailer}-smtp-1`, 'touch', '/tmp/release');
        await expect.poll(() => listResults(page), POLL).toEqual(['done', 'done', 'done', 'done', 'succeeded']);
        await page.getByText('Drain the mail queue').waitFor();
      } finally {
        await ui.sample.push({ [compose]: original, [declaration]: header }, 'Restore the mailer');
        await waitUntilDeployed();
      }
    });

    it('suspends with a reason, resumes and reconciles', async () => {
      const { mailer } = ui.sample.names;
      const readHolds = async () => JSON.parse(await ui.sample.windlass('get', mailer, '-o', 'json')).holds;
      const page = await open('mailer');
      await findButton(page, 'Suspend').click();
      await page.getByRole('dialog').getByLabel('Reason').fill(`Moving ${MARKUP}`);
      await page.keyboard.press('Enter');
      await page.getByText(`Moving ${MARKUP}`).first().waitFor();
      expect(await readHolds()).toMatchObject([{ kind: 'suspended', reason: `Moving ${MARKUP}`, untilMs: 0 }]);
      await findButton(page, 'Resume').click();
      await page.getByText('Resumed', { exact: true }).waitFor();
      expect(await readHolds()).toEqual([]);
      await findButton(page, 'Reconcile').click();
      await page.getByText('Reconcile triggered').waitFor();
    });

    it('backs up, and reports a failed action, a failed request and an unknown stack', async () => {
      const page = await open('wiki', 'events', {
        allowErrors: /status of [45]\d\d/,
        prepare: (target) =>
          target.route(/\/(history|reconcile)\b/, (route) => route.fulfill({ status: 502, body: '' })),
      });
      await findButton(page, 'Back up').click();
      await page.getByRole('dialog').getByRole('button', { name: 'Back up' }).click();
      await page
        .getByText(/^Backed up only a part to archive [0-9a-f]{12}.* is external/)
        .waitFor({ timeout: 120_000 });
      await findButton(page, 'Reconcile').click();
      await page.getByRole('alert').filter({ hasText: 'Could not reconcile' }).getByText('HTTP_502').waitFor();
      await openTab(page, 'History');
      await page.getByRole('alert').filter({ hasText: 'Cannot load' }).getByText('HTTP_502').waitFor();
      await page.getByRole('dialog').waitFor({ state: 'detached' });
      await ui.checkLayout(page, 'stack-errors');
      await page.goto(`${ui.sample.url}/#/stacks/nobody`);
      await page.getByText('There is no such stack').waitFor();
    });
  });

  describe('the jobs of a stack', () => {
    it('starts a manual job, and shows its result and its output as text', async () => {
      const page = await open('shop', 'jobs');
      await findButton(page, 'Run now').click();
      await findButton(page, 'Run').click();
      await findPanel(page, 'Job reindex')
        .getByText(/^Succeeded after/)
        .waitFor({ timeout: 120_000 });
      await findLog(page).getByText(`indexed ${MARKUP}`).waitFor();
      await ui.checkLayout(page, 'stack-jobs');
    });
  });
}
