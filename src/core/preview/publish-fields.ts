// Rewrites the changed fields of a preview so that they show only what git and the placeholders say.

import type { Change, FieldChange } from '../diff/change.ts';
import { displayField, HIDDEN } from '../render/secrets/secret-values.ts';
import type { Desired } from '../state/desired.ts';
import { flattenSpec } from '../swarm/spec-fields.ts';
import { UNKNOWN_CONTENT } from './placeholders.ts';
import { UNCOMPARED } from './rebase-desired.ts';

type Fields = Readonly<Record<string, string>>;

/** A revision that was resolved with placeholders. */
export interface PublicRevision {
  readonly desired: Desired;
  /** By service and field, how to show a value whose placeholder looks like a plain number or boolean. */
  readonly templates: ReadonlyMap<string, Fields>;
}

export interface FieldSources {
  readonly proposed: PublicRevision;
  readonly baseline: PublicRevision | undefined;
  /** The stored desired state of the `baseline` revision, which has the real values in place of placeholders. */
  readonly real: Desired | undefined;
  /** The deployed state, if none of its values came from a host file or an encrypted one. */
  readonly deployedFromGit: Desired | undefined;
  /** Whether the predicted state of the pull request has taken values from `real`, which must not be published. */
  readonly isRebased: boolean;
  /** The variables whose names only a host file has. */
  readonly hostVariables: ReadonlySet<string>;
}

const PRIVATE_FIELDS: FieldChange = { path: 'values from outside git', before: HIDDEN, after: HIDDEN };

function listFields(desired: Desired | undefined, service: string): Fields {
  const spec = desired?.swarm?.services.find(({ key }) => key === service)?.spec;
  const fields = desired?.services.find(({ name }) => name === service)?.fields;
  return { ...fields, ...(spec && Object.fromEntries(flattenSpec(spec))) };
}

const listPublicFields = (revision: PublicRevision | undefined, service: string): Fields => ({
  ...listFields(revision?.desired, service),
  ...revision?.templates.get(service),
});

export function publishFields(change: Change, sources: FieldSources): Change {
  const { service } = change;
  const [baseline, proposed] = [
    listPublicFields(sources.baseline, service),
    listPublicFields(sources.proposed, service),
  ];
  const [real, deployed] = [listFields(sources.real, service), listFields(sources.deployedFromGit, service)];
  const publish = ({ path, before, after }: FieldChange): FieldChange => {
    const variable = /^(?:environment|labels)\.(.*)/.exec(path)?.[1] ?? '';
    if (sources.hostVariables.has(variable) || variable === UNKNOWN_CONTENT) return PRIVATE_FIELDS;
    if (sources.isRebased && !(path in baseline || path in proposed || path in deployed)) return PRIVATE_FIELDS;
    const display = (value = HIDDEN, fields: Fields = real): string => displayField(path, value, fields);
    const former = before === display(real[path]) ? baseline[path] : before === deployed[path] ? before : undefined;
    const isFromBranch = !sources.isRebased || after?.endsWith(UNCOMPARED);
    const next = sources.proposed.templates.get(service)?.[path] ?? (isFromBranch ? after : proposed[path]);
    // The new value of a variable that was secret stays hidden too, because it may be a guess of that secret.
    const isHidden = variable !== '' && real[path]?.startsWith('~');
    return {
      path,
      before: before === null ? null : display(former, baseline),
      after: after === null ? null : display(isHidden ? undefined : next?.replaceAll(UNCOMPARED, ''), proposed),
    };
  };
  const fields = [...new Set(change.fields.map(publish))];
  return { ...change, fields };
}
