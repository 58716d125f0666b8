// Says where asking a stack's copy shows nothing, and which `ask` settings would change that.
import type { LoadedStack } from '../spec/loaded.ts';
import { isGatewayError, isStarting, isWorking, type ServiceAnswer } from './compare.ts';
import { type Answer, describeAnswer } from './evidence.ts';

/** FTP, SSH, mail, DNS, SMB, LDAP, MQTT, databases, AMQP, caches and Minecraft. Any other port may speak HTTP. */
export const OTHER_PROTOCOLS = [
  21, 22, 25, 53, 110, 139, 143, 389, 445, 465, 587, 636, 993, 995, 1433, 1883, 2222, 3306, 5432, 5672, 6379, 8883,
  11211, 25565, 27017,
];
const MAX_FINDINGS = 3;

/** A port on which the live service listens, and which its copy never opened. */
export interface ClosedPort {
  readonly service: string;
  readonly port: number;
}

/** Why rehearsals and drills cannot tell whether an application works. */
export interface BlindSpot {
  readonly message: string;
  readonly help: string;
}

const CURES = {
  host: { example: 'app.example.com', what: "the application's host name" },
  paths: { example: ['/login'], what: 'a page that works without the internet' },
  wait: { example: '10m', what: 'the time that it needs to start' },
} as const;

function chooseCure(answer: Answer): keyof typeof CURES {
  if (isStarting(answer)) return 'wait';
  return answer.isLoop || answer.isDeadEnd || [400, 421].includes(answer.status) ? 'host' : 'paths';
}

/** Returns null if no port stayed closed, and the copies gave a working answer or spoke no HTTP. */
export function findBlindSpot(
  answers: readonly ServiceAnswer[],
  closedPorts: readonly ClosedPort[],
  ask: LoadedStack['ask'] = {},
): BlindSpot | null {
  const isAsked = ({ service }: { readonly service: string }): boolean => ask[service] !== false;
  const closed = closedPorts.filter(isAsked).map(({ service, port }) => ({
    service,
    text: `${service}:${port} is open on the live stack but never answered`,
    cure: 'wait' as const,
  }));
  // No setting could make a proxy answer without its upstreams.
  const asked = answers.filter((one) => isAsked(one) && !one.answer.lacksUpstream);
  const useless = (asked.some(({ answer }) => isWorking(answer)) ? [] : asked).map(({ service, path, answer }) => ({
    service,
    text: describeAnswer({ service, path, before: null, after: answer, verdict: 'unproven' }),
    cure: chooseCure(answer),
  }));
  const findings = [...closed, ...useless].slice(0, MAX_FINDINGS);
  if (!findings[0]) return null;
  const { service, cure } = findings[0];
  // The line holds the present settings too, so that it can replace them.
  const present = typeof ask[service] === 'object' ? ask[service] : {};
  const line = `ask: ${formatYaml({ ...ask, [service]: { ...present, [cure]: CURES[cure].example } })}`;
  const check = cure === 'wait' ? `check that the backup holds all that ${service} needs, or ` : '';
  const isGateway = asked.some((one) => one.service === service && isGatewayError(one.answer));
  const optOut = `; if ${service} is a proxy whose upstreams are not in the copy, set \`ask: ${formatYaml({ ...ask, [service]: false })}\` instead`;
  return {
    message: `a broken version could pass unnoticed: on a copy, ${findings.map(({ text }) => text).join(', and ')}`,
    help: `${check}put ${CURES[cure].what} into stack.yaml, as in \`${line}\`${isGateway ? optOut : ''}`,
  };
}

function formatYaml(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(formatYaml).join(', ')}]`;
  if (typeof value === 'object' && value !== null)
    return `{ ${Object.entries(value)
      .map((pair) => pair.map(formatYaml).join(': '))
      .join(', ')} }`;
  const isPlain = /^(?!true$|false$|null$)(?:[a-z/][\w./-]*|\d+[smh])$/i.test(String(value));
  return isPlain ? String(value) : JSON.stringify(value);
}
