// Parses an optional duration that the schema has already validated.
import { parseDuration } from '../../core/spec/duration.ts';

export const parseOptionalDuration = (text: string | undefined): number | undefined =>
  text === undefined ? undefined : (parseDuration(text) ?? undefined);
