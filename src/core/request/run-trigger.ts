// Writes and reads the trigger of a run that a request started. The text is stored, so it must not change.

const PREFIX = 'request ';

export const formatRequestTrigger = (id: string): string => PREFIX + id;

/** Returns the request's ID, or null if something else started the run. */
export const parseRequestTrigger = (trigger: string): string | null =>
  trigger.startsWith(PREFIX) ? trigger.slice(PREFIX.length) : null;
