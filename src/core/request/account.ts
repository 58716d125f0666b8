// The one account of a request's effects. The terminal, pull requests, the dashboard and the outcome all print its lines.

import { dropDigest } from '../databases/upgrade.ts';
import {
  getRequestTarget,
  isInPlaceRequest,
  listReplacedStacks,
  listRequestArchives,
  listRequestTargets,
  type Move,
  type Recover,
  type Request,
  type Restore,
} from '../spec/kinds/request.ts';
import { describeAftermath } from './aftermath.ts';
import type { ReplacedData } from './discard.ts';

/** What a plan does to one stack that it restores or creates. */
export interface StackEffects {
  readonly stack: string;
  /** True if no stack of this name is deployed. */
  readonly isNew: boolean;
  readonly replaced: readonly ReplacedData[];
  /** The data that is not replaced, but that the restored version or its hooks can write. */
  readonly writable: readonly string[];
  /** `commit` is null if the version is not known to come from git. `commitId` made the version, if it is older. */
  readonly version: {
    readonly source: 'archive' | 'deployed';
    readonly commit: string | null;
    readonly commitId?: string;
  };
  readonly ports: readonly { readonly service: string; readonly mapping: string }[];
  /** Set if `ports` lacks those that the version declares itself, because they are unknown. */
  readonly hasUnknownPorts?: true;
  readonly secrets: 'archived' | 'new' | 'current' | 'none';
  /** The stacks that it is plugged into, and so can write to. */
  readonly providers: readonly { readonly plug: string; readonly provider: string }[];
  /** Further sentences from the planner, such as those about an image that is not the archived one. */
  readonly notes: readonly string[];
}

export interface RequestAccount {
  /** Empty for a purge, an upgrade and a request of which only the file is known. */
  readonly stacks: readonly StackEffects[];
  /** False if the effects are only foreseen from the archive's manifest and the deployed version. */
  readonly isPlanned: boolean;
  /** Sentences, with commands and settings in backticks. Views must escape them. */
  readonly lines: readonly string[];
}

/** What the controller has found out about a request. */
export interface AccountFacts {
  readonly stacks: readonly StackEffects[];
  readonly isPlanned: boolean;
  /** What happens to each mount, hook and client. */
  readonly details: readonly string[];
}

/** Without `facts`, as in a signer's clone, the account has only what the file says, and names what is unknown. */
export function buildAccount(request: Request, facts: AccountFacts | null): RequestAccount {
  const { stacks = [], details = [], isPlanned = false } = facts ?? {};
  const lines = [
    ...describeOperation(request, stacks),
    ...stacks.flatMap((effects) => describeEffects(request, effects)),
    ...describeRequestedIsolation(request, stacks),
    ...describeUnknowns(request, facts),
    ...describeAftermath(request),
    ...details,
  ];
  return { stacks, isPlanned, lines: [...new Set(lines)] };
}

const shortenId = (id: string): string => id.slice(0, 12);

function describeOperation(request: Request, stacks: readonly StackEffects[]): readonly string[] {
  switch (request.kind) {
    case 'Purge':
      return [
        request.volumes === 'all'
          ? `Every volume of ${request.stack} is permanently deleted, with all its data.`
          : `The volumes ${request.volumes.join(', ')} of ${request.stack} are permanently deleted, with all their data.`,
        'No backup is taken first: data that is not in an existing archive cannot be recovered.',
        'Folders such as ./data, external volumes and the archives are not deleted.',
      ];
    case 'Upgrade':
      return [
        `Database ${request.service} of ${request.stack} is down while it is dumped and replayed under ${dropDigest(request.image)}.`,
        'Its files are replaced once all rows are counted, and the old ones are kept for 7 days.',
        request.safety === 'none'
          ? 'The stack is not backed up first (safety: none).'
          : 'The stack is backed up first, so it can be restored.',
      ];
    case 'Restore':
      return describeReplacement(request, stacks);
    case 'Recover':
      return [
        ...describeReplacement(request, stacks),
        ...Object.entries(request.from ?? {}).map(
          ([name, { stack, archive }]) =>
            `${name} gets the data and secrets of ${stack}, from archive ${shortenId(archive)}.`,
        ),
        ...listReplacedStacks(request).map(
          (stack) => `${stack} is replaced: it is stopped as soon as its node answers, and its data is kept there.`,
        ),
      ];
    case 'Clone':
      return [
        `${request.stack} is copied to ${getRequestTarget(request)}; ${request.stack} itself loses nothing.`,
        request.secrets === 'copy'
          ? `Its secrets are copied, so ${getRequestTarget(request)} gets the same access as ${request.stack}.`
          : `${getRequestTarget(request)} gets newly generated secrets, but the same secret files.`,
      ];
    case 'Move':
      return describeMove(request);
  }
}

function describeReplacement(request: Restore | Recover, stacks: readonly StackEffects[]): readonly string[] {
  const archive = `archive ${listRequestArchives(request).map(shortenId).join(', ')}`;
  const created = stacks.filter(({ isNew }) => isNew);
  const lines = created.map(({ stack, replaced }) => {
    const leftover =
      replaced.length > 0 ? ' Any data that is left in its place is replaced, and not backed up first.' : '';
    return `${stack} is not deployed, and is created from ${archive}.${leftover}`;
  });
  const names = listRequestTargets(request).filter((name) => !created.some(({ stack }) => stack === name));
  if (names.length === 0) return lines;
  const only = request.kind === 'Restore' ? request.only : undefined;
  // Only the controller knows whether the target exists.
  const isDeployed = stacks.length > 0 || only !== undefined;
  const data = only ? `Only the data of ${only.join(', ')} in` : `${isDeployed ? 'The' : 'Any'} data of`;
  const backup = isDeployed ? 'The live data is backed up first.' : 'A deployed stack is backed up first.';
  const safety =
    request.safety === 'none' ? 'The live data is not backed up first (safety: none) and is permanently lost.' : backup;
  return [
    `${data} ${names.join(', ')} is replaced with ${archive}, which lacks anything written since that backup. ${safety}`,
    ...lines,
  ];
}

function describeMove({ stack, target, node, archive, leave }: Move): readonly string[] {
  const place = [target, node && `node ${node}`].filter(Boolean).join(' on ');
  const lines = [`${stack} moves to ${place}; it is stopped during the move and restarted if the move fails.`];
  if (archive !== undefined)
    lines.push(`The data comes from archive ${shortenId(archive)}; anything written since that backup is not moved.`);
  if (leave) lines.push(`It leaves this data behind: ${leave.join(', ')}.`);
  return [
    ...lines,
    `The controller checks each mount, and waits while the move would leave ${leave ? 'other ' : ''}data behind.`,
    'The data at the old location is kept until you purge it.',
  ];
}

function describeSecrets(request: Request, { secrets }: StackEffects): readonly string[] {
  // The description of a clone says what happens to its secrets.
  if (secrets === 'none' || request.kind === 'Clone') return [];
  if (secrets === 'current') {
    const hasExceptions = request.kind === 'Recover' && request.archivedSecrets !== undefined;
    return [`today's secrets${hasExceptions ? ' (except `archivedSecrets`)' : ''}`];
  }
  const kept = request.kind === 'Restore' ? (request.keepSecrets ?? []) : [];
  return [`the archived secrets${kept.length > 0 ? ` (except ${kept.join(', ')})` : ''}`];
}

/** A pull request comment cuts off the end of a very long line. */
const MAX_SHARED_LINE = 600;

/** A stack's effects share one line, so that an ordinary restore fits on a small screen. */
function describeEffects(request: Request, effects: StackEffects): readonly string[] {
  const { stack, replaced, writable, version, ports, providers, notes } = effects;
  // A partial restore changes no setting, and its details name the parts.
  if (request.kind === 'Restore' && request.only) return [...describeProviders(request, stack, providers), ...notes];
  const commit = version.commit === null ? '' : ` (revision ${shortenId(version.commitId ?? version.commit)})`;
  const gets = [
    `the ${version.source === 'archive' ? 'archived' : 'deployed'} version${commit}`,
    ...describeSecrets(request, effects),
    ...ports.map(({ service, mapping }) => `port ${mapping} for ${service}`),
  ];
  if (effects.hasUnknownPorts) gets.push(`and any ${ports.length > 0 ? 'other ' : ''}ports that this version declares`);
  else if (ports.length === 0) gets.push('and publishes no port');
  const sentences = [`${stack} gets ${gets.join(', ')}.`];
  if (replaced.length > 0) sentences.push(`Replaced: ${[...new Set(replaced.map(({ name }) => name))].join(', ')}.`);
  if (writable.length > 0) sentences.push(`Not replaced, but it can write to: ${writable.join(', ')}.`);
  sentences.push(...describeProviders(request, stack, providers));
  const line = sentences.join(' ');
  return [
    ...(line.length > MAX_SHARED_LINE ? sentences : [line]),
    ...notes.map((note) => (request.kind === 'Recover' ? `${stack}: ${note}` : note)),
  ];
}

function describeProviders(request: Request, stack: string, providers: StackEffects['providers']): readonly string[] {
  return providers.map(({ plug, provider }) => {
    const data = listRequestTargets(request).includes(provider) ? 'restored' : 'live';
    const isShared = request.kind === 'Restore' && stack !== request.stack && request.integrate?.[plug] === undefined;
    const help = isShared
      ? `, including that of ${request.stack}. To keep them apart, pass \`--integrate ${plug}=STACK\``
      : '';
    return `${stack} is plugged into ${provider} (plug ${plug}), so its services and hooks can change the ${data} data there${help}.`;
  });
}

/** The controller's notes say whether a copy is isolated. Without them, only the request's choice is known. */
function describeRequestedIsolation(request: Request, stacks: readonly StackEffects[]): readonly string[] {
  if (!('isolated' in request)) return [];
  if (!request.isolated)
    return [
      "With `isolated: false`, a copy keeps its routing labels and shared networks. It can get the live site's requests and write to the live databases.",
    ];
  if (stacks.length > 0) return [];
  return [
    'A copy that git does not declare is isolated from its original: it gets no routing labels and no shared network. To run it as its files say, pass `--no-isolation`.',
  ];
}

function describeUnknowns(request: Request, facts: AccountFacts | null): readonly string[] {
  if (isInPlaceRequest(request)) return [];
  const subject = facts === null ? "Without the controller's report, this clone" : 'The controller';
  const isKnown = facts !== null && facts.stacks.length > 0;
  if (request.kind === 'Restore' && request.only)
    return isKnown ? [] : [`${subject} does not know what the hooks can write.`];
  if (!isKnown)
    return [
      `${subject} does not know the version, ports and secrets, nor whether the stack is plugged into another one and can change the data there.`,
    ];
  if (facts.isPlanned) return [];
  const unknown = ['which other volumes and networks it reaches'];
  if (request.images === 'current') unknown.push('which images it gets');
  if ((request.kind === 'Restore' || request.kind === 'Recover') && facts.stacks.some(({ isNew }) => isNew))
    unknown.push('whether it replaces data that a removed stack has left');
  return [`Not known until the controller plans the request: ${unknown.join('; ')}.`];
}
