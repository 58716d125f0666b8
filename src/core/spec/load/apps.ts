// The apps that stacks can use: the repository's own, then the bundled ones.

import type { Diagnostic } from '../diagnostic.ts';
import { batchReads, type Reading } from './batch-reads.ts';
import { type CatalogApp, listBundledApps, listFleetApps, readBundledApp, readFleetApp } from './catalog.ts';
import type { LoadContext } from './context.ts';

export class Apps {
  readonly names: readonly string[];
  readonly #ctx: LoadContext;
  readonly #apps = new Map<string, CatalogApp>();
  readonly #used = new Set<string>();

  constructor(ctx: LoadContext) {
    this.#ctx = ctx;
    this.names = [...new Set([...listFleetApps(ctx.tree), ...listBundledApps(ctx.input.bundled)])].sort();
  }

  *readFleetApps(): Reading<void> {
    yield* batchReads(listFleetApps(this.#ctx.tree).map((name) => this.#readFleetApp(name)));
  }

  /** Bundled apps are read on first use. */
  use(name: string): CatalogApp | null {
    if (!this.names.includes(name)) return null;
    const app = this.#apps.get(name) ?? this.#readBundledApp(name);
    this.#apps.set(name, app);
    this.#used.add(name);
    return app;
  }

  /** Errors in an app that no stack uses are downgraded to warnings. */
  warnAboutUnused(): Diagnostic[] {
    return [...this.#apps.values()]
      .filter(({ name }) => !this.#used.has(name))
      .flatMap((app) => app.diagnostics.map((diagnostic): Diagnostic => ({ ...diagnostic, severity: 'warning' })));
  }

  #readBundledApp(name: string): CatalogApp {
    const { bundled } = this.#ctx.input;
    const key = `bundled app ${name}`;
    const cached = this.#ctx.getCached<{ readonly bundled: unknown; readonly app: CatalogApp }>(key);
    const app = cached?.bundled === bundled ? cached.app : readBundledApp(bundled, name);
    this.#ctx.cacheIfReadable(key, { bundled, app }, app.diagnostics);
    return app;
  }

  *#readFleetApp(name: string): Reading<void> {
    const ctx = this.#ctx;
    const key = `app ${name} ${ctx.tree.identity(`apps/${name}`)}`;
    const app = ctx.getCached<CatalogApp>(key) ?? (yield* readFleetApp(ctx.tree, name));
    ctx.cacheIfReadable(key, app, app.diagnostics);
    this.#apps.set(name, app);
  }
}
