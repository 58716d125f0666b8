// Decides which ports of the stack that `windlass backups open` starts are forwarded to loopback.
import type { ComposeProject } from '../compose/project.ts';
import { Fault } from '../fault.ts';
import { formatNameList } from '../spec/suggest.ts';
import { UsageError } from '../usage-error.ts';

export interface PortRequest {
  /** Null if the user named no service. */
  readonly service: string | null;
  readonly port: number;
  /** The port on loopback, or 0 for any free one. */
  readonly localPort: number;
}

export interface ForwardedPort extends PortRequest {
  readonly service: string;
}

const PORT_REQUEST = /^(?:(?:127\.0\.0\.1:)?(?<local>\d{1,5}):)?(?:(?<service>[\w.-]+):)?(?<port>\d{1,5})$/;
const MAX_PORT = 65_535;

/** Takes the forms of `ssh -L`, such as `8080:web:80`, and those of `docker run -p`, such as `8080:80`. */
export function parsePortRequest(text: string): PortRequest {
  const { local, service = null, port } = PORT_REQUEST.exec(text)?.groups ?? {};
  const isValid = (number: string | undefined): boolean => Number(number) >= 1 && Number(number) <= MAX_PORT;
  if (!isValid(port) || (local !== undefined && !isValid(local)))
    throw new UsageError(
      `--port takes SERVICE:PORT such as web:80, or LOCAL_PORT:SERVICE:PORT such as 8080:web:80, not ${text}; the address is always 127.0.0.1`,
    );
  return { service, port: Number(port), localPort: Number(local ?? 0) };
}

/**
 * Chooses the service for a `--port` option. A port without a service belongs to the only service, or to the only one
 * that is not a database. Throws USAGE.
 */
export function assignService(
  request: PortRequest,
  services: readonly string[],
  databases: readonly string[],
): ForwardedPort {
  const candidates = services.length === 1 ? services : services.filter((name) => !databases.includes(name));
  const service = request.service ?? (candidates.length === 1 ? candidates[0] : undefined);
  // An old archive does not list its services.
  if (service !== undefined && (services.length === 0 || services.includes(service))) return { ...request, service };
  const problem =
    service === undefined ? `--port ${request.port} needs a service` : `the archive has no service ${service}`;
  throw new Fault('USAGE', problem, {
    data: { cure: `use --port SERVICE:${request.port} with one of ${formatNameList(services)}` },
  });
}

/** By service, the container's side of the published TCP ports. */
export const listPublishedPorts = ({ services }: ComposeProject): Readonly<Record<string, readonly number[]>> =>
  Object.fromEntries(
    Object.entries(services).flatMap(([name, { ports = [] }]) => {
      const targets = ports.flatMap(({ target, protocol = 'tcp' }) => (protocol === 'tcp' ? Number(target) : []));
      return targets.length > 0 ? [[name, [...new Set(targets)]]] : [];
    }),
  );

/** Lists the published ports that no `--port` option has named. */
export const listOtherPorts = (
  published: Readonly<Record<string, readonly number[]>>,
  requested: readonly Omit<ForwardedPort, 'localPort'>[],
): readonly ForwardedPort[] =>
  Object.entries(published)
    .flatMap(([service, ports]) => ports.map((port) => ({ service, port, localPort: 0 })))
    .filter(({ service, port }) => !requested.some((other) => other.service === service && other.port === port));
