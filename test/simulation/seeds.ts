// Selects the seeds of a simulation or of generated histories. test/README.md describes WINDLASS_SEEDS.

export function listSeeds(byDefault: string): readonly number[] {
  return parseSeeds('WINDLASS_SEEDS', process.env['WINDLASS_SEEDS'] || byDefault);
}

export function parseSeeds(variable: string, text: string): readonly number[] {
  return text.split(',').flatMap((part) => {
    const [, first, last = first] = /^(\d{1,9})(?:-(\d{1,9}))?$/.exec(part) ?? [];
    const length = Number(last) - Number(first) + 1;
    if (!(length > 0)) throw new Error(`${variable} takes seeds and ranges such as 7 or 3,10-20, not ${text}`);
    return Array.from({ length }, (_, index) => Number(first) + index);
  });
}
