// Opens pages of the dashboard in Chromium and records everything that a page must never do.
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { delimiter, join } from 'node:path';
import type { AxeResults } from 'axe-core';
import { type Browser, chromium, type Page } from 'playwright-core';
import type { PrivateNetwork } from './private-network.ts';
import type { SampleFleet } from './sample-fleet.ts';

export interface PageOptions {
  /** The default is the operator's token. With `none`, the page starts signed out. */
  readonly token?: 'operator' | 'readOnly' | 'none';
  /** With the token `none`, the page opens this URL instead of the route. */
  readonly link?: string;
  /** The answer to a proxy that asks for a password. */
  readonly login?: { readonly username: string; readonly password: string };
  /** Other servers that the test visits. Their pages are not watched. */
  readonly otherOrigins?: readonly string[];
  readonly theme?: 'light' | 'dark';
  readonly phone?: boolean;
  /** Console errors that the test provokes, such as `/status of 404/`. */
  readonly allowErrors?: RegExp;
  /** Runs before the page loads, for example to intercept a route with `page.route`. */
  readonly prepare?: (page: Page) => Promise<unknown>;
}

export interface WatchedPage {
  readonly page: Page;
  /** Console errors, exceptions, violations of the content security policy and requests to other hosts. */
  readonly problems: readonly string[];
}

export function launchBrowser(network?: PrivateNetwork): Promise<Browser> {
  const folders = (process.env['PATH'] ?? '').split(delimiter);
  // The headless shell comes first, because the whole browser builds a window for each profile, at four times the cost.
  const names = ['chromium-headless-shell', 'chromium', 'chromium-browser'];
  const candidates = names.flatMap((name) => folders.map((folder) => join(folder, name)));
  const executablePath = process.env['WINDLASS_CHROMIUM'] ?? candidates.find((file) => existsSync(file));
  if (executablePath === undefined)
    throw new Error('chromium is not on PATH\n  help: install it, or set WINDLASS_CHROMIUM to its path');
  const args = ['--disable-gpu', '--disable-quic', '--disable-background-networking', '--disable-component-update'];
  // The browser cannot resolve any name but localhost, so neither it nor a page reaches another host.
  args.push(
    '--disable-sync',
    '--no-first-run',
    '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost',
  );
  if (!network) return chromium.launch({ executablePath, args });
  const env = { ...process.env, WINDLASS_NETWORK: network.path, WINDLASS_CHROMIUM: executablePath };
  return chromium.launch({ executablePath: join(import.meta.dirname, 'chromium-in-network'), args, env });
}

/** Opens `route`, such as `/backups`, in a new browser profile. Close it with `page.context().close()`. */
export async function openPage(
  browser: Browser,
  sample: SampleFleet,
  route: string,
  { token = 'operator', theme = 'light', phone = false, allowErrors, prepare, ...options }: PageOptions = {},
): Promise<WatchedPage> {
  const { link = `${sample.url}/#${route}`, login, otherOrigins = [] } = options;
  const context = await browser.newContext({
    viewport: phone ? { width: 375, height: 740 } : { width: 1360, height: 860 },
    colorScheme: theme,
    reducedMotion: 'reduce',
    locale: 'en-GB',
    timezoneId: 'UTC',
    ...(login && { httpCredentials: login }),
    permissions: ['clipboard-read', 'clipboard-write'],
  });
  context.setDefaultTimeout(30_000);
  const page = await context.newPage();
  const problems: string[] = [];
  const report = (problem: string): void => {
    if (!otherOrigins.includes(new URL(page.url()).origin)) problems.push(problem);
  };
  // Chromium reports a violation of the content security policy as a console error.
  page.on('console', (message) => {
    const text = message.text();
    const isAllowed = allowErrors?.test(text) && !text.includes('Content Security Policy');
    if (message.type() === 'error' && !isAllowed) report(`console: ${text} (${message.location().url})`);
  });
  page.on('pageerror', (error) => report(`exception: ${error.stack ?? error.message}`));
  page.on('request', (request) => {
    const url = request.url();
    if (!url.startsWith('data:') && ![new URL(link).origin, ...otherOrigins].includes(new URL(url).origin))
      problems.push(`request to ${url}`);
  });
  await prepare?.(page);
  if (token === 'none') await page.goto(link);
  else {
    await page.goto(`${sample.url}/#token=${sample.tokens[token]}`);
    await page.getByRole('button', { name: 'Sign out' }).waitFor({ state: 'attached' });
    if (route !== '/') await page.goto(`${sample.url}/#${route}`);
  }
  return { page, problems };
}

/** Runs axe-core's rules for WCAG 2.1 AA and its best practices. Returns one line for each failing element. */
export async function findAccessibilityViolations(page: Page): Promise<readonly string[]> {
  // Evaluating the source is not subject to the content security policy, unlike a script tag.
  await page.evaluate(readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8'));
  const violations = await page.evaluate<AxeResults['violations']>(
    'axe.run({ preload: false, resultTypes: ["violations"] }).then((results) => results.violations)',
  );
  return violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html}: ${node.failureSummary}`));
}

/** Returns how many pixels the page is wider than the window. */
export function measureOverflow(page: Page): Promise<number> {
  return page.evaluate<number>('document.documentElement.scrollWidth - document.documentElement.clientWidth');
}
