// The state of the operator's actions on a stack, which the page's header, banners and tabs can all start.

import { useState } from 'react';
import type { RollbackResult } from '../../../../src/app/deployments/rollback.ts';
import type { CancelResult } from '../../../../src/app/stacks/cancel.ts';
import type { ResumeResult } from '../../../../src/app/stacks/holds.ts';
import type { AcknowledgeResult } from '../../../../src/app/stacks/left-behind.ts';
import type { RunStateResult } from '../../../../src/app/stacks/lifecycle.ts';
import type { StartHold } from '../../../../src/operations/start-check/read-hold.ts';
import type { BackupResult } from '../../../../src/state/records/backup.ts';
import { stackPath } from '../../api/client.ts';
import { useAction } from '../../api/queries.ts';

/** An action that waits for its confirmation. */
export type Proposal =
  | { readonly action: 'suspend' | 'resume' | 'backup' | 'cancel' }
  | { readonly action: 'rollback'; readonly to?: string }
  | { readonly action: 'skipRehearsal'; readonly commit: string }
  /** The hold is kept as it was shown, because the status may change while the dialog is open. */
  | { readonly action: 'accept'; readonly hold: StartHold }
  | { readonly action: 'restart'; readonly service: string }
  | { readonly action: 'acknowledge'; readonly shown: readonly string[] };

export function useStackActions(stack: string) {
  const [proposal, propose] = useState<Proposal | null>(null);
  const calls = {
    reconcile: useAction(stackPath(stack, 'reconcile')),
    skipRehearsal: useAction(stackPath(stack, 'skip-rehearsal')),
    accept: useAction(stackPath(stack, 'accept')),
    suspend: useAction(stackPath(stack, 'suspend')),
    resume: useAction<ResumeResult>(stackPath(stack, 'resume')),
    backup: useAction<BackupResult>(stackPath(stack, 'backups')),
    rollback: useAction<RollbackResult>(stackPath(stack, 'rollback')),
    restart: useAction<RunStateResult>(stackPath(stack, 'restart')),
    cancel: useAction<CancelResult>(stackPath(stack, 'cancel')),
    acknowledge: useAction<AcknowledgeResult>(stackPath(stack, 'acknowledge')),
  };
  const run = (action: keyof typeof calls, body: object = {}): void => {
    for (const earlier of Object.values(calls)) if (!earlier.isPending) earlier.reset();
    propose(null);
    calls[action].mutate(body);
    // The outcome appears at the top of the page.
    scrollTo(0, 0);
  };
  return { stack, calls, proposal, propose, run };
}

export type Actions = ReturnType<typeof useStackActions>;
