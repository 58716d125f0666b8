// The Source that is used when no repository is configured. Its errors explain how to configure one.
import { Fault } from '../../core/fault.ts';
import { READ_ONLY_METHODS, type Source } from '../../ports/source.ts';

export const NO_SOURCE = 'no repository is configured';
export const NO_SOURCE_HELP =
  'pass --source URL-OR-PATH (for example --source . in a clone), set WINDLASS_SOURCE, or add `sources` to windlass.yaml';

export function createUnconfiguredSource(name: string): Source {
  const refuse = (): Promise<never> => Promise.reject(new Fault('USAGE', `${NO_SOURCE}: ${NO_SOURCE_HELP}`));
  return {
    ...READ_ONLY_METHODS,
    spec: { name, url: '', ref: '' },
    fetch: refuse,
    tip: async () => null,
    commit: refuse,
    descends: refuse,
    list: refuse,
    blob: refuse,
    object: refuse,
    commitsSince: refuse,
    history: refuse,
    tags: refuse,
    dropDeletedTags: refuse,
    pin: refuse,
    submodule: async () => null,
    exportTo: () => Promise.reject(new Fault('USAGE', 'this source is not a git repository that can be copied')),
  };
}
