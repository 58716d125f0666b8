// Lists the fields of a request that its summary leaves out, such as the target of a clone.
import type { Request } from '../spec/kinds/request.ts';

export type RequestField = readonly [name: string, value: string];

const SUMMARISED_FIELDS = new Set(['apiVersion', 'kind', 'stack', 'stacks', 'archive', 'reason', 'expires', 'nonce']);

export const listRequestFields = (request: Request | null | undefined): readonly RequestField[] =>
  Object.entries(request ?? {})
    .filter(([name]) => !SUMMARISED_FIELDS.has(name))
    .map(([name, value]) => [name, typeof value === 'string' ? value : JSON.stringify(value)]);
