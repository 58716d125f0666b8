// Runs or resumes restore ID and prints its number of mutating calls. A TARGET other than STACK runs a recovery.
// Arguments: STATE URL STACK TARGET ARCHIVE ID [KILL_AT]. The process sends itself SIGKILL before call KILL_AT.
// KILL_SIGNAL sets another signal. KILL_CALLS counts only the calls of the `switch`, or those of one method.
import { openStore } from '../../src/adapters/sqlite/store.ts';
import { openDependencies } from '../../src/bootstrap/dependencies.ts';
import { OperationContext } from '../../src/operations/context.ts';
import { planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { planRecover } from '../../src/operations/restore/recover/plan-recover.ts';
import { recover } from '../../src/operations/restore/recover/recover.ts';
import { restore, resumeRestore } from '../../src/operations/restore/restore.ts';
import type { RecoverPlan } from '../../src/state/records/recover.ts';
import { State } from '../../src/state/state.ts';

const [stateDir = '', url = '', stack = '', target = '', archive = '', id = '', killAt = 'Infinity'] =
  process.argv.slice(2);
const { signal } = new AbortController();
let calls = 0;

/** Read-only calls are not counted. */
const READS =
  /^(?:find|mark|list|read|inspectVolume|volumeSizeBytes|close|info|composeVersion|observe|events|resolve|logs|value|values|applied|allApplied|holds|leases|renew|attempt|written|conditions|journalOf|changeCounter|runs|scratch)/;
const { KILL_SIGNAL = 'SIGKILL', KILL_CALLS } = process.env;
function isCounted(method: string): boolean {
  if (KILL_CALLS === 'switch') return !READS.test(method) && deps.state.request.restores.get(id)?.phase === 'booted';
  return KILL_CALLS === undefined ? !READS.test(method) : method === KILL_CALLS;
}
const withKillPoint = <T extends object>(inner: T): T =>
  new Proxy(inner, {
    get(target, key) {
      const value = Reflect.get(target, key, target);
      if (typeof value !== 'function' || typeof key !== 'string') return value;
      return (...args: unknown[]): unknown => {
        if (!isCounted(key)) return Reflect.apply(value, target, args);
        calls += 1;
        if (calls === Number(killAt)) process.kill(process.pid, KILL_SIGNAL);
        return Reflect.apply(value, target, args);
      };
    },
  });

const deps = await openDependencies({
  stateDir,
  source: { name: 'main', url, ref: 'main' },
  settleMs: 100,
  settleSamples: 2,
});
const store = openStore({ directory: stateDir });
const { engine: runtime, payloads, vault, files } = deps;
const ctx = new OperationContext({
  ...deps,
  store: withKillPoint(store),
  state: new State(withKillPoint(store)),
  engine: withKillPoint(runtime),
  files: withKillPoint(files),
  payloads: payloads && withKillPoint(payloads),
  vault: vault && withKillPoint(vault),
});
const backup = (): Promise<string> => Promise.reject(new Error('no safety archive is asked for'));
/** A request stores its plan when it is claimed. There is no request here, so the plan gets its own key. */
const PLAN = `plan-of-test/${id}`;
try {
  if (target !== stack) {
    let plan = store.value(PLAN) as RecoverPlan | undefined;
    if (plan === undefined) {
      const wanted = { stacks: [stack], archive, rename: { [stack]: target } };
      const result = await planRecover(ctx, wanted, signal);
      if (result.kind === 'wait') throw new Error(result.why);
      plan = result.plan;
      store.putValue(PLAN, plan);
    }
    calls = 0;
    await recover(ctx, plan, { signal, backup, id });
  } else if (deps.state.request.restores.get(id)) await resumeRestore(ctx, id, { signal, backup });
  else {
    const result = await planRestore(ctx, { stack, archive, safety: 'none' }, signal);
    if (result.kind === 'wait') throw new Error(result.why);
    calls = 0;
    await restore(ctx, result.plan, { signal, backup, id });
  }
} finally {
  console.log(calls);
  store.close();
  await deps.close();
}
