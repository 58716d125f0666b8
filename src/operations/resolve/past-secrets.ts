// Remembers the last values of each secret, encrypted. A service prints what it has saved, so an old value can show in
// the log of a container that never got it.
import { ignoreFault } from '../../core/fault.ts';
import { MAYBE_SECRET } from '../../core/render/secrets/secret-names.ts';
import type { SecretsBySource } from '../../core/state/desired.ts';
import type { Envelope } from '../../ports/vault.ts';
import type { Dependencies } from '../dependencies.ts';

type Ports = Pick<Dependencies, 'state' | 'envelope' | 'hide'>;

/** For each source, the forms of each of its values, oldest first. */
type History = Readonly<Record<string, readonly (readonly string[])[]>>;

/** How many values of a secret are remembered besides the current one. */
const EARLIER_VALUES = 10;

/** The history of each stack that this process has last decrypted or written. */
const knownHistories = new WeakMap<Envelope, Map<string, { readonly sealed: string; readonly history: History }>>();

function getKnownHistories(envelope: Envelope) {
  const known = knownHistories.get(envelope) ?? new Map<string, { sealed: string; history: History }>();
  knownHistories.set(envelope, known);
  return known;
}

/** Registers a stack's history for redaction. Returns null if the key is missing, or is another one. */
async function openHistory(
  { hide }: Ports,
  envelope: Envelope,
  stack: string,
  sealed: string,
): Promise<History | null> {
  const known = getKnownHistories(envelope);
  const last = known.get(stack);
  if (last?.sealed === sealed) return last.history;
  const text = await envelope.open(sealed).catch(ignoreFault);
  if (!text) return null;
  const history = JSON.parse(text) as History;
  for (const value of Object.values(history).flat(2)) hide(value);
  known.set(stack, { sealed, history });
  return history;
}

export async function hidePastSecrets(deps: Ports, stack: string): Promise<void> {
  const sealed = deps.state.stack.pastSecrets.get(stack);
  if (sealed && deps.envelope) await openHistory(deps, deps.envelope, stack, sealed);
}

/** Decrypts the values that the stack's containers got. `isComplete` is false if some of them are not known. */
export async function openKeptValues({ state, envelope }: Ports, stack: string) {
  const { versions = [], coversDeployed = false } = state.stack.keptSecrets.get(stack) ?? {};
  const texts: (string | null | undefined)[] = [];
  for (const { sealed } of versions) texts.push(await envelope?.open(sealed).catch(ignoreFault));
  const values = texts.flatMap((text) => JSON.parse(text ?? '[]') as string[]);
  return { values, isComplete: coversDeployed && texts.every(Boolean) };
}

/** Adds the current values to the history. A deploy sets `isComplete`, because it has all that the stack's files use. */
export async function recordPastSecrets(
  deps: Ports,
  stack: string,
  current: SecretsBySource,
  { isComplete = false } = {},
): Promise<void> {
  const { envelope } = deps;
  const { pastSecrets, keptSecrets } = deps.state.stack;
  const record = async (envelope: Envelope): Promise<void> => {
    const stored = pastSecrets.get(stack);
    const before = stored ? await openHistory(deps, envelope, stack, stored) : {};
    // Earlier releases kept the deployed values without their sources.
    const unnamed = stored ? [] : (await openKeptValues(deps, stack)).values;
    const isLocked = stored
      ? before === null
      : unnamed.length === 0 && Boolean(keptSecrets.get(stack)?.versions.length);
    // A lost key may be put back, so only a deploy starts again with a new one.
    if (isLocked && !isComplete) return;
    // An env file also holds settings, such as a domain. One that has moved into git is no longer hidden.
    const isKept = (source: string): boolean => !isComplete || current.has(source) || MAYBE_SECRET.test(source);
    const history = Object.fromEntries(Object.entries(before ?? {}).filter(([source]) => isKept(source)));
    if (unnamed.length > 0) history['secrets of an earlier release'] = [unnamed];
    for (const [source, values] of current) {
      const forms = [...values].sort();
      const others = (history[source] ?? []).filter((earlier) => !earlier.every((form) => values.has(form)));
      history[source] = [...others.slice(-EARLIER_VALUES), forms];
    }
    if (JSON.stringify(history) === JSON.stringify(before)) return;
    const sealed = await envelope.seal([await envelope.recipient()], JSON.stringify(history));
    // Other work may have added values in the meantime.
    if (pastSecrets.get(stack) !== stored) return record(envelope);
    pastSecrets.put(stack, sealed);
    for (const value of Object.values(history).flat(2)) deps.hide(value);
    getKnownHistories(envelope).set(stack, { sealed, history });
  };
  // Neither an unusable key nor a full disk may stop a deploy or withhold a log.
  if (envelope) await record(envelope).catch(ignoreFault);
}

/** A stack that gets the data of `origin` can print the secrets that `origin` has saved there. */
export async function inheritPastSecrets(deps: Ports, stack: string, origin: string): Promise<void> {
  const sealed = deps.state.stack.pastSecrets.get(origin);
  if (!sealed || !deps.envelope || stack === origin) return;
  const values = Object.values((await openHistory(deps, deps.envelope, origin, sealed)) ?? {}).flat(2);
  await recordPastSecrets(deps, stack, new Map([[`secrets of ${origin}`, new Set(values)]]));
}
