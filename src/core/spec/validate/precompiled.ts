// Compiling a schema takes longer than the rest of a short command, so the build replaces this module with one that
// runs validators compiled in advance (scripts/build/precompile-validators.mjs).

/** False means that the caller has to validate the document itself, which also finds the errors. */
export const isKnownValid = (_schema: string, _value: unknown): boolean => false;
