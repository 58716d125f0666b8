// Finds the values of the variables that configs and secrets take their content from. Compose leaves the values out of
// the resolved model, and `up` gets that model without the env files, so it must be given them.

import { escapeDollars, listServiceFiles, parseProject, unescapeDollars } from '../../core/compose/project.ts';
import { digestParts } from '../../core/render/content-digests.ts';
import { withoutUnset } from '../../core/render/interpolation.ts';
import { extractEnvironment } from '../../core/render/label-override.ts';
import { mapField, parseRawJson, rawString, stringifyRawJson } from '../../core/render/raw-json.ts';
import type { StagedInputs } from './inputs/stage-inputs.ts';

export interface ModelWithVariables {
  readonly text: string;
  /** The values as the content digests cover them: every `$` is doubled, and an unset variable is empty. */
  readonly injected: Readonly<Record<string, string>>;
  /** The values of the variables that are set. */
  readonly supplied: Readonly<Record<string, string>>;
}

/** `labeled` is the model with the label override applied, which holds the values of the top-level project. */
export function readFileVariables(labeled: string, inputs: StagedInputs): ModelWithVariables {
  const extracted = extractEnvironment(labeled);
  let { text } = extracted;
  const injected = { ...extracted.environment };
  const supplied: Record<string, string> = {};
  for (const [name, value] of Object.entries(injected))
    if (value !== '' || inputs.lookup(name) !== undefined) supplied[name] = unescapeDollars(String(value));
  if (Object.keys(injected).every((name) => Object.hasOwn(supplied, name))) return { text, injected, supplied };

  const project = parseProject(text);
  const files = Object.keys(project.services).flatMap((service) => listServiceFiles(project, service));
  const unresolved = files.filter(({ definition }) => !Object.hasOwn(supplied, definition.environment ?? ''));
  for (const { kind, source, definition } of unresolved) {
    const { environment: name } = definition;
    const key = `${kind}s.${source}`;
    const traced = name === undefined ? undefined : inputs.definitions.get(key)?.lookup(name);
    if (name === undefined || traced === undefined) continue;
    const value = withoutUnset(traced);
    // `up` finds the project folder's `.env` by itself, so containers run with such values under their present digests.
    if (value === '' || inputs.dotenv?.get(name) === traced) {
      supplied[name] = value;
      continue;
    }
    // Two included projects may give one variable different values, so each file gets a variable of its own.
    const ownName = `${name}_${digestParts(key).slice(0, 12)}`;
    injected[ownName] = escapeDollars(value);
    supplied[ownName] = value;
    const renamed = mapField(parseRawJson(text), `${kind}s`, (all) =>
      mapField(all, source, (file) => mapField(file, 'environment', () => rawString(ownName))),
    );
    text = stringifyRawJson(renamed);
  }
  return { text, injected, supplied };
}
