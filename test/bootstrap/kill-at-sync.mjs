// Preloaded into the CLI, kills it with SIGKILL once the file KILL_ONCE_EXISTS exists, or at its KILL_AT_SYNC-th fsync.
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';

const { KILL_AT_SYNC, KILL_ONCE_EXISTS } = process.env;
const { fsyncSync } = fs;
let count = 0;
fs.fsyncSync = (descriptor) => {
  if (++count === Number(KILL_AT_SYNC) || fs.existsSync(KILL_ONCE_EXISTS ?? '')) process.kill(process.pid, 'SIGKILL');
  fsyncSync(descriptor);
};
syncBuiltinESMExports();
