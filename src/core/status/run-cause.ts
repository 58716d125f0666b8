// Says what started a run. The causes of a deploy follow from what differs between the applied state and its target,
// because the event that woke the controller is often unrelated.

export interface RunCause {
  readonly kind: 'commit' | 'host-file' | 'secret' | 'image' | 'request' | 'rollback' | 'drift';
  /** The file, the secret's key, the image or the request's ID. It is never a secret's value. */
  readonly name?: string;
}

/** A stack's inputs from outside git, by name. Each fingerprint changes with its input, and does not reveal it. */
export type OutsideInputs = Readonly<Record<'host-file' | 'secret', Readonly<Record<string, string>>>>;

export interface CauseFacts {
  /** The inputs that last resolved to the applied state. Null if they are not known. */
  readonly before: OutsideInputs | null;
  readonly after: OutsideInputs;
  /** The images that the deploy replaces with newer ones of the same name. */
  readonly images: readonly string[];
  /** Whether git has changed the stack since it was applied. */
  readonly isChangedInGit: boolean;
}

const MAX_CAUSES = 10;

/** An input that only one side has is left out, because the change that added or removed it is the cause. */
export function listCauses({ before, after, images, isChangedInGit }: CauseFacts): readonly RunCause[] {
  const causes: RunCause[] = isChangedInGit ? [{ kind: 'commit' }] : [];
  for (const kind of ['host-file', 'secret'] as const)
    for (const [name, fingerprint] of Object.entries(before?.[kind] ?? {}))
      if (Object.hasOwn(after[kind], name) && after[kind][name] !== fingerprint) causes.push({ kind, name });
  for (const name of new Set(images)) causes.push({ kind: 'image', name });
  return causes.slice(0, MAX_CAUSES);
}

/** Also true for a run without `causes`, such as one that an earlier release stored. */
export const mayBeByCommit = (causes: readonly RunCause[] | undefined): boolean =>
  causes?.some(({ kind }) => kind === 'commit') ?? true;

export const hasOutsideInputs = (inputs: OutsideInputs): boolean =>
  Object.values(inputs).some((byName) => Object.keys(byName).length > 0);

export const listOutsideCauses = (causes: readonly RunCause[] = []): readonly RunCause[] =>
  causes.filter(({ kind }) => kind === 'host-file' || kind === 'secret' || kind === 'image');

/** Whether only host files and secrets are the causes. No rollback brings back their earlier values. */
export const isByValues = (causes: readonly RunCause[] = []): boolean =>
  causes.length > 0 && causes.every(({ kind }) => kind === 'host-file' || kind === 'secret');

/** Formats causes as in `commit, host file /srv/fleet/web/.env`. */
export const formatCauses = (causes: readonly RunCause[]): string =>
  causes.map(({ kind, name }) => [kind.replace('-', ' '), name].filter(Boolean).join(' ')).join(', ');

/** Says where a failed deploy with these causes can be repaired. */
export function describeFix(causes: readonly RunCause[] | undefined): string {
  const values = listOutsideCauses(causes).filter(({ kind }) => kind !== 'image');
  if (values.length === 0) return 'push a fix';
  return `${mayBeByCommit(causes) ? 'push a fix, ' : ''}correct the ${formatCauses(values)}`;
}

/** The triggers that only say that the engine has reported something. */
const ENGINE_TRIGGER = /^(engine|swarm|health)$|^(container|network|volume|image|service|node|config) /;

export const CAUSE_TRIGGERS: Partial<Record<RunCause['kind'], string>> = {
  commit: 'new revision',
  'host-file': 'host file changed',
  secret: 'secret changed',
  image: 'new image',
};

export const dropEngineTriggers = (trigger: string): string =>
  trigger
    .split(', ')
    .filter((part) => !ENGINE_TRIGGER.test(part))
    .join(', ');

/**
 * An engine event can wake the controller first, but it explains no first try whose causes are changed inputs. Neither
 * does the retry of another version. The inputs of a later try had changed before, so only the event explains that one.
 */
export function correctTrigger(trigger: string, causes: readonly RunCause[] = [], isFirstTry = true): string {
  const derived = new Set(causes.flatMap(({ kind }) => CAUSE_TRIGGERS[kind] ?? []));
  if (derived.size === 0) return trigger;
  if (!isFirstTry) return dropEngineTriggers(trigger) || trigger;
  const own = trigger.split(', ').filter((part) => part !== 'retry');
  return dropEngineTriggers(own.join(', ')) || [...derived].join(', ');
}
