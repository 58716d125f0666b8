// Preloaded into Windlass with `node --import`: kills the process with SIGKILL once a folder store has the first pack of
// a backup's data. A test that polled the store instead could come too late on a busy machine.
import { promises, renameSync, statSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';

const PACK = /\/data\/[0-9a-f]{2}\/[0-9a-f]{64}$/;
/** restic keeps its listings of folders in packs of their own, which are smaller. */
const MIN_BYTES = 2 * 1024 * 1024;
const { rename } = promises;

promises.rename = async (from, to) => {
  if (!PACK.test(String(to)) || statSync(from).size < MIN_BYTES) return await rename(from, to);
  // Renaming synchronously keeps a second pack from arriving before the kill.
  renameSync(from, to);
  process.kill(process.pid, 'SIGKILL');
};
syncBuiltinESMExports();
