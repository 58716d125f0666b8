// Reads `hostAccess` from windlass.yaml, together with the controller's own paths and helper images, which it protects
// from the stacks.
import { resolve } from 'node:path';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import type { DependencyOptions } from '../options.ts';

/** Lists the strings at any depth whose key matches. */
function findValues(value: unknown, pattern: RegExp, key = ''): readonly string[] {
  if (typeof value === 'string') return pattern.test(key) ? [value] : [];
  if (Array.isArray(value)) return value.flatMap((item) => findValues(item, pattern, key));
  return Object.entries(value ?? {}).flatMap(([name, item]) => findValues(item, pattern, name));
}

export function parseHostAccess(config: Controller | null, file: string): Pick<DependencyOptions, 'hostAccess'> {
  if (!config?.hostAccess) return {};
  const paths = [file, ...findValues(config, /(?:file|directory)$/i)];
  return {
    hostAccess: {
      allow: config.hostAccess.allow ?? [],
      grants: config.hostAccess.grants,
      controllerPaths: paths.map((path) => resolve(path)),
      helperImages: findValues(config, /^helperImage$/),
    },
  };
}
