// Renders Jinja templates in a sandbox: no host access, undefined names are errors, and work and output are limited.
import { createRequire } from 'node:module';
import { getErrorMessage } from '../../fault.ts';

let library: typeof import('minijinja-js') | undefined;

/** Loading compiles WebAssembly, which a fleet without templates should not wait for. */
const loadMinijinja = (): NonNullable<typeof library> =>
  (library ??= createRequire(import.meta.url)('minijinja-js') as NonNullable<typeof library>);

/** The instruction limit of the template engine. A large Compose template needs a few thousand. */
const FUEL = 200_000;
const MAX_TEMPLATE_BYTES = 1024 * 1024;
export const MAX_OUTPUT_BYTES = 4 * 1024 * 1024;

export type TemplateResult =
  | { readonly text: string }
  /** `line` refers to the template, and is 0 if unknown. */
  | { readonly error: string; readonly line: number };

/** Values are not escaped. Templates use `{{ value | tojson }}` to write any value as valid YAML. */
export function renderTemplate(template: string, context: Readonly<Record<string, unknown>>): TemplateResult {
  if (Buffer.byteLength(template) > MAX_TEMPLATE_BYTES)
    return { error: `the template is larger than ${MAX_TEMPLATE_BYTES} bytes`, line: 0 };
  // A new environment per call shares no state, and is never reused after a panic.
  const environment = new (loadMinijinja().Environment)();
  environment.undefinedBehavior = 'strict';
  environment.fuel = FUEL;
  environment.keepTrailingNewline = true;
  try {
    // The name has no file extension, because an extension would turn on auto-escaping.
    const text = environment.renderNamedStr('template', template, context);
    environment.free();
    if (text.length > MAX_OUTPUT_BYTES)
      return { error: `the result is larger than ${MAX_OUTPUT_BYTES} bytes`, line: 0 };
    return { text };
  } catch (error) {
    const isPanic = error instanceof Error && error.name === 'RuntimeError';
    // An environment that panicked cannot be freed, so its memory leaks.
    if (!isPanic) environment.free();
    if (isPanic) return { error: 'the template needs too much memory', line: 0 };
    const message = getErrorMessage(error);
    const firstLine = message.split('\n')[0] ?? message;
    const position = /\(in template:(\d+)\)/.exec(firstLine);
    const reason = firstLine.replace(/ ?\(in template:\d+\)/, '');
    return {
      error: reason === 'engine ran out of fuel' ? 'the template takes too long' : reason,
      line: Number(position?.[1] ?? 0),
    };
  }
}
