// Shows the work that runs on a stack and its current steps, with the button that cancels it.

import type { StackStatus } from '../../../../src/app/stacks/details.ts';
import { nameActivity } from '../../../../src/core/status/activity.ts';
import { formatStep } from '../../../../src/core/status/current-step.ts';
import { useMayAct } from '../../api/queries.ts';
import { Banner } from '../../components/banner.tsx';
import { LiveButton } from '../../components/live-button.tsx';
import { RelativeTime } from '../../components/relative-time.tsx';
import type { Actions } from './use-actions.ts';

interface Props {
  readonly status: StackStatus;
  readonly actions: Actions;
}

export function RunningWork({ status: { name, activities = [], steps = [] }, actions: { calls, propose } }: Props) {
  const isOperator = useMayAct(name);
  if (activities.length + steps.length === 0) return null;
  const cancel = isOperator && activities.some(({ isCancellable }) => isCancellable) && (
    <LiveButton
      size="xs"
      variant="default"
      loading={calls.cancel.isPending}
      onClick={() => propose({ action: 'cancel' })}
    >
      Cancel the work
    </LiveButton>
  );
  return (
    <Banner tone="busy" title="Running now" action={cancel}>
      {activities.map((activity) => (
        <div key={`${nameActivity(activity)} ${activity.sinceMs}`}>
          {nameActivity(activity)}, started <RelativeTime ms={activity.sinceMs} />
          {activity.isEnding ? '; cancelled, and cleaning up' : activity.isStoring && '; storing what it has read'}
        </div>
      ))}
      {steps.map((step) => (
        <div key={step.work}>
          {formatStep(step)} (began <RelativeTime ms={step.sinceMs} />)
        </div>
      ))}
    </Banner>
  );
}
