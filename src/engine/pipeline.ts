// Builds, probes, previews, confirms and executes a plan in one call. A dry run ends after the preview.
import { PlanCache } from './cache.ts';
import type { BuildObserver } from './observer.ts';
import type { ExecuteOptions } from './options.ts';
import type { Plan } from './plan.ts';
import { formatPreview, formatStyledPreview, type PlanDisplayHints } from './preview.ts';
import type { Preview } from './probe.ts';
import type { RunOutcome } from './run.ts';

export { CancelledError } from './fan-out.ts';

/** The user declined the confirmation. Nothing was changed. */
export class DeclinedError extends Error {
  override readonly name = 'DeclinedError';
  constructor() {
    super('declined: the plan was not executed');
  }
}

export interface PipelineOptions extends ExecuteOptions {
  readonly buildProgress?: BuildObserver;
  /** If omitted, the plan executes without confirmation. */
  readonly confirm?: (preview: Preview) => boolean | Promise<boolean>;
  /** Where the preview is written. */
  readonly out?: { write(text: string): unknown };
  /** The width of `out` in columns. The default is 80. */
  readonly width?: number;
  /** Prints the preview as a coloured tree instead of plain text. */
  readonly pretty?: boolean;
  readonly hints?: Pick<PlanDisplayHints, 'colour'>;
}

/** Rejects with a BuildError, a DeclinedError, a CancelledError or the error that failed the run. */
export async function execWithConfirm<P>(plan: Plan<P>, options: PipelineOptions = {}): Promise<RunOutcome> {
  const cache = options.cache ?? new PlanCache(); // The probe and the execution share this cache.
  try {
    const executable = plan.build(options.buildProgress);
    const preview = await executable.probe({ ...options, cache });
    const { out, pretty, width = 80, hints } = options;
    out?.write(
      `${pretty ? formatStyledPreview(plan.operation, preview, width, hints) : formatPreview(plan.operation, preview)}\n`,
    );
    if (options.dryRun) return { cells: [], preview };
    if (options.confirm && !(await options.confirm(preview))) throw new DeclinedError();
    return { ...(await executable.execute({ ...options, cache })), preview };
  } finally {
    await cache.close();
  }
}
