// Generates an editable policy version 1 from the admins and their keys, with one rule per operation.
import { RULED_OPERATIONS } from '../../spec/kinds/policy.ts';
import { readKeyring } from '../openpgp/openpgp-packet.ts';
import { Refusal } from '../signature/refusal.ts';
import { parseKeyLine } from '../ssh/allowed-signers.ts';

export type PublicKey =
  { readonly kind: 'ssh'; readonly line: string } | { readonly kind: 'openpgp'; readonly armored: string };

export interface StarterAdmin {
  readonly name: string;
  readonly keys: readonly PublicKey[];
}

const ARMOR = /-----BEGIN PGP PUBLIC KEY BLOCK-----[\s\S]*?-----END PGP PUBLIC KEY BLOCK-----/;

/** Returns the single public key in a file, or a validation error. */
export function parsePublicKeyFile(text: string): { readonly key: PublicKey } | { readonly error: string } {
  if (/PRIVATE KEY/.test(text)) return { error: 'the file contains a secret key; use the public key instead' };
  try {
    const armored = ARMOR.exec(text)?.[0];
    if (armored !== undefined) {
      const clean = `${armored.replace(/[ \t\r]+$/gm, '')}\n`;
      const count = readKeyring(Buffer.from(text, 'utf8')).blocks.length;
      if (count !== 1) return { error: `the file contains ${count} OpenPGP keys; export one: gpg --armor --export ID` };
      return { key: { kind: 'openpgp', armored: clean } };
    }
    const lines = text
      .split(/\r?\n/)
      .map((line) => line.trim())
      .filter((line) => line !== '' && !line.startsWith('#'));
    const [line = ''] = lines;
    if (lines.length !== 1) return { error: `expected one SSH public key, found ${lines.length} lines` };
    parseKeyLine(line);
    const [type = '', blob = '', ...comment] = line.split(/[ \t]+/);
    return { key: { kind: 'ssh', line: [type, blob, ...comment].join(' ').slice(0, 12_000) } };
  } catch (error) {
    return {
      error: error instanceof Refusal ? error.message : 'expected an SSH or armored OpenPGP public key',
    };
  }
}

const quoteYaml = (text: string): string => JSON.stringify(text);
/** Quotes a name unless every YAML parser would read it as a string. */
const formatName = (name: string): string =>
  /^[a-z][a-z0-9._@+-]*$/.test(name) && !/^(?:true|false|null|yes|no|on|off|y|n)$/.test(name) ? name : quoteYaml(name);

function formatPrincipal({ name, keys }: StarterAdmin): string {
  const ssh = keys.flatMap((key) => (key.kind === 'ssh' ? [`      - ${quoteYaml(key.line)}\n`] : []));
  const openpgp = keys.flatMap((key) =>
    key.kind === 'openpgp'
      ? [`      - |\n${key.armored.replace(/\n$/, '').replace(/^/gm, '        ').replace(/^ +$/gm, '')}\n`]
      : [],
  );
  return [
    `  ${formatName(name)}:\n`,
    ...(ssh.length > 0 ? ['    ssh:\n', ...ssh] : []),
    ...(openpgp.length > 0 ? ['    openpgp:\n', ...openpgp] : []),
  ].join('');
}

/** Reports whether there are too few admins to meet the threshold without the requester's own approval. */
export const needsSelfApproval = (admins: number, threshold: number): boolean => threshold > admins - 1;

/** Counts the different people who must sign each request under the starter policy, including the requester. */
export const countPeoplePerRequest = (admins: number, threshold: number): number =>
  needsSelfApproval(admins, threshold) ? threshold : threshold + 1;

export function generateStarterPolicy(input: {
  readonly fleet: string;
  readonly admins: readonly StarterAdmin[];
  readonly threshold: number;
}): string {
  const { fleet, admins, threshold } = input;
  const allAdmins = `[${admins.map(({ name }) => formatName(name)).join(', ')}]`;
  const allowSelfApproval = needsSelfApproval(admins.length, threshold);
  const requests = RULED_OPERATIONS.filter((operation) => operation !== 'deploy').map(
    (operation) =>
      `  - operation: ${operation}
    stacks: ["*"]
    requesters: ${allAdmins}
    approvers: ${allAdmins}
    threshold: ${threshold}
${allowSelfApproval ? '    requesterMayApprove: true\n' : ''}    maxLifetime: 7d
${operation === 'purge' ? '    # minDelay: 1h\n' : ''}`,
  );
  return `# Defines who may request, approve and deploy. Once this version is in effect, do not edit it: run windlass trust policy new.
apiVersion: windlass/v1
kind: Policy
version: 1
fleet: ${quoteYaml(fleet)}
principals:
${admins.map(formatPrincipal).join('')}admins:
  members: ${allAdmins}
  threshold: ${threshold}
# The first rule that matches the operation and the stack applies. Without a match, the operation is refused.
rules:
${allowSelfApproval ? '  # The threshold needs self-approval. Remove requesterMayApprove once there are more approvers.\n' : ''}${requests.join('')}  # Applies when the controller sets trust.deploy to head or all.
  - operation: deploy
    stacks: ["*"]
    requesters: ${allAdmins}
`;
}
