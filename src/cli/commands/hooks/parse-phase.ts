// Parses the name of a hook phase from the command line.
import { type HookPhase, PHASES } from '../../../core/hook/phase.ts';
import { findClosestMatch } from '../../../core/spec/suggest.ts';
import { UsageError } from '../../../core/usage-error.ts';

/** Throws a UsageError that suggests the closest phase if the name is unknown. */
export function parseHookPhase(text: string): HookPhase {
  const phase = PHASES.find((name) => name === text);
  if (phase) return phase;
  const suggestion = findClosestMatch(text, PHASES);
  throw new UsageError(
    `unknown hook phase ${text}${suggestion === null ? '' : `; did you mean ${suggestion}?`}\n  help     use one of ${PHASES.join(', ')}`,
  );
}
