// A service call that is never cancelled and ignores progress.
import type { Call } from '../../src/app/call.ts';

const { signal } = new AbortController();

export const QUIET_CALL: Call = { signal, stop: signal, trigger: 'test', note: () => {} };
