// Prepares a resolved Compose project for display by masking secret tokens and secret values.
import { parseEscapedProject } from '../../core/compose/project.ts';
import { getAt, mapStrings } from '../../core/json.ts';
import { displayField, HIDDEN } from '../../core/render/secrets/secret-values.ts';
import { replaceTokens } from '../../core/render/secrets/token.ts';
import type { Desired } from '../../core/state/desired.ts';

/** Returns the project as JSON data. Variables and build arguments that are masked in `desired` become `(secret)`. */
export function maskModel(text: string, desired: Desired, redact: (text: string) => string): unknown {
  // Only string values are redacted, so that redaction cannot break the JSON structure.
  const model = mapStrings(parseEscapedProject(replaceTokens(text, () => HIDDEN)), redact);
  for (const service of desired.services)
    for (const [path, value] of Object.entries(service.fields)) {
      if (displayField(path, value) !== HIDDEN) continue;
      maskField(getAt(model, ['services', service.name]), path);
    }
  return model;
}

/** Keys may contain dots, so every way to split the path is tried. */
function maskField(node: unknown, path: string): void {
  if (typeof node !== 'object' || node === null) return;
  const object = node as Record<string, unknown>;
  if (path in object) {
    // An empty value hides nothing, and a mask would make a missing password look present.
    if (typeof object[path] !== 'object' && object[path] !== '') object[path] = HIDDEN;
    return;
  }
  for (let dot = path.indexOf('.'); dot > 0; dot = path.indexOf('.', dot + 1))
    maskField(object[path.slice(0, dot)], path.slice(dot + 1));
}
