// Replaces the variables in `env_file` paths with their values. A preview must keep Compose from reading host files,
// and can check that only for paths without variables.
import { asMap } from '../../core/json.ts';
import type { Placeholders } from '../../core/preview/placeholders.ts';
import { interpolate, withoutUnset } from '../../core/render/interpolation.ts';
import { findEnvFileRanges } from '../resolve/inputs/sealed-inputs.ts';
import type { StagedInputs } from '../resolve/inputs/stage-inputs.ts';

/** The path given to an env file that only services with a disabled profile use. Compose does not read such a file. */
const UNUSED_PATH = 'unused.env';

/** Maps each `env_file` path with variables to its expansion. A path that depends on a private value is left out. */
export function findPlainEnvFiles(inputs: StagedInputs, placeholders: Placeholders): ReadonlyMap<string, string> {
  const expansions = new Map<string, Set<string | null>>();
  for (const [service, parts] of inputs.services)
    for (const { fields, lookup } of parts)
      for (const item of [fields['env_file'] ?? []].flat()) {
        const written = typeof item === 'string' ? item : asMap(item)['path'];
        if (typeof written !== 'string' || !written.includes('$')) continue;
        const paths = expansions.get(written) ?? new Set();
        expansions.set(written, paths);
        if (inputs.serviceEnvFiles.get(service)?.length === 0) continue;
        const path = withoutUnset(
          interpolate(written, (name) => (placeholders.isTyped(lookup(name) ?? '') ? '$' : lookup(name))),
        );
        paths.add(path === '' || /^[/~]|\$/.test(path) || placeholders.occursIn(path) ? null : path);
      }
  return new Map(
    [...expansions].flatMap(([written, paths]) => {
      const [path = UNUSED_PATH] = paths;
      return paths.size > 1 || path === null ? [] : [[written, path] as const];
    }),
  );
}

export function spellOutEnvFiles(bytes: Uint8Array, paths: ReadonlyMap<string, string>): Uint8Array {
  if (paths.size === 0 || !Buffer.from(bytes).includes('env_file')) return bytes;
  let text = Buffer.from(bytes).toString();
  for (const [written, path] of paths)
    for (const [start, end] of text.includes(written) ? findEnvFileRanges(text, written) : [])
      text = text.slice(0, start) + JSON.stringify(path) + text.slice(end);
  return Buffer.from(text);
}
