// What a page shows instead of its data: while it loads, when there is none, and when it cannot be read.
import { Button, Center, Loader, Stack, Text } from '@mantine/core';
import type { UseQueryResult } from '@tanstack/react-query';
import { Inbox, type LucideIcon, Unplug } from 'lucide-react';
import type { ReactNode } from 'react';
import { ApiError } from '../api/client.ts';
import { useConnection } from '../api/live.ts';
import { Banner } from './banner.tsx';
import { Message } from './message.tsx';

export function LoadingState() {
  return (
    <Center py={48} role="status" aria-label="Loading">
      <Loader size="sm" />
    </Center>
  );
}

interface EmptyProps {
  readonly title: string;
  readonly icon?: LucideIcon;
  readonly children?: ReactNode;
}

export function EmptyState({ title, icon: Icon = Inbox, children }: EmptyProps) {
  return (
    <Stack align="center" gap={6} py={40} px="md" ta="center">
      <Icon size={32} strokeWidth={1.5} color="var(--mantine-color-dimmed)" />
      <Text fw={600}>{title}</Text>
      {children && (
        <Text component="div" size="sm" c="dimmed" maw="min(100%, 34rem)">
          {children}
        </Text>
      )}
    </Stack>
  );
}

interface ErrorProps {
  readonly error: Error;
  readonly title?: string;
  readonly onRetry?: () => void;
  readonly action?: ReactNode;
}

export function ErrorState({ error, title = 'Cannot load the data', onRetry, action }: ErrorProps) {
  const retry = onRetry && (
    <Button size="xs" variant="default" onClick={() => onRetry()}>
      Try again
    </Button>
  );
  return (
    <Banner tone="bad" title={title} action={action ?? retry}>
      {error instanceof ApiError ? `${error.code}: ${error.message}` : error.message}
      {error instanceof ApiError && error.help && (
        <div>
          <b>Next step:</b> <Message text={error.help} />
        </div>
      )}
    </Banner>
  );
}

interface QueryViewProps<T> {
  readonly query: Pick<UseQueryResult<T>, 'data' | 'error'> & { readonly refetch: () => unknown };
  readonly children: (data: T) => ReactNode;
}

/** Renders a query's data. After a failed reload the old data stays, below a message that says so. */
export function QueryView<T>({ query: { data, error, refetch }, children }: QueryViewProps<T>) {
  const isDisconnected = useConnection().state === 'disconnected';
  if (data === undefined && error) return <ErrorState error={error} onRetry={refetch} />;
  if (data === undefined)
    return isDisconnected ? <EmptyState icon={Unplug} title="Waiting for the controller" /> : <LoadingState />;
  return (
    <>
      {error && !isDisconnected && (
        <ErrorState title="Cannot refresh: the data below may be out of date" error={error} onRetry={refetch} />
      )}
      {children(data)}
    </>
  );
}
