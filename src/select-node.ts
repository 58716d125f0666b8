// Prints the Node.js executable that the installed `windlass` command runs on. This file must also run on Node.js 20.
import { createRequire } from 'node:module';

function selectNode(): string {
  // The host's own Node.js comes first because it receives the host's security updates.
  if (Number.parseInt(process.versions.node, 10) >= 24) return process.execPath;
  try {
    return createRequire(import.meta.url).resolve(`node-${process.platform}-${process.arch}/bin/node`);
  } catch {
    // The optional dependency is not installed. main.ts reports which version is required.
    return process.execPath;
  }
}

process.stdout.write(selectNode());
