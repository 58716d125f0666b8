// The `job` action runs a job declared in a `<name>.job.yaml` file.
import type { ActionOf } from '../../core/hook/action.ts';
import { runJob } from '../job.ts';
import type { ActionContext, ActionOutcome } from '../outcome.ts';

export const job = (ctx: ActionContext, action: ActionOf<'job'>): Promise<ActionOutcome> => runJob(ctx, action.job);
