// What the dashboard's test suites share: one build, one controller and one browser.
// With WINDLASS_SAMPLE=FOLDER, they use the sample that scripts/try/sample-fleet.ts started, with this checkout's build.
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect } from 'vitest';
import {
  findAccessibilityViolations,
  launchBrowser,
  measureOverflow,
  openPage,
  type PageOptions,
  type WatchedPage,
} from './browser.ts';
import { BUILD_FOLDER, buildDashboard } from './build.ts';
import { type PrivateNetwork, startPrivateNetwork } from './private-network.ts';
import { SampleFleet } from './sample-fleet.ts';

export interface Dashboard {
  /** Is only available inside a test. */
  readonly sample: SampleFleet;
  /**
   * Opens a route such as `/backups`. After the test the page is closed, and the test fails if the page logged an error,
   * violated the content security policy, contacted another host or rendered the sample's markup as HTML.
   */
  open(route: string, options?: PageOptions): Promise<Page>;
  /** Lets the browser reach another port of the machine's loopback. */
  relay(port: number): Promise<void>;
  /**
   * Checks the page as it is now: axe-core finds nothing and it does not scroll sideways. With
   * WINDLASS_SCREENSHOTS=FOLDER, it also saves NAME.png there.
   */
  checkLayout(page: Page, name: string): Promise<void>;
}

/** Registers the hooks that start and stop everything. Call it once, at the top of a test file. */
export function setUpDashboard(): Dashboard {
  const attachTo = process.env['WINDLASS_SAMPLE'];
  const screenshots = process.env['WINDLASS_SCREENSHOTS'];
  const opened: WatchedPage[] = [];
  let sample: SampleFleet;
  let network: PrivateNetwork;
  let browser: Browser;

  beforeAll(async () => {
    await buildDashboard();
    sample = attachTo ? new SampleFleet(attachTo) : await SampleFleet.create(`wlt-ui${process.pid % 10_000}-`);
    if (!attachTo) await sample.populate();
    network = await startPrivateNetwork(Number(new URL(sample.url).port));
    browser = await launchBrowser(network);
  }, 600_000);

  afterEach(async () => {
    const found: string[] = [];
    for (const { page, problems } of opened.splice(0)) {
      found.push(...problems);
      if (!page.isClosed() && (await page.locator('[data-injected]').count()) > 0) found.push('markup became HTML');
      // A handler that still waits for the controller would otherwise fail the run with an unhandled error.
      if (!page.isClosed()) await page.unrouteAll({ behavior: 'ignoreErrors' });
      await page.context().close();
    }
    expect(found).toEqual([]);
  });

  afterAll(async () => {
    await browser?.close();
    network?.close();
    if (!attachTo) await sample?.dispose();
  });

  return {
    get sample() {
      return sample;
    },
    async open(route, options = {}) {
      const prepare = async (page: Page): Promise<void> => {
        if (attachTo) await serveOwnBuild(page, sample.url);
        await options.prepare?.(page);
      };
      const watched = await openPage(browser, sample, route, { ...options, prepare });
      opened.push(watched);
      return watched.page;
    },
    relay: (port) => network.relay(port),
    async checkLayout(page, name) {
      if (screenshots) {
        mkdirSync(screenshots, { recursive: true });
        await page.screenshot({ path: join(screenshots, `${name}.png`), fullPage: true, caret: 'initial' });
      }
      expect(await findAccessibilityViolations(page)).toEqual([]);
      expect(await measureOverflow(page)).toBe(0);
    },
  };
}

/** Answers requests for static files from this checkout's build, under the controller's content security policy. */
async function serveOwnBuild(page: Page, url: string): Promise<void> {
  const policy = (await fetch(url)).headers.get('content-security-policy') ?? '';
  await page.route(
    ({ pathname }) => !/^\/(api\/|oidc\/|session$)/.test(pathname),
    (route) => {
      const { pathname } = new URL(route.request().url());
      if (pathname !== '/') return route.fulfill({ path: join(BUILD_FOLDER, pathname) });
      const nonce = /'nonce-([^']+)'/.exec(policy)?.[1] ?? '';
      const body = readFileSync(join(BUILD_FOLDER, 'index.html'), 'utf8').replaceAll('__CSP_NONCE__', nonce);
      return route.fulfill({ body, contentType: 'text/html', headers: { 'content-security-policy': policy } });
    },
  );
}
