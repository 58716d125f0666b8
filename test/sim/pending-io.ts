// Tells whether this process waits for a file operation or for key generation.
export const hasPendingIo = (): boolean =>
  process.getActiveResourcesInfo().some((name) => /^FSReq|^CloseReq|Job|Request$/.test(name));
