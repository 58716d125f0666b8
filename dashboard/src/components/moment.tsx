// Shows a time as a date in the viewer's zone, followed by its age.
import { Text } from '@mantine/core';
import { RelativeTime } from './relative-time.tsx';

const FORMAT = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'short' });

export const formatMoment = (ms: number): string => FORMAT.format(ms);

export function Moment({ ms }: { readonly ms: number }) {
  return (
    <>
      {formatMoment(ms)}{' '}
      <Text span inherit c="dimmed">
        (<RelativeTime ms={ms} />)
      </Text>
    </>
  );
}
