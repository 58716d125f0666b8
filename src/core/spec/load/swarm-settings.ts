// The settings of a Stack document that cannot work on Swarm.
import type { Diagnostic } from '../diagnostic.ts';
import type { Stack } from '../kinds/stack.ts';
import type { Checked } from '../validate/check-document.ts';
import type { Path } from '../yaml.ts';

/** A port in the short syntax that names an address other than "all". */
const HOST_ADDRESS = /^(?!0\.0\.0\.0:|\[::\]:)[^/]*[.\]][^/]*:/;

/** The defaults of fleet.yaml are not checked, because they serve the fleet's Compose stacks too. */
export function checkSwarmSettings(doc: Stack, checked: Checked<'Stack'>): Diagnostic[] {
  const diagnostics: Diagnostic[] = [];
  const refuse = (path: Path, summary: string, help: string): void => {
    diagnostics.push({ severity: 'error', code: 'SWARM_KEY_UNSUPPORTED', summary, help, place: checked.place(path) });
  };
  if (doc.healStoppedAfter !== undefined)
    refuse(
      ['healStoppedAfter'],
      '`healStoppedAfter` cannot work on Swarm, which replaces a stopped container itself',
      'remove it; to keep the services down, use `windlass stack stop`',
    );
  for (const [service, ports] of Object.entries(doc.ports ?? {}))
    for (const [index, port] of ports.entries())
      if (HOST_ADDRESS.test(port))
        refuse(
          ['ports', service, index],
          `Swarm cannot publish a port of service ${service} on one address only`,
          'remove the address to publish the port on all of them, or reach the service through a network',
        );
  return diagnostics;
}
