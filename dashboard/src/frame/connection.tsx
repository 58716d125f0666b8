// Shows whether the data on the page is current.
import { Button } from '@mantine/core';
import { Unplug } from 'lucide-react';
import { reconnectNow, useConnection } from '../api/live.ts';
import { useIsBehind } from '../api/refresh.ts';
import { Banner } from '../components/banner.tsx';
import { RelativeTime } from '../components/relative-time.tsx';

const INDICATORS = {
  connecting: { label: 'Connecting', tone: 'neutral' },
  live: { label: 'Live', tone: 'good' },
  behind: { label: 'Delayed', tone: 'warn' },
  disconnected: { label: 'Offline', tone: 'bad' },
} as const;

export function ConnectionIndicator() {
  const { state } = useConnection();
  const isBehind = useIsBehind();
  const { label, tone } = INDICATORS[state === 'live' && isBehind ? 'behind' : state];
  return (
    <span className="connection" data-tone={tone} role="status" aria-label="Connection">
      {label}
    </span>
  );
}

export function DisconnectedBanner() {
  const connection = useConnection();
  if (connection.state !== 'disconnected') return null;
  const retry = (
    <Button size="xs" variant="default" onClick={reconnectNow}>
      Reconnect now
    </Button>
  );
  return (
    <div className="disconnected">
      <Banner tone="warn" icon={Unplug} title="Disconnected: the data on this page may be out of date" action={retry}>
        {connection.lastSeenMs !== null && (
          <span aria-live="off">
            Last update <RelativeTime ms={connection.lastSeenMs} />.{' '}
          </span>
        )}
        Reconnecting automatically ({connection.reason}).
      </Banner>
    </div>
  );
}
