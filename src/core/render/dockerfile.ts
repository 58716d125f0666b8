// Finds the images that a Dockerfile builds on.
import { interpolate, withoutUnset } from './interpolation.ts';

/** Lists the names after `FROM`, `COPY --from` and `RUN --mount=from`, except those of the file's own stages. */
export function listDockerfileImages(dockerfile: string, args: Readonly<Record<string, string | null>>): string[] {
  const variables = new Map<string, string>();
  const expand = (text: string): string =>
    withoutUnset(interpolate(text.replace(/["']/g, ''), (name) => variables.get(name)));
  const stages = new Set<string>();
  const images = new Set<string>();
  const add = (name: string): void => {
    if (name !== '' && !stages.has(name.toLowerCase())) images.add(name);
  };
  let isGlobal = true;
  for (const [instruction = '', ...words] of splitInstructions(dockerfile)) {
    const keyword = instruction.toUpperCase();
    if (keyword === 'ARG' && isGlobal)
      for (const word of words) {
        const [name = '', ...fallback] = word.split('=');
        variables.set(name, (Object.hasOwn(args, name) ? args[name] : null) ?? expand(fallback.join('=')));
      }
    else if (keyword === 'FROM') {
      const [image = '', , stage] = words.filter((word) => !word.startsWith('--'));
      add(expand(image));
      if (stage) stages.add(stage.toLowerCase());
      isGlobal = false;
    } else
      for (const flag of words.filter((word) => word.startsWith('--')))
        add(expand(/(?:^--|^--mount=|,)from=([^,]+)/.exec(flag)?.[1] ?? ''));
  }
  return [...images];
}

const splitInstructions = (dockerfile: string): string[][] =>
  dockerfile
    .split('\n')
    .map((line) => line.trimEnd())
    .filter((line) => line !== '' && !line.trimStart().startsWith('#'))
    .join('\n')
    .replaceAll('\\\n', '')
    .split('\n')
    .map((line) => line.trim().split(/\s+/));
