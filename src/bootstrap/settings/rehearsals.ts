// Reads `rehearsals` from windlass.yaml.
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { DEFAULT_REHEARSAL_LIMITS } from '../../core/status/rehearsal.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { DependencyOptions } from '../options.ts';
import { parseOptionalDuration } from './duration.ts';

export function parseRehearsals(
  config: Controller | null,
): Pick<DependencyOptions, 'rehearsals' | 'rehearsesPullRequests'> {
  if (!config?.rehearsals) return {};
  const { timeout, memory, pullRequests } = config.rehearsals;
  if (pullRequests && !config.sources?.[0]?.forge)
    throw new UsageError(
      'windlass.yaml: rehearsals.pullRequests needs a forge; set sources[0].forge, or remove the setting',
    );
  return {
    ...(pullRequests && { rehearsesPullRequests: true }),
    rehearsals: {
      timeoutMs: parseOptionalDuration(timeout) ?? DEFAULT_REHEARSAL_LIMITS.timeoutMs,
      memoryBytes: memory
        ? Number.parseInt(memory, 10) * 1024 ** (/g/i.test(memory) ? 3 : 2)
        : DEFAULT_REHEARSAL_LIMITS.memoryBytes,
    },
  };
}
