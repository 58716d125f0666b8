// Shows the step that a request has reached, with the bytes and the time left of its transfer.
import type { ReactNode } from 'react';
import { formatRequestActivity, type RequestActivity } from '../../../src/core/request/activity.ts';
import { Banner } from './banner.tsx';

interface Props {
  readonly activity: RequestActivity;
  readonly title: string;
  readonly action?: ReactNode;
}

export function RequestProgress({ activity, title, action }: Props) {
  const { transfer, isRunning } = activity;
  return (
    <Banner tone={isRunning ? 'busy' : 'paused'} title={title} action={action}>
      <div>{formatRequestActivity(activity)}</div>
      {transfer && transfer.totalBytes !== null && (
        <progress aria-label={transfer.activity} value={transfer.doneBytes} max={transfer.totalBytes} />
      )}
    </Banner>
  );
}
