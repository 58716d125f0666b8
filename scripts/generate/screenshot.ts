// Takes the README's screenshot of the dashboard, from a real controller on a new sample fleet.
import { mkdirSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { launchBrowser, openPage } from '../../test/browser/browser.ts';
import { buildDashboard } from '../../test/browser/build.ts';
import { SampleFleet } from '../../test/browser/sample-fleet.ts';

const FILE = resolve(import.meta.dirname, '../../docs/images/dashboard.png');

await buildDashboard();
const sample = await SampleFleet.create('acme-', '');
try {
  await sample.populate();
  const browser = await launchBrowser();
  try {
    const { page, problems } = await openPage(browser, sample, '/stacks/acme-billing');
    await page.setViewportSize({ width: 1280, height: 720 });
    await page.getByText('Next step').first().waitFor();
    await page.getByText('1/1 running').first().waitFor();
    if (problems.length > 0) throw new Error(problems.join('\n'));
    if ((await page.content()).includes(sample.folder)) throw new Error('the page shows a path of this machine');
    mkdirSync(dirname(FILE), { recursive: true });
    await page.screenshot({ path: FILE, caret: 'initial' });
  } finally {
    await browser.close();
  }
} finally {
  await sample.dispose();
}
