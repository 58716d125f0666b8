// Shows a time as `3m ago` or `in 5h12m`, in the units of the CLI.
import { formatAge } from '../../../src/core/status/format-condition.ts';
import { clock } from '../api/clock.ts';

/** The controller's time, updated every second. */
const useNow = clock.useValue;

/** The clock lags slightly, which must not put a new event in the future. */
const JUST_NOW_MS = 5_000;

export function RelativeTime({ ms }: { readonly ms: number }) {
  const ageMs = useNow() - ms;
  const date = new Date(ms);
  const age = formatAge(Math.abs(ageMs));
  return (
    <time dateTime={date.toISOString()} title={date.toString()}>
      {Math.abs(ageMs) < JUST_NOW_MS ? 'just now' : ageMs > 0 ? `${age} ago` : `in ${age}`}
    </time>
  );
}
