// The dashboard in Chromium, against a real controller. The suites share one file because they share that controller.
import { expect, it } from 'vitest';
import { setUpDashboard } from '../browser/dashboard.ts';
import { describeActions } from './dashboard/actions.ts';
import { describeBackups } from './dashboard/backups.ts';
import { describeFrame } from './dashboard/frame.ts';
import { describeLiveData } from './dashboard/live-data.ts';
import { describeOnCall } from './dashboard/on-call.ts';
import { describeOverview } from './dashboard/overview.ts';
import { describeRequests } from './dashboard/requests.ts';
import { describeStack } from './dashboard/stack.ts';

const ui = setUpDashboard();

it('loads nothing from other hosts and is accessible before signing in', async () => {
  const page = await ui.open('/', { token: 'none' });
  await page.getByRole('button', { name: 'Sign in' }).waitFor();
  expect(await page.title()).toContain('Windlass');
  await ui.checkLayout(page, 'signed-out');
});

describeBackups(ui);
describeRequests(ui);
describeOverview(ui);
describeStack(ui);
describeActions(ui);
describeFrame(ui);
describeLiveData(ui);
// It comes last, because it changes the controller's settings and leaves a stack rolled back.
describeOnCall(ui);
