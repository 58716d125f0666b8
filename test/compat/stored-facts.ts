// Only the last release's JSON is an interface. The recordings of the others show that what they stored reads whole.
import { NINTH_RELEASE, type Release } from './release.ts';

/** The fields that only repeat what a release stored, or that a user gave it. Times and sizes do too. */
const FACTS = new Set(
  `id name stack stacks node group members archive manifest request receipt revision commit digest subject sha256
  operation outcome trigger state kind purpose principal signedBy restoredFrom holds scope key seq status reason`.split(
    /\s+/,
  ),
);
const isFact = (field: string): boolean => FACTS.has(field) || /(?:[aA]t|since|until)Ms$|Bytes$/.test(field);

function selectFacts(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(selectFacts);
  const entries = Object.entries(value).flatMap(([field, item]) => {
    if (isFact(field)) return [[field, item]];
    return typeof item === 'object' && item !== null ? [[field, selectFacts(item)]] : [];
  });
  return Object.fromEntries(entries);
}

/** Returns the part of a recorded answer that the current program must still give. */
export const selectExpected = (release: Release, recorded: object): object =>
  release === NINTH_RELEASE ? recorded : (selectFacts(recorded) as object);
