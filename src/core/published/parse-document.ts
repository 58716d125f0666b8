// Parses a status document. A valid signature does not make its text safe to print.
//
// Every string is escaped here, because one of the many views could forget to. Clones and the controller are upgraded
// at different times, so unknown fields are accepted. A change that old readers must not accept raises `format`.
import { findSchemaError } from '../archive/schema-check.ts';
import { oneLine } from '../escape-text.ts';
import { StatusDocumentSchema } from '../spec/status-schema.ts';
import { STATUS_FORMAT, type StatusDocument } from './document.ts';

/** Every string of the returned document is one line without control characters. */
export function parseStatusDocument(
  bytes: Uint8Array,
): { readonly document: StatusDocument } | { readonly error: string } {
  let value: unknown;
  try {
    const text = new TextDecoder('utf-8', { fatal: true }).decode(bytes);
    value = JSON.parse(text, (key, item: unknown) => {
      if (oneLine(key) !== key) return undefined;
      return typeof item === 'string' ? oneLine(item) : item;
    });
  } catch {
    return { error: 'it is not valid JSON' };
  }
  const format = (value as { format?: unknown } | null)?.format;
  if (typeof format === 'number' && format !== STATUS_FORMAT)
    return { error: `it has format ${format}, which needs another version of Windlass` };
  const error = findSchemaError('StatusDocument', StatusDocumentSchema, value);
  return error === null ? { document: value as StatusDocument } : { error: oneLine(error) };
}
