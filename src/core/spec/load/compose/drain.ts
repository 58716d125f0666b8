// Parses `x-windlass.drain`: what happens to a running container before it is replaced or scaled away.
import { parseDuration } from '../../duration.ts';
import { didYouMean } from '../../suggest.ts';
import type { Path } from '../../yaml.ts';

export interface Drain {
  /** Runs in the container, before the delay. */
  readonly command: readonly string[] | null;
  /** The time limit of the command. */
  readonly timeoutMs: number;
  readonly delayMs: number;
}

type ReportError = (path: Path, of: 'key' | 'value', summary: string, detail: string, more?: { help?: string }) => void;

const KEYS = ['command', 'delay', 'timeout'];
const DEFAULT_TIMEOUT_MS = 60_000;
const MAX_DURATION_MS = 3_600_000;

export function parseDrain(settings: unknown, reportError: ReportError): Drain {
  let drain: Drain = { command: null, timeoutMs: DEFAULT_TIMEOUT_MS, delayMs: 0 };
  if (typeof settings !== 'object' || settings === null || Array.isArray(settings)) {
    reportError(['drain'], 'value', 'wrong type for `x-windlass.drain`', 'expected a map with `delay` or `command`');
    return drain;
  }
  for (const [key, item] of Object.entries(settings)) {
    const reject = (detail: string): void =>
      reportError(['drain', key], 'value', `wrong value for \`x-windlass.drain.${key}\``, detail);
    if (key === 'command') {
      // A string goes to the container's shell, as the `test` of a healthcheck does.
      if (typeof item === 'string' && item.trim() !== '') drain = { ...drain, command: ['/bin/sh', '-c', item] };
      else if (Array.isArray(item) && item[0] && item.every((word) => typeof word === 'string'))
        drain = { ...drain, command: item };
      else reject('expected a shell command, or a list of strings such as [touch, /tmp/drain]');
    } else if (key === 'delay' || key === 'timeout') {
      const ms = typeof item === 'string' ? parseDuration(item) : null;
      if (ms === null || ms > MAX_DURATION_MS) reject('expected a duration of at most 1h, such as 10s');
      else if (key === 'delay') drain = { ...drain, delayMs: ms };
      else if (ms === 0 || !('command' in settings)) reject('expected a time limit above zero for `command`');
      else drain = { ...drain, timeoutMs: ms };
    } else
      reportError(
        ['drain', key],
        'key',
        `unknown key \`${key}\` in \`x-windlass.drain\``,
        `expected one of ${KEYS.join(', ')}`,
        didYouMean(key, KEYS),
      );
  }
  return drain;
}
