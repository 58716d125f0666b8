// Selects the seeds of a simulation. docs/design/testing.md describes WINDLASS_SEEDS.

export function listSeeds(byDefault: string): readonly number[] {
  const text = process.env['WINDLASS_SEEDS'] || byDefault;
  const [, first, last = first] = /^(\d{1,9})(?:-(\d{1,9}))?$/.exec(text) ?? [];
  const length = Number(last) - Number(first) + 1;
  if (!(length > 0)) throw new Error(`WINDLASS_SEEDS takes a seed such as 7 or a range such as 1-1000, not ${text}`);
  return Array.from({ length }, (_, index) => Number(first) + index);
}
