// Compares service definitions field by field.
import { displayField } from '../render/secrets/secret-values.ts';
import type { DesiredService } from '../state/desired.ts';
import type { FieldChange } from './change.ts';

type Definition = Pick<DesiredService, 'fields'>;

export function diffFields(before: Definition, after: Definition): FieldChange[] {
  const display = ({ fields }: Definition, path: string): string | null =>
    fields[path] === undefined ? null : displayField(path, fields[path], fields);
  return Object.keys({ ...before.fields, ...after.fields })
    .filter((path) => path !== 'deploy.replicas' && before.fields[path] !== after.fields[path])
    .sort()
    .map((path) => ({ path, before: display(before, path), after: display(after, path) }));
}
