// A stack's ID: `NAME` on the local node, and `NAME@NODE` on any other. `NAME` is the Compose project name, which is unique
// only per engine. A leading `@`, as in the pseudo stack `@fleet`, is part of the name.
import { LOCAL_NODE } from './placement.ts';

export const formatStackId = (project: string, node: string): string =>
  node === LOCAL_NODE ? project : `${project}@${node}`;

/** The pseudo stack that holds the conditions and events of the fleet as a whole. */
export const FLEET = '@fleet';

export const isPseudoStack = (id: string): boolean => id.startsWith('@');

export function getProjectName(id: string): string {
  const at = id.indexOf('@');
  return at <= 0 ? id : id.slice(0, at);
}

export function getNodeName(id: string): string {
  const at = id.indexOf('@');
  return at <= 0 ? LOCAL_NODE : id.slice(at + 1);
}

/** Ends the name of the temporary stack in which a restore replays its dumps. */
export const FIRST_BOOT_SUFFIX = '-boot1';
