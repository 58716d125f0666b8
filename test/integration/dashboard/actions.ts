// What an operator does about an outage on the stack page: roll back, restart and acknowledge.
import type { Page } from 'playwright-core';
import { describe, expect, it } from 'vitest';
import type { Dashboard } from '../../browser/dashboard.ts';
import { createSampleFiles } from '../../browser/sample-files.ts';
import { MARKUP } from '../../browser/sample-fleet.ts';
import { docker } from '../../e2e/fleet.ts';

const SLOW = { timeout: 180_000 };

const findButton = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
const confirm = (page: Page, name: string) => page.getByRole('dialog').getByRole('button', { name }).click();

export function describeActions(ui: Dashboard): void {
  describe('the actions of an operator', () => {
    it('rolls a failing version back as planned, and records who did it', { timeout: 480_000 }, async () => {
      const { names } = ui.sample;
      const compose = `stacks/${names.mailer}/compose.yaml`;
      const original = createSampleFiles(names, 2, MARKUP)[compose] ?? '';
      const check = {
        test: ['CMD-SHELL', `echo 'the relay refuses us ${MARKUP}'; exit 1`],
        interval: '1s',
        retries: 1,
      };
      const subject = `Use the new relay ${MARKUP}`;
      await ui.sample.push({ [compose]: `${original}    healthcheck: ${JSON.stringify(check)}\n` }, subject);
      await ui.sample.push({ 'README.md': 'The fleet\n' }, 'Add a README');
      try {
        const page = await ui.open(`/stacks/${names.mailer}`);
        const problem = page.getByRole('alert').filter({ hasText: 'Unhealthy' });
        await problem.getByText(`the relay refuses us ${MARKUP}`).first().waitFor(SLOW);
        await problem.getByText(`${subject} by Sample`).waitFor(SLOW);
        expect(await page.getByText('Add a README').count()).toBe(0);
        await ui.checkLayout(page, 'stack-failing');

        await problem.getByRole('link', { name: 'Show diff' }).click();
        const failed = page.getByRole('region', { name: 'The change that failed' });
        await failed.getByRole('insertion').getByText(`the relay refuses us ${MARKUP}`).waitFor(SLOW);
        await failed.getByText(`${subject} by Sample`).waitFor();
        await ui.checkLayout(page, 'stack-failing-diff');

        await findButton(page, 'Roll back').click();
        const dialog = page.getByRole('dialog');
        await dialog.getByText(subject).waitFor(SLOW);
        await dialog.getByRole('list', { name: 'Changes' }).getByText('smtp', { exact: true }).waitFor();
        await dialog.getByRole('checkbox', { name: /^Hold this version/ }).check();
        await ui.checkLayout(page, 'rollback-plan');
        await confirm(page, 'Roll back');
        await page.getByText(/^Rolled back to commit [0-9a-f]{7}$/).waitFor(SLOW);
        expect(docker('inspect', '-f', '{{.State.Running}} {{.Config.Healthcheck}}', `${names.mailer}-smtp-1`)).toBe(
          'true <nil>',
        );

        await findButton(page, 'Suspend').click();
        await dialog.getByLabel('Reason').fill('   ');
        expect(await dialog.locator('input:invalid').count()).toBe(1);
        await dialog.getByLabel('Reason').fill('Looking into it');
        await confirm(page, 'Suspend');
        await page.getByText('Looking into it').first().waitFor(SLOW);
        const resume = page.locator('.stack-actions').getByRole('button', { name: 'Resume' });
        const [resumed] = await Promise.all([page.waitForResponse('**/resume'), resume.click()]);
        expect(resumed.request().postDataJSON()).toEqual({ keepRollback: true });
        await findButton(page, 'Suspend').waitFor(SLOW);
        await resume.click();
        await dialog.getByText('The change that was rolled back is next again').waitFor();
        await dialog.getByText(subject).waitFor();
        await ui.checkLayout(page, 'resume-rollback');
        await confirm(page, 'Cancel');

        const undone = page.getByRole('region', { name: 'The change that was rolled back' });
        await undone.getByRole('insertion').getByText(`the relay refuses us ${MARKUP}`).waitFor(SLOW);

        const status = JSON.parse(await ui.sample.windlass('get', names.mailer, '-o', 'json'));
        expect(status.rollback).toMatchObject({ isHeld: true });

        await page.getByRole('link', { name: 'History', exact: true }).click();
        await page
          .getByRole('listitem')
          .filter({ hasText: 'rollback' })
          .getByText('requested by operator')
          .first()
          .waitFor();
        await page
          .getByRole('listitem')
          .filter({ hasText: subject })
          .getByText('the relay refuses us')
          .first()
          .waitFor();
        await ui.checkLayout(page, 'rolled-back');

        await ui.sample.push({ [compose]: `${original}    hostname: relay\n` }, 'Name the relay');
        await ui.sample.windlass('reconcile', names.mailer);
        const story = page.getByRole('alert').filter({ hasText: 'Waiting change' });
        await story.getByText('Name the relay by Sample').waitFor(SLOW);
        await story.getByText(`${subject} by Sample`).waitFor();
        await story.getByRole('link', { name: 'Show diff' }).click();
        const waiting = page.getByRole('region', { name: 'The change that waits' });
        await waiting.getByRole('insertion').getByText('relay').waitFor(SLOW);
        await ui.checkLayout(page, 'waiting-fix');
        await findButton(page, 'Next step: Resume').click();
        await confirm(page, 'Resume');
        await story.waitFor({ state: 'detached', ...SLOW });
      } finally {
        await ui.sample.push({ [compose]: original }, 'Return to the old relay');
        await ui.sample.windlass('reconcile', names.mailer);
        await ui.sample.windlass('resume', names.mailer);
        await ui.sample.windlass('wait', names.mailer, '--for', 'Ready', '--revision', 'head', '--timeout', '120s');
      }
    });

    it('plans a return to a run of the history, and does not run a plan that is out of date', {
      tags: 'release-only',
    }, async () => {
      const { shop } = ui.sample.names;
      const page = await ui.open(`/stacks/${shop}/history`, {
        phone: true,
        theme: 'dark',
        prepare: (target) =>
          target.route(/\/rollback\?/, async (route) => {
            const plan = await (await route.fetch()).json();
            await route.fulfill({ json: { ...plan, digest: 'outdated' } });
          }),
      });
      await page
        .getByRole('button', { name: /^Return to/ })
        .last()
        .click();
      await page.getByRole('dialog').getByRole('insertion').getByText('windlass-test/web:1').waitFor(SLOW);
      await ui.checkLayout(page, 'phone-rollback-plan');
      await confirm(page, 'Roll back');
      await page.getByRole('alert').getByText('Nothing was rolled back').waitFor(SLOW);
      await ui.checkLayout(page, 'phone-rollback-stale');
      await findButton(page, 'Show the new plan').click();
      await page.getByRole('dialog').getByText('Back to').waitFor(SLOW);
    });

    it('gives the exit code, the lack of memory, the restarts and a link to the commit', {
      tags: 'release-only',
    }, async () => {
      const { proxy } = ui.sample.names;
      const url = 'https://git.example.org/ops/fleet/commit/1234567';
      const page = await ui.open(`/stacks/${proxy}`, {
        theme: 'dark',
        async prepare(target) {
          await target.route(`**/stacks/${proxy}@local`, async (route) => {
            const json = await (await route.fetch()).json();
            json.summary.failed = { state: 'deployed', commit: { ...json.summary.running.commit, url } };
            json.summary.problem = {
              level: 'error',
              reason: 'CrashLoop',
              message: 'service proxy keeps restarting',
              sinceMs: Date.now(),
            };
            await route.fulfill({ json });
          });
          await target.route('**/services', async (route) => {
            const json = await (await route.fetch()).json();
            const error = 'killed for running out of memory';
            Object.assign(json.services[0].instances[0], {
              state: 'restarting',
              exitCode: 137,
              restartCount: 14,
              error,
            });
            await route.fulfill({ json });
          });
        },
      });
      const problem = page.getByRole('alert').filter({ hasText: 'Crashing' });
      await problem.getByText('exit code 137, killed for running out of memory, restarted 14 times').waitFor();
      expect(await problem.getByRole('link', { name: /^[0-9a-f]{7}$/ }).getAttribute('href')).toBe(url);
      await ui.checkLayout(page, 'stack-crashing-dark');
    });

    it('disables an action that the API would refuse, and gives the cure', async () => {
      const { proxy } = ui.sample.names;
      const refusal = { code: 'LOCK_HELD', message: 'its hold protects data', help: 'resume it on the host' };
      const holds = [{ kind: 'held', reason: 'restored', sinceMs: Date.now(), untilMs: 0, service: '' }];
      const page = await ui.open(`/stacks/${proxy}/events`, {
        async prepare(target) {
          await target.route(`**/stacks/${proxy}@local`, async (route) => {
            await route.fulfill({ json: { ...(await (await route.fetch()).json()), holds } });
          });
          await target.route('**/refusals', async (route) => {
            await route.fulfill({ json: { ...(await (await route.fetch()).json()), resume: refusal } });
          });
        },
      });
      await page.getByText(`${refusal.message}; ${refusal.help}`).waitFor();
      expect(await findButton(page, 'Resume').isDisabled()).toBe(true);
      expect(await findButton(page, 'Roll back').getAttribute('title')).toContain('only one working version');
      await ui.checkLayout(page, 'refused-actions');
    });

    it('restarts one service', async () => {
      const { shop } = ui.sample.names;
      const readStarts = () =>
        ['web', 'worker'].map((name) => docker('inspect', '-f', '{{.State.StartedAt}}', `${shop}-${name}-1`));
      const [web, worker] = readStarts();
      const page = await ui.open(`/stacks/${shop}`);
      await findButton(page, 'Restart worker').click();
      await confirm(page, 'Restart');
      await page.getByText(`Restarted ${shop}-worker-1`).waitFor(SLOW);
      expect(readStarts()).toEqual([web, expect.not.stringContaining(worker ?? '')]);
      await ui.checkLayout(page, 'restarted');

      const readId = () => docker('inspect', '-f', '{{.Id}}', `${shop}-worker-1`);
      const id = readId();
      await findButton(page, 'Restart worker').click();
      await page.getByRole('checkbox', { name: 'Recreate the containers' }).check();
      await confirm(page, 'Restart');
      await page.getByText(`Recreated ${shop}-worker-1`).waitFor(SLOW);
      expect(readId()).not.toBe(id);
      await page.getByRole('link', { name: 'History', exact: true }).click();
      const runs = page.getByRole('list', { name: 'Runs' });
      await runs.getByText('recreate worker', { exact: true }).waitFor(SLOW);
      await runs.getByText('restart worker', { exact: true }).waitFor();
    });

    it('shows the running work of a stack, and cancels it', { tags: 'release-only' }, async () => {
      const { proxy } = ui.sample.names;
      const activities = [{ kind: 'job', job: MARKUP, trigger: 'cli', sinceMs: Date.now(), isCancellable: true }];
      const page = await ui.open(`/stacks/${proxy}/events`, {
        async prepare(target) {
          await target.route(`**/stacks/${proxy}@local`, async (route) => {
            await route.fulfill({ json: { ...(await (await route.fetch()).json()), activities } });
          });
        },
      });
      await page.getByRole('status').getByText(`job ${MARKUP}, started`).waitFor();
      await ui.checkLayout(page, 'running-work');
      await findButton(page, 'Cancel the work').click();
      await confirm(page, 'End');
      await page.getByText('Cancelled nothing').waitFor();
    });

    it('acknowledges the data that it shows, and calls no action failed whose answer breaks off', {
      tags: 'release-only',
    }, async () => {
      const { proxy } = ui.sample.names;
      const message = `volume old with the data of proxy (/data) is left behind ${MARKUP}`;
      const page = await ui.open(`/stacks/${proxy}/events`, {
        async prepare(target) {
          await target.route(`**/stacks/${proxy}@local`, async (route) => {
            const status = await (await route.fetch()).json();
            await route.fulfill({ json: { ...status, leftBehind: [{ message }] } });
          });
          await target.route('**/reconcile', (route) =>
            route.fulfill({ contentType: 'text/event-stream', body: ': connected\n\n' }),
          );
        },
      });
      await findButton(page, 'Acknowledge').click();
      const [request] = await Promise.all([page.waitForRequest('**/acknowledge'), confirm(page, 'Acknowledge')]);
      expect(request.postDataJSON()).toEqual({ shown: [message] });
      await page.getByText('nothing was deleted').waitFor();
      await findButton(page, 'Reconcile').click();
      await page.getByRole('alert').getByText('The connection was lost before the outcome arrived').waitFor();
      await ui.checkLayout(page, 'outcome-unknown');
    });
  });
}
