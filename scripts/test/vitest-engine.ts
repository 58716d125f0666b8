// Fails every test file that needs a Docker engine when none is reachable. Only run.mjs may leave them out.
import { execFileSync } from 'node:child_process';

try {
  execFileSync('docker', ['version', '--format', '{{.Server.Version}}'], {
    stdio: ['ignore', 'ignore', 'pipe'],
    timeout: 15_000,
  });
} catch (cause) {
  throw new Error(
    'This suite needs a Docker engine, but none is reachable.\n  help: run scripts/engine, then run the test again',
    {
      cause,
    },
  );
}
