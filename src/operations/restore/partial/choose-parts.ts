// Resolves the names in a request's `only` to the parts of the stack that go back.

import { Fault } from '../../../core/fault.ts';
import { formatNameList } from '../../../core/spec/suggest.ts';
import { trimSlashes } from '../../../core/state/service-mounts.ts';
import { liesInside, listNames, type StackPart } from './stack-parts.ts';

/** Throws NOT_FOUND for a name without archived data, and USAGE for a choice that is unclear or cannot be switched. */
export function chooseParts(parts: readonly StackPart[], names: readonly string[]): readonly StackPart[] {
  const named = names.flatMap((name) => resolveName(parts, name));
  // A read-only mount inside a folder only shows that folder's data, so it shares the folder's fate.
  const isChosen = (part: StackPart): boolean => {
    if (named.some((other) => other === part || isSameVolume(other, part))) return true;
    const outer = findEnclosingPart(parts, part);
    return part.writers.length === 0 && part.archived !== null && outer !== undefined && isChosen(outer);
  };
  const chosen = parts.filter(isChosen);
  for (const middle of parts.filter((part) => !chosen.includes(part))) {
    const outer = chosen.find((part) => liesInside(middle, part));
    const inner = chosen.find((part) => liesInside(part, middle));
    if (outer && inner)
      throw new Fault(
        'USAGE',
        `cannot keep ${middle.name} while both ${outer.name} and ${inner.name} go back: name it too, or make a request for each`,
      );
  }
  return chosen;
}

/** Whether two keys name one volume, both now and in the archive. */
const isSameVolume = (first: StackPart, second: StackPart): boolean =>
  first.data.source === second.data.source &&
  first.archived?.volume !== undefined &&
  first.archived.volume === second.archived?.volume;

const findEnclosingPart = (parts: readonly StackPart[], inner: StackPart): StackPart | undefined =>
  parts
    .filter((part) => liesInside(inner, part))
    .toSorted((a, b) => a.data.source.length - b.data.source.length)
    .at(-1);

const listServiceParts = (parts: readonly StackPart[], service: string): readonly StackPart[] =>
  parts.filter(({ writers }) => writers.includes(service));

/** Whether the part's name is also that of a service which has other data. */
const isAmbiguous = (parts: readonly StackPart[], part: StackPart): boolean =>
  listServiceParts(parts, part.name).some((other) => other !== part && other.archived !== null);

/** Returns a name that selects this part alone, whichever archive is restored. */
export const toExactName = (parts: readonly StackPart[], part: StackPart): string =>
  listServiceParts(parts, part.name).some((other) => other !== part) ? `volume:${part.name}` : part.name;

function listMatches(parts: readonly StackPart[], name: string): readonly StackPart[] {
  const [, kind, bare = ''] = /^(service|volume):([^/]+)$/.exec(name) ?? [];
  if (kind === 'service') return listServiceParts(parts, bare);
  if (kind === 'volume') return parts.filter((part) => part.name === bare);
  const exact = parts.filter((part) => trimSlashes(part.name) === trimSlashes(name));
  const ofService = listServiceParts(parts, name);
  if (exact.some((part) => isAmbiguous(parts, part)))
    throw new Fault(
      'USAGE',
      `${name} is both a volume and a service, which writes ${listNames(ofService).join(', ')}: name volume:${name} or service:${name}`,
    );
  if (exact.length > 0) return exact;
  if (ofService.length > 0) return ofService;
  return parts.filter((part) => part.data.source === trimSlashes(name) || part.name === `./${trimSlashes(name)}`);
}

function resolveName(parts: readonly StackPart[], name: string): readonly StackPart[] {
  const matches = listMatches(parts, name);
  const archived = matches.filter((part) => part.archived !== null);
  if (archived.length > 0) return archived;
  const offered = listOfferedParts(parts);
  const known = [...new Set([...listNames(offered), ...offered.flatMap(({ writers }) => writers)])];
  const problem =
    matches.length === 0
      ? 'the deployed stack has no such volume or mounted folder, and no such service that writes one'
      : `the archive cannot bring back ${listNames(matches).join(', ')}`;
  const help = known.length === 0 ? 'choose another archive' : `choose from ${formatNameList(known)}`;
  throw new Fault('NOT_FOUND', `cannot restore only ${name}: ${problem}; ${help}`, { data: { name } });
}

/** Lists the archived parts that a service writes. The others are mostly configuration from git. */
export const listOfferedParts = (parts: readonly StackPart[]): readonly StackPart[] =>
  parts.filter(({ archived, writers }) => archived !== null && writers.length > 0);
