// Handles the versions, mounts and command line of a major upgrade of PostgreSQL. Both the check that holds such a
// commit and the request that performs the upgrade use them.
import { posix } from 'node:path';
import type { ServiceMount } from '../compose/project.ts';
import { getRepository } from '../images/pins.ts';
import { isWithin } from '../paths.ts';
import type { Upgrade } from '../spec/kinds/request.ts';
import type { Desired } from '../state/desired.ts';
import type { ImagePin } from '../state/image-pin.ts';

/** What the signers of an upgrade agree to. */
export type UpgradeTarget = Pick<Upgrade, 'service' | 'image' | 'mounts'>;

/** Reads the first version in the text. Before 10, a major version had two parts. */
export function parseMajor(text: string | null | undefined): number | null {
  const [major] = /\b(?:[1-9]\d|[6-9]\.\d)(?!\d)/.exec(text ?? '') ?? [];
  return major === undefined ? null : Number(major);
}

/**
 * Guesses the major version from a tag such as `postgres:16-alpine` or `pgvector:0.8.0-pg16`, if the image cannot be
 * inspected.
 */
export function readTagMajor(reference: string): number | null {
  const [, tag = ''] = /:([^:/]+)$/.exec(dropDigest(reference)) ?? [];
  const startsWithVersion = /(?:^|\/)(?:postgres(?:ql)?|postgis)$/.test(getRepository(reference));
  return parseMajor((/\bpg(\d+)/.exec(tag) ?? (startsWithVersion ? /^(9\.\d|\d+)/.exec(tag) : null))?.[1]);
}

export const dropDigest = (reference: string): string => reference.replace(/@.*$/, '');

/** Formats an image as `REFERENCE@DIGEST`. An image that came from no registry has its ID in place of the digest. */
export const formatExactImage = ({ reference, id, digest }: ImagePin): string =>
  `${dropDigest(reference)}@${digest && getRepository(digest) === getRepository(reference) ? digest.replace(/^.*@/, '') : id}`;

export const isDataMount = ({ type, source, read_only }: ServiceMount): boolean =>
  (type === 'volume' || type === 'bind') && source !== '' && !read_only;

/**
 * Spells a mount as the Compose file does, so that the signer's machine and the controller agree. `tree` is the folder
 * that holds the stack's files from git.
 */
export function formatMount({ source, target }: ServiceMount, { projectDir, overlay }: Desired, tree: string): string {
  const isInOverlay = overlay?.paths.some((path) => posix.join(overlay.directory, path) === source);
  const base =
    overlay && isInOverlay ? posix.join(overlay.directory, overlay.projectPath) : isWithin(source, tree) && projectDir;
  if (!base) return `${source}:${target}`;
  const path = posix.relative(base, source.replace(/\/\.generation-\d+\//, '/'));
  return `${path.startsWith('../') ? '' : './'}${path}:${target}`;
}

const quote = (word: string): string => (/^[\w@:./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`);

/**
 * Formats the command that requests the upgrade. With `target`, it spells out the service, image and mounts, so that
 * the signer's machine needs no Docker.
 */
export function formatUpgradeCommand(stack: string, major: number, target?: UpgradeTarget): string {
  const flags = target
    ? ['--service', target.service, '--image', target.image, ...target.mounts.flatMap((mount) => ['--mount', mount])]
    : [];
  return `windlass request upgrade ${[stack, ...flags].map(quote).join(' ')} --reason "PostgreSQL ${major}"`;
}

export const describeManualUpgrade = (stack: string): string =>
  `on Swarm, upgrade by hand: scale the database's clients to 0, save the output of pg_dumpall, commit a new volume for it with the clients at 0 replicas, run \`windlass apply ${stack} --without-data\`, replay the dump with psql, and bring the clients back`;
