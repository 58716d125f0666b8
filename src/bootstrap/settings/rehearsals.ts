// Reads `rehearsals` from windlass.yaml.
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { DEFAULT_REHEARSAL_LIMITS } from '../../core/status/rehearsal.ts';
import type { DependencyOptions } from '../options.ts';
import { parseOptionalDuration } from './duration.ts';

export function parseRehearsals(config: Controller | null): Pick<DependencyOptions, 'rehearsals'> {
  if (!config?.rehearsals) return {};
  const { timeout, memory } = config.rehearsals;
  return {
    rehearsals: {
      timeoutMs: parseOptionalDuration(timeout) ?? DEFAULT_REHEARSAL_LIMITS.timeoutMs,
      memoryBytes: memory
        ? Number.parseInt(memory, 10) * 1024 ** (/g/i.test(memory) ? 3 : 2)
        : DEFAULT_REHEARSAL_LIMITS.memoryBytes,
    },
  };
}
