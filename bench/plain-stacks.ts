// The stacks of the benchmarks that deploy a large fleet on a real engine: two services and one mounted file each.
import type { BenchFleet } from './fleet.ts';

/** Without networks, because an engine's default address pools hold only about 30. */
const COMPOSE_FILE = `services:
  side: &base
    image: windlass-test/busybox:1
    command: sleep 2147483647
    network_mode: none
    stop_grace_period: 0s
  web:
    <<: *base
    volumes: ["./conf:/conf:ro"]
`;

export const writeEach = (
  names: readonly string[],
  file: string,
  text: (name: string) => string,
): Record<string, string> => Object.fromEntries(names.map((name) => [`stacks/${name}/${file}`, text(name)]));

export function commitPlainStacks(fleet: BenchFleet): void {
  fleet.commit({
    ...writeEach(fleet.names, 'compose.yaml', () => COMPOSE_FILE),
    ...writeEach(fleet.names, 'conf', (name) => name),
  });
}
